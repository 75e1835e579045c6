"""The stats of a consumer, whatever its protocol: JSON values, with RabbitMQ's field names where it has any.

Rows are generated on demand, so the hot path only keeps `node.session.monitoring.counters` and a `AckProgress`.
"""

from typing import Final

from node.message.field_types import shown
from node.session.channels.holder import ConsumerOptions
from node.session.clients.client import ClientSession, Row
from node.session.delivery.consumer import ClientConsumer
from node.session.delivery.progress import IDLE_MS, SENT_MS
from node.session.delivery.stream_reader import beyond_end

STATES: Final = ("stuck", "slow", "healthy", "idle")
"""The worst first."""
STUCK, SLOW, HEALTHY, IDLE = STATES
STUCK_MS = 60_000
STUCK_FACTOR: Final = 3
"""A consumer is stuck without progress for x-stuck-after or `STUCK_MS`, and so many times its longest recent job."""
SLOW_HOLD_MS: Final = 1_000
"""It is slow if it holds its messages for so long."""


def state_of(consumer: ClientConsumer, session: ClientSession, now_ms: int) -> tuple[str, int]:
    """Its state, and for how long it has had work and has made no progress.

    To ack or to reject a message is progress, and to requeue one is not. A consumer that holds nothing, perhaps because
    it uses no acks, has work while its connection has output to read. A reader beyond the end of its stream is stuck
    at once, because it skips each message that comes.
    """
    if consumer.reads_stream and (beyond := beyond_end(consumer)):
        return STUCK if _stuck_after_ms(consumer, session) else IDLE, now_ms - beyond.since_ms
    progress = consumer.progress
    batches, is_active = progress.batches, now_ms - progress.active_ms < IDLE_MS
    if batches or (progress.requeuing_since_ms and is_active):
        quiet_ms = now_ms - (progress.requeuing_since_ms or progress.active_ms)
    elif session.unread_bytes:
        quiet_ms = now_ms - session.read_ms
    elif is_active:
        quiet_ms = 0
    else:
        return IDLE, 0
    if quiet_ms >= STUCK_FACTOR * progress.job_ms and 0 < _stuck_after_ms(consumer, session) <= quiet_ms:
        return STUCK, quiet_ms
    held_ms = max(now_ms - batches[0][SENT_MS] if batches else 0, progress.held_ms, quiet_ms)
    return SLOW if held_ms >= SLOW_HOLD_MS or not session.writable else HEALTHY, quiet_ms


def _stuck_after_ms(consumer: ClientConsumer, session: ClientSession) -> int:
    record = session.node.metadata.topology.queue_by_uid(consumer.uid)
    if record is None or record.settings.stuck_after_ms < 0:
        return STUCK_MS
    settings = record.settings
    # After a requeue, it may wait for the limit until it counts as idle. That time alone must not make it stuck.
    is_waiting = (
        settings.stuck_after_ms and settings.limits_deliveries and consumer.progress.requeuing_since_ms
    )
    return settings.stuck_after_ms + (IDLE_MS if is_waiting else 0)


def consumer_row(
    session: ClientSession,
    consumer: ClientConsumer,
    queue: str,
    options: ConsumerOptions,
    *,
    channel_number: int = 0,
) -> Row:
    held_since_ms = consumer.progress.held_since_ms
    return {
        "consumer_tag": consumer.tag,
        "consumer_id": consumer.id,
        "ack_required": not (consumer.no_ack or options.no_ack),
        "exclusive": options.exclusive,
        "active": True,
        "activity_status": "up",
        "prefetch_count": consumer.limits.prefetch,
        "messages_unacknowledged": 0 if consumer.no_ack else consumer.limits.unacked,
        **({} if held_since_ms is None else {"held_since_ms": held_since_ms}),
        **({"consumer_timeout": options.node_timeout_ms} if options.node_timeout_ms else {}),
        "arguments": shown(options.arguments),
        "queue": {"name": queue, "vhost": session.vhost},
        "channel_number": channel_number,
        "user": session.user,
        "progress": _progress_row(session, consumer),
    }


def _progress_row(session: ClientSession, consumer: ClientConsumer) -> Row:
    progress, now_ms = consumer.progress, session.context.stopwatch.now_ms()
    (state, quiet_ms), held_since_ms = state_of(consumer, session, now_ms), progress.held_since_ms
    beyond = beyond_end(consumer)
    return {
        "client_name": client_name_of(session),
        "state": state,
        "state_reason": _reason_for(state, session, consumer, now_ms),
        "ack_rate": round(progress.rate(now_ms), 3),
        "oldest_unacked_ms": None if held_since_ms is None else max(now_ms - held_since_ms, 0),
        "without_progress_ms": max(quiet_ms, 0),
        **({"beyond_end": {"offset": beyond.offset, "next_offset": beyond.next_offset}} if beyond else {}),
    }


def client_name_of(session: ClientSession) -> str | None:
    properties = session.handshake.client_properties
    names = (properties.get("connection_name"), session.client_id, properties.get("product"))
    return next((name for name in names if name and isinstance(name, str)), None)


def _reason_for(state: str, session: ClientSession, consumer: ClientConsumer, now_ms: int) -> str | None:
    if beyond_end(consumer):
        return "beyond_end"
    if state == HEALTHY:
        return None
    if state == IDLE:
        return "no_credit" if consumer.lacks_credit else None
    if session.context.gate.is_stopped(session):
        return "blocked"
    if not session.writable or (session.unread_bytes and now_ms - session.read_ms >= SLOW_HOLD_MS):
        return "not_reading"
    if consumer.progress.requeuing_since_ms and now_ms - consumer.progress.active_ms < STUCK_MS:
        return "requeues_all"
    return "no_acks" if state == STUCK else None

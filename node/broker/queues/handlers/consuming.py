"""Applies the commands that start, resize and end consumers and their sessions."""

from cluster.replication.state_machine import ApplyContext
from cluster.replication.steps import Steps
from node.broker.effects import LivenessChallenge, LivenessConfirmed, Rejection
from node.broker.queues import commands, read_ahead
from node.broker.queues.commands import UNLIMITED_WINDOW
from node.broker.queues.commands.consuming import ATTACH_STRUCT
from node.broker.queues.commands.fields import unpack_flags
from node.broker.queues.commands.framing import decode_exact, decode_u64_pair
from node.broker.queues.engine import Engine
from node.broker.queues.handlers.link_consumers import try_reserve
from node.broker.queues.reservations import try_reserve_for_lost_node
from node.broker.queues.state.consumer import NO_NODE, Consumer, ConsumerKey
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import Run
from node.broker.version import Behaviour


def attach(
    engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int, *, start: bytes = b""
) -> None:
    """`start` is for the reader of a stream."""
    request_id, session, number, uid, prefetch, flags, priority, timeout_ms = decode_exact(
        ATTACH_STRUCT, data, body, end
    )
    no_ack, exclusive, in_turn, is_pinned, is_closed, settles_on_send = unpack_flags(flags, 6)
    key = (meta.origin, number)
    queue = engine.queues.get(uid)
    if queue is None:
        engine.effects.reply(meta, request_id, Rejection.NO_QUEUE)
    elif key in engine.consumers.by_key:
        engine.effects.reply(meta, request_id, Rejection.DUPLICATE)
    elif in_turn and (predecessor := _predecessor(engine, queue, meta.origin)):
        engine.effects.reply(meta, request_id, Rejection.PRECEDED)
        engine.effects.add(predecessor[0], LivenessChallenge(predecessor[1], meta.origin, number))
    elif queue.consumers.has_exclusive() or (exclusive and queue.consumers.attached_count):
        engine.effects.reply(meta, request_id, Rejection.EXCLUSIVE_USE)
    else:
        window = prefetch or UNLIMITED_WINDOW
        if no_ack:
            is_capped = window < commands.NO_ACK_WINDOW and engine.version >= Behaviour.RELEASE_1_0
            window = window if is_capped else commands.NO_ACK_WINDOW
        if is_closed and engine.version >= Behaviour.RELEASE_1_1:
            window = 0
        consumer = Consumer(
            key,
            (meta.origin, session),
            window,
            attached=True,
            no_ack=no_ack,
            settles_on_send=(no_ack or settles_on_send) and engine.version >= Behaviour.RELEASE_1_2,
            exclusive=exclusive,
            priority=priority,
            timeout_ms=0 if no_ack else timeout_ms or queue.settings.consumer_timeout_ms,
        )
        is_pinned = is_pinned and engine.version >= Behaviour.RELEASE_1_0
        reply = queue.kind.attach(queue, consumer, start, engine, is_pinned=is_pinned)
        engine.effects.reply(meta, request_id, reply)
        if isinstance(reply, Rejection):
            return
        if consumer.timeout_ms:
            queue.note_timeout()
        engine.dirty.touch(uid)
        engine.consumers.add(consumer, queue)
        queue.consumers.attach(consumer, engine)
        engine.follow_up(queue)


def _predecessor(engine: Engine, queue: Queue, origin: int) -> ConsumerKey | None:
    """A consumer of the one session that uses a queue, if that is another node's; see session/delivery/succession.py.

    A single active consumer waits for its predecessor anyway, and so does a named reader of a stream. An auto-delete
    queue would end during the wait.
    """
    consumers = queue.consumers.by_key
    is_exempt = (
        queue.settings.single_active or queue.config.auto_delete or not queue.kind.HAS_COMPETING_CONSUMERS
    )
    if not consumers or is_exempt or engine.version < Behaviour.RELEASE_0_5:
        return None
    session = next(iter(consumers.values())).session
    is_sole = session[0] not in (origin, NO_NODE) and all(
        each.session == session for each in consumers.values()
    )
    return min(consumers) if is_sole else None


def confirm_liveness(engine: Engine, _meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    origin, newcomer = decode_u64_pair(data, body, end)
    engine.effects.add(origin, LivenessConfirmed(newcomer))


def resize_window(engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    number, window = decode_u64_pair(data, body, end)
    consumer, queue = engine.consumers.by_key.get((meta.origin, number), (None, None))
    if consumer is None or queue is None or not consumer.attached:
        return
    if not consumer.no_ack or engine.version >= Behaviour.RELEASE_1_0:
        queue.consumers.drop_read_ahead(consumer)
        queue.consumers.resize(consumer, min(window, UNLIMITED_WINDOW))
        engine.changed(queue)


def set_read_ahead(engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    number, count = decode_u64_pair(data, body, end)
    consumer, queue = engine.consumers.by_key.get((meta.origin, number), (None, None))
    if consumer is not None and queue is not None and consumer.attached and not consumer.no_ack:
        consumer.read_ahead = min(count, read_ahead.READ_AHEAD_MAX)
        # Otherwise the consumer would stay in the rotation for read-ahead.
        if not count and engine.version >= Behaviour.RELEASE_1_0:
            queue.consumers.drop_read_ahead(consumer)
        queue.consumers.resize(consumer, consumer.window)
        engine.changed(queue)


def report_unsent(engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    number, has_unsent = decode_u64_pair(data, body, end)
    consumer, queue = engine.consumers.by_key.get((meta.origin, number), (None, None))
    if consumer is None or queue is None or engine.version < Behaviour.RELEASE_1_3:
        return
    if consumer.attached and queue.kind.HAS_COMPETING_CONSUMERS:
        queue.consumers.set_unsent(consumer, has_unsent=has_unsent > 0)
        engine.changed(queue)


def detach(engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    request_id, number = decode_u64_pair(data, body, end)
    consumer, queue = engine.consumers.by_key.get((meta.origin, number), (None, None))
    if consumer is not None and queue is not None and consumer.attached:
        queue.consumers.detach(consumer)
        if engine.version < Behaviour.RELEASE_0_3 and consumer.key not in queue.consumers.reading_ahead:
            queue.consumers.deactivate(consumer)
        engine.dirty.touch(queue.uid)
        if not engine.auto_delete(queue):
            serve_or_remove(engine, consumer, queue)
            queue.consumers.activate_next(engine)
            engine.follow_up(queue)
    engine.effects.reply(meta, request_id)


def close_session(engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int) -> Steps[None]:
    request_id, session = decode_u64_pair(data, body, end)
    # Perhaps the client ended because of a message that it held. So this is a failed delivery, as in RabbitMQ.
    yield from end_sessions(engine, [(meta.origin, session)], meta.ts, failed=True)
    engine.effects.reply(meta, request_id)


def end_sessions(engine: Engine, sessions: list[ConsumerKey], now: int, *, failed: bool) -> Steps[None]:
    """End sessions, and make their messages ready again, except for those of links.

    All consumers are detached first. Otherwise one of them would be assigned the messages that another one returns.
    """
    keys = sorted([key for session in sessions for key in engine.consumers.by_session.get(session, ())])
    touched: dict[int, list[Consumer]] = {}
    for key in keys:
        consumer, queue = engine.consumers.by_key[key]
        touched.setdefault(queue.uid, []).append(consumer)
    for uid in sorted(touched):
        yield
        queue = engine.queues[uid]
        if engine.needs_portions(queue, queue.unacked_count):
            leaving = [each for each in touched[uid] if not _may_be_reserved(each, queue, failed=failed)]
            yield from engine.take_back_most(queue, leaving, failed=failed)
        end_consumers(engine, queue, touched[uid], now, failed=failed)


def _may_be_reserved(consumer: Consumer, queue: Queue, *, failed: bool) -> bool:
    """Whether `end_consumers` may keep its deliveries, for its link or for its lost node."""
    awaits_node = not failed and queue.settings.disconnected_timeout_ms > 0 and not consumer.no_ack
    return awaits_node or consumer.link > 0


def end_consumers(engine: Engine, queue: Queue, consumers: list[Consumer], now: int, *, failed: bool) -> None:
    """An auto-delete queue may end with them."""
    had_consumers = queue.consumers.attached_count > 0
    runs: list[Run] = []
    for consumer in consumers:
        if consumer.attached:
            queue.consumers.detach(consumer)
        may_wait = not failed and queue.settings.disconnected_timeout_ms
        if not (
            try_reserve(engine, consumer, queue, now)
            or (may_wait and try_reserve_for_lost_node(engine, consumer, queue, now))
        ):
            runs += queue.release(consumer, 1, consumer.next_id)
            engine.consumers.remove(consumer, queue)
    queue.kind.take_back(queue, engine, runs, failed=failed)
    engine.dirty.touch(queue.uid)
    if not (had_consumers and engine.auto_delete(queue)):
        queue.consumers.activate_next(engine)
        engine.follow_up(queue)


def serve_or_remove(engine: Engine, consumer: Consumer, queue: Queue) -> None:
    """Serve a consumer again after it has released messages, or remove it if nothing is left of it."""
    if consumer.attached:
        queue.consumers.serve(consumer)
    elif not (consumer.unacked or consumer.request_id or engine.awaits_link_reconnect(consumer, queue)):
        engine.consumers.remove(consumer, queue)
        queue.consumers.activate_next(engine)

"""The stats of a connection and of a consumer, whatever its protocol: JSON values with RabbitMQ's field names.

Rows are generated on demand, so the hot path only keeps `node.session.monitoring.counters`.
"""

import math
from typing import Any

from node.message.field_types import Decimal, shown_bytes, shown_text
from node.session.channels.holder import ConsumerOptions
from node.session.clients.client import ClientSession, Row
from node.session.delivery.consumer import ClientConsumer


def connection_row(session: ClientSession, protocol: str, channel_count: int, *, is_closing: bool) -> Row:
    handshake = session.handshake
    name = handshake.client_properties.get("connection_name")
    # Bunny sends a null name. API clients that expect a string would reject the whole list.
    properties = {key: value for key, value in handshake.client_properties.items() if value is not None}
    return {
        "user": session.user,
        "vhost": session.vhost,
        "protocol": protocol,
        "auth_mechanism": handshake.mechanism,
        "state": "closing" if is_closing else _state(session),
        "channels": channel_count,
        "channel_max": handshake.channel_max,
        "frame_max": handshake.frame_max,
        "timeout": handshake.timeout_s,
        "connected_at": session.connected_ms,
        "client_properties": shown(properties),
        **({"user_provided_name": name} if isinstance(name, str) else {}),
    }


def consumer_row(
    session: ClientSession,
    consumer: ClientConsumer,
    queue: str,
    options: ConsumerOptions,
    *,
    channel_number: int = 0,
    held_since_ms: int | None = None,
) -> Row:
    return {
        "consumer_tag": consumer.tag,
        "consumer_id": consumer.id,
        "ack_required": not (consumer.no_ack or options.no_ack),
        "exclusive": options.exclusive,
        "active": True,
        "activity_status": "up",
        "prefetch_count": consumer.prefetch,
        "messages_unacknowledged": 0 if consumer.no_ack else consumer.unacked,
        **({} if held_since_ms is None else {"held_since_ms": held_since_ms}),
        "arguments": shown(options.arguments),
        "queue": {"name": queue, "vhost": session.vhost},
        "channel_number": channel_number,
        "user": session.user,
    }


def _state(session: ClientSession) -> str:
    if session.context.pressure.is_blocked(session):
        return "blocked"
    return "flow" if session.node.now_ms() < session.slowed_until_ms else "running"


def shown(value: Any) -> Any:
    """A field value as JSON."""
    if isinstance(value, dict):
        return {shown_text(key): shown(each) for key, each in value.items()}
    if isinstance(value, list):
        return [shown(each) for each in value]
    if isinstance(value, str):
        return shown_text(value)
    if isinstance(value, bytes | bytearray):
        return shown_bytes(bytes(value))
    if isinstance(value, Decimal):
        return value.value / 10**value.scale
    if isinstance(value, float) and not math.isfinite(value):
        return str(value)
    return value

"""The stats of a connection, its channels and its consumers: JSON values with RabbitMQ's field names.

Rows are generated on demand, so the hot path only keeps `node.session.counters`. Channels and consumers may come and
go between two rows.
"""

import math
from typing import TYPE_CHECKING, Any

from node.message.field_types import Decimal, shown_bytes
from node.protocols.amqp091.connection.states import ConnectionState

if TYPE_CHECKING:
    from collections.abc import Iterator

    from node.protocols.amqp091.connection.connection import Connection
    from node.protocols.amqp091.session.channel import AmqpChannel
    from node.session.client import ClientSession, Row

    Channels = dict[int, AmqpChannel]

UNACKED_RUNS_SCANNED_MAX = 1000
"""Bounds the search for the oldest delivery of each consumer. If a client acks out of order, some may be missed."""


def _state(session: "ClientSession", amqp: "Connection") -> str:
    if amqp.state is not ConnectionState.RUNNING:
        return "closing"
    if session.context.pressure.is_blocked(session):
        return "blocked"
    return "flow" if session.node.now_ms() < session.slowed_until_ms else "running"


def connection_rows(session: "ClientSession", amqp: "Connection", channels: "Channels") -> "Iterator[Row]":
    name = amqp.client_properties.get("connection_name")
    # Bunny sends a null name. API clients that expect a string would reject the whole list.
    properties = {key: value for key, value in amqp.client_properties.items() if value is not None}
    yield {
        "user": session.user,
        "vhost": session.vhost,
        "protocol": "AMQP 0-9-1",
        "auth_mechanism": amqp.mechanism,
        "state": _state(session, amqp),
        "channels": len(channels),
        "channel_max": amqp.channel_max,
        "frame_max": amqp.frame_max,
        "timeout": amqp.heartbeat_s,
        "connected_at": session.connected_ms,
        "client_properties": shown(properties),
        **({"user_provided_name": name} if isinstance(name, str) else {}),
    }


def channel_rows(session: "ClientSession", channels: "Channels") -> "Iterator[Row]":
    now_ms = session.node.now_ms()
    for channel in list(channels.values()):
        amqp, confirms = channel.wire, channel.wire.confirms
        channel.traffic.sample_if_due(now_ms)
        limit = channel.limit.prefetch if channel.limit is not None else 0
        yield {
            "number": amqp.number,
            "user": session.user,
            "vhost": session.vhost,
            "state": "closing" if channel.is_silenced else "running",
            "consumer_count": len(channel.consumers),
            "prefetch_count": channel.prefetch,
            "global_prefetch_count": limit,
            "messages_unacknowledged": amqp.unacked.count,
            **({"held_since_ms": channel.sent_at.of(amqp.unacked.oldest_tag)} if amqp.unacked.count else {}),
            "messages_unconfirmed": confirms.open_count if confirms is not None else 0,
            "messages_uncommitted": channel.transaction.message_count if channel.transaction else 0,
            "acks_uncommitted": channel.transaction.ack_count if channel.transaction else 0,
            "confirm": confirms is not None,
            "transactional": channel.transaction is not None,
            "traffic": channel.traffic.counted(now_ms),
        }


def consumer_rows(channels: "Channels") -> "Iterator[Row]":
    for channel in list(channels.values()):
        yield from _consumers_of(channel)


def _consumers_of(channel: "AmqpChannel") -> "Iterator[Row]":
    oldest = channel.wire.unacked.oldest_tags(UNACKED_RUNS_SCANNED_MAX)
    for tag, consumer in list(channel.consumers.items()):
        if channel.consumers.get(tag) is not consumer:
            continue  # it was cancelled meanwhile
        holder = channel.holders[consumer.id]
        yield {
            "consumer_tag": tag,
            "consumer_id": consumer.id,
            "ack_required": not consumer.no_ack,
            "exclusive": holder.options.exclusive,
            "active": True,
            "activity_status": "up",
            "prefetch_count": consumer.prefetch,
            "messages_unacknowledged": 0 if consumer.no_ack else consumer.unacked,
            **({"held_since_ms": channel.sent_at.of(oldest[consumer.id])} if consumer.id in oldest else {}),
            "arguments": shown(holder.options.arguments),
            "queue": {"name": holder.queue, "vhost": channel.session.vhost},
            "channel_number": channel.wire.number,
            "user": channel.session.user,
        }


def shown(value: Any) -> Any:
    """A field value as JSON."""
    if isinstance(value, dict):
        return {key: shown(each) for key, each in value.items()}
    if isinstance(value, list):
        return [shown(each) for each in value]
    if isinstance(value, bytes | bytearray):
        return shown_bytes(bytes(value))
    if isinstance(value, Decimal):
        return value.value / 10**value.scale
    if isinstance(value, float) and not math.isfinite(value):
        return str(value)
    return value

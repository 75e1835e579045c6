"""The stats of AMQP's channels: JSON values with RabbitMQ's field names."""

from collections.abc import Iterable, Iterator

from node.protocols.amqp091.session.channel import AmqpChannel
from node.session.clients.client import ClientSession, Row


def channel_rows(session: ClientSession, channels: Iterable[AmqpChannel]) -> Iterator[Row]:
    now_ms = session.node.now_ms()
    for channel in channels:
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

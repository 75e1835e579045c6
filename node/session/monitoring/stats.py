"""The stats of a consumer, whatever its protocol: JSON values with RabbitMQ's field names.

Rows are generated on demand, so the hot path only keeps `node.session.monitoring.counters`.
"""

from node.message.field_types import shown
from node.session.channels.holder import ConsumerOptions
from node.session.clients.client import ClientSession, Row
from node.session.delivery.consumer import ClientConsumer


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

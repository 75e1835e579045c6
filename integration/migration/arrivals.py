"""Reads the numbered messages that a migration has brought to a node."""

from amqp import Message

from integration.harness import ANSWER_S_MAX, Node
from integration.migration.manual import channel_to

BODY_BYTES = 256


def take(node: Node, queue: str) -> list[int]:
    numbers = []

    def note(message: Message) -> None:
        assert (
            message.delivery_info["routing_key"] == f"key.{message.message_id}"
            and len(message.body) == BODY_BYTES
        )
        numbers.append(int(message.message_id))

    with channel_to(node, "shop") as channel:
        count = channel.queue_declare(queue, passive=True).message_count
        channel.basic_consume(queue, no_ack=True, callback=note)
        while len(numbers) < count:
            channel.connection.drain_events(timeout=ANSWER_S_MAX)
    return numbers

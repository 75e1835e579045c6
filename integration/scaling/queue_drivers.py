"""The contract's strict clients, changed to name a durable queue itself. A topic is here the name of that queue."""

from node.message.properties import BasicProperties
from node.protocols.amqp10.wire import sections
from tests.contract.driver import Message
from tests.contract.drivers import amqp091, amqp10, stomp

SINGLE_CONSUMER = {"x-single-active-consumer": True}
"""Without it, a consumer's new connection may get newer messages while the old one still has older ones."""


class Amqp091(amqp091.AmqpDriver):
    """It declares its queue first, as most applications do."""

    def __init__(self, *, declares: bool) -> None:
        self._must_declare = declares

    def _declare(self, channel: int, queue: str) -> None:
        if self._must_declare:
            self._amqp.declare(channel, queue, SINGLE_CONSUMER, durable=True)
            self._must_declare = False

    def publish(self, message: Message, *, is_confirmed: bool) -> None:
        self._declare(amqp091.CONFIRMED, message.topic)
        self._amqp.publish(
            amqp091.CONFIRMED, "", message.topic, message.body, BasicProperties(delivery_mode=2)
        )

    def subscribe(self, topic: str) -> None:
        self._declare(amqp091.CONSUMING, topic)
        self._amqp.consume(amqp091.CONSUMING, topic, topic)


class Amqp10(amqp10.Amqp10Driver):
    def publish(self, message: Message, *, is_confirmed: bool) -> None:
        whole = sections.Message(
            sections.Header(durable=True),
            properties=sections.Properties(to=f"/queues/{message.topic}"),
            body=sections.data_body(message.body),
        )
        self._unsent.append((sections.encode_message(whole), False))

    def subscribe(self, topic: str) -> None:
        self._receivers.append(self._session.receiver(f"/queues/{topic}", amqp10.CREDIT))


class Stomp(stomp.StompDriver):
    """With `declares`, its first message creates the queue."""

    def __init__(self, *, declares: bool = False) -> None:
        super().__init__()
        self._prefix = "/queue/" if declares else "/amq/queue/"

    def publish(self, message: Message, *, is_confirmed: bool) -> None:
        headers = {"destination": self._prefix + message.topic, "content-length": len(message.body)}
        self._send("SEND", {**headers, **message.headers, "receipt": "r"}, message.body)

    def subscribe(self, topic: str) -> None:
        headers = {"destination": self._prefix + topic, "id": "1", "ack": "client-individual"}
        self._send("SUBSCRIBE", {**headers, "receipt": "r"})

"""AMQP 0-9-1: a subscription is a queue with a binding and a consumer."""

from collections.abc import Iterator

from node.message.properties import BasicProperties, decode_header
from node.protocols.amqp091.wire import methods as m
from tests.amqp_client import (
    AmqpClient,
    ChannelGone,
    Confirmed,
    ConnectionGone,
    ConnectionReady,
    Received,
    Replied,
)
from tests.contract.driver import Dialect, Done, Driver, Event, Login, Message, Notice, Refused

CONFIRMED, UNCONFIRMED, CONSUMING = CHANNELS = 1, 2, 3
CAPABILITIES = {
    "authentication_failure_close": True,
    "connection.blocked": True,
    "consumer_cancel_notify": True,
}


class AmqpDriver(Driver):
    """It opens a channel again that the node has closed."""

    def __init__(self, *, is_exclusive: bool = False) -> None:
        self._is_exclusive = is_exclusive

    def connect(self, login: Login) -> None:
        properties = {"capabilities": CAPABILITIES, "connection_name": login.name}
        self._amqp = AmqpClient(login.user, login.password, login.vhost, properties=properties)
        self._name = login.name
        self._last_tag = 0
        self._transacted = UNCONFIRMED
        self._amqp.open()

    def publish(self, message: Message, *, is_confirmed: bool) -> None:
        properties = BasicProperties(delivery_mode=2, headers=dict(message.headers) or None)
        channel = CONFIRMED if is_confirmed else UNCONFIRMED
        self._amqp.publish(channel, "amq.topic", message.topic, message.body, properties)

    def publish_result(self, message: Message) -> None:
        self._amqp.publish(CONSUMING, "amq.topic", message.topic, message.body)

    def subscribe(self, topic: str) -> None:
        queue = f"{self._name}-{topic}"
        self._amqp.declare(CONSUMING, queue, durable=not self._is_exclusive, exclusive=self._is_exclusive)
        self._amqp.bind(CONSUMING, queue, "amq.topic", topic)
        self._amqp.consume(CONSUMING, queue, queue, no_ack=self.acks_automatically)

    def ack(self) -> None:
        if self._last_tag:
            self._amqp.ack(CONSUMING, self._last_tag, multiple=True)
            self._last_tag = 0

    def ack_every_second(self) -> None:
        for tag in range(2, self._last_tag + 1, 2):
            self._amqp.ack(CONSUMING, tag)

    def give_back(self) -> None:
        self._amqp.nack(CONSUMING, self._last_tag, multiple=True)
        self._last_tag = 0

    def reject(self) -> None:
        self._amqp.nack(CONSUMING, self._last_tag, multiple=True, requeue=False)
        self._last_tag = 0

    def begin(self) -> None:
        self._transacted = CONSUMING if self._last_tag else UNCONFIRMED
        self._amqp.send(self._transacted, m.TxSelect())

    def forward(self, message: Message) -> None:
        properties = BasicProperties(headers=dict(message.headers) or None)
        self._amqp.publish(self._transacted, "amq.topic", message.topic, message.body, properties)
        self.ack()

    def commit(self) -> None:
        self._amqp.send(self._transacted, m.TxCommit())

    def receive(self, data: bytes) -> Iterator[Event]:
        for event in self._amqp.receive_data(data):
            match event:
                case ConnectionReady():
                    for channel in CHANNELS:
                        self._open(channel)
                    yield Done()
                case Replied(_, m.BasicConsumeOk() | m.TxSelectOk() | m.TxCommitOk()):
                    yield Done()
                case Confirmed(_, seqs, ok):
                    yield from [Done() if ok else Refused("nack")] * len(seqs)
                case Received(_, method, properties, body):
                    self._last_tag = method.delivery_tag
                    headers = decode_header(b"\0\x3c" + bytes(10) + properties)[1].headers
                    yield Message(method.routing_key, body, headers or {})
                case Replied(_, m.ConnectionBlocked()):
                    yield Notice("connection.blocked")
                case Replied(_, m.BasicCancel()):
                    yield Notice("basic.cancel")
                case ChannelGone(channel, code):
                    self._open(channel)
                    yield Refused(f"channel.close {code}")
                case ConnectionGone(code):
                    yield Refused(f"connection.close {code}")

    def data_to_send(self) -> bytes:
        return self._amqp.data_to_send()

    def _open(self, channel: int) -> None:
        self._amqp.open_channel(channel)
        if channel == CONFIRMED:
            self._amqp.confirm_select(channel)


DIALECTS = [Dialect("amqp091", "AMQP 0-9-1", AmqpDriver, has_transactions=True)]

"""Nodes with a client that listens to their events or to their firehose."""

from typing import Any

from node.broker.events import EVENT_EXCHANGE, TRACE_EXCHANGE
from node.broker.metadata import changes
from node.config.addresses import Address
from node.message.field_types import Table
from node.protocols.amqp091.wire import methods as m
from node.session.interfaces import NETWORK, ClientKind, LocalEnd
from tests.session.client import Client, Received
from tests.session.loopback import SHARDS, Loopback

Headers = dict[str, Any]
Parts = tuple[bytes, ...]


class Audit:
    """A node with a client that listens to events."""

    def __init__(self, *patterns: str, **options: Any) -> None:
        self.broker = Loopback(**options)
        self.listener = self.client()
        self.listener.call(m.QueueDeclare(queue="audit", durable=True), m.QueueDeclareOk)
        self.listener.call(m.BasicConsume(queue="audit", no_ack=True), m.BasicConsumeOk)
        for pattern in patterns:
            self.listener.send(1, m.QueueBind(queue="audit", exchange=EVENT_EXCHANGE, routing_key=pattern))
        self.first = self.take()

    def connect(self, kind: ClientKind = NETWORK) -> Client:
        client = self.broker.connect()
        session = self.broker.frontend.sessions()[-1]
        session.kind, session.peer, session.local = kind, "127.0.0.1:4000", LocalEnd(Address("::1", 5672))
        return client

    def client(self, user: str = "guest") -> Client:
        return self.connect().login(user=user).open()

    def change(self, *commands: Parts) -> None:
        for command in commands:
            self.broker.submit(0, command)
            self.broker.run()

    def take(self) -> list[tuple[str, Headers]]:
        deliveries = [each for each in self.listener.take() if isinstance(each.method, m.BasicDeliver)]
        return [(each.method.routing_key, dict(each.properties.headers or {})) for each in deliveries]

    def keys(self) -> list[str]:
        return [key for key, _ in self.take()]


def declare(name: str, *, exclusive: bool = False, vhost: str = "/") -> Parts:
    return changes.declare_queue(
        0, vhost, name, durable=True, exclusive=exclusive, auto_delete=False, arguments={}, group=1, session=7
    )


def hold_shards(broker: Loopback) -> None:
    broker.held = dict.fromkeys(range(1, SHARDS + 1))


def refusal(client: Client) -> int:
    (closed,) = [method for method in client.take_methods() if isinstance(method, m.ChannelClose)]
    return closed.reply_code


class Traced(Audit):
    """A node whose firehose is on, with a listener, a queue `q` and a client."""

    def __init__(self, pattern: str = "#") -> None:
        super().__init__()
        self.listener.call(
            m.QueueBind(queue="audit", exchange=TRACE_EXCHANGE, routing_key=pattern), m.QueueBindOk
        )
        self.change(changes.set_tracing(0, "/", is_on=True))
        self.user = self.client()
        self.declare("q")

    def declare(self, queue: str, arguments: Table | None = None) -> None:
        self.user.call(m.QueueDeclare(queue=queue, durable=True, arguments=arguments or {}), m.QueueDeclareOk)

    def copies(self, ticks: int = 3) -> list[Received]:
        for _ in range(ticks):
            self.broker.tick(50)
        return self.listener.take()

    def keys(self) -> list[str]:
        return [each.method.routing_key for each in self.copies()]

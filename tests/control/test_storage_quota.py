"""A vhost with a limit of stored bytes: its publishers wait while it is full, and nobody else does."""

from node.broker.metadata import changes
from node.broker.metadata.records import Scope
from node.broker.version import NEWEST
from node.protocols.amqp091.session.session import AmqpSession
from node.protocols.amqp091.wire import methods as m
from node.session.access.token_scopes import Identity
from node.session.interfaces import (
    HTTP_API,
    NETWORK,
    CheckLogin,
    ClientKind,
    Close,
    Output,
    PauseReading,
    ResumeReading,
    Write,
)
from tests.node.single_node import SingleNode
from tests.session.client import Client

LIMIT = 1000
BODY = bytes(100)


class Serving(SingleNode):
    """A node with clients of the vhosts a and b."""

    def __init__(self) -> None:
        self.clients: dict[int, Client] = {}
        super().__init__(NEWEST)
        for vhost in ("a", "b"):
            self.change(changes.add_vhost(0, vhost))
            self.change(changes.set_permissions(0, "guest", vhost, ".*", ".*", ".*"))

    def change(self, parts: tuple[bytes, ...]) -> None:
        self.core.submit(0, parts)
        self.wait(1)

    def limit(self, limit: int | None) -> None:
        """Limit the vhost a, and let its queues hear of that."""
        self.change(changes.set_limits(0, Scope.VHOST, "a", {"max-stored-bytes": limit}))
        self.wait(40)

    def client(self, vhost: str, kind: ClientKind = NETWORK) -> Client:
        """A client that supports connection.blocked, with a queue q."""
        client = Client(len(self.clients) + 1, self._receive)
        self.clients[client.conn] = client
        self.core.frontend.connect(AmqpSession, client.conn, "127.0.0.1:1", loopback=True, kind=kind)
        client.login(vhost=vhost, capabilities=("connection.blocked",)).open()
        client.call(m.QueueDeclare(queue="q", durable=True), m.QueueDeclareOk)
        return client

    def _receive(self, client: Client, data: bytes) -> None:
        self.core.frontend.receive(client.conn, data)
        self.turn()

    def carry_out(self, outputs: list[Output]) -> None:
        for output in outputs:
            client = self.clients[output.conn]
            match output:
                case Write(_, chunks):
                    client.feed(chunks)
                case PauseReading() | ResumeReading():
                    client.paused = isinstance(output, PauseReading)
                case CheckLogin():
                    self.core.frontend.login_result(output.conn, Identity(output.user))
                case Close():
                    client.is_closed = True


def _blocked(client: Client) -> list[str]:
    """The reason of each connection.blocked, and "" for each connection.unblocked."""
    kinds = (m.ConnectionBlocked, m.ConnectionUnblocked)
    return [getattr(method, "reason", "") for method in client.take_methods() if isinstance(method, kinds)]


REASON = f"the virtual host stores the {LIMIT} bytes that it may"


def test_publishers_are_blocked_while_their_vhost_is_over_quota() -> None:
    """They get the reason. Consumers free the space, and other vhosts are not affected."""
    node = Serving()
    node.limit(LIMIT)
    publisher, consumer, other = node.client("a"), node.client("a"), node.client("b")
    publisher.publish("q", *[BODY] * 10)
    node.wait(5)
    publisher.publish("q", BODY)
    other.publish("q", *[BODY] * 20)
    node.wait(5)
    other.publish("q", BODY)
    assert [client.paused for client in (publisher, consumer, other)] == [True, False, False]
    assert _blocked(publisher) == [REASON]
    for left in (10, 9):
        assert publisher.paused
        assert consumer.call(m.BasicGet(queue="q", no_ack=True), m.BasicGetOk).message_count == left
        node.wait(5)
    assert not publisher.paused
    assert _blocked(publisher) == [""]


def test_messages_count_until_they_are_settled() -> None:
    """Unacked messages count; a purge or an ack frees them."""
    node = Serving()
    node.limit(LIMIT)
    publisher, consumer = node.client("a"), node.client("a")
    publisher.publish("q", *[BODY] * 11)
    node.wait(5)
    publisher.publish("q", BODY)
    for _ in range(6):
        consumer.call(m.BasicGet(queue="q"), m.BasicGetOk)
    node.wait(5)
    assert publisher.paused
    assert consumer.call(m.QueuePurge(queue="q"), m.QueuePurgeOk).message_count == 6
    node.wait(5)
    assert not publisher.paused


def test_limit_counts_what_was_there_before() -> None:
    """Also on open connections. Clearing the limit unblocks them at once."""
    node = Serving()
    publisher = node.client("a")
    publisher.publish("q", *[BODY] * 20)
    node.limit(LIMIT)
    publisher.publish("q", BODY)
    assert publisher.paused
    node.limit(LIMIT * 3)
    assert not publisher.paused
    node.limit(0)
    publisher.publish("q", BODY)
    assert publisher.paused
    node.limit(None)
    assert not publisher.paused


def test_publish_over_http_is_not_blocked() -> None:
    """If it were blocked, the HTTP client would only see a timeout."""
    node = Serving()
    node.limit(0)
    publisher, inner = node.client("a"), node.client("a", HTTP_API)
    for client in (publisher, inner):
        client.publish("q", BODY)
    assert [client.paused for client in (publisher, inner)] == [True, False]

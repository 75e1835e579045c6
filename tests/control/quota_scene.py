"""A node with clients of two vhosts, for tests of the storage quota."""

from node.broker.metadata import changes
from node.broker.metadata.records import Scope
from node.broker.version import NEWEST
from node.protocols.amqp091.session.session import AmqpSession
from node.protocols.amqp091.wire import methods as m
from node.session.access.token_scopes import Identity
from node.session.interfaces import (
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

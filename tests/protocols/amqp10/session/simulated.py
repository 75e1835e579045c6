"""AMQP 1.0 clients on a simulated cluster."""

from collections.abc import Callable
from functools import partial
from typing import Any

from node.core import NodeCore
from node.protocols.amqp10.connection.handshake import Amqp10Options
from node.protocols.amqp10.session.session import Amqp10Session
from node.protocols.amqp10.wire import performatives as p
from node.protocols.amqp10.wire.sections import Message, Properties, data_body, value_body
from tests.node.parts import context_of
from tests.protocols.amqp10.client import Client, Link, Session
from tests.sim.cluster import SimCluster
from tests.sim.sockets import SimSocket

WAIT_MS_MAX = 10_000
Q = "/queues/q"


class Peer(SimSocket):
    """`react` is called after each read."""

    def __init__(self, cluster: SimCluster, node: int) -> None:
        super().__init__(cluster, node, None)
        self.client = Client()
        self.react: Callable[[], None] = lambda: None

    def session_type(self, core: NodeCore) -> Callable[..., Amqp10Session]:
        return partial(Amqp10Session, options=Amqp10Options())

    def received(self, data: bytes) -> None:
        self.client.receive_data(data)
        self.react()
        self.flush()

    def flush(self) -> None:
        self.send(self.client.data_to_send())


class Site(SimCluster):
    """Clients connect to `node`. With more than three nodes, that has no replica of the first shard."""

    def __init__(self, nodes: int = 1, shards: int = 1, **of_cluster: Any) -> None:
        super().__init__(1, nodes, shards, **of_cluster)
        self.peers: dict[Client, Peer] = {}
        self.until(self.is_placed, step_ms=50)
        self.node = self.gateways(1)[0] if nodes > 3 else 1
        self.core = self.cores[self.node]
        self.until(lambda: 1 not in context_of(self.core).locator.lapsed, step_ms=50)
        self._admin = self.session(next(iter(self.replicas(1))))
        self._replies = self._admin.receiver("/management", 10_000, name="pair")
        self._requests = self.sender("/management", self._admin, name="pair")

    def wait(self, ms: int = 60) -> None:
        for peer in self.peers.values():
            peer.flush()
        self.world.run(until_ms=self.world.now_ms + ms)

    def until(self, holds: Callable[[], object], step_ms: int = 2) -> None:
        deadline_ms = self.world.now_ms + WAIT_MS_MAX
        while not holds():
            assert self.world.now_ms < deadline_ms
            self.wait(step_ms)

    def session(self, node: int = 0, *, window: int = 1 << 20, **of_open: Any) -> Session:
        """On a new connection."""
        peer = Peer(self, node or self.node)
        self.peers[peer.client] = peer
        peer.client.connect(**of_open)
        return peer.client.begin(window=window)

    def peer_of(self, link: Link) -> Peer:
        return self.peers[link.session.client]

    def sender(self, target: str | None = Q, session: Session | None = None, **fields: Any) -> Link:
        link = (session or self.session()).sender(target, **fields)
        self.until(lambda: link.credit or link.error)
        return link

    def receiver(
        self, credit: int = 0, source: Any = Q, session: Session | None = None, **fields: Any
    ) -> Link:
        link = (session or self.session()).receiver(source, credit, **fields)
        self.until(lambda: link.attached or link.error)
        self.wait()
        return link

    def manage(self, verb: str, path: str, body: object = None) -> Any:
        self._requests.send(request(verb, path, body))
        self.until(lambda: self._replies.deliveries)
        reply = self._replies.deliveries.pop().message
        assert reply.properties.subject.startswith("2"), reply.value
        return reply.value

    def declare(self, arguments: dict[str, Any] | None = None, *, count: int = 0, name: str = "q") -> None:
        self.manage("PUT", f"/queues/{name}", {"arguments": arguments or {}})
        if count:
            self.fill(*map(numbered, range(count)))

    def fill(self, *messages: Message) -> None:
        """Publish to q through a node with a replica."""
        assert set(self.outcomes(self.sender(Q, self._admin), *messages)) == {"accepted"}

    def outcomes(self, link: Link, *messages: Message | bytes) -> list[str]:
        """Send them together. A rejection is given by its condition."""
        ids = [link.send(each) for each in messages]
        self.until(lambda: not link.session.unsettled)
        states = [link.outcomes[each] for each in ids]
        return [
            each.error.condition if isinstance(each, p.Rejected) else type(each).__name__.lower()
            for each in states
        ]

    def drain(self, link: Link, credit: int) -> None:
        answers = len(link.flows)
        link.flow(credit, drain=True)
        self.until(lambda: len(link.flows) > answers)
        assert (link.credit, link.flows[-1].link_credit, link.flows[-1].drain) == (0, 0, True)

    def ready(self, name: str = "q") -> int:
        return self.manage("GET", f"/queues/{name}")["message_count"]


def request(verb: str, path: str, body: object = None) -> Message:
    return Message(properties=Properties("id", to=path, subject=verb, reply_to="$me"), body=value_body(body))


def numbered(number: int, size_bytes: int = 0, **sections: Any) -> Message:
    return Message(body=data_body((b"%d" % number).ljust(size_bytes)), **sections)


def numbers(link: Link) -> list[int]:
    return [int(each.message.value) for each in link.deliveries]

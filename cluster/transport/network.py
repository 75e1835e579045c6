"""All connections of a node to its peers: a link to each peer, and the server that the links of the peers lead to."""

from collections.abc import Callable, Mapping

from cluster.replication.envelope import Envelope
from cluster.transport.hello import PeerIdentity
from cluster.transport.link import Link, LinkEvents
from cluster.transport.query import QueryHandler, ignore_query
from cluster.transport.server import Endpoint, PeerServer


class Network:
    """This node's connections: it calls every peer, and every peer calls it. `listen` may have port 0."""

    def __init__(
        self,
        identity: PeerIdentity,
        listen: Endpoint,
        peers: Mapping[int, Endpoint],
        receive: Callable[[Envelope], None],
        events: LinkEvents,
        *,
        on_query: QueryHandler = ignore_query,
    ) -> None:
        self._listen = listen
        self._events = events
        own_events = LinkEvents(events.up, self._link_down, events.refused)
        self.links = {
            node: Link(identity, node, *peers[node], own_events, on_hint=self._on_hint)
            for node in sorted(peers)
        }
        self._server = PeerServer(identity, frozenset(peers), receive, self._dial, on_query)

    @property
    def port(self) -> int:
        """The port on which this node listens; 0 before `start`."""
        return self._server.port

    async def start(self) -> None:
        """Serve, then connect. A node without peers does neither. Raises TransportError if the port cannot be bound."""
        if not self.links:
            return
        await self._server.start(*self._listen)
        for link in self.links.values():
            link.start()

    def send(self, node: int, envelope: Envelope) -> bool:
        """Send to a peer without waiting. False: the envelope is lost, or a part of it."""
        return self.links[node].send(envelope)

    async def query(self, node: int, request: bytes) -> list[bytes] | None:
        """Returns the parts of a peer's response; None: it is down, too slow, or of an older release."""
        return await self.links[node].query(request)

    def refusals(self) -> dict[int, str]:
        """The peers that reject this node, and why. An operator has to change something."""
        return {node: link.refusal for node, link in self.links.items() if link.refusal}

    async def close(self) -> None:
        for link in self.links.values():
            await link.close()
        await self._server.close()

    def _link_down(self, node: int, refused: bool) -> None:
        """Pass on that a link is down, and whether the peer's address refuses connections because the peer is dead.

        A peer that still has a stream to this node is not dead. Its address may have changed, as those of containers
        do.
        """
        self._events.down(node, refused and not self._server.has_stream_from(node))

    def _dial(self, node: int, caller: str) -> None:
        """Try to reach a peer at once, because it has just called from this IP address, or may just have died.

        A rejected call counts only if its address is new, or two nodes that reject each other would never back off.
        """
        link = self.links.get(node)
        if link is not None and (
            not caller or link.dialer.called_from(caller) or self._server.has_stream_from(node)
        ):
            link.retry_now()

    def _on_hint(self, node: int, address: str) -> None:
        link = self.links.get(node)
        if link is not None and link.dialer.seen_at(address):
            link.retry_now()

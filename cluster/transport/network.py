"""All connections of a node to its peers: one to each peer, and the server that the peers call."""

import asyncio
import sys
from collections.abc import Callable, Mapping
from dataclasses import replace

from cluster.replication.envelope import Envelope
from cluster.transport.hello import PeerIdentity
from cluster.transport.join import Admit, admit_nobody
from cluster.transport.peer_connection import ConnectionEvents, Link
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
        events: ConnectionEvents,
        *,
        on_query: QueryHandler = ignore_query,
        admit: Admit = admit_nobody,
        room_bytes: Callable[[], int] = lambda: sys.maxsize,
    ) -> None:
        self._listen = listen
        self._events = events
        self._identity = identity
        self._is_started = False
        self._closing: set[asyncio.Task[None]] = set()
        self.links: dict[int, Link] = {}
        self._server = PeerServer(
            identity, self.links, receive, self._dial, on_query=on_query, admit=admit, room_bytes=room_bytes
        )
        self.set_peers(peers)

    @property
    def port(self) -> int:
        """The port on which this node listens; 0 before `start`."""
        return self._server.port

    async def start(self) -> None:
        """Serve, then connect. A node without a secret does neither. Raises TransportError."""
        if not self._identity.secret:
            return
        await self._server.start(*self._listen)
        self._is_started = True
        for link in self.links.values():
            link.start()

    def set_peers(self, peers: Mapping[int, Endpoint]) -> None:
        """Connect to exactly these nodes, and accept only their calls. A connection stays up if its peer moves."""
        for node in self.links.keys() - peers.keys():
            link = self.links.pop(node)
            link.cancel()
            closing = asyncio.create_task(link.close())
            self._closing.add(closing)
            closing.add_done_callback(self._closing.discard)
        events = replace(self._events, down=self._link_down)
        for node, (host, port) in sorted(peers.items()):
            if node not in self.links:
                self.links[node] = Link(self._identity, node, host, port, events, on_hint=self._on_hint)
                if self._is_started:
                    self.links[node].start()
            elif (dialer := self.links[node].dialer).host != host or dialer.port != port:
                dialer.move(host, port)
                self.links[node].retry_now()

    def send(self, node: int, envelope: Envelope) -> bool:
        """Send to a peer without waiting. False: the envelope is lost, or a part of it."""
        link = self.links.get(node)
        return link is not None and link.send(envelope)

    def answer_bytes(self) -> int:
        """Of the answers to the fetches of gateways that wait to be sent."""
        return sum([link.answer_bytes() for link in self.links.values()])

    async def query(self, node: int, request: bytes) -> list[bytes] | None:
        """Returns the parts of a peer's response; None: it is down, too slow, or of an older release."""
        link = self.links.get(node)
        return await link.query(request) if link is not None else None

    def refusals(self) -> dict[int, str]:
        """The peers that reject this node, and why. An operator has to change something."""
        return {node: link.refusal for node, link in self.links.items() if link.refusal}

    async def close(self) -> None:
        self._is_started = False
        await asyncio.gather(*[link.close() for link in self.links.values()], *self._closing)
        await self._server.close()

    def _link_down(self, node: int, refused: bool) -> None:
        """Pass on that a connection is down, and whether its address refuses calls because the peer is dead.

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

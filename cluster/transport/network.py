"""All connections of a node to its peers: one to each peer, and the server that the peers call."""

import asyncio
from collections.abc import Mapping
from dataclasses import replace

from cluster.replication.envelope import Envelope
from cluster.transport.hello import LocalIdentity
from cluster.transport.join import Admit, admit_nobody
from cluster.transport.peer_connection import ConnectionEvents, PeerConnection
from cluster.transport.pieces import Admission
from cluster.transport.query import QueryHandler, ignore_query
from cluster.transport.server import Endpoint, PeerServer
from cluster.transport.servicer import Receive


class Network:
    """This node's connections: it calls every peer, and every peer calls it. `listen` may have port 0."""

    def __init__(
        self,
        identity: LocalIdentity,
        listen: Endpoint,
        peers: Mapping[int, Endpoint],
        receive: Receive,
        events: ConnectionEvents,
        *,
        on_query: QueryHandler = ignore_query,
        admit: Admit = admit_nobody,
        admission: Admission | None = None,
    ) -> None:
        self._listen_endpoint = listen
        self._events = events
        self._identity = identity
        self._is_started = False
        self._closing_tasks: set[asyncio.Task[None]] = set()
        self.connections: dict[int, PeerConnection] = {}
        self._server = PeerServer(
            identity,
            self.connections,
            receive,
            self._on_peer_activity,
            on_query=on_query,
            admit=admit,
            admission=admission,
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
        await self._server.start(*self._listen_endpoint)
        self._is_started = True
        for connection in self.connections.values():
            connection.start()

    def set_peers(self, peers: Mapping[int, Endpoint]) -> None:
        """Connect to exactly these nodes, and accept only their calls. A connection stays up if its peer moves."""
        for node in self.connections.keys() - peers.keys():
            connection = self.connections.pop(node)
            connection.cancel()
            closing = asyncio.create_task(connection.close())
            self._closing_tasks.add(closing)
            closing.add_done_callback(self._closing_tasks.discard)
        events = replace(self._events, down=self._connection_down)
        for node, (host, port) in sorted(peers.items()):
            if node not in self.connections:
                self.connections[node] = PeerConnection(
                    self._identity, node, host, port, events, on_hint=self._on_hint
                )
                if self._is_started:
                    self.connections[node].start()
            elif (dialer := self.connections[node].dialer).host != host or dialer.port != port:
                dialer.move(host, port)
                self.connections[node].retry_now()

    def send(self, envelopes: Mapping[int, Envelope]) -> bool:
        """Send each envelope to its peer, without waiting. False: one is lost, or a part of it."""
        is_sent = True
        for node, envelope in envelopes.items():
            connection = self.connections.get(node)
            if connection is None or not connection.send(envelope):
                is_sent = False
        return is_sent

    def answer_bytes(self) -> int:
        """Of the answers to the fetches of gateways that wait to be sent."""
        return sum([connection.answer_bytes() for connection in self.connections.values()])

    async def query(self, node: int, request: bytes) -> list[bytes] | None:
        """Returns the parts of a peer's response; None: it is down, or too slow."""
        connection = self.connections.get(node)
        return await connection.query(request) if connection is not None else None

    def refusals(self) -> dict[int, str]:
        """The peers that reject this node, and why. An operator has to change something."""
        return {
            node: connection.refusal for node, connection in self.connections.items() if connection.refusal
        }

    async def close(self) -> None:
        self._is_started = False
        await asyncio.gather(
            *[connection.close() for connection in self.connections.values()], *self._closing_tasks
        )
        await self._server.close()

    def _connection_down(self, node: int, refused: bool) -> None:
        """Pass on that a connection is down, and whether its address refuses calls because the peer is dead.

        A peer that still has a stream to this node is not dead. Its address may have changed, as those of containers
        do.
        """
        self._events.down(node, refused and not self._server.has_stream_from(node))

    def _on_peer_activity(self, node: int, caller: str) -> None:
        """Try to reach a peer at once, because it has just called from this IP address, or may just have died.

        A rejected call counts only if its address is new, or two nodes that reject each other would never back off.
        """
        connection = self.connections.get(node)
        if connection is not None and (
            not caller or connection.dialer.note_caller_address(caller) or self._server.has_stream_from(node)
        ):
            connection.retry_now()

    def _on_hint(self, node: int, address: str) -> None:
        connection = self.connections.get(node)
        if connection is not None and connection.dialer.note_address_hint(address):
            connection.retry_now()

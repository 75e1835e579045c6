"""The network side of discovery: queries all peers, and serves their queries, before the node joins the cluster.

cluster/membership/bootstrap.py decides what to do with the replies.
"""

import asyncio
from collections.abc import Mapping
from functools import partial

from cluster.membership.bootstrap import DiscoveryReply
from cluster.replication.envelope import Envelope
from cluster.transport.channels import open_channel
from cluster.transport.dialer import Dialer, UnreachableError
from cluster.transport.handshake import RefusedError, handshake
from cluster.transport.hello import DISCOVERY, LocalIdentity, discovery_reply_in
from cluster.transport.server import Endpoint, PeerServer

DISCOVERY_TIMEOUT_MS = 1_000
"""For finding an open address of a peer, and again for its reply."""


class Discovery:
    """If the node's store is empty, `identity.discovery_reply` names no cluster yet."""

    def __init__(self, identity: LocalIdentity, peers: Mapping[int, Endpoint]) -> None:
        self._identity = identity
        self._dialers = {node: Dialer(node, *address) for node, address in peers.items()}
        self._server = PeerServer(identity, frozenset(peers), _ignore, self._on_caller)

    async def listen(self, host: str, port: int) -> None:
        """Raises TransportError if the port cannot be bound."""
        await self._server.start(host, port)

    async def close(self, grace_s: float | None = None) -> None:
        await self._server.close(grace_s)

    async def query(self) -> dict[int, DiscoveryReply | str]:
        """Query all peers concurrently. Returns the reply of each, or why there is none."""
        replies = await asyncio.gather(*[self._query_peer(node) for node in self._dialers])
        return dict(zip(self._dialers, replies, strict=True))

    async def _query_peer(self, node: int) -> DiscoveryReply | str:
        try:
            return await self._dialers[node].dial(partial(self._query_address, node), DISCOVERY_TIMEOUT_MS)
        except RefusedError as error:
            return str(error)
        except UnreachableError:
            return "does not answer"

    async def _query_address(self, node: int, address: str) -> DiscoveryReply:
        dialer = self._dialers[node]
        channel = open_channel(self._identity, address, dialer.port, DISCOVERY, name=dialer.host)
        async with channel, asyncio.timeout(DISCOVERY_TIMEOUT_MS / 1000):
            _, answer = await handshake(self._identity, node, channel, DISCOVERY, self._on_hint)
        return discovery_reply_in(answer)

    def _on_caller(self, node: int, address: str) -> None:
        if node in self._dialers:
            self._dialers[node].note_caller_address(address)

    def _on_hint(self, node: int, address: str) -> None:
        if node in self._dialers:
            self._dialers[node].note_address_hint(address)


def _ignore(_envelope: Envelope) -> None:
    """No envelope arrives during discovery: the servicer only replies to hellos."""

"""What a node asks all its peers before it takes part in the cluster, and how it answers when they ask the same.

The node asks whether they know the cluster already. By their answers, cluster/membership/bootstrap.py decides what
the node does.
"""

import asyncio
from collections.abc import Mapping
from functools import partial

from cluster.membership.bootstrap import DiscoveryReply
from cluster.replication.envelope import Envelope
from cluster.transport.channels import open_channel
from cluster.transport.dialer import Dialer, UnreachableError
from cluster.transport.handshake import RefusedError, handshake
from cluster.transport.hello import ASK, PeerIdentity, discovery_reply_in
from cluster.transport.server import Endpoint, PeerServer

ASK_MS_MAX = 1_000
"""For finding an open address of a node, and again for its answer there. After that it counts as absent for now."""


class Discovery:
    """A node that looks for its cluster.

    Args:
        identity: this process. If the node's store is empty, its `standing` names no cluster yet.
        peers: (host, port) of every other node.
    """

    def __init__(self, identity: PeerIdentity, peers: Mapping[int, Endpoint]) -> None:
        self._identity = identity
        self._dialers = {node: Dialer(node, *address) for node, address in peers.items()}
        self._server = PeerServer(identity, frozenset(peers), _ignore, self._take_caller)

    async def listen(self, host: str, port: int) -> None:
        """Answer the questions of others from now on. Raises TransportError if the port cannot be had."""
        await self._server.start(host, port)

    async def close(self) -> None:
        """Stop answering."""
        await self._server.close()

    async def query(self) -> dict[int, DiscoveryReply | str]:
        """Ask all peers at once. Returns the answer of each, or why it has not answered."""
        found = await asyncio.gather(*[self._ask(node) for node in self._dialers])
        return dict(zip(self._dialers, found, strict=True))

    async def _ask(self, node: int) -> DiscoveryReply | str:
        try:
            return await self._dialers[node].dial(partial(self._ask_at, node), ASK_MS_MAX)
        except RefusedError as error:
            return str(error)
        except UnreachableError:
            return "does not answer"

    async def _ask_at(self, node: int, address: str) -> DiscoveryReply:
        dialer = self._dialers[node]
        channel = open_channel(self._identity, address, dialer.port, ASK, name=dialer.host)
        async with channel, asyncio.timeout(ASK_MS_MAX / 1000):
            _, answer = await handshake(self._identity, node, channel, ASK, self._take_hint)
        return discovery_reply_in(answer)

    def _take_caller(self, node: int, address: str) -> None:
        if node in self._dialers:
            self._dialers[node].called_from(address)

    def _take_hint(self, node: int, address: str) -> None:
        if node in self._dialers:
            self._dialers[node].seen_at(address)


def _ignore(_envelope: Envelope) -> None:
    """Take no envelope. None comes here: until the node takes part, its servicer only answers questions."""

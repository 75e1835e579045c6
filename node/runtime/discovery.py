"""Discovery: how a node finds its cluster before it serves clients.

The node queries all peers. If one has seen a higher mark of this node's store than the store has, the store is an
old copy or has lost writes. If the store is empty, the replies show whether the cluster is new or this node has lost
its disk. This module does the IO; cluster/membership/bootstrap.py decides.
"""

import asyncio
import contextlib
import uuid
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import NamedTuple

from cluster.membership.bootstrap import NO_STORE, BootstrapRecord, DiscoveryReply, decide
from cluster.transport.discovery import Discovery
from cluster.transport.hello import PeerIdentity
from cluster.transport.server import Endpoint
from node.storage.data_directory import DirectoryHistory
from node.storage.errors import DamagedStore

RETRY_S = 0.3

Replies = dict[int, DiscoveryReply | str]


class ConfiguredPeer(NamedTuple):
    name: str
    address: Endpoint


@dataclass(slots=True, frozen=True)
class DiscoveryResult:
    """`boot` and `mark` are the highest that any peer remembers of this node. It must continue above them."""

    record: BootstrapRecord
    boot: int
    mark: int


class Discoverer:
    """One run of discovery.

    Args:
        set_reason: receives what the node waits for.
        history: what the data directory shows of earlier memberships.
    """

    def __init__(
        self,
        identity: PeerIdentity,
        listen: Endpoint,
        peers: Mapping[int, ConfiguredPeer],
        set_reason: Callable[[str], None],
        stop: asyncio.Event,
        *,
        history: DirectoryHistory,
    ) -> None:
        self._identity = identity
        self._listen = listen
        self._peers = peers
        self._set_reason = set_reason
        self._stop = stop
        self._history = history
        self._discovery = Discovery(identity, {node: peer.address for node, peer in peers.items()})

    async def find(self) -> DiscoveryResult | None:
        """None: the node was stopped first.

        Raises:
            DamagedStore: another node remembers more of this store than it holds.
            TransportError: the cluster's port cannot be bound.
        """
        replies = await self._discovery.query()
        own = self._identity.discovery_reply(0)
        if own.record is not None:
            if not self._history.is_trusted:
                self._check_not_stale(replies)
            return _result(own.record, replies)
        if replies:
            await self._discovery.listen(*self._listen)
        try:
            while not self._stop.is_set():
                received = {
                    node: reply if isinstance(reply, DiscoveryReply) else None
                    for node, reply in replies.items()
                }
                record = decide(
                    self._identity.node,
                    own.store,
                    received,
                    lambda: str(uuid.uuid4()),
                    self._history.member_of,
                )
                if record is not None:
                    return _result(record, replies)
                self._set_reason(self._waiting_reason(replies))
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(self._stop.wait(), RETRY_S)
                replies = await self._discovery.query()
        finally:
            await self._discovery.close()
        return None

    def _check_not_stale(self, replies: Replies) -> None:
        for node, reply in replies.items():
            if isinstance(reply, DiscoveryReply) and reply.mark > self._identity.mark():
                raise stale_store_error(self._peers[node].name)

    def _waiting_reason(self, replies: Replies) -> str:
        silent, former, foreign = [], [], []
        for node, reply in replies.items():
            name = self._peers[node].name
            if isinstance(reply, str):
                silent.append(f"{name} {reply}")
            elif reply.record is not None:
                foreign.append(f"{name} belongs to another cluster of the same name")
            elif reply.store == NO_STORE:
                former.append(f"{name} has been a member of a cluster and has lost its store")
        if self._history.member_of is not None:
            others = "; ".join(silent + foreign + former) or "no other node has them"
            return (
                "has been a member of a cluster, bootstraps no new one, "
                f"and waits for a node with its data ({others}): {self._history.advice}"
            )
        if silent:
            return (
                f"waits for all nodes, to bootstrap the cluster or to join it: {'; '.join(silent + former)}"
            )
        if former:
            return f"bootstraps no new cluster: {'; '.join(former)}; the log of that node says what to do"
        return f"waits for {self._peers[1].name} to bootstrap the cluster"


def stale_store_error(peer: str) -> DamagedStore:
    return DamagedStore(f"the data of this node are older than what it has acknowledged to {peer}")


def _result(record: BootstrapRecord, replies: Replies) -> DiscoveryResult:
    received = [reply for reply in replies.values() if isinstance(reply, DiscoveryReply)]
    return DiscoveryResult(
        record,
        max((reply.boot for reply in received), default=0),
        max((reply.mark for reply in received), default=0),
    )

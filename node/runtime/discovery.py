"""How a node finds its place in the cluster before it serves anybody.

The node asks all other nodes what they know. If one of them remembers more of this node's store than the store holds,
the store is an older copy, or its disk has lost something. If the store is empty, the answers tell whether the cluster
is new or whether this node has lost its disk (cluster/membership/bootstrap.py). A shell: it waits, and cluster/ judges.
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

ASK_AGAIN_S = 0.3

Answers = dict[int, DiscoveryReply | str]


class ConfiguredPeer(NamedTuple):
    """Another node, as the configuration names it."""

    name: str
    address: Endpoint


@dataclass(slots=True, frozen=True)
class DiscoveryResult:
    """What the other nodes told a node about itself.

    Args:
        founding: of its cluster.
        boot, mark: what they remember of its earlier processes and stores; it must go on above that.
    """

    founding: BootstrapRecord
    boot: int
    mark: int


class Discoverer:
    """One search for a node's place.

    Args:
        identity: this process.
        listen: where others ask this node.
        peers: every other node.
        tell: takes what the node waits for, in words, each time that it changes.
        stop: set when the node is to end.
        past: what the data directory says of the node, beside its store.
    """

    def __init__(
        self,
        identity: PeerIdentity,
        listen: Endpoint,
        peers: Mapping[int, ConfiguredPeer],
        tell: Callable[[str], None],
        stop: asyncio.Event,
        *,
        past: DirectoryHistory,
    ) -> None:
        self._identity = identity
        self._listen = listen
        self._peers = peers
        self._tell = tell
        self._stop = stop
        self._past = past
        self._meeting = Discovery(identity, {node: peer.address for node, peer in peers.items()})

    async def find(self) -> DiscoveryResult | None:
        """Return the node's place; None if the node was told to stop before it had one.

        Raises:
            DamagedStore: another node remembers more of this store than it holds.
            TransportError: the cluster's port cannot be had.
        """
        answers = await self._meeting.query()
        own = self._identity.standing(0)
        if own.record is not None:
            if not self._past.is_trusted:
                self._compare(answers)
            return _place(own.record, answers)
        if answers:
            await self._meeting.listen(*self._listen)
        try:
            while not self._stop.is_set():
                heard = {
                    node: answer if isinstance(answer, DiscoveryReply) else None
                    for node, answer in answers.items()
                }
                founding = decide(
                    self._identity.node, own.store, heard, lambda: str(uuid.uuid4()), self._past.member_of
                )
                if founding is not None:
                    return _place(founding, answers)
                self._tell(self._awaited(answers))
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(self._stop.wait(), ASK_AGAIN_S)
                answers = await self._meeting.query()
        finally:
            await self._meeting.close()
        return None

    def _compare(self, answers: Answers) -> None:
        for node, answer in answers.items():
            if isinstance(answer, DiscoveryReply) and answer.mark > self._identity.mark():
                raise stale_store_error(self._peers[node].name)

    def _awaited(self, answers: Answers) -> str:
        """Whom the node waits for."""
        silent, former, foreign = [], [], []
        for node, answer in answers.items():
            name = self._peers[node].name
            if isinstance(answer, str):
                silent.append(f"{name} {answer}")
            elif answer.record is not None:
                foreign.append(f"{name} belongs to another cluster of the same name")
            elif answer.store == NO_STORE:
                former.append(f"{name} has been a member of a cluster and has lost its store")
        if self._past.member_of is not None:
            others = "; ".join(silent + foreign + former) or "no other node has them"
            return (
                f"has been a member of a cluster, founds no new one, and waits for a node with its data ({others}): "
                f"{self._past.advice}"
            )
        if silent:
            return f"waits for all nodes, to found the cluster or to find it: {'; '.join(silent + former)}"
        if former:
            return f"founds no new cluster: {'; '.join(former)}; the log of that node says what to do"
        return f"waits for {self._peers[1].name} to found the cluster"


def stale_store_error(peer: str) -> DamagedStore:
    return DamagedStore(f"the data of this node are older than what it has acknowledged to {peer}")


def _place(founding: BootstrapRecord, answers: Answers) -> DiscoveryResult:
    told = [answer for answer in answers.values() if isinstance(answer, DiscoveryReply)]
    return DiscoveryResult(
        founding,
        max((answer.boot for answer in told), default=0),
        max((answer.mark for answer in told), default=0),
    )

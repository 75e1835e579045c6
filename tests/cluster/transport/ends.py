"""The ends of real connections between nodes, with their identities and certificates."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

from cluster.membership import roster_changes
from cluster.membership.bootstrap import BootstrapRecord, DiscoveryReply
from cluster.replication.envelope import Envelope
from cluster.roster import Profile, Roster
from cluster.transport.certificate import PeerCertificate
from cluster.transport.hello import ANY_NODE_ID, LocalIdentity
from cluster.transport.network import Network
from cluster.transport.peer_connection import ConnectionEvents
from cluster.transport.query import QueryHandler, ignore_query
from node.net.tls.ca import CertificateAuthority
from tests.cluster.transport.caller import SECRET
from tests.ports import free_ports
from tests.rosters import roster_of

HOST = "127.0.0.1"
RECORD = BootstrapRecord("c1", ("s1", "s2"))
QUIET = ConnectionEvents(lambda _node, _boot, *_: None, lambda _node, _refused: None)
ROOT = Path(__file__).parents[3]
FIRST_ROSTER = roster_of(1, 1)


def make_certificate(ca: CertificateAuthority, name: str, host: str = HOST) -> PeerCertificate:
    return PeerCertificate(*certificate_files(ca, name, host))


def certificate_files(ca: CertificateAuthority, name: str, host: str = HOST) -> list[bytes]:
    return [file.read_bytes() for file in (*ca.make(name, [host]), ca.file)]


def identity(
    node: int, *, mark: int = 0, remembers: int = 0, record: BootstrapRecord | None = RECORD
) -> LocalIdentity:
    discovery_reply = DiscoveryReply(f"s{node}", record, remembers, 5)
    return LocalIdentity("c", node, 10 + node, lambda: mark, lambda _: discovery_reply, secret=SECRET)


class End:
    """One node's network, and the events that it reported."""

    def __init__(
        self,
        node: int,
        peers: dict[int, tuple[str, int]],
        port: int,
        boot: int,
        cluster: str,
        *,
        secret: bytes = SECRET,
        on_query: QueryHandler = ignore_query,
    ) -> None:
        self.received: list[Envelope] = []
        self.ups: list[tuple[int, int]] = []
        self.downs: list[tuple[int, bool]] = []
        events = ConnectionEvents(
            lambda peer, peer_boot, *_: self.ups.append((peer, peer_boot)),
            lambda peer, refused: self.downs.append((peer, refused)),
        )
        identity = LocalIdentity(cluster, node, boot, secret=secret)
        self.network = Network(
            identity, ("127.0.0.1", port), peers, self.received.append, events, on_query=on_query
        )


@asynccontextmanager
async def pair(cluster_2: str = "c", on_query: QueryHandler = ignore_query) -> AsyncIterator[tuple[End, End]]:
    ports = free_ports(2)
    one = End(1, {2: ("127.0.0.1", ports[1])}, ports[0], 11, "c", on_query=on_query)
    two = End(2, {1: ("127.0.0.1", ports[0])}, ports[1], 22, cluster_2, on_query=on_query)
    await one.network.start()
    await two.network.start()
    try:
        yield one, two
    finally:
        await one.network.close()
        await two.network.close()


class Member:
    """A node whose links follow its roster. Node N listens on `ports[N - 1]`."""

    def __init__(self, node: int, roster: Roster, ports: list[int], **fields: Any) -> None:
        self.roster, self._node, self._ports = roster, node, ports
        self.received: list[Envelope] = []
        own = replace(
            identity(node, mark=99, remembers=7, record=fields.pop("record", RECORD)),
            cluster_name="c",
            roster=lambda: self.roster,
            on_roster=self.follow,
            **fields,
        )
        self.network = Network(
            own, (HOST, ports[node - 1]), {}, self.received.append, QUIET, admit=self._admit
        )
        self.follow(roster)

    def follow(self, roster: Roster) -> None:
        self.roster = roster
        others = [node for node in roster.members if node != self._node and self._node in roster.members]
        self.network.set_peers({node: (HOST, self._ports[node - 1]) for node in others})

    async def _admit(self, profile: Profile) -> int:
        self.follow(replace(roster_changes.admit(self.roster, profile, [1]), revision=1))
        return max(self.roster.members)


@asynccontextmanager
async def running(*members: Member) -> AsyncIterator[None]:
    try:
        for member in members:
            await member.network.start()
        yield
    finally:
        for member in members:
            await member.network.close()


def joiner(**fields: Any) -> LocalIdentity:
    return replace(identity(ANY_NODE_ID, record=None), **{"cluster_name": "c", **fields})

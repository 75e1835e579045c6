"""A peer that speaks to this node is alive, even where the address that this node knows of it refuses."""

import asyncio
from pathlib import Path

import pytest

from cluster.transport import peer_connection as connection
from cluster.transport.certificate import PeerCertificate
from cluster.transport.hello import LocalIdentity
from cluster.transport.network import Network
from cluster.transport.peer_connection import ConnectionEvents
from node.net.tls.ca import CertificateAuthority
from tests.cluster.transport.caller import SECRET
from tests.cluster.transport.ends import make_certificate
from tests.net.loops import until
from tests.ports import free_ports


class Moved:
    """Node 2 dials node 1, which knows another address of node 2, where nobody listens."""

    def __init__(self) -> None:
        one_port, two_port, old_port = free_ports(3)
        self.downs: list[bool] = []
        self.ups: list[int] = []
        self.one = Network(
            LocalIdentity("c", 1, 11, secret=SECRET),
            ("127.0.0.1", one_port),
            {2: ("127.0.0.1", old_port)},
            lambda _envelope: None,
            ConnectionEvents(
                lambda _node, _boot, *_: None, lambda _node, refused: self.downs.append(refused)
            ),
        )
        self.two = Network(
            LocalIdentity("c", 2, 22, secret=SECRET),
            ("127.0.0.1", two_port),
            {1: ("127.0.0.1", one_port)},
            lambda _envelope: None,
            ConnectionEvents(lambda node, _boot, *_: self.ups.append(node), lambda _node, _refused: None),
        )

    async def start(self) -> None:
        """Until node 2 speaks to node 1."""
        await self.one.start()
        await until(lambda: True in self.downs)
        self.downs.clear()
        await self.two.start()
        await until(lambda: self.ups == [1])


def test_refusal_at_an_old_address_does_not_make_a_peer_dead() -> None:
    """Containers change addresses when they restart; whoever ended their sessions for it would cut off clients."""

    async def run() -> None:
        moved = Moved()
        await moved.start()
        moved.downs.clear()
        await until(lambda: len(moved.downs) >= 2)
        assert moved.downs == [False] * len(moved.downs)
        await moved.two.close()
        await until(lambda: True in moved.downs)
        await moved.one.close()

    asyncio.run(run())


def test_a_refusal_counts_as_soon_as_the_peer_is_silent(monkeypatch: pytest.MonkeyPatch) -> None:
    """A killed process's address may refuse before the last of its streams has ended here; whoever waits for it
    need not wait until the address is tried the next time."""
    monkeypatch.setattr(connection, "BACKOFF_MS_MIN", 60_000)
    monkeypatch.setattr(connection, "BACKOFF_MS_MAX", 60_000)

    async def run() -> None:
        moved = Moved()
        await moved.start()
        await until(lambda: False in moved.downs)  # tried because of the hello
        await moved.two.close()
        await until(lambda: True in moved.downs)
        await moved.one.close()

    asyncio.run(run())


@pytest.mark.parametrize("encrypted", [False, True])
def test_peer_is_reached_where_it_calls_from(tmp_path: Path, encrypted: bool) -> None:
    """DNS may return the old address of a pod for half a minute. Meanwhile a rolling restart stops the next node, and
    the rest must be a majority. The certificate still has to name the host in `peers`.
    """
    old_host = "127.0.0.2"  # nobody listens there

    def certificate(name: str, host: str) -> PeerCertificate | None:
        return make_certificate(CertificateAuthority(tmp_path), name, host) if encrypted else None

    async def run() -> None:
        here, there = [("127.0.0.1", port) for port in free_ports(2)]
        ups: list[int] = []
        events = ConnectionEvents(lambda node, _boot, *_: ups.append(node), lambda _node, _refused: None)
        one = LocalIdentity("c", 1, 11, certificate=certificate("n1", here[0]), secret=SECRET)
        two = LocalIdentity("c", 2, 22, certificate=certificate("n2", old_host), secret=SECRET)
        networks = [
            Network(one, here, {2: (old_host, there[1])}, lambda _envelope: None, events),
            Network(two, there, {1: here}, lambda _envelope: None, events),
        ]
        for network in networks:
            await network.start()
        await until(lambda: sorted(ups) == [1, 2])
        for network in networks:
            await network.close()

    asyncio.run(run())


def test_node_is_dead_although_another_one_listens_where_it_called_from() -> None:
    """Nodes on one machine, each with an IP address of its own, all call from the same one."""

    async def run() -> None:
        (port,) = free_ports(1)
        addresses = [("127.0.0.1", port), ("127.0.0.2", port)]
        ups: list[int] = []
        deaths: list[int] = []
        events = ConnectionEvents(
            lambda node, _boot, *_: ups.append(node),
            lambda node, refused: deaths.append(node) if refused else None,
        )
        one, two = [
            Network(
                LocalIdentity("c", node, node * 11, secret=SECRET),
                addresses[node - 1],
                {3 - node: addresses[2 - node]},
                lambda _envelope: None,
                events,
            )
            for node in (1, 2)
        ]
        await one.start()
        await two.start()
        await until(lambda: sorted(ups) == [1, 2])
        deaths.clear()
        await two.close()
        await until(lambda: deaths == [2])
        assert one.refusals() == {}
        await one.close()

    asyncio.run(run())

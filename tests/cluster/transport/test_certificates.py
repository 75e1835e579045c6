"""Mutual TLS between nodes: who is accepted, what is logged, and certificate rotation."""

import asyncio
from dataclasses import replace
from pathlib import Path

import pytest

from cluster.transport.certificate import PeerCertificate
from cluster.transport.hello import LocalIdentity
from cluster.transport.network import Network
from cluster.transport.peer_connection import ConnectionEvents
from node.net.tls.ca import CertificateAuthority
from tests.cluster.transport.caller import SECRET
from tests.cluster.transport.ends import HOST, certificate_files, make_certificate
from tests.net.loops import until
from tests.ports import free_ports


class Pair:
    """Two nodes; the first one's certificate is in `one`, the second one's in `two`."""

    def __init__(self, one: PeerCertificate | None, two: PeerCertificate | None) -> None:
        self.up: list[int] = []
        self._events = ConnectionEvents(
            lambda node, _boot, *_: self.up.append(node), lambda _node, _refused: None
        )
        self._first = LocalIdentity("c", 1, 11, certificate=one, secret=SECRET)
        self._second = replace(self._first, node=2, boot=22, certificate=two)
        self._here, self._there = [(HOST, port) for port in free_ports(2)]
        self.networks = [
            Network(self._first, self._here, {2: self._there}, lambda _: None, self._events),
            self._make_second(),
        ]

    def _make_second(self) -> Network:
        return Network(self._second, self._there, {1: self._here}, lambda _: None, self._events)

    async def restart_second(self) -> None:
        """The first one goes on."""
        await self.networks[1].close()
        self.up.clear()
        self.networks[1] = self._make_second()
        await self.networks[1].start()

    async def __aenter__(self) -> Pair:
        for network in self.networks:
            await network.start()
        return self

    async def __aexit__(self, *_: object) -> None:
        for network in self.networks:
            await network.close()


def test_nodes_of_one_ca_connect(tmp_path: Path) -> None:
    """Also after both have got certificates of another CA: the first one goes on all the time."""
    ca = CertificateAuthority(tmp_path)
    one, two = make_certificate(ca, "n1"), make_certificate(ca, "n2")

    async def run() -> None:
        async with Pair(one, two) as pair:
            await until(lambda: sorted(pair.up) == [1, 2])
            other = CertificateAuthority(tmp_path / "other")
            one.replace(*certificate_files(other, "n1"))
            two.replace(*certificate_files(other, "n2"))
            await pair.restart_second()
            await until(lambda: sorted(pair.up) == [1, 2])

    asyncio.run(run())


@pytest.mark.parametrize("wrong", ["authority", "plain"])
def test_node_that_cannot_prove_who_it_is_stays_out(
    tmp_path: Path, wrong: str, caplog: pytest.LogCaptureFixture
) -> None:
    """Whatever is wrong with it, the log of a node says so."""
    ca = CertificateAuthority(tmp_path)
    one = make_certificate(ca, "n1")
    two = make_certificate(CertificateAuthority(tmp_path / "other"), "n2") if wrong == "authority" else None

    async def run() -> None:
        async with Pair(one, two) as pair:
            await until(lambda: "TLS" in caplog.text)
            assert pair.up == []

    asyncio.run(run())


def test_nothing_is_sent_to_a_node_with_the_certificate_of_another_host(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """A caller checks the host that it has dialled. To call, the secret and any certificate of the CA suffice."""
    ca = CertificateAuthority(tmp_path)
    one, two = make_certificate(ca, "n1"), make_certificate(ca, "n2", "n2.example.com")

    async def run() -> None:
        async with Pair(one, two) as pair:
            await until(lambda: "TLS" in caplog.text and 1 in pair.up)
            assert 2 not in pair.up
            assert "TLS" in pair.networks[0].refusals()[2]

    asyncio.run(run())

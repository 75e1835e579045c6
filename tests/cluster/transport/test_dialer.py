"""A peer is found whatever DNS says of it, and however long that takes."""

import asyncio
import contextlib
import logging
import socket
import threading
from collections import Counter
from collections.abc import AsyncIterator, Iterator
from dataclasses import replace

import pytest

from cluster.membership.bootstrap import DiscoveryReply
from cluster.transport import dialer, resolver
from cluster.transport import peer_connection as connection
from cluster.transport.address_hints import decode_hints, encode_hints
from cluster.transport.discovery import Discovery
from cluster.transport.servicer import PeerServicer
from tests.cluster.transport.caller import SECRET
from tests.cluster.transport.ends import End, identity
from tests.net.loops import until
from tests.ports import free_ports

HERE, OTHER = "127.0.0.1", "127.0.0.2"
NEVER = ["never"]
"""The name server does not answer."""


class Dns:
    """A name server. It does not know a name that is not in `names`."""

    def __init__(self) -> None:
        self.names: dict[str, list[str]] = {}
        self.lookups = Counter[str]()
        self.ended = threading.Event()

    def resolve(self, host: str) -> list[str]:
        self.lookups[host] += 1
        if self.names.get(host) is NEVER:
            self.ended.wait()
        elif host in self.names:
            return self.names[host]
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")


@pytest.fixture
def dns(monkeypatch: pytest.MonkeyPatch) -> Iterator[Dns]:
    server = Dns()
    monkeypatch.setattr(resolver, "resolve", server.resolve)
    yield server
    server.ended.set()


@contextlib.contextmanager
def silent(host: str, port: int) -> Iterator[None]:
    """An address that neither accepts nor refuses: the kernel drops what comes to a socket whose backlog is full."""
    with socket.create_server((host, port), backlog=0), socket.create_connection((host, port)):
        yield


@contextlib.asynccontextmanager
async def running(*ends: End) -> AsyncIterator[None]:
    for end in ends:
        await end.network.start()
    try:
        yield
    finally:
        for end in ends:
            await end.network.close()


def one_way(port: int) -> tuple[End, End]:
    """Node 1 looks for node 2 by its name. Node 2 cannot call node 1, so that it does not show where it is."""
    own, nobody = free_ports(2)
    return End(1, {2: ("n2", port)}, own, 11, "c"), End(2, {1: (HERE, nobody)}, port, 22, "c")


def test_unknown_name_is_one_line_and_looked_up_again(dns: Dns, caplog: pytest.LogCaptureFixture) -> None:
    """A container that is gone has no name; when it is back it has another address."""

    async def run() -> None:
        one, two = one_way(*free_ports(1))
        async with running(one, two):
            await until(lambda: dns.lookups["n2"] >= 3)
            assert not one.downs  # nothing is known of its process
            dns.names["n2"] = [OTHER, HERE]  # nobody listens on the first
            await until(lambda: one.ups == [(2, 22)])

    with caplog.at_level(logging.WARNING):
        asyncio.run(run())
    (text,) = [record.getMessage() for record in caplog.records if record.name == dialer.__name__]
    assert text.startswith("cannot resolve the name 'n2' of node 2")


@pytest.mark.parametrize("addresses", [[OTHER, HERE], [HERE, OTHER]])
def test_silent_address_hides_neither_the_peer_nor_its_end(dns: Dns, addresses: list[str]) -> None:
    """As when a firewall drops IPv6, and IPv4 works."""
    (port,) = free_ports(1)
    dns.names["n2"] = addresses

    async def run() -> None:
        one, two = one_way(port)
        async with running(two, one):
            await until(lambda: one.ups == [(2, 22)])
            assert isinstance((await Discovery(identity(1), {2: ("n2", port)}).query())[2], DiscoveryReply)
            await two.network.close()
            await until(lambda: (2, True) in one.downs)

    with silent(OTHER, port):
        asyncio.run(run())


def test_peer_is_not_dead_while_one_of_its_addresses_is_silent(
    dns: Dns, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It may listen only there, and be cut off."""
    monkeypatch.setattr(connection, "CONNECT_TIMEOUT_MS", 20)
    (port,) = free_ports(1)
    dns.names["n2"] = [OTHER, HERE]

    async def run() -> None:
        one, _ = one_way(port)
        async with running(one):
            await until(lambda: dns.lookups["n2"] >= 3)
        assert one.downs == []

    with silent(OTHER, port):
        asyncio.run(run())


@pytest.mark.parametrize("answer", [None, NEVER, [OTHER]], ids=["unknown", "slow", "old address"])
def test_link_goes_to_the_caller_whatever_dns_says(dns: Dns, answer: list[str] | None) -> None:
    """At the old address, somebody accepts connections and says nothing."""
    own, port = free_ports(2)
    if answer is not None:
        dns.names["n2"] = answer

    async def run() -> None:
        one, two = End(1, {2: ("n2", port)}, own, 11, "c"), End(2, {1: (HERE, own)}, port, 22, "c")
        async with running(one, two):
            await until(lambda: one.ups == [(2, 22)])

    with socket.create_server((OTHER, port)):
        asyncio.run(run())


def test_link_goes_to_the_caller_when_another_node_has_its_old_address(dns: Dns) -> None:
    """When all pods start again, they may get each other's addresses."""
    own, port = free_ports(2)
    dns.names["n2"] = [OTHER]

    async def run() -> None:
        one, two = End(1, {2: ("n2", port)}, own, 11, "c"), End(2, {1: (HERE, own)}, port, 22, "c")
        three = Discovery(identity(3), {})
        await three.listen(OTHER, port)
        await one.network.start()
        await until(lambda: "is node 3" in one.network.refusals().get(2, ""))
        async with running(two):
            await until(lambda: one.ups == [(2, 22)])
            assert one.network.refusals() == {}
        await one.network.close()
        await three.close()

    asyncio.run(run())


@pytest.mark.usefixtures("dns")
def test_address_of_a_caller_counts_again_when_the_peer_calls_again() -> None:
    """Meanwhile the peer ran there with a wrong secret."""
    own, port = free_ports(2)

    async def run() -> None:
        one = Discovery(identity(1), {2: ("n2", port)})
        await one.listen(HERE, own)
        for secret in (SECRET, b"wrong", SECRET):
            two = Discovery(replace(identity(2), secret=secret), {1: (HERE, own)})
            await two.listen(HERE, port)
            await two.query()
            assert isinstance((await one.query())[2], DiscoveryReply) == (secret == SECRET)
            await two.close()
        await one.close()

    asyncio.run(run())


def test_nodes_without_names_find_each_other_through_a_third(dns: Dns) -> None:
    ports = dict(enumerate(free_ports(3), start=1))
    dns.names["n3"] = [HERE]

    async def run() -> None:
        ends = [
            End(
                node,
                {other: (f"n{other}", ports[other]) for other in ports if other != node},
                port,
                node,
                "c",
            )
            for node, port in ports.items()
        ]
        async with running(*ends):
            await until(lambda: all(len(end.ups) == 2 for end in ends))

    asyncio.run(run())


@pytest.mark.usefixtures("dns")
def test_discovery_queries_the_address_of_a_caller() -> None:
    own, port = free_ports(2)

    async def run() -> None:
        one = Discovery(identity(1, record=None), {2: ("n2", port)})
        two = Discovery(identity(2, record=None), {1: (HERE, own)})
        await one.listen(HERE, own)
        await two.listen(HERE, port)
        assert await one.query() == {2: "does not answer"}
        await two.query()
        assert await one.query() == {2: DiscoveryReply("s2", None, 0, 5)}
        await one.close()
        await two.close()

    asyncio.run(run())


@pytest.mark.parametrize("answer", [None, NEVER], ids=["unknown", "slow"])
def test_link_that_was_up_needs_no_name_server(dns: Dns, answer: list[str] | None) -> None:
    """The end of the peer is noticed, and its next process is found at the same address."""
    (port,) = free_ports(1)
    dns.names["n2"] = [HERE]

    async def run() -> None:
        one, two = one_way(port)
        async with running(two, one):
            await until(lambda: one.ups == [(2, 22)])
            dns.names = {"n2": answer} if answer is not None else {}
            await two.network.close()
            await until(lambda: (2, True) in one.downs)
            async with running(one_way(port)[1]):
                await until(lambda: len(one.ups) == 2)

    asyncio.run(run())


def test_slow_names_hold_up_no_other_name(dns: Dns) -> None:
    """There are more of them than a pool has threads."""
    own, port = free_ports(2)
    slow = {node: (f"n{node}", port) for node in range(3, 43)}
    dns.names = {name: NEVER for name, _ in slow.values()}

    async def run() -> None:
        one = End(1, {2: ("n2", port), **slow}, own, 11, "c")
        async with running(one_way(port)[1], one):
            await until(lambda: dns.lookups["n2"] >= 3)
            dns.names["n2"] = [HERE]
            await until(lambda: one.ups == [(2, 22)])

    asyncio.run(run())


def test_name_has_one_look_up_at_a_time(dns: Dns) -> None:
    """Or a silent name server would cost a thread for each try."""
    dns.names["n2"] = NEVER

    async def run() -> None:
        answered = asyncio.Event()
        name = resolver.Resolver("n2", answered.set)
        for _ in range(5):
            name.refresh()
        dns.ended.set()
        await answered.wait()

    asyncio.run(run())
    assert dns.lookups == {"n2": 1}


def test_hints_are_numbers_with_ip_addresses() -> None:
    hints = {1: "10.0.0.4", 3: "fd00::7"}
    assert decode_hints(encode_hints(hints)) == hints
    assert decode_hints(b"1=example.com,x=10.0.0.1,\xff=10.0.0.1,,2,4=10.0.0.9") == {4: "10.0.0.9"}


def test_link_comes_up_although_the_peer_is_slow_with_each_hello(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(connection, "CONNECT_TIMEOUT_MS", 1_000)
    read_hello = PeerServicer._read_hello

    async def read_late(servicer: PeerServicer, context: object) -> object:
        await asyncio.sleep(0.55)
        return await read_hello(servicer, context)

    monkeypatch.setattr(PeerServicer, "_read_hello", read_late)
    own, port = free_ports(2)

    async def run() -> None:
        one, two = End(1, {2: (HERE, port)}, own, 11, "c"), End(2, {1: (HERE, own)}, port, 22, "c")
        async with running(one, two):
            await until(lambda: one.ups == [(2, 22)])

    asyncio.run(run())

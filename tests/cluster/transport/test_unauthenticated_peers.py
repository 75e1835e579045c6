"""The cluster port gives an unauthenticated caller only a challenge, and holds a peer to its claim."""

import asyncio
import logging
import socket
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from types import ModuleType

import grpc
import pytest

from cluster.replication.envelope import Envelope, PeerProtocolError
from cluster.transport import peer_connection as connection
from cluster.transport import server, servicer
from cluster.transport.authentication import make_claim, prove_call
from cluster.transport.codec import to_bytes
from cluster.transport.hello import BULK, CONTROL, LocalIdentity, hello_frame
from cluster.transport.network import Network
from cluster.transport.peer_connection import ConnectionEvents
from tests.cluster.transport.caller import PATH, SECRET, call_with, challenge, lose_headers, proved_call
from tests.cluster.transport.ends import End
from tests.net.loops import until
from tests.ports import free_ports

HELLO = hello_frame(LocalIdentity("c", 2, 22, secret=SECRET), 1, BULK).SerializeToString()
ENVELOPE = to_bytes(Envelope(2, 22, 11))


@asynccontextmanager
async def node() -> AsyncIterator[tuple[End, grpc.aio.Channel, int]]:
    """Node 1 of two, a channel to its cluster port, and that port."""
    port, nobody = free_ports(2)
    one = End(1, {2: ("127.0.0.1", nobody)}, port, 11, "c")
    await one.network.start()
    try:
        async with grpc.aio.insecure_channel(f"127.0.0.1:{port}") as channel:
            yield one, channel, port
    finally:
        await one.network.close()


def logged_by(module: ModuleType, caplog: pytest.LogCaptureFixture) -> list[str]:
    """What a module logged."""
    return [record.getMessage() for record in caplog.records if record.name == module.__name__]


async def replies_to(call: grpc.aio.StreamStreamCall[bytes, bytes], *frames: bytes) -> list[object]:
    """All that a node replies to a caller who sends these frames."""
    replies: list[object] = []
    try:
        for frame in frames:
            await call.write(frame)
        while (answer := await call.read()) is not grpc.aio.EOF:
            replies.append(answer)
    except grpc.aio.AioRpcError, asyncio.InvalidStateError:
        pass
    return replies


def test_unauthenticated_caller_learns_and_delivers_nothing(caplog: pytest.LogCaptureFixture) -> None:
    """Without a proof, with one under another secret, and with one that was good before."""

    async def run() -> None:
        async with node() as (one, channel, _):
            claim = make_claim(2, 1, BULK)
            given = await challenge(channel)
            good = prove_call(SECRET, given, claim)
            used = call_with(channel, claim, good)
            assert len(await used.initial_metadata()) == 2
            used.cancel()
            calls = [
                channel.stream_stream(PATH)(),
                await proved_call(channel, node=2, target=1, lane=BULK, secret=b"another secret"),
                await proved_call(channel, node=2, target=1, lane=BULK, secret=b""),
                call_with(channel, claim, good),
                call_with(channel, b"", b""),
            ]
            for call in calls:
                assert await replies_to(call, HELLO, ENVELOPE) == []
                assert not await call.initial_metadata()
            assert one.received == []

    with caplog.at_level(logging.WARNING):
        asyncio.run(run())
    (text,) = logged_by(servicer, caplog)
    assert text.startswith("rejected an unauthenticated peer at ipv4:127.0.0.1:")


def test_a_peer_cannot_speak_for_a_node_that_it_did_not_prove_to_be(caplog: pytest.LogCaptureFixture) -> None:
    """A hello that differs from the claim is not one of the caller who gave the proof."""

    async def run() -> None:
        async with node() as (one, channel, _):
            for node_claimed, lane in ((3, BULK), (2, CONTROL)):
                call = await proved_call(channel, node=node_claimed, target=1, lane=lane)
                assert await replies_to(call, HELLO, ENVELOPE) == []
            assert one.received == []

    with caplog.at_level(logging.WARNING):
        asyncio.run(run())
    (text,) = logged_by(servicer, caplog)
    assert text.endswith(": a hello of another node than the one that proved to know the secret")


def test_unanswered_challenge_is_logged(
    caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A scanner does not know that a second call is wanted."""
    monkeypatch.setattr(servicer, "CHALLENGE_TIMEOUT_S", 0.01)

    async def run() -> None:
        async with node() as (_, channel, _port):
            await challenge(channel)
            await until(lambda: bool(caplog.messages))

    with caplog.at_level(logging.WARNING):
        asyncio.run(run())
    assert caplog.messages[0].endswith(": it did not answer the challenge")


def test_handshake_interrupted_by_shutdown_is_not_logged(caplog: pytest.LogCaptureFixture) -> None:
    """After discovery a node closes its discovery server, while peers may be calling it."""

    async def run() -> None:
        async with node() as (_, channel, _port):
            await challenge(channel)
        loop = asyncio.get_running_loop()
        later_s = loop.time() + servicer.CHALLENGE_TIMEOUT_S
        loop.time = lambda: later_s
        for _ in range(2):
            await asyncio.sleep(0)

    with caplog.at_level(logging.WARNING):
        asyncio.run(run())
    assert caplog.messages == []


def test_silent_connections_are_few_and_short(monkeypatch: pytest.MonkeyPatch) -> None:
    """They would take the descriptors that clients and files need."""
    bounds = {
        "grpc.server_handshake_timeout_ms": 300,
        "grpc.max_connection_idle_ms": 300,
    }
    assert bounds.keys() <= dict(server.SERVER_OPTIONS).keys()
    monkeypatch.setattr(server, "SERVER_OPTIONS", [*bounds.items()])
    monkeypatch.setattr(server, "CONNECTIONS_MAX", 2)

    async def run() -> None:
        async with node() as (_, _channel, port):
            ends = [await asyncio.open_connection("127.0.0.1", port) for _ in range(5)]
            async with asyncio.timeout(30):
                replies = [await reader.read() for reader, _ in ends]
            for _, writer in ends:
                writer.close()
                await writer.wait_closed()
            assert replies.count(b"") == 3

    asyncio.run(run())


def test_a_node_without_a_secret_does_not_listen() -> None:
    """Anybody could prove to know the empty secret."""

    async def run() -> None:
        port = free_ports(1)[0]
        one = End(1, {}, port, 11, "c", secret=b"")
        await one.network.start()
        with socket.socket() as caller:
            assert caller.connect_ex(("127.0.0.1", port)) != 0
        await one.network.close()

    asyncio.run(run())


def test_nodes_with_different_secrets_say_what_to_do(caplog: pytest.LogCaptureFixture) -> None:
    """One line on the side that calls, one on the side that is called."""

    async def run() -> None:
        ports = free_ports(2)
        one = End(1, {2: ("127.0.0.1", ports[1])}, ports[0], 11, "c")
        two = End(2, {1: ("127.0.0.1", ports[0])}, ports[1], 22, "c", secret=b"another secret")
        await one.network.start()
        await two.network.start()
        try:
            await until(lambda: len(caplog.messages) >= 4)
            assert not one.ups and not two.ups
        finally:
            await one.network.close()
            await two.network.close()

    with caplog.at_level(logging.WARNING):
        asyncio.run(run())
    expected = "has another cluster_secret than this node: give the same one to every node"
    assert sum(text.endswith(expected) for text in caplog.messages) == 2
    assert sum("rejected an unauthenticated peer at" in text for text in caplog.messages) == 2


def test_a_peer_that_breaks_the_protocol_is_disconnected_and_backs_off(
    caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    """One line says why. It may send the same each time: without backoff both would do nothing else."""
    monkeypatch.setattr(connection, "BACKOFF_MS_MIN", 80)
    times: list[float] = []
    ups: list[int] = []

    def receive(_envelope: Envelope) -> None:
        times.append(time.monotonic())
        raise PeerProtocolError("there is no group 9")

    async def run() -> None:
        ports = free_ports(2)
        one = End(1, {2: ("127.0.0.1", ports[1])}, ports[0], 11, "c")
        two = Network(
            LocalIdentity("c", 2, 22, secret=SECRET),
            ("127.0.0.1", ports[1]),
            {1: ("127.0.0.1", ports[0])},
            receive,
            ConnectionEvents(lambda node, _boot, *_: ups.append(node), lambda _node, _refused: None),
        )
        await two.start()
        await one.network.start()
        try:
            await until(lambda: bool(ups) and bool(one.ups))  # whoever hears of a peer tries it at once
            while len(one.ups) < 2:  # not until a second envelope: the other lane may bring one at once
                one.network.send({2: Envelope(1, 11, 22)})
                await asyncio.sleep(0.001)
            assert time.monotonic() - times[0] >= 0.08
        finally:
            await one.network.close()
            await two.close()

    with caplog.at_level(logging.WARNING):
        asyncio.run(run())
    (text,) = logged_by(servicer, caplog)
    assert text.startswith("ended a stream of node 1 at ipv4:127.0.0.1:")
    assert text.endswith(": there is no group 9")


@pytest.mark.parametrize("are_headers_lost", [False, True])
def test_an_address_of_another_node_is_named(
    are_headers_lost: bool, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Two entries of the list of peers were exchanged."""
    if are_headers_lost:
        lose_headers(monkeypatch)

    async def run() -> None:
        ports = free_ports(3)
        peers = {2: ("127.0.0.1", ports[2]), 3: ("127.0.0.1", ports[1])}
        one = End(1, peers, ports[0], 11, "c")
        three = End(3, {1: ("127.0.0.1", ports[0]), 2: ("127.0.0.1", ports[1])}, ports[2], 33, "c")
        await one.network.start()
        await three.network.start()
        try:
            await until(lambda: bool(logged_by(connection, caplog) and logged_by(servicer, caplog)))
        finally:
            await one.network.close()
            await three.network.close()

    with caplog.at_level(logging.WARNING):
        asyncio.run(run())
    assert logged_by(connection, caplog)[0].endswith(" is node 3: correct the addresses in peers")
    assert logged_by(servicer, caplog)[0].endswith(": it looks for node 2")

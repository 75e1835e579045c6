"""What a client has sent reaches its session, although the client has closed or reset its socket."""

import asyncio
import contextlib
import socket
import ssl
import struct
from collections.abc import AsyncIterator, Callable
from pathlib import Path

import pytest

from node.net import remains
from node.net.websocket.transport import WebSockets
from node.session.interfaces import Close, PauseReading, ResumeReading, Write
from tests.net.loops import LOOPS, run
from tests.net.recording_server import Server
from tests.net.tls.echo_server import HOST
from tests.net.tls.echo_server import Server as TlsServer
from tests.net.websocket.samples import endpoint, frame, request

SENT = bytes(range(256)) * 40
LAYERS = ["tcp", "tls", "ws", "tls ws"]


@pytest.fixture(autouse=True)
def _small_reads(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(remains, "READ_BYTES", 1_000)


def reset(client: socket.socket) -> None:
    client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    client.close()


@contextlib.asynccontextmanager
async def broken_while_paused(layers: str, directory: Path) -> AsyncIterator[Server]:
    """The client has sent `SENT` and is gone, and the node has learnt of that by a write."""
    server, websockets, tls = Server(), WebSockets(), TlsServer(directory)

    def wrap(factory: Callable[[], asyncio.Protocol]) -> Callable[[], asyncio.Protocol]:
        factory = websockets.wrap(factory, endpoint()) if "ws" in layers else factory
        return tls.contexts.wrap_for_clients(factory) if "tls" in layers else factory

    def connect() -> socket.socket | ssl.SSLSocket:
        client = socket.create_connection((HOST, server.port))
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        client = tls.context().wrap_socket(client, server_hostname=HOST) if "tls" in layers else client
        if "ws" in layers:
            client.sendall(request())
            client.recv(1_000)
        return client

    await server.start([server.socket], wrap)
    client = await asyncio.to_thread(connect)
    await server.until(lambda: bool(server.frontend.calls))
    server.listener.execute([PauseReading(1)])
    client.sendall(frame(SENT) if "ws" in layers else SENT)
    reset(client)
    server.listener.execute([Write(1, [b"an answer"])])
    try:
        yield server
    finally:
        websockets.unfinished.close()
        server.listener.close()
        tls.contexts.close()


@pytest.mark.each_choice
@pytest.mark.parametrize("loop", LOOPS)
@pytest.mark.parametrize("layers", LAYERS)
def test_unread_bytes_outlast_a_reset_and_obey_the_pause(layers: str, loop: str, tmp_path: Path) -> None:
    async def scenario() -> None:
        async with broken_while_paused(layers, tmp_path) as server:
            for _ in range(50):
                await asyncio.sleep(0)
            assert len(server.frontend.received) <= remains.READ_BYTES
            server.listener.execute([ResumeReading(1)])
            await server.until(lambda: ("disconnect", 1) in server.frontend.calls)
            assert server.frontend.received == SENT

    run(scenario(), loop)


def test_client_that_stays_blocked_is_given_up(tmp_path: Path, monkeypatch, caplog) -> None:
    async def scenario() -> None:
        async with broken_while_paused("tcp", tmp_path) as server:
            await server.until(lambda: ("disconnect", 1) in server.frontend.calls)

    monkeypatch.setattr(remains, "SALVAGE_S_MAX", 0.01)
    run(scenario())
    assert "has gone while it was blocked" in caplog.text


def test_client_that_resets_before_it_is_accepted_keeps_its_address() -> None:
    async def scenario() -> None:
        server = Server()
        await server.start([server.socket])
        client = socket.create_connection((HOST, server.port))
        client.sendall(b"reading")
        reset(client)
        await server.until(lambda: ("disconnect", 1) in server.frontend.calls)
        assert (server.frontend.calls[0], server.frontend.received) == (
            ("connect", 1, HOST, True),
            b"reading",
        )
        server.listener.close()

    run(scenario())


def test_client_that_has_closed_its_side_gets_its_answers() -> None:
    async def scenario() -> None:
        server, asked = Server(), []
        server.frontend.hang_up = lambda conn: not asked.append(conn)
        await server.start([server.socket])
        reader, writer = await asyncio.open_connection(HOST, server.port)
        writer.write_eof()
        await server.until(lambda: bool(asked))
        server.listener.execute([Write(1, [b"welcome"]), Close(1)])
        assert await reader.read() == b"welcome"
        await server.until(lambda: ("disconnect", 1) in server.frontend.calls)
        writer.close()
        server.listener.close()

    run(scenario())

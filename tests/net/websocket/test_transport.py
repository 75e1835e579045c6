"""A WebSocket on a real socket: bytes in both directions, back-pressure, and each way to end."""

import asyncio
import contextlib
import gc
from collections.abc import AsyncIterator
from functools import partial
from itertools import count

import pytest
from websockets.frames import Frame, Opcode
from websockets.protocol import Protocol, Side

from node.net import unfinished_handshakes
from node.net.client_socket import WRITE_HIGH_WATER_BYTES
from node.net.websocket import transport
from node.net.websocket.transport import WebSockets, WebSocketTransport
from node.session.interfaces import Abort, Close, PauseReading, ResumeReading, Write
from tests.leftovers import nothing_left_of
from tests.net.loops import run
from tests.net.proxy_client import HEADER, Streams, connected, until_cut
from tests.net.recording_server import Server
from tests.net.websocket.samples import endpoint, frame, request


async def frames_until_end(reader: asyncio.StreamReader) -> list[tuple[Opcode, bytes]]:
    client = Protocol(Side.CLIENT)
    client.receive_data(await reader.read())
    assert client.parser_exc is None
    return [(each.opcode, bytes(each.data)) for each in client.events_received() if isinstance(each, Frame)]


@contextlib.asynccontextmanager
async def serving(proxies: str = "", *, allows_text_frames: bool = False) -> AsyncIterator[Server]:
    server, websockets = Server(proxies=proxies), WebSockets()
    await server.start(
        [server.socket],
        partial(websockets.wrap, endpoint=endpoint()._replace(allows_text_frames=allows_text_frames)),
    )
    try:
        yield server
    finally:
        websockets.unfinished.close()
        server.listener.close()


@contextlib.asynccontextmanager
async def opened(server: Server, data: bytes = request()) -> AsyncIterator[Streams]:
    async with connected(server, data) as (reader, writer):
        assert (await reader.readuntil(b"\r\n\r\n")).startswith(b"HTTP/1.1 101 ")
        yield reader, writer


def test_bytes_go_both_ways_and_the_node_closes_with_a_frame() -> None:
    async def scenario() -> None:
        async with serving() as server, opened(server, request() + frame(b"a")) as (reader, writer):
            writer.write(frame(b"b") + frame(b"?", Opcode.PING) + frame(b"") + frame(b"c"))
            await server.until(lambda: server.frontend.received == b"abc")
            large = bytes(transport.FRAME_BYTES_MAX)
            server.listener.execute([Write(1, [b"x", b"y"]), Write(1, [large, b"z"]), Close(1)])
            assert await frames_until_end(reader) == [
                (Opcode.PONG, b"?"),
                *[(Opcode.BINARY, each) for each in (b"xy", large, b"z")],
                (Opcode.CLOSE, (1000).to_bytes(2)),
            ]

    run(scenario())


def test_protocol_with_text_reads_both_kinds_and_sends_each_chunk_as_one_message() -> None:
    async def scenario() -> None:
        async with serving(allows_text_frames=True) as server, opened(server) as (reader, writer):
            writer.write(frame(b"a", Opcode.TEXT) + frame(b"\xff") + frame(b"c", Opcode.TEXT))
            await server.until(lambda: server.frontend.received == b"a\xffc")
            full = bytes(transport.FRAME_BYTES_MAX)
            chunks = [b"\n", "é".encode(), b"\xff", full, full[1:] + "é".encode(), full + b"\xff"]
            server.listener.execute([Write(1, chunks), Close(1)])
            assert (await frames_until_end(reader))[:-1] == [
                (Opcode.TEXT, b"\n"),
                (Opcode.TEXT, "é".encode()),
                (Opcode.BINARY, b"\xff"),
                (Opcode.TEXT, full),
                (Opcode.TEXT, full[1:] + b"\xc3"),
                (Opcode.CONT, b"\xa9"),
                (Opcode.BINARY, full),
                (Opcode.CONT, b"\xff"),
            ]

    run(scenario())


def test_session_sees_the_start_of_a_huge_frame_at_once() -> None:
    """Its limits decide, also before the login."""

    async def scenario() -> None:
        start = b"\x82\xff" + (1 << 40).to_bytes(8) + bytes(4) + b"start"
        async with serving() as server, opened(server, request() + start):
            await server.until(lambda: server.frontend.received == b"start")

    run(scenario())


@pytest.mark.parametrize(
    ("last", "code", "logged"),
    [
        (frame((1001).to_bytes(2), Opcode.CLOSE), 1001, ""),
        (frame(b"text", Opcode.TEXT), 1003, "it sends a text frame"),
        (
            frame(b"text", Opcode.TEXT) + frame((1001).to_bytes(2), Opcode.CLOSE),
            1001,
            "it sends a text frame",
        ),
        (b"\x82\x01x", 1002, "incorrect masking"),
    ],
    ids=["close", "text", "text-and-close", "unmasked"],  # the masks are random
)
def test_session_gets_what_came_before_the_end_and_ends_at_once(
    last: bytes, code: int, logged: str, caplog: pytest.LogCaptureFixture
) -> None:
    async def scenario() -> None:
        async with serving() as server, opened(server) as (reader, writer):
            writer.write(frame(b"before") + last + frame(b"after"))
            ((opcode, payload),) = await frames_until_end(reader)
            assert (opcode, int.from_bytes(payload[:2])) == (Opcode.CLOSE, code)
            assert (server.frontend.received, server.frontend.calls[1:]) == (b"before", [("disconnect", 1)])

    run(scenario())
    assert logged in caplog.text and bool(logged) == bool(caplog.text)


def test_paused_client_is_not_read() -> None:
    async def scenario() -> None:
        async with serving() as server, opened(server) as (_, writer), opened(server) as (_, other):
            server.listener.execute([PauseReading(1)])
            writer.write(frame(b"late"))
            other.write(frame(b"early"))
            await server.until(lambda: bool(server.frontend.received))
            assert server.frontend.received == b"early"
            server.listener.execute([ResumeReading(1)])
            await server.until(lambda: server.frontend.received == b"earlylate")

    run(scenario())


def test_client_that_does_not_read_is_reported_and_gets_only_its_latest_pong() -> None:
    async def scenario() -> None:
        async with serving() as server, opened(server) as (reader, writer):
            server.listener.execute([Write(1, [bytes(16 << 20)])])
            await server.until(lambda: max(server.frontend.unread_bytes, default=0) > WRITE_HIGH_WATER_BYTES)
            for number in range(1, 4):
                writer.write(frame(bytes([number]), Opcode.PING) + frame(b"."))
                await server.until(lambda number=number: len(server.frontend.received) == number)  # type: ignore[misc]  # binds the number
            frames = asyncio.create_task(frames_until_end(reader))
            await server.until(lambda: server.frontend.unread_bytes[-1] == 0)
            server.listener.execute([Close(1)])
            assert [payload for opcode, payload in await frames if opcode is Opcode.PONG] == [b"\x03"]

    run(scenario())


def test_reading_goes_on_after_a_rest(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(transport, "PARSE_S_MAX", 0.0)

    async def scenario() -> None:
        async with serving() as server, opened(server, request() + frame(b"a")) as (_, writer):
            writer.write(frame(b"b"))
            await server.until(lambda: server.frontend.received == b"ab")

    run(scenario())


@pytest.mark.parametrize(
    ("proxies", "start", "host", "is_loopback"),
    [
        ("", request(), "127.0.0.1", True),
        ("", request("Origin: http://rebound.test", host="rebound.test"), "127.0.0.1", False),
        ("127.0.0.1", HEADER + request(), "192.0.2.7", False),
    ],
)
def test_who_the_client_is(proxies: str, start: bytes, host: str, is_loopback: bool) -> None:
    async def scenario() -> None:
        async with serving(proxies) as server, opened(server, start):
            assert server.frontend.calls == [("connect", 1, host, is_loopback)]

    run(scenario())


@pytest.mark.parametrize(
    ("start", "logged"),
    [
        (request("Origin: https://a.test"), "web_mqtt_origins"),
        (b"GET /ws HTTP/1.1\r\nCookie: " + b"x" * transport.REQUEST_BYTES_MAX, "longer than 32 KiB"),
        (b"\x10\x0c\x00\x04MQTT", "see the settings mqtt and mqtts"),
        (b"\x16\x03\x01", "see the setting web_mqtts"),
        (HEADER, "proxy_protocol_from"),
        (b"\r\n\r\n\x00\r\nQUIT\n", "proxy_protocol_from"),
    ],
)
def test_refused_client_gets_no_session(start: bytes, logged: str, caplog: pytest.LogCaptureFixture) -> None:
    async def scenario() -> None:
        async with serving() as server, connected(server, start) as (reader, _):
            assert b" 101 " not in await reader.read()
            assert not server.frontend.calls

    run(scenario())
    assert logged in caplog.text


def test_requests_that_never_end_are_bounded_in_time_and_number(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(unfinished_handshakes, "WAITING_MAX", 1)

    async def scenario() -> None:
        async with serving() as server, connected(server, b"GET") as (oldest, _), opened(server):
            await until_cut(oldest)
            assert "it is the oldest of 1" in caplog.text
            monkeypatch.setattr(unfinished_handshakes, "TIMEOUT_S", 0.01)
            async with connected(server, b"GET") as (slow, _):
                await until_cut(slow)

    run(scenario())


def test_nothing_is_left_of_a_websocket_that_ends_in_its_rest(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(transport, "perf_counter", count(0, 3600).__next__)

    async def scenario() -> None:
        async with serving() as server:
            with nothing_left_of("node.net"):
                async with opened(server, request() + frame(b"a")):
                    server.listener.execute([Abort(1, "it is slow")])
                await server.until(lambda: ("disconnect", 1) in server.frontend.calls)

    run(scenario())


def test_nothing_is_left_of_a_closed_websocket() -> None:
    async def visit(server: Server, conn: int, last: bytes) -> None:
        async with opened(server, request() + frame(b"a") + last):
            pass
        await server.until(lambda: ("disconnect", conn) in server.frontend.calls)
        for refused in (request(host="["), request(protocol="a b"), request(protocol=""), b"no\r\n\r\n"):
            async with connected(server, refused) as (reader, _):
                await reader.read()
        await server.until(lambda: not any(isinstance(each, WebSocketTransport) for each in gc.get_objects()))

    async def scenario() -> None:
        async with serving() as server:
            with nothing_left_of("node.net", "websockets"):
                for conn, last in enumerate((b"", frame(b"", Opcode.CLOSE), b"\x82\x01x"), start=1):
                    await visit(server, conn, last)

    run(scenario())

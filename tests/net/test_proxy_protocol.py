"""Sockets from proxies: whose address counts, who is refused, and TLS behind the header."""

import asyncio
import contextlib
import ssl
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from node.net import unfinished_handshakes
from node.protocols.amqp091.session.session import AmqpSession
from tests.net.loops import run
from tests.net.proxy_client import HEADER, SIX, TLVS, connected, packed, until_cut, v2
from tests.net.recording_server import Server
from tests.net.tls.echo_server import Server as TlsServer


@contextlib.asynccontextmanager
async def serving(trusted: str, tls: TlsServer | None = None) -> AsyncIterator[Server]:
    server = Server(proxies=trusted)
    await server.start([server.socket], tls.contexts.wrap_for_clients if tls else None)
    try:
        yield server
    finally:
        server.listener.close()
        if tls:
            tls.contexts.close()


@pytest.mark.parametrize(
    ("trusted", "header", "host", "is_loopback"),
    [
        ("127.0.0.1", HEADER, "192.0.2.7", False),
        ("127.0.0.0/8", v2(packed(SIX) + TLVS, protocol=0x21), "[2001:db8::7]", False),
        ("127.0.0.1", b"PROXY TCP4 127.0.0.9 127.0.0.1 4000 5672\r\n", "127.0.0.9", True),
        ("127.0.0.1", b"PROXY TCP4 192.0.2.7 192.0.2.1 0 0\r\n", "192.0.2.7", False),
        ("127.0.0.1", v2(b"", command=0x20, protocol=0), "127.0.0.1", True),
        ("192.0.2.0/24,::1", b"", "127.0.0.1", True),
    ],
)
def test_session_gets_the_real_address_and_the_bytes_behind_the_header(
    trusted: str, header: bytes, host: str, is_loopback: bool
) -> None:
    async def scenario() -> None:
        async with serving(trusted) as server, connected(server) as (_, writer):
            for piece in (header[:3], header[3:20], header[20:] + b"AM", b"QP"):
                writer.write(piece)
                await asyncio.sleep(0.002)  # mostly a read of its own; the result is the same if not
            await server.until(lambda: server.frontend.received == b"AMQP")
            assert server.frontend.calls == [("connect", 1, host, is_loopback)]
            facts = server.listener.socket_stats(1)
            assert facts is not None
            assert facts["peer_host"] == host.strip("[]")
            assert facts["peer_port"] != 0, "with the port 0, the client would count as the node itself"
            assert facts["name"].startswith(f"{host}:{facts['peer_port']} -> ")
            writer.close()
            await server.until(lambda: ("disconnect", 1) in server.frontend.calls)

    run(scenario())


def test_loopback_of_a_proxy_on_another_machine_is_not_this_machine() -> None:
    class Relayed(asyncio.Transport):
        def get_protocol(self) -> asyncio.BaseProtocol:
            return asyncio.Protocol()

        def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
            pass

    async def scenario() -> None:
        async with serving("") as server:
            extra = {"peername": ("127.0.0.1", 4000), "proxy_host": "192.0.2.1"}
            server.listener.accept(AmqpSession).connection_made(Relayed(extra))
            assert server.frontend.calls == [("connect", 1, "127.0.0.1", False)]
            server.listener.closed(1)

    run(scenario())


@pytest.mark.parametrize("has_tls", [False, True])
@pytest.mark.parametrize(
    ("trusted", "data", "reason"),
    [
        ("127.0.0.1", b"AMQP\x00\x00\x09\x01", "it sends no PROXY protocol header"),
        ("192.0.2.1", HEADER, "add its address to proxy_protocol_from"),
        ("", v2(packed(SIX), protocol=0x21), "add its address to proxy_protocol_from"),
    ],
)
def test_missing_or_untrusted_header_is_refused_and_logged(
    *, trusted: str, data: bytes, reason: str, has_tls: bool, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    async def scenario() -> None:
        tls = TlsServer(tmp_path) if has_tls else None
        async with serving(trusted, tls) as server, connected(server, data) as (reader, _):
            await until_cut(reader)
            assert server.frontend.received == b""

    run(scenario())
    (line,) = caplog.messages
    assert line.startswith("refused a client from 127.0.0.1:")
    assert reason in line


def test_header_has_a_deadline(monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture) -> None:
    async def scenario() -> None:
        async with serving("127.0.0.1") as server, connected(server, HEADER[:-1]) as (reader, _):
            await until_cut(reader)

    monkeypatch.setattr(unfinished_handshakes, "TIMEOUT_S", 0.01)
    run(scenario())
    assert "header has not come within" in caplog.text


def test_oldest_connection_without_a_header_is_evicted(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario() -> None:
        async with (
            serving("127.0.0.1") as server,
            connected(server) as (oldest, _),
            connected(server, HEADER + b"AMQP"),
        ):
            await until_cut(oldest)
            await server.until(lambda: server.frontend.received == b"AMQP")

    monkeypatch.setattr(unfinished_handshakes, "WAITING_MAX", 1)
    monkeypatch.setattr(unfinished_handshakes, "TIMEOUT_S", 3600)
    run(scenario())


def test_health_checks_leave_no_line_in_the_log(caplog: pytest.LogCaptureFixture) -> None:
    async def scenario() -> None:
        async with serving("127.0.0.1") as server:
            for data in (b"", b"PROXY UNKNOWN\r\n", v2(b"", command=0x20, protocol=0)):
                async with connected(server, data) as (reader, writer):
                    writer.write_eof()
                    await until_cut(reader)

    run(scenario())
    assert caplog.messages == []


def test_tls_begins_behind_the_header(tmp_path: Path) -> None:
    async def scenario() -> None:
        context = ssl.create_default_context()
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        async with (
            serving("127.0.0.1", TlsServer(tmp_path)) as server,
            connected(server, HEADER) as (_, writer),
        ):
            await writer.start_tls(context, server_hostname="mq.example.com")
            writer.write(b"AMQP")
            await server.until(lambda: server.frontend.received == b"AMQP")
            facts = server.listener.socket_stats(1)
            assert facts is not None
            assert (facts["name"], facts["ssl"]) == ("192.0.2.7:4000 -> 192.0.2.1:5672", True)
            assert server.listener._sockets[1].local.tls_server_name == "mq.example.com"

    run(scenario())

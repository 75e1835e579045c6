"""The connections of links to other brokers. Each test dials only its own server, and has its own DNS."""

import asyncio
import contextlib
import os
import socket
import ssl
import threading
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import replace
from pathlib import Path

import pytest
from cryptography.hazmat.primitives import serialization

from cluster.pacer import Pacer
from cluster.transport import resolver
from node.auth.client_address import is_loopback
from node.config.link_targets import LinkTargets
from node.links.interfaces import Socket
from node.links.uri import parse_uri
from node.net.buffers.budget import SocketBudget
from node.net.outbound import dialer, remote_socket
from node.net.outbound.dialer import NetworkDialer
from node.net.tls.ca import CertificateAuthority
from node.net.tls.certificates import CertificateFiles, make_context
from tests.net.loops import run
from tests.net.outbound.events import Events, passes, until

Serve = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]
CA = "cacertfile=authority.pem"


@pytest.fixture(autouse=True)
def lookups(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    asked = []

    def resolve(host: str) -> list[str]:
        asked.append(host)
        if host == "absent.test":
            raise socket.gaierror(socket.EAI_NONAME, "unknown")
        return ["127.0.0.1"]

    monkeypatch.setattr(resolver, "resolve", resolve)
    monkeypatch.setattr(remote_socket, "CLOSE_GRACE_S", 0.0)
    return asked


@pytest.fixture(autouse=True)
def _files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    authority = CertificateAuthority(tmp_path)
    authority.make("broker", ["mq.test"])
    authority.make("link", [])
    key = serialization.load_pem_private_key(Path("link.key").read_bytes(), None)
    lock = serialization.BestAvailableEncryption(b"hush")
    Path("locked.key").write_bytes(
        key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, lock)
    )
    Path("windows.pem").write_text(Path("authority.pem").read_text(), "utf-8-sig", newline="\r\n")
    os.mkfifo("pipe")


def server_tls(*, is_mutual: bool = False) -> ssl.SSLContext:
    files = CertificateFiles(Path("broker.pem"), Path("broker.key"), Path("authority.pem"))
    return make_context(files, is_required=is_mutual)


async def echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    while data := await reader.read(1 << 16):
        writer.write(data)


@contextlib.asynccontextmanager
async def dialled(
    uri: str,
    serve: Serve = echo,
    tls: ssl.SSLContext | None = None,
    targets: str = "*",
    *,
    is_outsider: bool = False,
) -> AsyncIterator[tuple[Socket, Events]]:
    """`{}` in `uri` is the server's port."""

    async def handle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError), contextlib.closing(writer):
            await serve(reader, writer)

    server = await asyncio.start_server(handle, "127.0.0.1", 0, ssl=tls)
    with contextlib.closing(server), contextlib.closing(new_dialer(targets)) as made:
        events = Events()
        parsed = parse_uri(uri.format(server.sockets[0].getsockname()[1]))
        yield made.dial(replace(parsed, is_outsider=is_outsider), events), events


def new_dialer(targets: str = "*") -> NetworkDialer:
    return NetworkDialer(LinkTargets([targets]), lambda _: asyncio.Protocol(), Pacer(), SocketBudget())


def expect(
    text: str, uri: str, serve: Serve = echo, tls: ssl.SSLContext | None = None, targets: str = "*"
) -> None:
    async def scenario() -> None:
        async with dialled(uri, serve, tls, targets) as (link, events):
            link.write(b"echo of a greeting")
            outcome = await events.outcome()
        assert text in outcome
        assert "hush" not in outcome

    run(scenario())


@pytest.mark.parametrize(
    ("host", "targets", "text", "count"),
    [
        ("127.0.0.1", "*", "echo", 0),
        ("mq.test", "127.0.0.0/8", "echo", 1),
        ("mq.test", "192.0.2.0/24", "link_targets does not allow 127.0.0.1:", 1),
        ("mq.test", "none", "link_targets allows no connection", 0),
        ("absent.test", "*", "DNS knows no such host", 1),
    ],
)
def test_name_is_resolved_once_and_checked(
    host: str, targets: str, text: str, count: int, lookups: list[str]
) -> None:
    expect(text, f"amqp://u:hush@{host}:{{}}", targets=targets)
    assert len(lookups) == count


def test_silent_dns_does_not_hold_the_loop(monkeypatch: pytest.MonkeyPatch) -> None:
    ended = threading.Event()
    monkeypatch.setattr(resolver, "resolve", lambda _: ended.wait() and [])
    monkeypatch.setattr(dialer, "STEP_TIMEOUT_S", 0.01)
    expect("DNS has not answered", "amqp://mq.test:{}")
    ended.set()


def test_closed_port() -> None:
    async def scenario() -> None:
        with socket.socket() as deaf:
            deaf.bind(("127.0.0.1", 0))
            new_dialer().dial(parse_uri(f"amqp://127.0.0.1:{deaf.getsockname()[1]}"), events := Events())
            assert "connection refused" in await events.outcome()

    run(scenario())


@pytest.mark.parametrize(
    ("host", "options", "text"),
    [
        ("mq.test", CA, "echo"),
        ("mq.test", "cacertfile=windows.pem", "echo"),
        ("mq.test", "", "name its CA"),
        ("other.test", CA, "use a name of the certificate"),
        ("127.0.0.1", CA, "use a name of the certificate"),
        ("127.0.0.1", f"{CA}&server_name_indication=mq.test", "echo"),
        ("other.test", f"{CA}&server_name_indication=disable", "echo"),
        ("mq.test", "server_name_indication=disable", "name its CA"),
        ("mq.test", f"{CA}&server_name_indication=.", "must be a host name"),
        ("other.test", "verify=verify_none", "echo"),
        ("mq.test", "verify=no", "verify_peer or verify_none"),
        ("mq.test", "cacertfile=missing", "cannot read the cacertfile"),
        ("mq.test", "cacertfile=pipe", "must be a file in PEM"),
        ("mq.test", "cacertfile=%00", "must be a file in PEM"),
        ("mq.test", "cacertfile=link.key", "has no certificate"),
    ],
)
def test_broker_is_verified(host: str, options: str, text: str) -> None:
    expect(text, f"amqps://{host}:{{}}?{options}", tls=server_tls())


@pytest.mark.parametrize(
    ("options", "text"),
    [
        ("certfile=link.pem&keyfile=link.key", "echo"),
        ("certfile=link.pem&keyfile=locked.key&password=hush", "echo"),
        ("certfile=link.pem&keyfile=locked.key&password=hushed", "cannot use the certfile"),
        ("certfile=link.pem&keyfile=locked.key", "cannot use the certfile"),
        ("certfile=link.pem&keyfile=broker.key", "cannot use the certfile"),
        ("keyfile=link.key", "needs certfile"),
        ("", "needs a client certificate"),
    ],
)
def test_link_shows_its_certificate(options: str, text: str) -> None:
    expect(text, f"amqps://mq.test:{{}}?{CA}&{options}", tls=server_tls(is_mutual=True))


def test_wrong_scheme_is_named() -> None:
    expect("check that the port has TLS", f"amqps://mq.test:{{}}?{CA}")
    expect("whether it needs TLS", "amqp://mq.test:{}", tls=server_tls())


@pytest.mark.parametrize("scheme", ["amqp", "amqps"])
def test_close_with_unread_bytes_keeps_what_was_written(scheme: str, monkeypatch: pytest.MonkeyPatch) -> None:
    acks, arrived, is_delivering = os.urandom(8 << 20), [], asyncio.Event()

    async def deliver_first(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"hello")
        await reader.readexactly(1)
        writer.write(bytes(8 << 20))
        is_delivering.set()
        await writer.drain()
        arrived.append(await reader.readexactly(len(acks)))

    async def scenario() -> None:
        tls = server_tls() if scheme == "amqps" else None
        async with dialled(f"{scheme}://mq.test:{{}}?{CA}", deliver_first, tls) as (link, events):
            link.set_reading(is_reading=False)
            await events.outcome()
            link.write(b"?")
            await is_delivering.wait()
            await passes()
            link.write(acks)
            link.close()
            await until(lambda: arrived)
            assert arrived == [acks]
            assert events.data == b"hello" and not events.reasons

    monkeypatch.setattr(remote_socket, "CLOSE_GRACE_S", 60.0)
    run(scenario())


@pytest.mark.parametrize("scheme", ["amqp", "amqps"])
def test_long_stream_arrives_and_close_ends_it(scheme: str) -> None:
    data, ended = os.urandom(4 << 20), asyncio.Event()

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await echo(reader, writer)
        ended.set()

    async def scenario() -> None:
        tls = server_tls() if scheme == "amqps" else None
        async with dialled(f"{scheme}://mq.test:{{}}?{CA}", serve, tls) as (link, events):
            link.write(data)
            await until(lambda: events.data == data)
            link.close()
            await ended.wait()

    run(scenario())


def test_fault_of_the_receiver_is_its_loss(caplog: pytest.LogCaptureFixture) -> None:
    async def scenario() -> None:
        async with dialled("amqp://mq.test:{}") as (link, events):
            link.write(b"poison")
            assert "unexpected KeyError" in await events.outcome()
            await passes()
            assert len(events.reasons) == 1

    run(scenario())
    assert "Traceback" in caplog.text


@pytest.mark.parametrize("host", ["127.0.0.1", "mq.test", "0.0.0.0", "[::ffff:127.0.0.1]"])
@pytest.mark.parametrize("is_outsider", [False, True])
def test_outsider_is_no_local_client(host: str, is_outsider: bool) -> None:
    async def tell(_reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"local" if is_loopback(writer.get_extra_info("peername")[0]) else b"remote")

    async def scenario() -> None:
        async with dialled(f"amqp://{host}:{{}}", tell, targets="127.0.0.1", is_outsider=is_outsider) as (
            _,
            events,
        ):
            assert ("remote" if is_outsider else "local") in await events.outcome()

    run(scenario())


@pytest.mark.parametrize("host", ["127.0.0.1", "mq.test", "0.0.0.0", "[::ffff:127.0.0.1]"])
def test_outsider_does_not_reach_loopback_by_default(host: str) -> None:
    async def scenario() -> None:
        async with dialled(f"amqp://{host}:{{}}", is_outsider=True) as (link, events):
            link.write(b"echo of a greeting")
            assert "let an administrator set up the link" in await events.outcome()

    run(scenario())


@pytest.mark.parametrize("host", ["[::1]", "[::]"])
def test_outsider_cannot_dial_the_loopback_of_ipv6(host: str) -> None:
    async def scenario() -> None:
        async with dialled(f"amqp://{host}:{{}}", targets="::1", is_outsider=True) as (_, events):
            assert "use 127.0.0.1" in await events.outcome()

    run(scenario())


@pytest.mark.parametrize("has_tls", [False, True])
def test_input_waits_while_the_node_catches_up_with_its_peers(has_tls: bool) -> None:
    sent = bytes(range(251)) * 20_000

    async def send(_reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(sent)
        await writer.drain()

    async def scenario() -> None:
        uri = f"amqps://mq.test:{{}}?{CA}" if has_tls else "amqp://mq.test:{}"
        async with dialled(uri, send, server_tls() if has_tls else None) as (link, events):
            pacer = link._pacer
            pacer.left_s, pacer.is_catching_up = 0, True
            await until(lambda: pacer.waiting or events.data)
            await passes()
            assert (events.data, len(pacer.waiting)) == (b"", 1)
            assert len(link._unread) < len(sent) // 2
            pacer._poll_peers(0)
            await until(lambda: events.reasons)
        assert events.data == sent

    run(scenario())

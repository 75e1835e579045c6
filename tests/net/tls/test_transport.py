"""Sockets with TLS, on both event loops: bytes, ends, stalled handshakes, and certificates that change."""

import asyncio
import contextlib
import select
import socket
import ssl
import warnings
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import cast

import pytest

from node.net import unfinished_handshakes
from node.net.tls.ca import CertificateAuthority
from node.net.tls.transport import TlsTransport
from tests.net.loops import LOOPS, run
from tests.net.tls.echo_server import HOST, Echo, Server, leave


async def _bytes_go_both_ways(directory: Path) -> None:
    """Large pieces too, and the end comes after all that was sent before."""
    server = Server(directory)
    await server.start()
    reader, writer = await server.connect()
    sent = bytes(range(256)) * 20_000
    writer.write(sent)
    assert await reader.readexactly(len(sent)) == sent
    writer.write(b"good bye")
    assert await reader.read() == b"good bye"
    await leave(writer)
    server.close()


async def _old_versions_are_refused(directory: Path) -> None:
    server = Server(directory)
    await server.start()
    for version, has_pubrec in ((ssl.TLSVersion.TLSv1_1, False), (ssl.TLSVersion.TLSv1_2, True)):
        context = server.context()
        context.set_ciphers("DEFAULT:@SECLEVEL=0")
        with warnings.catch_warnings(action="ignore"):  # old versions are what this is about
            context.minimum_version = ssl.TLSVersion.TLSv1_1
            context.maximum_version = version
        with contextlib.nullcontext() if has_pubrec else pytest.raises(ssl.SSLError, match=r"(?i)version"):
            assert await server.echo(context) == b"hello"
    server.close()


async def _certificate_names_the_user(directory: Path) -> None:
    server = Server(directory, tls_ca_file="authority.pem")
    await server.start()
    await server.echo(server.context("alice"))
    await server.echo()
    assert Echo.users == ["alice", ""]
    other = CertificateAuthority(directory / "other")
    context = server.context()
    context.load_cert_chain(*other.make("alice"))
    with pytest.raises((ssl.SSLError, ConnectionError, asyncio.IncompleteReadError)):
        await server.echo(context)
    assert Echo.users == ["alice", ""]
    server.close()


async def _certificate_can_be_required(directory: Path) -> None:
    server = Server(directory, tls_ca_file="authority.pem", tls_client_certificate="required")
    await server.start()
    assert await server.echo(server.context("alice")) == b"hello"
    with pytest.raises((ssl.SSLError, ConnectionError, asyncio.IncompleteReadError)):
        await server.echo()
    server.close()


async def _new_certificate_is_taken(directory: Path) -> None:
    """The connection that is open goes on, and a half replaced pair changes nothing."""
    server = Server(directory)
    await server.start()
    reader, writer = await server.connect()
    old_key = (directory / "n1.key").read_bytes()
    before = await _shown(server)
    server.renew()
    new_key = (directory / "n1.key").read_bytes()
    (directory / "n1.key").write_bytes(old_key)
    server.contexts.reload()
    assert "the key belongs to another certificate" in (server.contexts.alarm() or "")
    assert await _shown(server) == before
    (directory / "n1.key").write_bytes(new_key)
    server.contexts.reload()
    assert server.contexts.alarm() is None
    assert await _shown(server) != before
    writer.write(b"still here")
    assert await reader.readexactly(10) == b"still here"
    await leave(writer)
    server.close()


async def _shown(server: Server) -> bytes:
    _, writer = await server.connect()
    certificate = writer.get_extra_info("ssl_object").getpeercert(binary_form=True)
    await leave(writer)
    return cast("bytes", certificate)


async def _stalled_handshakes_block_no_client(directory: Path) -> None:
    """The longest silent ones are cut if there are too many, and each after its time."""
    server = Server(directory)
    await server.start()
    with pytest.MonkeyPatch.context() as patch:  # only for those who are to run out of time
        patch.setattr(unfinished_handshakes, "TIMEOUT_S", 1.0)
        stalled = [await asyncio.open_connection(HOST, server.port) for _ in range(20)]
        assert await stalled[9][0].read() == b""  # it has made room for the last one
    assert await server.echo() == b"hello"
    assert [await reader.read() for reader, _ in stalled] == [b""] * 20
    for _, writer in stalled:
        await leave(writer)
    server.close()


async def _tickets_wait_for_the_first_answer(directory: Path) -> None:
    """A client that closes with unread bytes resets the connection, and loses what it has not sent yet."""
    server = Server(directory)
    await server.start()
    raw = socket.create_connection((HOST, server.port), timeout=30)
    with await asyncio.to_thread(server.context().wrap_socket, raw, server_hostname=HOST) as client:
        while not Echo.users:
            await asyncio.sleep(0)
        is_deferred = not select.select([client], [], [], 0)[0]
        assert is_deferred or not hasattr(socket, "TCP_QUICKACK")
        client.sendall(b"hello")
        assert await asyncio.to_thread(client.recv, 5) == b"hello"
        assert client.session.has_ticket
    server.close()


SCENARIOS = [
    _bytes_go_both_ways,
    _old_versions_are_refused,
    _certificate_names_the_user,
    _certificate_can_be_required,
    _new_certificate_is_taken,
    _stalled_handshakes_block_no_client,
    _tickets_wait_for_the_first_answer,
]


@pytest.mark.each_choice
@pytest.mark.parametrize("loop", LOOPS)
@pytest.mark.parametrize("scenario", SCENARIOS, ids=lambda scenario: scenario.__name__.strip("_"))
def test_tls(
    scenario: Callable[[Path], Awaitable[None]], loop: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each scenario on both event loops: uvloop's transports are not asyncio's."""
    monkeypatch.setattr(unfinished_handshakes, "WAITING_MAX", 10)
    run(scenario(tmp_path), loop)


def test_nothing_is_computed_for_a_client_that_has_gone(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    computed, compute = set(), TlsTransport.compute_step
    monkeypatch.setattr(TlsTransport, "compute_step", lambda self: computed.add(self) or compute(self))

    async def scenario() -> None:
        server, hello = Server(tmp_path), ssl.MemoryBIO()
        await server.start()
        with contextlib.suppress(ssl.SSLWantReadError):
            server.context().wrap_bio(ssl.MemoryBIO(), hello, server_hostname=HOST).do_handshake()
        with socket.create_connection((HOST, server.port)) as gone:
            gone.sendall(hello.read())
        assert await server.echo() == b"hello"
        server.close()

    run(scenario())
    assert len(computed) == 1

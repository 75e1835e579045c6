"""Hostile clients of the port with TLS: each is cut off, memory stays bounded, other clients notice nothing."""

import contextlib
import random
import shutil
import socket
import ssl
import subprocess
from collections.abc import Iterator

import pytest

from integration.harness import ANSWER_S_MAX, HOST, Node
from integration.helpers.bystander import Bystander, allow_files, undisturbed_bystander
from integration.helpers.tls_cluster import ABOVE, TlsCluster

CROWD = 5000
ELSEWHERE = "127.0.0.2"
FALLBACK = b"\x56\x00"
"""The cipher suite by which a client says that it has tried a newer version before (RFC 7507)."""
INAPPROPRIATE_FALLBACK = 86


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[TlsCluster]:
    with TlsCluster(tmp_path_factory.mktemp("tls")) as running:
        yield running


@pytest.fixture
def node(cluster: TlsCluster) -> Node:
    return cluster.nodes[0]


@pytest.fixture
def bystander(node: Node) -> Iterator[Bystander]:
    """Around each attack: the bystander is served, and the node's memory is bounded."""
    with undisturbed_bystander(node) as bystander:
        yield bystander


def connect(node: Node, source: str = HOST) -> socket.socket:
    return socket.create_connection((HOST, node.amqp + ABOVE), ANSWER_S_MAX, (source, 0))


def first_words(version: ssl.TLSVersion = ssl.TLSVersion.TLSv1_3) -> bytes:
    """What a client of this version says first."""
    context = ssl.create_default_context()
    context.maximum_version = version
    said = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        context.wrap_bio(ssl.MemoryBIO(), said, server_hostname=HOST).do_handshake()
    return said.read()


def until_end(client: socket.socket) -> bytes:
    """All that still comes."""
    reply = b""
    with contextlib.suppress(ConnectionError):
        while data := client.recv(65536):
            reply += data
    return reply


@pytest.mark.parametrize("said", [b"AMQP\x00\x00\x09\x01", b"GET / HTTP/1.1\r\n\r\n", b"\x00" * 64])
def test_plain_text_gets_no_answer(node: Node, bystander: Bystander, said: bytes) -> None:
    """Nothing that this port says without TLS could help a client or an attacker."""
    with connect(node) as client:
        client.sendall(said)
        assert until_end(client) == b""
    assert "it speaks without TLS, and this port is for TLS only" in node.log()


def test_garbage_ends_the_connection(cluster: TlsCluster, node: Node, bystander: Bystander) -> None:
    """Instead of a handshake, and as a record after it."""
    rng = random.Random(1)
    for size in (5, 100, 16_384, 100_000):
        with connect(node) as client, contextlib.suppress(ConnectionError):
            client.sendall(b"\x16\x03\x01\x40\x00" + rng.randbytes(size))
            client.shutdown(socket.SHUT_WR)
            until_end(client)
    with connect(node) as client:
        incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        tls = cluster.context().wrap_bio(incoming, outgoing, server_hostname=HOST)
        while True:
            try:
                tls.do_handshake()
                break
            except ssl.SSLWantReadError:
                client.sendall(outgoing.read())
                incoming.write(client.recv(65536))
        client.sendall(outgoing.read() + b"\x17\x03\x03\x00\x40" + rng.randbytes(64))
        until_end(client)


def test_downgrade_is_noticed(node: Node, bystander: Bystander) -> None:
    """An attacker between both cannot make them speak an older version than they could (RFC 7507)."""
    hello = bytearray(first_words(ssl.TLSVersion.TLSv1_2))
    ciphers = 5 + 4 + 2 + 32  # after the heads, the version and the random bytes: the id of the session
    ciphers += 1 + hello[ciphers] + 2
    hello[ciphers : ciphers + 2] = FALLBACK
    with connect(node) as client:
        client.sendall(hello)
        assert until_end(client)[-1] == INAPPROPRIATE_FALLBACK


@pytest.mark.skipif(shutil.which("openssl") is None, reason="openssl is not installed")
def test_renegotiation_is_refused(node: Node, bystander: Bystander) -> None:
    """A client could have the node compute without end by it. Only TLS 1.2 has it."""
    where = f"{HOST}:{node.amqp + ABOVE}"
    with subprocess.Popen(
        ["openssl", "s_client", "-connect", where, "-tls1_2"],
        stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
    ) as client:  # fmt: skip
        assert client.stdin is not None and client.stdout is not None
        for line in client.stdout:
            if "Verify return code" in line:
                break  # the handshake is done
        client.stdin.write("R\n")
        client.stdin.flush()
        reply = client.stdout.read()
    assert "no renegotiation" in reply


@pytest.mark.slow
def test_crowd_of_half_open_handshakes(cluster: TlsCluster, node: Node, bystander: Bystander) -> None:
    """5,000 clients begin a handshake at once and never end it. A client from elsewhere need not wait for them."""
    allow_files(CROWD + 200)
    hello = first_words()
    with contextlib.ExitStack() as stack:
        for _ in range(CROWD):
            stack.enter_context(connect(node, ELSEWHERE)).sendall(hello)
        client = stack.enter_context(connect(node))
        protected = stack.enter_context(cluster.context().wrap_socket(client, server_hostname=HOST))
        protected.sendall(b"AMQP\x00\x00\x09\x01")
        assert protected.recv(1) == b"\x01"  # connection.start, a method

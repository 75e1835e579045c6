"""Hostile bytes: each gets the answer that it deserves, memory stays bounded, other clients notice nothing."""

import contextlib
import random
import time
from collections.abc import Iterator

import pytest

from integration.harness import Cluster, Node
from integration.helpers.bystander import Bystander, allow_files, undisturbed_bystander
from integration.helpers.raw_client import (
    BODY,
    CONTENT,
    FRAME_MAX,
    HEADER,
    METHOD,
    Close,
    Raw,
    content,
    frame,
    method,
    publish,
    short,
)
from integration.nothing_lost import connected

SILENT = 2000
HANDSHAKE_S = 10.0
MESSAGE_BYTES_MAX = 16 << 20


@pytest.fixture
def node(cluster: Cluster) -> Node:
    return cluster.nodes[0]


@pytest.fixture
def bystander(node: Node) -> Iterator[Bystander]:
    """Around each attack: the bystander is served, and the node's memory is bounded."""
    with undisturbed_bystander(node) as bystander:
        yield bystander


@pytest.mark.parametrize(
    ("hello", "answer"),
    [
        (b"AMQP\x00\x00\x09\x00", b"AMQP\x00\x00\x09\x01"),
        (b"AMQP\x00\x01\x00\x00", b"AMQP\x03\x01\x00\x00"),
        (b"AMQP\x03\x02\x00\x00", None),
        (b"GET / HTTP/1.1\r\nHost: x\r\n\r\n", None),
        (b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc", None),
        (b"\x00" * 64, None),
    ],
    ids=["0-9-0", "1-0-without-sasl", "sasl-of-2-0", "http", "tls", "zeros"],
)
def test_wrong_protocol_header(node: Node, bystander: Bystander, hello: bytes, answer: bytes | None) -> None:
    """The server says in eight bytes what it speaks, and closes (AMQP 2.2.4; 4.2.2)."""
    with Raw(node) as client:
        client.send(hello)
        reply = client.end()
    assert len(reply) == 8 and reply.startswith(b"AMQP")
    assert answer is None or answer == reply


def test_garbage_instead_of_a_handshake(node: Node, bystander: Bystander) -> None:
    """Random bytes after a right header end the connection."""
    rng, sizes = random.Random(1), (1, 7, 8, 100, 4096, 100_000)
    with contextlib.ExitStack() as stack:  # the node waits some seconds for each to hang up
        clients = {size: stack.enter_context(Raw(node)) for size in sizes}
        for size, client in clients.items():
            client.send(HEADER)
            client.wait(10, 10)
            client.send(b"\xff" + rng.randbytes(size))
        for size, client in clients.items():
            if size >= 8:
                client.end()


def test_garbage_on_an_open_connection(node: Node, bystander: Bystander) -> None:
    """Random bytes are no frames: 501 or another hard error, then the end."""
    rng = random.Random(2)
    with contextlib.ExitStack() as stack:
        clients = {size: stack.enter_context(Raw(node).open()) for size in (64, 1000, 65536, 1 << 20)}
        for size, client in clients.items():
            client.send(b"\xff" + rng.randbytes(size))
            reply = client.until_close()
            assert reply is None or (reply.channel == 0 and reply.code == 501), reply
        for client in clients.values():
            client.end()


def test_garbage_in_right_frames(node: Node, bystander: Bystander) -> None:
    """Frames that are well-formed, with random bytes in them, on open channels and others."""
    rng = random.Random(3)
    for _ in range(200):
        with Raw(node).open() as client:
            data = b""
            for _ in range(5):
                kind = rng.choice((METHOD, METHOD, CONTENT, BODY))
                data += frame(kind, rng.choice((0, 1, 1, 1, 2)), rng.randbytes(rng.randrange(40)))
            client.send(data + method(1, 85, 10, b"\0"))
            client.socket.shutdown(1)
            client.end()


def test_truncated_frames(node: Node, bystander: Bystander) -> None:
    """A client that goes away in the middle of anything leaves nothing behind: not even the message."""
    whole = publish(1, "truncated") + content(1, 3000) + frame(BODY, 1, b"x" * 3000)
    with connected(node) as channel:
        channel.queue_declare("truncated")
    for cut in range(0, len(whole), 97):
        with Raw(node).open() as client:
            client.send(whole[:cut])
    time.sleep(0.5)
    with connected(node) as channel:
        assert channel.queue_declare("truncated", passive=True).method.message_count == 0
        channel.queue_delete("truncated")


@pytest.mark.parametrize("announced", [FRAME_MAX + 1, 1 << 24, 0xFFFFFFFF], ids=["by-one", "16-MiB", "4-GiB"])
def test_frame_larger_than_negotiated(node: Node, bystander: Bystander, announced: int) -> None:
    """501, as soon as the size is read: the bytes are not waited for."""
    with Raw(node).open() as client:
        client.send(publish(1, "q") + b"\x03\x00\x01" + announced.to_bytes(4, "big"))
        client.send(b"x" * 4096)
        reply = client.until_close()
    assert reply is not None and (reply.channel, reply.code) == (0, 501), reply
    assert reply.text.startswith("FRAME_ERROR - ")


def test_frame_end_is_wrong(node: Node, bystander: Bystander) -> None:
    """501."""
    with Raw(node).open() as client:
        client.send(frame(METHOD, 1, b"\x00\x55\x00\x0a\x00", end=b"\x00"))
        reply = client.until_close()
    assert reply is not None and (reply.channel, reply.code) == (0, 501), reply


@pytest.mark.parametrize(
    ("announced", "sent"),
    [(10, 11), (10, 5000), (0, 1), (70_000, 70_001)],
    ids=["by-one", "by-much", "empty", "large"],
)
def test_body_longer_than_announced(node: Node, bystander: Bystander, announced: int, sent: int) -> None:
    """501 or 505; the message is not taken."""
    with connected(node) as channel:
        channel.queue_declare("longer")
    with Raw(node).open() as client:
        client.send(publish(1, "longer") + content(1, announced) + frame(BODY, 1, b"x" * sent))
        reply = client.until_close()
    assert reply is not None and reply.channel == 0 and reply.code in (501, 505), reply
    with connected(node) as channel:
        time.sleep(0.2)
        left = channel.queue_declare("longer", passive=True).method.message_count
        channel.queue_delete("longer")
    # An empty body is complete with its header: the frame after it is one too many.
    assert left == (1 if announced == 0 else 0)


def test_message_too_large(node: Node, bystander: Bystander) -> None:
    """A header that announces more than the broker takes closes the channel, before any octet of the body."""
    for size in (MESSAGE_BYTES_MAX + 1, 1 << 40, (1 << 64) - 1):
        with Raw(node).open() as client:
            client.send(publish(1, "q") + content(1, size))
            reply = client.until_close()
        assert reply is not None and reply.code in (406, 501), reply
        assert "larger than" in reply.text or "exceeds" in reply.text


def test_largest_message_passes(node: Node, bystander: Bystander) -> None:
    """16 MiB is not too large."""
    body = random.Random(4).randbytes(MESSAGE_BYTES_MAX)
    with connected(node) as channel:
        channel.queue_declare("largest", durable=True)
        channel.confirm_delivery()
        channel.basic_publish("", "largest", body)
        assert body == channel.basic_get("largest", auto_ack=True)[2]
        channel.queue_delete("largest")


def test_half_messages_do_not_fill_the_memory(node: Node, bystander: Bystander) -> None:
    """Connections that announce large messages and stop in the middle hold what they sent, not what they announced."""
    with contextlib.ExitStack() as stack:
        for _ in range(20):
            client = stack.enter_context(Raw(node).open())
            client.send(publish(1, "q") + content(1, MESSAGE_BYTES_MAX) + frame(BODY, 1, b"x" * 100_000))
        time.sleep(1)


def test_method_flood_without_reading(node: Node, bystander: Bystander) -> None:
    """A client that asks and never reads is not read any more; what it is owed does not pile up."""
    with Raw(node).open() as client:
        client.socket.settimeout(1)
        asked = method(1, 50, 10, b"\0\0" + short("unread") + b"\x00" + b"\0\0\0\0") * 100
        with contextlib.suppress(TimeoutError):
            for _ in range(2000):
                client.socket.sendall(asked)
        time.sleep(1)


@pytest.mark.parametrize(
    ("frames", "code"),
    [
        (frame(METHOD, 1, b"\x00\x3c"), (501, 502, 503)),
        (method(1, 60, 99), (503, 540)),
        (method(1, 99, 10), (503, 540)),
        (method(7, 60, 20, b"\0\0" + short("q") + short("") + b"\0\0\0\0\0"), (504,)),
        (content(1, 3), (505,)),
        (frame(BODY, 1, b"xyz"), (505,)),
        (publish(1, "q") + method(1, 85, 10, b"\0"), (505,)),
        (publish(1, "q") + content(1, 3, class_id=50), (505,)),
        (method(1, 20, 10, short("")), (504,)),
        (frame(8, 1, b""), (501, 505)),
    ],
    ids=[
        "short-method", "unknown-method", "unknown-class", "closed-channel", "header-alone", "body-alone",
        "no-header", "wrong-class", "second-open", "heartbeat-on-channel",
    ],
)  # fmt: skip
def test_protocol_broken(node: Node, bystander: Bystander, frames: bytes, code: tuple[int, ...]) -> None:
    """Hard errors close the connection with their code."""
    with Raw(node).open() as client:
        client.send(frames)
        reply = client.until_close()
        assert isinstance(reply, Close), "closed without a word"
        assert reply.channel == 0 and reply.code in code, reply


@pytest.mark.long
def test_silent_connections(node: Node, bystander: Bystander) -> None:
    """2,000 connections that say nothing cost little, and each is closed after the handshake's time."""
    allow_files(SILENT + 200)
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(Raw(node)) for _ in range(SILENT - 1)]
        started = time.monotonic()
        stack.enter_context(Raw(node)).end()
        assert time.monotonic() - started > HANDSHAKE_S - 1, "the last one was refused"
        for client in clients:
            client.end()

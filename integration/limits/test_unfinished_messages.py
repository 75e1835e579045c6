"""Clients that leave large messages unfinished: the node's memory is bounded for all of them together."""

import contextlib
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from bench.clusters import private_bytes
from integration.harness import READY_S_MAX, Cluster, Node, wait_for
from integration.helpers.raw_client import BODY, Raw, content, frame, method, publish, short

MIB = 1 << 20
MEMORY_BYTES = 640 * MIB
"""The node's memory limit: a tenth of it is for unfinished messages, room for three of the largest."""
GROWTH_BYTES_MAX = 128 * MIB
MESSAGE_BYTES = 16 * MIB
ATTACKERS = 12
READERS = 20
QUEUE = "memory"
BROADCAST = "amq.fanout"


@pytest.fixture
def stack() -> Iterator[contextlib.ExitStack]:
    with contextlib.ExitStack() as stack:
        yield stack


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    directory: Path = tmp_path_factory.mktemp("small")
    with Cluster(directory, nodes=1, settings={"memory_bytes_max": MEMORY_BYTES}) as running:
        yield running.nodes[0]


def _message(size: int, begin: bytes = publish(1, QUEUE)) -> bytes:
    pieces = [frame(BODY, 1, bytes(min(100_000, size - at))) for at in range(0, size, 100_000)]
    return begin + content(1, size) + b"".join(pieces)


def _send_half(node: Node) -> Raw:
    """A client that has sent half of a large message, or what the node would read of it."""
    client = Raw(node).open()
    client.socket.settimeout(0.2)
    with contextlib.suppress(TimeoutError):
        client.socket.sendall(_message(MESSAGE_BYTES)[: MESSAGE_BYTES // 2])
    return client


def _confirm_s(client: Raw, message: bytes) -> float:
    """How long a message takes from its first octet to its confirm."""
    started = time.monotonic()
    client.send(message)
    client.wait(60, 80)
    return time.monotonic() - started


def _publisher(node: Node) -> Raw:
    client = Raw(node, READY_S_MAX).open()
    client.send(method(1, 50, 10, b"\0\0" + short(QUEUE) + b"\x02" + bytes(4)))  # queue.declare, durable
    client.wait(50, 11)
    client.send(method(1, 85, 10, b"\0"))  # confirm.select
    client.wait(85, 11)
    return client


def _refusal(client: Raw) -> str:
    client.socket.settimeout(1.0)
    with contextlib.suppress(TimeoutError):
        if (close := client.until_close()) is not None:
            return close.text
    return ""


def test_unfinished_messages_leave_memory_for_others(node: Node, stack: contextlib.ExitStack) -> None:
    """Small messages go on, a large one waits for its turn, and silent clients are closed with a reason."""
    large, small = (stack.enter_context(_publisher(node)) for _ in range(2))
    before = private_bytes(node.pid)
    attackers = [stack.enter_context(_send_half(node)) for _ in range(ATTACKERS)]
    assert private_bytes(node.pid) - before < GROWTH_BYTES_MAX
    assert wait_for(lambda: [alarm["name"] for alarm in node.status()["alarms"]] == ["memory"], READY_S_MAX)
    took_s: list[float] = []
    waiting = threading.Thread(target=lambda: took_s.append(_confirm_s(large, _message(MESSAGE_BYTES))))
    waiting.start()
    passed = 0
    while waiting.is_alive():
        _confirm_s(small, _message(1000))
        passed += "memory" in [alarm["name"] for alarm in node.status()["alarms"]]
        time.sleep(0.02)
    assert took_s, "the large message was not confirmed"
    assert passed >= 10, "small messages were held up as long as others waited for memory"
    refusals = [text for attacker in attackers if (text := _refusal(attacker))]
    assert refusals and all("memory_bytes_max" in text for text in refusals)


def test_memory_comes_back_when_clients_leave_amid_messages(node: Node) -> None:
    """Again and again, without the collector's help: the last leaves as much behind as the first."""
    _send_half(node).socket.close()
    assert wait_for(lambda: node.metric("warren_unfinished_message_bytes") == 0, READY_S_MAX)
    before = private_bytes(node.pid)
    for _ in range(30):
        _send_half(node).socket.close()
    assert wait_for(lambda: node.metric("warren_unfinished_message_bytes") == 0, READY_S_MAX)
    assert private_bytes(node.pid) - before < 3 * MESSAGE_BYTES


def _listener(node: Node) -> Raw:
    """A client with an exclusive queue that gets every broadcast."""
    client = Raw(node, READY_S_MAX).open()
    client.send(method(1, 50, 10, b"\0\0" + short("") + b"\x04" + bytes(4)))  # queue.declare, exclusive
    client.wait(50, 11)
    client.send(
        method(1, 50, 20, b"\0\0" + short("") + short(BROADCAST) + short("") + b"\0" + bytes(4))
    )  # queue.bind
    client.wait(50, 21)
    client.send(method(1, 60, 20, b"\0\0" + short("") + short("") + b"\0" + bytes(4)))  # basic.consume
    client.wait(60, 21)
    return client


@pytest.mark.long
def test_clients_that_do_not_read_are_cut_off(node: Node, stack: contextlib.ExitStack) -> None:
    """What they were sent is bounded, and who reads gets everything."""
    publisher = stack.enter_context(_publisher(node))
    for _ in range(READERS):
        stack.enter_context(_listener(node))
    reader = stack.enter_context(_listener(node))
    before = private_bytes(node.pid)
    broadcast = method(1, 60, 40, b"\0\0" + short(BROADCAST) + short("") + b"\0")
    _confirm_s(publisher, _message(MESSAGE_BYTES, broadcast))
    worst, deadline = 0, time.monotonic() + READY_S_MAX
    while "is cut off" not in node.log():
        assert time.monotonic() < deadline
        worst = max(worst, private_bytes(node.pid) - before)
        time.sleep(0.2)
    assert worst < 2 * GROWTH_BYTES_MAX
    reader.wait(60, 60)

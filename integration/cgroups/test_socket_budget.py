"""Sockets as a holder of memory, by the kernel's own account: their budget, the alarm, and the last resort."""

import contextlib
import struct
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from integration.cgroups.container import Container, contained
from integration.harness import Cluster, Node, wait_for
from integration.helpers.raw_client import BODY, Raw, content, frame, method, publish, short

LIMIT_BYTES = 512 << 20
PATIENCE_S = 300
CONSUMERS = 200
PUBLISHERS = 1_500

pytestmark = [pytest.mark.cgroup_v2, pytest.mark.long, pytest.mark.timeout(3 * PATIENCE_S)]


def message(size_bytes: int) -> bytes:
    return publish(1, "q") + content(1, size_bytes) + frame(BODY, 1, bytes(size_bytes))


@contextlib.contextmanager
def contained_node(home: Path, **settings: str) -> Iterator[tuple[Node, Container]]:
    cluster = Cluster(home, nodes=1, settings=settings, is_relayed=False)
    (node,) = cluster.nodes
    with contained(cluster.nodes, LIMIT_BYTES) as (container,), contextlib.closing(cluster):
        node.start()
        cluster.wait_ready(timeout_s=PATIENCE_S)
        yield node, container
        assert container.kills() == 0


@contextlib.contextmanager
def connected(node: Node, count: int) -> Iterator[list[Raw]]:
    with contextlib.ExitStack() as stack, ThreadPoolExecutor(50) as threads:
        yield list(threads.map(lambda _: stack.enter_context(Raw(node, PATIENCE_S)).open(), range(count)))


def count_blocked(node: Node) -> int:
    return sum(each["state"] == "blocked" for each in node.api("GET", "connections?columns=state"))


def memory_alarm(node: Node) -> str:
    return "".join(str(each) for each in node.status(PATIENCE_S)["alarms"] if each["name"] == "memory")


def test_consumers_that_read_nothing_stay_within_the_budget(tmp_path: Path) -> None:
    """Each reads the same stream from its start, and Linux alone would keep 4 MiB for each."""
    first = short("x-stream-offset") + b"S" + struct.pack(">I", 5) + b"first"
    consume = method(
        1, 60, 20, b"\0\0" + short("q") + short("") + b"\0" + struct.pack(">I", len(first)) + first
    )
    with contained_node(tmp_path) as (node, container), connected(node, CONSUMERS) as consumers:
        node.api("PUT", "queues/%2F/q", {"durable": True, "arguments": {"x-queue-type": "stream"}})
        consumers[0].send(message(8 << 10) * 1_000)
        assert wait_for(lambda: node.api("GET", "queues/%2F/q")["messages"] == 1_000, PATIENCE_S)
        for consumer in consumers:
            consumer.send(method(1, 60, 10, struct.pack(">IHB", 0, 1_000, 0)) + consume)
        for consumer in consumers:
            consumer.wait(60, 60)
        with connected(node, 1) as (reader,):
            reader.send(method(1, 60, 10, struct.pack(">IHB", 0, 1_000, 0)) + consume)
            for _ in range(1_000):
                reader.wait(60, 60)
        assert container.socket_bytes() < LIMIT_BYTES // 8

"""A node under a cap of memory holds a million messages with times of their own, and starts again with them."""

import struct
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from integration.harness import READY_S_MAX, Cluster, Node, wait_for
from integration.helpers.raw_client import CONTENT, Raw, frame, method, short
from integration.limits.many_messages import BEGIN, END, QUEUE, capped, expiring, fill, scattered_ms

CAP_BYTES = 256 << 20
MESSAGES = 1_000_000
"""The alarm leaves some 40 bytes for each, which is less than the smallest entry of a heap of Python objects."""


def _delayed(number: int) -> bytes:
    headers = short("x-delay") + b"l" + struct.pack(">q", scattered_ms(number))
    return BEGIN + frame(CONTENT, 1, struct.pack(">HHQHI", 60, 0, 16, 0x2000, len(headers)) + headers) + END


def _count(node: Node) -> int:
    return sum(queue["ready"] + queue["delayed"] for queue in node.status()["queues"])


def _report(node: Node, what: str, began_s: float) -> None:
    lines = Path(f"/proc/{node.pid}/status").read_text(encoding="ascii").splitlines()
    sizes = [
        f"{line.split()[0]} {int(line.split()[1]) >> 10} MiB"
        for line in lines
        if line.startswith(("RssAnon", "VmData"))
    ]
    ticks = Path(f"/proc/{node.pid}/stat").read_text(encoding="ascii").split()[13:15]
    print(
        f"{what}: {time.monotonic() - began_s:.1f} s; processor so far {sum(map(int, ticks)) / 100} s;",
        *sizes,
    )


@pytest.mark.long
@pytest.mark.parametrize("message", [_delayed, expiring], ids=["delay", "ttl"])
def test_a_million_messages_with_distinct_times_fit_under_256_mib(
    tmp_path: Path, message: Callable[[int], bytes]
) -> None:
    """All are confirmed without an alarm, are there after a kill, and can be deleted."""
    cluster = Cluster(tmp_path, nodes=1, settings={"memory_bytes_max": CAP_BYTES})
    (node,) = cluster.nodes
    node.program = capped(CAP_BYTES)
    with cluster:
        node.api("PUT", f"queues/%2F/{QUEUE}", {"durable": True})
        _report(node, "empty", began_s := time.monotonic())
        fill(node, message, MESSAGES)
        _report(node, "filled", began_s)
        assert (_count(node), node.status()["alarms"]) == (MESSAGES, [])
        node.kill()
        began_s = time.monotonic()
        node.start()
        cluster.wait_ready()
        assert wait_for(lambda: _count(node) == MESSAGES, READY_S_MAX, every_s=0.5)
        _report(node, "started again", began_s)
        began_s = time.monotonic()
        with Raw(node, timeout_s=120).open() as client:
            client.send(method(1, 50, 40, b"\0\0" + short(QUEUE) + b"\0"))
            client.wait(50, 41)
        _report(node, "deleted", began_s)

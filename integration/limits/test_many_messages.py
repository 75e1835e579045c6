"""A node under a cap of memory holds millions of messages with times of their own, and starts again with them."""

import struct
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from integration.harness import PROGRAM, Cluster, Node, wait_for
from integration.helpers.raw_client import BODY, CONTENT, Raw, frame, method, publish, short

CAP_BYTES = 512 << 20
MESSAGES = 10_000_000
BURST = 2000
QUEUE = "many"
DAY_MS = 86_400_000
BEGIN, END = publish(1, QUEUE), frame(BODY, 1, bytes(16))


def capped(data_bytes: int, program: tuple[str, ...] = PROGRAM) -> tuple[str, ...]:
    """The program of a node, started as by `prlimit --data`."""
    script = (
        "import os, resource, sys;"
        f"resource.setrlimit(resource.RLIMIT_DATA, ({data_bytes}, {data_bytes}));"
        "os.execv(sys.executable, [sys.executable, '-P', *sys.argv[1:]])"
    )
    return ("-c", script, *program)


def _time_ms(number: int) -> int:
    """Each message gets another time, in no order."""
    return DAY_MS + number * 7919 % DAY_MS


def _delayed(number: int) -> bytes:
    headers = short("x-delay") + b"l" + struct.pack(">q", _time_ms(number))
    return BEGIN + frame(CONTENT, 1, struct.pack(">HHQHI", 60, 0, 16, 0x2000, len(headers)) + headers) + END


def expiring(number: int) -> bytes:
    return (
        BEGIN + frame(CONTENT, 1, struct.pack(">HHQH", 60, 0, 16, 0x100) + short(str(_time_ms(number)))) + END
    )


def fill(node: Node, message: Callable[[int], bytes], count: int) -> None:
    """Publish messages to `QUEUE`, and wait for their confirms."""
    with Raw(node, timeout_s=120).open() as client:
        assert client.is_alive()
        confirmed = 0
        for first in range(0, count, BURST):
            client.send(b"".join(map(message, range(first, first + BURST))))
            while confirmed < (first if first + BURST < count else count):
                confirmed = max(confirmed, int.from_bytes(client.wait(60, 80)[:8]))


def _count(node: Node) -> int:
    return sum(queue["ready"] + queue["delayed"] for queue in node.status(30)["queues"])


def _report(node: Node, what: str, began_s: float) -> None:
    """Print the figures for docs/operations/sizing.md."""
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
@pytest.mark.timeout(3600)
@pytest.mark.parametrize("message", [_delayed, expiring], ids=["delay", "ttl"])
def test_ten_million_messages_with_distinct_times_fit_under_512_mib(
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
        assert (_count(node), node.status(30)["alarms"]) == (MESSAGES, [])
        node.kill()
        began_s = time.monotonic()
        node.start()
        cluster.wait_ready(timeout_s=600)
        assert wait_for(lambda: _count(node) == MESSAGES, 600)
        _report(node, "started again", began_s)
        began_s = time.monotonic()
        with Raw(node, timeout_s=120).open() as client:
            client.send(method(1, 50, 40, b"\0\0" + short(QUEUE) + b"\0"))
            client.wait(50, 41)
        _report(node, "deleted", began_s)

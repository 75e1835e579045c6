"""Watches the nodes of a cluster for some seconds. A rate is a count in a second. All nodes count together."""

import contextlib
import json
import re
import shutil
import socket
import subprocess
import tempfile
import time
import urllib.request
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

from bench.clusters import GUEST, STOP_S_MAX, ClusterError, Warren
from bench.counts.frames import Capture
from bench.generator import Figures

PROBE = Path(__file__).parent / "probe"
SYSTEM_CALLS = "raw_syscalls:sys_enter"


def kernel_rates(cluster: Warren, seconds: float) -> Figures:
    """What the kernel sees: traffic between the nodes, wake-ups and system calls."""
    pids = cluster.pids()
    capture, began, before = Capture(cluster.cluster_ports), time.monotonic(), wakeups(pids)
    try:
        system_calls = system_call_rates(pids, seconds)
        woken = wakeups(pids) - before
    finally:
        elapsed_s = time.monotonic() - began
        counts = capture.finish()
    return {
        **{name: count / elapsed_s for name, count in counts.items()},
        "wakeups": woken.total() / elapsed_s,
        "system_calls": sum(system_calls),
        "first_node_system_calls": system_calls[0],
    }


def wakeups(pids: list[int]) -> Counter[int]:
    """How often each thread has gone to sleep, and so was woken: its voluntary context switches."""
    counts: Counter[int] = Counter()
    for pid in pids:
        for thread in _threads(pid):
            try:
                status = Path(f"/proc/{pid}/task/{thread}/status").read_text()
            except FileNotFoundError, ProcessLookupError:
                continue
            counts[thread] = int(status.partition("\nvoluntary_ctxt_switches:")[2].split()[0])
    return counts


def system_call_rates(pids: list[int], seconds: float) -> list[float]:
    """Of each process. perf counts in the kernel; strace would slow the nodes down, and so change their batches."""
    if shutil.which("perf") is None:
        raise ClusterError("counting system calls needs perf: on Debian, apt-get install linux-perf")
    owners = {thread: pid for pid in pids for thread in _threads(pid)}
    events = f"--event={SYSTEM_CALLS},duration_time"
    command = ["perf", "stat", "-x;", "--per-thread", events, f"--pid={','.join(map(str, pids))}"]
    done = subprocess.run([*command, "sleep", str(seconds)], capture_output=True, text=True, check=False)
    rows = [line.split(";") for line in done.stderr.splitlines()]
    counted = [(row[0], int(row[1]), row[3]) for row in rows if len(row) > 3 and row[1].isdigit()]
    elapsed_ns = max((count for _, count, event in counted if event == "duration_time"), default=0)
    if done.returncode != 0 or not elapsed_ns:
        raise ClusterError(f"perf cannot count system calls: {' '.join(done.stderr.split())[:300]}")
    calls: Counter[int | None] = Counter()
    for thread, count, event in counted:
        if event == SYSTEM_CALLS:
            calls[owners.get(int(thread.rpartition("-")[2]))] += count
    return [calls[pid] * 1e9 / elapsed_ns for pid in pids]


def _threads(pid: int) -> list[int]:
    return [int(task.name) for task in Path(f"/proc/{pid}/task").iterdir()]


@contextlib.contextmanager
def probe_folder() -> Iterator[Path]:
    with tempfile.TemporaryDirectory(prefix="warren-bench-") as folder:
        yield Path(folder)


def probe_environment(folder: Path, *, is_profiling: bool = True) -> dict[str, str]:
    """Makes nodes count all their function calls, which slows them down; or else only the envelopes that they send."""
    return {
        "PYTHONPATH": str(PROBE),
        "BENCH_CALLS_FOLDER": str(folder),
        "BENCH_PROBE": "calls" if is_profiling else "envelopes",
    }


def probe_total(cluster: Warren, folder: Path) -> int:
    """What nodes with `probe_environment(folder)` have counted so far."""
    return sum(_calls(folder, pid)[1].total() for pid in cluster.pids())


def wal_writes(cluster: Warren) -> int:
    """The records that the nodes have written and synced so far."""
    total = 0
    for node in cluster.nodes:
        request = urllib.request.Request(f"{cluster.http(node)}/metrics", headers={"Authorization": GUEST})
        with urllib.request.urlopen(request, timeout=STOP_S_MAX) as answer:
            found = re.search(rb"^warren_flush_seconds_count\S* (\d+)", answer.read(), re.MULTILINE)
        if found is None:
            raise ClusterError(f"{request.full_url} does not count the flushes")
        total += int(found[1])
    return total


def call_rates(cluster: Warren, folder: Path, seconds: float) -> Figures:
    """By function, for nodes with `probe_environment(folder)`. A coroutine counts each time that it is resumed."""
    before = [_calls(folder, pid) for pid in cluster.pids()]
    time.sleep(seconds)
    rates: Figures = {}
    for pid, (began, earlier) in zip(cluster.pids(), before, strict=True):
        ended, later = _calls(folder, pid)
        for function, count in (later - earlier).items():
            rates[function] = rates.get(function, 0) + count / (ended - began)
    return rates


def _calls(folder: Path, pid: int) -> tuple[float, Counter[str]]:
    with socket.socket(socket.AF_UNIX) as connection:
        connection.connect(str(folder / str(pid)))
        now = time.monotonic()
        with connection.makefile("rb") as answer:
            return now, Counter(json.load(answer))

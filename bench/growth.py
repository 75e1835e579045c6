"""How Warren's cost grows with messages, queues and connections. Each measurement starts its own cluster."""

import contextlib
import operator
import statistics
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from bench import generator
from bench.cgroups import memory_limit
from bench.clusters import AT_REST_S, NODES, Warren, cpu_s, folder_bytes, private_bytes, written_bytes
from bench.counts.meters import wakeups
from bench.generator import Figures, Settings
from bench.workload import Plan

MIB = 1 << 20
SMALL: Settings = {"size": 128, "window": 2000, "prefetch": 2000, "ack": 200}
NO_CONSUMERS: Settings = {"consumers": 0}


@dataclass(slots=True, frozen=True)
class Row:
    """One figure; the title names its unit."""

    title: str
    figure: float


def fill(cluster: Warren, name: str, count: int, **more: str | int | float) -> Figures:
    """Publish exactly so many messages of 128 B, without consumers."""
    settings: Settings = {**SMALL, **NO_CONSUMERS, "name": name, "count": count, "seconds": 3600, **more}
    return generator.run("traffic", cluster.hosts, settings, timeout_s=3600)


def drain(cluster: Warren, name: str, count: int, **more: str | int | float) -> Figures:
    """Consume exactly so many."""
    settings: Settings = {**SMALL, "producers": 0, "name": name, "count": count, "seconds": 3600, **more}
    return generator.run("traffic", cluster.hosts, settings, timeout_s=3600)


def set_up(cluster: Warren, name: str, **more: str | int | float) -> None:
    """Declare queues."""
    generator.run("setup", cluster.hosts, {"name": name, **more})


def _wait_until_idle(cluster: Warren) -> None:
    """Wait until checkpoints and trims have finished, for at most 20 s."""
    for _ in range(20):
        before = sum(cpu_s(pid) for pid in cluster.pids())
        time.sleep(1)
        if sum(cpu_s(pid) for pid in cluster.pids()) - before < 0.15:
            return


def backlog(plan: Plan) -> list[Row]:
    """Memory and restart with many messages in one queue."""
    count = 100_000 if plan.quick else 1_000_000
    with Warren() as cluster:
        set_up(cluster, "warm")
        warm_up(cluster, "warm", 20_000)
        set_up(cluster, "backlog")
        before = [private_bytes(pid) for pid in cluster.pids()]
        filled = fill(cluster, "backlog", count)
        _wait_until_idle(cluster)
        grown = max(private_bytes(pid) - was for pid, was in zip(cluster.pids(), before, strict=True))
        rows = [
            Row(f"{count:,} messages of 128 B queued: additional private memory of a node, MiB", grown / MIB),
            Row("publishing them, messages a second", filled["confirm_rate"]),
        ]
        rows.append(_restart_time(cluster, "with them queued"))
        rows.append(Row("draining them, messages a second", drain(cluster, "backlog", count)["consume_rate"]))
    return rows


def warm_up(cluster: Warren, name: str, count: int) -> None:
    """Let so many messages pass, so that buffers and caches have their usual size."""
    fill(cluster, name, count)
    drain(cluster, name, count)


def _restart_time(cluster: Warren, what: str) -> Row:
    """Kill and start each node, one after the other; the median of what they took."""
    times = []
    for node in range(NODES):
        cluster.kill(node)
        times.append(cluster.restart(node))
        _wait_until_idle(cluster)
    took_s = statistics.median(times)
    return Row(f"{what}: restart of a killed node until it is ready, s", took_s)


def many_queues_full(plan: Plan) -> list[Row]:
    """Restart with the same number of messages in 1,000 queues."""
    count = 50_000 if plan.quick else 1_000_000
    with Warren() as cluster:
        spread: Settings = {"exchange": "topic", "queues": 1000, "bindings": 1000}
        set_up(cluster, "spread", **spread)
        fill(cluster, "spread", count, **spread)
        _wait_until_idle(cluster)
        return [_restart_time(cluster, f"{count:,} messages in 1,000 queues")]


def depth(plan: Plan) -> list[Row]:
    """Rates with many messages queued, in turns with a cluster that is empty but for what is measured."""
    count = 200_000 if plan.quick else 5_000_000
    probe = count // 10
    published, drained = [], []
    with Warren() as full, Warren() as empty:
        for cluster in (full, empty):
            set_up(cluster, "deep")
            warm_up(cluster, "deep", probe)
        fill(full, "deep", count)
        for _ in range(3):
            rates = [fill(cluster, "deep", probe)["confirm_rate"] for cluster in (full, empty)]
            published.append(rates[0] / rates[1])
            drain(empty, "deep", probe)
        for _ in range(10):
            fill(empty, "deep", probe)
            rates = [drain(cluster, "deep", probe)["consume_rate"] for cluster in (full, empty)]
            drained.append(rates[0] / rates[1])
    ratios = {"publishing": statistics.median(published), "draining": statistics.median(drained)}
    return [Row(f"{what} with {count:,} queued / empty", ratio) for what, ratio in ratios.items()]


def small_node(plan: Plan) -> list[Row]:
    """Nodes with little memory queue and deliver far more messages than fit into it."""
    count = 500_000 if plan.quick else 10_000_000
    bytes_max = (256 if plan.quick else 512) * MIB
    with Warren() as cluster, memory_limit(cluster.pids(), bytes_max):
        set_up(cluster, "many")
        filled = fill(cluster, "many", count)
        private = max(private_bytes(pid) for pid in cluster.pids())
        drained = drain(cluster, "many", count)
    title = f"{count:,} messages through nodes limited to {bytes_max // MIB} MiB"
    return [
        Row(f"{title}: consumed", drained["consumed"]),
        Row(f"{title}: private memory when full, MiB", private / MIB),
        Row(f"{title}: publishing, msg/s", filled["confirm_rate"]),
        Row(f"{title}: draining, msg/s", drained["consume_rate"]),
    ]


def _interleaved(one: Warren, other: Warren, load: Settings, plan: Plan) -> tuple[list[float], list[float]]:
    """The rates of both clusters under the same load, round by round."""
    rates: dict[Warren, list[float]] = {one: [], other: []}
    for turn in range(plan.rounds):
        for cluster in (other, one) if turn % 2 else (one, other):
            rates[cluster].append(generator.run("traffic", cluster.hosts, load)["rate"])
    return rates[one], rates[other]


def _ratio(rates: list[float], others: list[float]) -> float:
    """The median of the rounds' ratios."""
    return statistics.median(map(operator.truediv, rates, others))


def queues(plan: Plan) -> list[Row]:
    """Rate over 10 busy queues while others exist, in turns with a cluster that has the 10 only."""
    busy: Settings = {"size": 256, "producers": 10, "consumers": 10, "queues": 10}
    numbers = (10, 100, 1000) if plan.quick else (10, 100, 1000, 10_000)
    load: Settings = {**busy, "name": "busy", "seconds": plan.seconds, "warmup": plan.warmup}
    rows, ratios = [], []
    with Warren() as few, Warren() as many:
        for cluster in (few, many):
            set_up(cluster, "busy", queues=10)
            # Nothing is flushed into LMDB until the WAL has filled once, so the first round is the fastest.
            generator.run("traffic", cluster.hosts, load)
        for number in numbers:
            if number > 10:
                set_up(many, "other", queues=number - 10)
            rates, others = _interleaved(many, few, load, plan)
            rows.append(Row(f"{number:,} queues exist, 10 busy: msg/s", statistics.median(rates)))
            ratios.append(_ratio(rates, others))
    flat = min(ratios) / max(ratios)
    title = "slowest / fastest of these, each by its ratio to a cluster with 10 queues measured in turns"
    return [*rows, Row(title, flat)]


def idle(plan: Plan) -> list[Row]:
    """CPU of a cluster that does nothing, by the processes' clocks, which count nanoseconds."""
    span_s = 3 if plan.quick else 10
    with Warren() as cluster:
        cluster.wait_until_settled()
        time.sleep(0 if plan.quick else AT_REST_S)
        before, woken = [cpu_s(pid) for pid in cluster.pids()], wakeups(cluster.pids())
        time.sleep(span_s)
        woken = wakeups(cluster.pids()) - woken
        used = [cpu_s(pid) - was for pid, was in zip(cluster.pids(), before, strict=True)]
    percent = 100 * max(used) / span_s
    return [
        Row("idle cluster: CPU of a node, % of a core", percent),
        Row("the same: wake-ups of its threads a second", woken.total() / NODES / span_s),
    ]


@contextlib.contextmanager
def idle_connections(cluster: Warren, name: str, connections: int, prefetch: int) -> Iterator[None]:
    """Connections with a consumer each, on the first node, that take up to `prefetch` and settle nothing."""
    settings: Settings = {"name": name, "connections": connections, "prefetch": prefetch}
    process = subprocess.Popen(
        generator.arguments("idle", cluster.hosts[:1], settings),
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
    )
    assert process.stdout is not None and process.stdin is not None
    try:
        if not process.stdout.readline():
            raise generator.LoadError(f"cannot hold {connections} connections")
        yield
    finally:
        process.stdin.close()
        process.wait()
        process.stdout.close()


def connections(plan: Plan) -> list[Row]:
    """Memory of idle connections with a consumer each, and the rate beside them, in turns with a cluster without."""
    count = 1000 if plan.quick else 5000
    load: Settings = {"name": "load", "seconds": plan.seconds, "warmup": plan.warmup}
    with Warren() as cluster, Warren() as empty:
        for each_cluster in (cluster, empty):
            set_up(each_cluster, "load")
        set_up(cluster, "idle")
        baseline = _ratio(*_interleaved(cluster, empty, load, plan))
        before = private_bytes(cluster.pid(0))
        with idle_connections(cluster, "idle", count, 1):
            time.sleep(1)
            each = (private_bytes(cluster.pid(0)) - before) / count
            crowded = _ratio(*_interleaved(cluster, empty, load, plan))
    return [
        Row(f"{count:,} idle connections with a consumer: KiB each", each / 1024),
        Row("rate beside them / without", crowded / baseline),
    ]


def disk(plan: Plan) -> list[Row]:
    """Bytes written for a byte published and consumed, and whether the file stops growing."""
    count = 50_000 if plan.quick else 500_000
    passing: Settings = {"name": "disk", "count": count, "seconds": 600}
    with Warren() as cluster:
        set_up(cluster, "disk")
        generator.run("traffic", cluster.hosts, passing)
        first = folder_bytes(cluster.data / "n1")
        before = [written_bytes(pid) for pid in cluster.pids()]
        generator.run("traffic", cluster.hosts, passing)
        _wait_until_idle(cluster)
        wrote = max(written_bytes(pid) - was for pid, was in zip(cluster.pids(), before, strict=True))
        grown = folder_bytes(cluster.data / "n1") - first
    share = wrote / (count * 1024)
    return [
        Row("bytes written per byte of 1 KiB messages, per replica", share),
        Row(f"growth of the store over the second {count:,} messages, MiB", grown / MIB),
    ]


def pinned(plan: Plan) -> list[Row]:
    """One old message stays unacknowledged while many pass."""
    count = 200_000 if plan.quick else 10_000_000
    with Warren() as cluster:
        set_up(cluster, "pinned")
        fill(cluster, "pinned", 1)
        with idle_connections(cluster, "pinned", 1, 1):
            settings: Settings = {**SMALL, "name": "pinned", "count": count, "seconds": 3600}
            # The one that is held is never consumed here, so the run must not wait for it.
            generator.run("traffic", cluster.hosts, settings, timeout_s=3600)
            _wait_until_idle(cluster)
            size = max(folder_bytes(cluster.data / f"n{node + 1}") for node in range(NODES))
    return [Row(f"1 message unacknowledged while {count:,} pass: store, MiB", size / MIB)]


def compaction(plan: Plan) -> list[Row]:
    """End-to-end latency while the rows of many messages that were just consumed are deleted."""
    count = 100_000 if plan.quick else 1_000_000
    steady: Settings = {"name": "steady", "rate": 2000, "seconds": max(plan.seconds, 6), "warmup": 1}
    with Warren() as cluster:
        set_up(cluster, "steady")
        set_up(cluster, "gone")
        baseline = generator.run("traffic", cluster.hosts[:1], steady)["p99_ms"]
        fill(cluster, "gone", count)
        drain(cluster, "gone", count)
        busy = generator.run("traffic", cluster.hosts[:1], steady)["p99_ms"]
    ratio = busy / baseline
    return [Row(f"p99 while {count:,} consumed messages are compacted / baseline", ratio)]


def rejoin(plan: Plan) -> list[Row]:
    """End-to-end latency while a node that missed much catches up, against the baseline."""
    missed = 100_000 if plan.quick else 1_000_000
    steady: Settings = {"name": "rejoin", "rate": 2000, "seconds": max(plan.seconds, 6), "warmup": 1}
    with Warren() as cluster:
        set_up(cluster, "rejoin")
        set_up(cluster, "missed")
        baseline = generator.run("traffic", cluster.hosts[:1], steady)["p99_ms"]
        cluster.kill(NODES - 1)
        fill(cluster, "missed", missed)
        back = threading.Timer(2.0, lambda: cluster.restart(NODES - 1))
        back.start()
        busy = generator.run("traffic", cluster.hosts[:1], steady)["p99_ms"]
        back.join()
    ratio = busy / baseline
    return [
        Row("p99 at 2,000 msg/s, baseline, ms", baseline),
        Row(f"p99 while a node returns that missed {missed:,} / baseline", ratio),
    ]


GROWTH: dict[str, Callable[[Plan], list[Row]]] = {
    "backlog": backlog,
    "spread": many_queues_full,
    "depth": depth,
    "limited": small_node,
    "queues": queues,
    "idle": idle,
    "connections": connections,
    "disk": disk,
    "pinned": pinned,
    "compaction": compaction,
    "rejoin": rejoin,
}

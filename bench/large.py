"""Streams and a deep queue that are far larger than memory: one node, under a limit, with a cold page cache."""

import contextlib
import os
import shutil
import statistics
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

import pika

from bench.cgroups import memory_limit
from bench.clusters import SCRATCH, WARREN, ClusterError, Warren, cpu_s, private_bytes, process_age_s
from bench.comparison import Results, Series
from bench.generator import Figures, LoadError, Settings
from bench.growth import MIB, drain, fill, set_up
from bench.probes import longest_confirm, peak_memory
from bench.tables import Table, number
from bench.workload import Plan

LIMIT_BYTES = 512 * MIB
GB = 10**9
QUICK_DIVISOR = 100
JOURNAL_BYTES = 80 * MIB
REPLAY_BYTES_MAX = 2 * GB
SEEKS = 9
WAIT_S_MAX = 60
IDLE_CORES = 0.05
NAME, QUEUE = "large", "large-0"


class Case(NamedTuple):
    """`window`: of unconfirmed messages. With 1, each message is a log entry."""

    title: str
    kind: str
    messages: int
    size_bytes: int
    window: int


CASES = {
    "stream2": Case("stream, 2 GB", "stream", 2 * GB // 1024, 1024, 1000),
    "stream20": Case("stream, 20 GB", "stream", 20 * GB // 1024, 1024, 1000),
    "singly2": Case("stream, 2 GB, one by one", "stream", 2 * GB // 16_384, 16_384, 1),
    "deep": Case("queue of 250,000, one by one", "quorum", 250_000, 1024, 1),
}
FIGURES = {
    "write_mb_s": "writing, MB/s",
    "restart_s": "restart after a kill, s",
    "restarted_mib": "private memory after it, MiB",
    "peak_mib": "peak private memory, MiB",
    "seek_ms": "from subscribing at an offset to its message, ms",
    "replay_mb_s": "cold reading, MB/s",
    "idle_wait_ms": "longest wait of another client: idle node, ms",
    "replay_wait_ms": "the same during the cold reading, ms",
    "deletion_wait_ms": "the same during the deletion, ms",
}


def measure(plan: Plan, baseline: Path | None, log: Callable[[str], None]) -> Results:
    """A baseline gets only the queue, because it may not know streams."""
    results: Results = {}
    for name in filter(plan.includes, CASES):
        case = CASES[name]
        if plan.quick:
            case = case._replace(messages=case.messages // QUICK_DIVISOR)
        for checkout in dict.fromkeys([None, None if case.kind == "stream" else baseline]):
            cluster, series = Warren(1, checkout=checkout), Series()
            results.setdefault(name, {})[cluster.name] = series
            try:
                # Of this process, so that a node is under the limit from its start.
                with memory_limit([os.getpid()], LIMIT_BYTES), cluster:
                    for _ in range(plan.rounds):
                        series.runs.append(_round(cluster, case, plan.seconds))
            except (ClusterError, LoadError, OSError, pika.exceptions.AMQPError) as error:
                series.error = str(error) or repr(error)
            log(f"{name:<12} {cluster.name}: {series.error or 'done'}")
    return results


def table(results: Results) -> Table:
    columns = {
        CASES[name].title + ("" if broker == WARREN else ", baseline"): series
        for name, brokers in results.items()
        for broker, series in brokers.items()
    }
    rows = [
        [title, *[number(each.median(key)) for each in columns.values()]] for key, title in FIGURES.items()
    ]
    return [["", *columns], *rows]


def _round(cluster: Warren, case: Case, quiet_s: float) -> Figures:
    if shutil.disk_usage(SCRATCH).free < (needed := 2 * case.messages * case.size_bytes):
        raise ClusterError(f"{SCRATCH} needs {needed / GB:.0f} GB of free space")
    set_up(cluster, NAME, kind=case.kind)
    with peak_memory(cluster.pid(0)) as writing:
        filled = fill(cluster, NAME, case.messages, kind=case.kind, size=case.size_bytes, window=case.window)
    figures = {
        "write_mb_s": filled["confirm_rate"] * case.size_bytes / 1e6,
        "restart_s": _restart_cold(cluster),
    }
    with peak_memory(cluster.pid(0)) as later:
        _wait_until_idle(cluster)
        figures["restarted_mib"] = private_bytes(cluster.pid(0)) / MIB
        figures |= _read_and_delete(cluster, case, quiet_s)
    return figures | {"peak_mib": max(writing.result(), later.result()) / MIB}


def _read_and_delete(cluster: Warren, case: Case, quiet_s: float) -> Figures:
    host, figures = cluster.hosts[0], {}
    with longest_confirm(host) as idle:
        time.sleep(quiet_s)
    if case.kind == "stream":
        offsets = [case.messages * (1 + each) // (SEEKS + 1) for each in range(SEEKS)]
        figures["seek_ms"] = 1000 * statistics.median([_seek_s(host, offset) for offset in offsets])
        reader: Settings = {"kind": case.kind, "size": case.size_bytes}
        with longest_confirm(host) as replay:
            rate = drain(cluster, NAME, min(case.messages, REPLAY_BYTES_MAX // case.size_bytes), **reader)[
                "consume_rate"
            ]
        figures |= {"replay_mb_s": rate * case.size_bytes / 1e6, "replay_wait_ms": 1000 * replay.result()}
    with longest_confirm(host) as deletion, _channel(host) as channel:
        if (count := channel.queue_delete(QUEUE).method.message_count) != case.messages:
            raise ClusterError(f"{count:,} of {case.messages:,} messages were there")
        time.sleep(quiet_s)
        # LMDB deletes rows only when newer writes push their trims out of the journal.
        _turn_journal(cluster, min(case.messages * case.size_bytes, JOURNAL_BYTES))
        time.sleep(quiet_s)
    return figures | {"idle_wait_ms": 1000 * idle.result(), "deletion_wait_ms": 1000 * deletion.result()}


def _turn_journal(cluster: Warren, size_bytes: int) -> None:
    set_up(cluster, "passing", length=1)
    fill(cluster, "passing", size_bytes >> 16, size=1 << 16, window=1)


def _restart_cold(cluster: Warren) -> float:
    """Kill the node, drop its files from the page cache, and start it. Returns its age when it is ready."""
    cluster.kill(0)
    cluster.stop()
    for path in filter(Path.is_file, cluster.data.rglob("*")):
        with path.open("rb") as file:
            os.fsync(file.fileno())
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    cluster.start()
    return process_age_s(cluster.pid(0))


def _wait_until_idle(cluster: Warren) -> None:
    for _ in range(WAIT_S_MAX):
        before = cpu_s(cluster.pid(0))
        time.sleep(1)
        if cpu_s(cluster.pid(0)) - before < IDLE_CORES:
            return


def _seek_s(host: str, offset: int) -> float:
    with _channel(host) as channel:
        channel.basic_qos(prefetch_count=1)
        began_s, start = time.monotonic(), {"x-stream-offset": offset}
        _, properties, _ = next(channel.consume(QUEUE, arguments=start, inactivity_timeout=WAIT_S_MAX))
        if properties is None or properties.headers["x-stream-offset"] != offset:
            raise ClusterError(f"the message at offset {offset} did not come")
        return time.monotonic() - began_s


@contextlib.contextmanager
def _channel(host: str) -> Iterator[pika.adapters.blocking_connection.BlockingChannel]:
    with pika.BlockingConnection(pika.URLParameters(f"amqp://{host}")) as connection:
        yield connection.channel()

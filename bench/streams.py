"""Writes a stream, and replays it from its start, beside RabbitMQ: over AMQP 0-9-1, and on the stream port."""

import ctypes
import itertools
import time
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import NamedTuple

from bench import generator, report
from bench.clusters import WARREN, Cluster, Warren, read_bytes, written_bytes
from bench.comparison import OVERTIME_S_MAX, Results, Series, in_turns, progress_line
from bench.generator import Figures, LoadError, Settings
from bench.rabbitmq import RabbitMq
from bench.tables import Table
from bench.workload import Plan

MESSAGES: dict[str, Settings] = {
    "128 B": {"size": 128},
    "1 KiB": {"size": 1024},
    "512 B with ids and headers": {"size": 512, "headers": 1},
}
CLIENTS: Settings = {"window": 1000, "prefetch": 1000, "ack": 100}

PORT_MESSAGES: dict[str, Settings] = {
    "128 B": {"size": 128},
    "1 KiB with ids and headers": {"size": 1024, "headers": 1},
}
AMQP_CLIENTS: Settings = {"window": 10_000, "prefetch": 10_000, "ack": 1000, "consume_at": 1}
STREAM_CLIENTS: Settings = AMQP_CLIENTS | {"protocol": "stream", "prefetch": 10, "ack": 0}
"""RabbitMQ's best case: the writer is on the leader and the reader on a replica. This prefetch counts chunks."""
OVER_AMQP = f"{WARREN} over AMQP 0-9-1"

PHASES = ("writing", "replaying")
SHARED_PHASE = "ten readers on three nodes"
SHARED_READERS = 10
"""They replay one stream at once, on the stream port. Their rate is that of all together."""
FIGURES = ("rate", "cpu_us", "idle_percent", "disk_written", "disk_read")
REPLAY_S_MAX = 1.5
"""No further replay begins after so long, or after the time of a round."""

_rounds = itertools.count()


class Contender(NamedTuple):
    """A cluster, the ports to which its clients connect, and their settings."""

    cluster: Cluster
    hosts: list[str]
    clients: Settings

    @property
    def is_on_stream_port(self) -> bool:
        return self.clients.get("protocol") == "stream"


def over_amqp(cluster: Cluster, clients: Settings = CLIENTS) -> Contender:
    return Contender(cluster, cluster.hosts, clients)


def on_stream_port(cluster: Warren | RabbitMq) -> Contender:
    return Contender(cluster, cluster.stream_hosts, STREAM_CLIENTS)


def measure(clusters: Sequence[Cluster], plan: Plan, log: Callable[[str], None]) -> Results:
    return _compare({each.name: over_amqp(each) for each in clusters}, MESSAGES, plan, log)


def measure_ports(clusters: Sequence[Warren | RabbitMq], plan: Plan, log: Callable[[str], None]) -> Results:
    """The stream port of each cluster. Unless the plan chooses rows, also AMQP 0-9-1 on the first, which is Warren."""
    contenders = {each.name: on_stream_port(each) for each in clusters}
    if not plan.only:
        contenders[OVER_AMQP] = over_amqp(clusters[0], AMQP_CLIENTS)
    return _compare(contenders, PORT_MESSAGES, plan, log)


def _compare(
    contenders: Mapping[str, Contender], loads: dict[str, Settings], plan: Plan, log: Callable[[str], None]
) -> Results:
    results: Results = {}
    for title, messages in loads.items():
        if not any(plan.includes(f"{phase}, {title}") for phase in (*PHASES, SHARED_PHASE)):
            continue
        rounds = {name: partial(write_and_replay, each, messages, plan) for name, each in contenders.items()}
        both = in_turns(rounds, plan.rounds)
        on_port = {name: series for name, series in both.items() if contenders[name].is_on_stream_port}
        for phase, measured in (*[(each, both) for each in PHASES], (SHARED_PHASE, on_port)):
            if measured:
                row = f"{phase}, {title}"
                results[row] = {name: _of_phase(series, phase) for name, series in measured.items()}
                log(progress_line(row, results[row]))
    return results


def _of_phase(series: Series, phase: str) -> Series:
    keys = {figure: f"{phase}_{figure}" for figure in FIGURES}
    runs = [{figure: run[key] for figure, key in keys.items() if key in run} for run in series.runs]
    return Series(runs, series.error)


def write_and_replay(contender: Contender, messages: Settings, plan: Plan) -> Figures:
    """One round, on a new stream. Returns the `FIGURES` of each phase, such as `writing_rate`."""
    cluster, hosts, clients = contender
    declared: Settings = {"name": f"bench-stream{next(_rounds)}", "kind": "stream"}
    settings = declared | clients | messages | generator.watching(cluster.pids())
    generator.run("setup", cluster.hosts, declared)
    try:
        writing: Settings = {"consumers": 0, "seconds": plan.seconds, "warmup": plan.warmup}
        before = _disk_traffic(cluster)
        written = generator.run("traffic", hosts, writing | settings)
        if not 0 < written["confirmed"] == written["published"]:
            raise LoadError(f"{written['confirmed']:,.0f} of {written['published']:,.0f} were confirmed")
        body_bytes = written["confirmed"] * int(messages["size"])
        disk = {name: (total - before[name]) / body_bytes for name, total in _disk_traffic(cluster).items()}
        replays = partial(
            _replay_for, min(plan.seconds, REPLAY_S_MAX), hosts, count=int(written["confirmed"])
        )
        figures = _figures("writing", [written]) | disk | _figures("replaying", replays(settings))
        if contender.is_on_stream_port:
            figures |= _figures(SHARED_PHASE, replays(settings | {"consumers": SHARED_READERS}))
        if contender.is_on_stream_port and not plan.only:
            # Last, so that what the nodes do after a write does not count.
            before = list(map(_processor_s, cluster.pids()))
            replays(settings)
            used = [_processor_s(pid) - each for pid, each in zip(cluster.pids(), before, strict=True)]
            figures["replaying_idle_percent"] = 100 - 100 * used[
                int(clients["consume_at"]) % len(used)
            ] / sum(used)
        return figures
    finally:
        generator.run("teardown", cluster.hosts, declared)


def _disk_traffic(cluster: Cluster) -> Figures:
    """The bytes so far of the mean node, each of which has a replica. They are unknown if somebody else runs it.

    Where a store reuses freed pages, Linux counts each large folio that changes as a whole. The disk gets less.
    """
    meters = {"writing_disk_written": written_bytes, "writing_disk_read": read_bytes}
    pids = cluster.pids()
    return {name: sum(map(meter, pids)) / len(pids) for name, meter in meters.items() if pids}


def _replay_for(seconds: float, hosts: list[str], settings: Settings, *, count: int) -> list[Figures]:
    replays = [replay(hosts, settings, count)]
    while sum(each["seconds"] for each in replays) < seconds:
        replays.append(replay(hosts, settings, count))
    return replays


def _processor_s(pid: int) -> float:
    """/proc counts only in steps of 10 ms."""
    clock = ctypes.c_int()
    if ctypes.CDLL(None).clock_getcpuclockid(pid, ctypes.byref(clock)):
        raise LoadError(f"process {pid} is gone")
    return time.clock_gettime(clock.value)


def replay(hosts: list[str], settings: Settings, count: int) -> Figures:
    """Each new reader reads all of it. Raises LoadError unless it gets each message once and in order."""
    count *= int(settings.get("consumers", 1))
    read = generator.run(
        "traffic", hosts, settings | {"producers": 0, "count": count, "seconds": OVERTIME_S_MAX}
    )
    if read["consumed"] != count:
        raise LoadError(f"a replay has brought {read['consumed']:,.0f} of {count:,} messages")
    if read["disorder"]:
        raise LoadError(f"a replay has skipped or repeated messages in {read['disorder']:,.0f} places")
    return read


def _figures(phase: str, runs: list[Figures]) -> Figures:
    """The processor time is unknown for a cluster that somebody else runs."""
    count = sum(run["rate"] * run["seconds"] for run in runs)
    cpu_s = sum(run.get("core_percent", 0) / 100 * run["seconds"] for run in runs)
    figures = {f"{phase}_rate": count / sum(run["seconds"] for run in runs)}
    return figures | ({f"{phase}_cpu_us": 1e6 * cpu_s / count} if cpu_s and count else {})


def table(results: Results) -> Table:
    return report.ratio_table([report.Line(row, brokers, FIGURES) for row, brokers in results.items()])

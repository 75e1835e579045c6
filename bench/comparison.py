"""Runs workloads on one cluster, or interleaved on two, and keeps the figures of every round."""

import contextlib
import statistics
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial

from bench import generator, tasks
from bench.clusters import Cluster, ClusterError, cpu_s
from bench.generator import Figures, LoadError, Settings
from bench.probes import peak_memory
from bench.workload import Plan, Workload

TOPOLOGY = ("name", "queues", "exchange", "kind", "priorities", "dead", "own_keys")
WITH_QUEUES = ("traffic", "get", "work", "request", "count", "poll", "commit")
"""The jobs of the load generator that expect their queues to be declared."""
FILL_S_MAX = 300
OVERTIME_S_MAX = 90
"""How much longer than its `seconds` a round may take."""
FAILED_ROUNDS_MAX = 2
PROGRESS = {
    "rate": "{:,.0f}/s",
    "p50_ms": "p50 {:.1f}",
    "p99_ms": "p99 {:.1f} ms",
    "core_percent": "CPU {:.0f} %",
    "peak_mib": "peak {:.0f} MiB",
}


@dataclass(slots=True)
class Series:
    """The rounds of one workload on one cluster, in order. One that failed has no figures; `error` is the first."""

    runs: list[Figures] = field(default_factory=list)
    error: str | None = None

    def values(self, figure: str) -> list[float]:
        return [run[figure] for run in self.runs if figure in run]

    def median(self, figure: str) -> float | None:
        values = self.values(figure)
        return statistics.median(values) if values else None

    def spread(self, figure: str) -> float | None:
        """(largest - smallest) / median."""
        values = self.values(figure)
        middle = statistics.median(values) if values else 0.0
        return (max(values) - min(values)) / middle if middle else None


Results = dict[str, dict[str, Series]]
"""Series by workload and broker, Warren first. Another broker has one for each queue type."""


def ratios(above: Series, below: Series, figure: str) -> Series:
    """The figure `ratio` of each round, in which both ran within seconds of each other."""
    pairs = zip(above.runs, below.runs, strict=False)
    return Series(
        [
            {"ratio": one[figure] / other[figure]}
            for one, other in pairs
            if figure in one and other.get(figure)
        ]
    )


def compare(
    workloads: Sequence[Workload],
    ours: Sequence[Cluster],
    rival: Cluster | None,
    plan: Plan,
    log: Callable[[str], None],
) -> Results:
    """Measure each workload on the brokers in turns, in an order that reverses with each round.

    A machine's speed can halve within minutes, so only interleaved figures can be compared.
    """
    results: Results = {}
    one_round = _measure_with_peak if len(ours) > 1 else measure
    for workload in workloads:
        contenders = {cluster.name: (workload, cluster) for cluster in ours}
        if rival is not None:
            for queue_type in workload.queue_types:
                contenders[f"{rival.name} {queue_type}"] = (workload.with_queue_type(queue_type), rival)
        unprepared = {name: Series() for name in contenders}
        for name, (variant, cluster) in contenders.items():
            with recording_errors(unprepared[name]):
                prepare(variant, cluster)
        ready = {
            name: partial(one_round, *pair, plan)
            for name, pair in contenders.items()
            if not unprepared[name].error
        }
        results[workload.name] = unprepared | in_turns(ready, plan.rounds)
        for variant, cluster in contenders.values():
            with contextlib.suppress(LoadError):
                clean(variant, cluster)
        log(progress_line(workload.name, results[workload.name]))
    return results


def in_turns(contenders: Mapping[str, Callable[[], Figures]], rounds: int) -> dict[str, Series]:
    """Measure each contender once in each round, in an order that reverses. A failure costs one round of one series."""
    series = {name: Series() for name in contenders}
    order = list(contenders)
    for _ in range(rounds):
        for name in order:
            runs = series[name].runs
            if runs.count({}) < FAILED_ROUNDS_MAX:
                runs.append({})
                with recording_errors(series[name]):
                    runs[-1] = contenders[name]()
        order.reverse()
    return series


def prepare(workload: Workload, cluster: Cluster) -> None:
    """Declare what the workload needs."""
    if workload.job in WITH_QUEUES:
        generator.run("setup", cluster.hosts, topology(workload.settings, workload.name))


def clean(workload: Workload, cluster: Cluster) -> None:
    """Delete what `prepare` declared."""
    if workload.job in WITH_QUEUES:
        generator.run("teardown", cluster.hosts, topology(workload.settings, workload.name))


def topology(settings: Settings, name: str) -> Settings:
    """The part of a workload's settings that says what is declared."""
    return {"name": f"bench-{name}", **{key: value for key, value in settings.items() if key in TOPOLOGY}}


def measure(workload: Workload, cluster: Cluster, plan: Plan) -> Figures:
    """One round. For local brokers, the figures include their CPU time per 1,000 messages."""
    settings: Settings = {"name": f"bench-{workload.name}", "seconds": plan.seconds, **workload.settings}
    if plan.quick:
        settings.update(workload.quick)
    if workload.job in WITH_QUEUES:
        settings.setdefault("warmup", plan.warmup)
        _refill(cluster, topology(workload.settings, workload.name), settings)
    before = sum(cpu_s(pid) for pid in cluster.pids())
    if workload.job == "celery":
        figures = tasks.run(cluster.hosts, settings)
    else:
        settings |= generator.watching(cluster.pids())
        timeout_s = float(settings["seconds"]) + OVERTIME_S_MAX
        figures = generator.run(workload.job, cluster.hosts, settings, timeout_s=timeout_s)
    used_s = sum(cpu_s(pid) for pid in cluster.pids()) - before
    done = figures.get("consumed") or figures.get("done", 0.0)
    if used_s > 0 and done:
        figures["broker_cpu_ms_per_1000"] = used_s * 1e6 / done
    if figures.get("missing", 0) > 0:
        figures["lost_or_late"] = figures["missing"]
    return figures


def _measure_with_peak(workload: Workload, cluster: Cluster, plan: Plan) -> Figures:
    """Also the peak of private memory, added up over the nodes. Its samples take time, so only beside a baseline."""
    with contextlib.ExitStack() as stack:
        peaks = [stack.enter_context(peak_memory(pid)) for pid in cluster.pids()]
        figures = measure(workload, cluster, plan)
    return figures | {"peak_mib": sum(peak.result() for peak in peaks) / 2**20}


def _refill(cluster: Cluster, declared: Settings, settings: Settings) -> None:
    """Leave nothing in the queues but the backlog that the settings ask for."""
    generator.run("purge", cluster.hosts, declared)
    count = int(settings.get("backlog", 0))
    if count:
        size = settings.get("size", 1024)
        filling: Settings = {**declared, "consumers": 0, "size": size, "count": count, "seconds": FILL_S_MAX}
        if generator.run("traffic", cluster.hosts, filling)["confirmed"] != count:
            raise LoadError(f"{count:,} messages were not confirmed in {FILL_S_MAX} s")


@contextlib.contextmanager
def recording_errors(series: Series) -> Iterator[None]:
    """Note a failure in the series, and go on."""
    try:
        yield
    except (LoadError, ClusterError, OSError) as error:
        series.error = series.error or str(error)


def progress_line(title: str, series: dict[str, Series]) -> str:
    parts = []
    for name, one in series.items():
        shown = [form.format(value) for key, form in PROGRESS.items() if (value := one.median(key))]
        text = " ".join([*shown, *filter(None, [one.error])])
        parts.append(f"{name} {text}")
    return f"{title:<10} " + "   ".join(parts)

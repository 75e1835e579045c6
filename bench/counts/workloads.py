"""Function calls, envelopes and WAL writes for each message of a workload, in runs that are not timed."""

from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

from bench import comparison, generator
from bench.clusters import Warren
from bench.comparison import Series
from bench.counts import meters
from bench.generator import Figures, LoadError, Settings
from bench.workload import Workload

TITLES = {"calls": "calls", "envelopes": "envelopes", "wal_writes": "WAL writes"}
SECONDS = 1.0
WARMUP_S = 0.3


def count(workloads: Sequence[Workload]) -> dict[str, Series]:
    """The figures of `TITLES` by workload. They include what an idle cluster does in the same time.

    The profiler slows the nodes down, which makes their batches larger; so only the calls are counted under it.
    """
    series = {workload.name: Series() for workload in workloads}
    for totals in (_envelopes_and_writes, _calls):
        with (
            meters.probe_folder() as folder,
            Warren(environment=meters.probe_environment(folder, is_profiling=totals is _calls)) as cluster,
        ):
            cluster.wait_until_settled()
            declared: dict[str, str] = {}
            for workload in workloads:
                with comparison.recording_errors(series[workload.name]):
                    name = _declare_once(workload, cluster, declared)
                    figures = _per_message(workload, name, cluster, partial(totals, cluster, folder))
                    series[workload.name].runs.append(figures)
    return series


def _envelopes_and_writes(cluster: Warren, folder: Path) -> Figures:
    return {"envelopes": meters.probe_total(cluster, folder), "wal_writes": meters.wal_writes(cluster)}


def _calls(cluster: Warren, folder: Path) -> Figures:
    return {"calls": meters.probe_total(cluster, folder)}


def _declare_once(workload: Workload, cluster: Warren, declared: dict[str, str]) -> str:
    """The name of the workload's queues. Workloads with equal topologies share them."""
    topology = str(comparison.topology(workload.settings, ""))
    if topology not in declared:
        comparison.prepare(workload, cluster)
        declared[topology] = f"bench-{workload.name}"
    return declared[topology]


def _per_message(workload: Workload, name: str, cluster: Warren, totals: Callable[[], Figures]) -> Figures:
    """Nothing is in flight when the totals are read, and no client comes or goes between the readings."""
    settings: Settings = {"name": name, **workload.settings, "warmup": 0}
    with generator.session(cluster.hosts, settings) as run:
        run({"seconds": workload.settings.get("warmup", WARMUP_S)})
        before = totals()
        traffic = run({"seconds": SECONDS})
        after = totals()
    generator.check_complete(traffic)
    if not traffic["consumed"]:
        raise LoadError("no message was consumed")
    return {key: (after[key] - before[key]) / traffic["consumed"] for key in after}

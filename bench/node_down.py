"""Latency while one of three nodes is down, beside a whole cluster. The failover itself is not measured.

The queues are declared on all nodes, and the clients of both clusters use only the first two.
"""

import time
from collections.abc import Callable
from functools import partial

from bench import comparison, generator
from bench.clusters import READY_S_MAX, ClusterError, Remote, Warren
from bench.comparison import Results
from bench.generator import Figures
from bench.tables import Table, with_spread
from bench.workload import Plan, Workload
from bench.workloads import WORKLOADS

LOADS = {each.name: each for each in WORKLOADS if each.name in ("trickle", "thirty250", "steady")}
WHOLE, DEGRADED = "3 nodes up", "1 node down"
VICTIM = 2
FIGURES = {"p50_ms": "p50, ms", "p99_ms": "p99, ms", "rate": "messages a second"}


def measure(plan: Plan, log: Callable[[str], None]) -> Results:
    results: Results = {}
    loads = [LOADS[name] for name in filter(plan.includes, LOADS)]
    with Warren() as whole, Warren() as degraded:
        clusters = {WHOLE: whole, DEGRADED: degraded}
        for cluster in clusters.values():
            cluster.wait_until_settled()
            for load in loads:
                comparison.prepare(load, cluster)
        degraded.kill(VICTIM)
        _wait_for_leaders(degraded)
        for load in loads:
            rounds = {name: partial(_round, load, cluster, plan) for name, cluster in clusters.items()}
            results[load.name] = comparison.in_turns(rounds, plan.rounds)
            log(comparison.progress_line(load.name, results[load.name]))
        if degraded.status(VICTIM) is not None:
            raise ClusterError("the killed node has come back")
    return results


def _wait_for_leaders(cluster: Warren) -> None:
    survivors = {f"n{node + 1}" for node in range(VICTIM)}
    deadline = time.monotonic() + READY_S_MAX
    while not (status := cluster.status(0)) or {each["leader"] for each in status["shards"]} - survivors:
        if time.monotonic() > deadline:
            raise ClusterError(f"a shard has no new leader after {READY_S_MAX:.0f} s")
        time.sleep(0.2)


def _round(load: Workload, cluster: Warren, plan: Plan) -> Figures:
    figures = comparison.measure(load, Remote(cluster.name, cluster.hosts[:VICTIM]), plan)
    generator.check_complete(figures)
    return figures


def table(results: Results) -> Table:
    return [["", WHOLE, DEGRADED, "ratio"]] + [
        [
            f"{LOADS[name].title}: {title}",
            with_spread(series[WHOLE], figure),
            with_spread(series[DEGRADED], figure),
            with_spread(comparison.ratios(series[DEGRADED], series[WHOLE], figure), "ratio"),
        ]
        for name, series in results.items()
        for figure, title in FIGURES.items()
    ]

"""How the consumers of a queue with x-order-by add up, when each message takes them 5 ms."""

import itertools
from collections.abc import Callable
from functools import partial

from bench import generator
from bench.clusters import Warren
from bench.comparison import OVERTIME_S_MAX, Results, in_turns, progress_line, ratios
from bench.generator import Figures, Settings
from bench.tables import Table, with_spread
from bench.workload import Plan

JOB_MS = 5
CONSUMERS = {"1 consumer": 1, "20 consumers": 20}
PREFETCHES = (1, 10)

_rounds = itertools.count()


def measure(plan: Plan, log: Callable[[str], None]) -> Results:
    results: Results = {}
    with Warren() as cluster:
        cluster.wait_until_settled()
        for prefetch in PREFETCHES:
            row = f"prefetch {prefetch}"
            contenders = {
                name: partial(_work, cluster, count, prefetch, plan) for name, count in CONSUMERS.items()
            }
            results[row] = in_turns(contenders, plan.rounds)
            log(progress_line(row, results[row]))
    return results


def _work(cluster: Warren, consumers: int, prefetch: int, plan: Plan) -> Figures:
    """One round: the consumers work off a backlog of a new queue."""
    count = max(int(consumers * plan.seconds * 1000 / JOB_MS), 1)
    settings: Settings = {
        "name": f"bench-ordered{next(_rounds)}",
        "ordered": 1,
        "headers": 1,
        "seconds": OVERTIME_S_MAX,
    }
    generator.run("setup", cluster.hosts, settings)
    try:
        generator.run("traffic", cluster.hosts, settings | {"consumers": 0, "count": count})
        workers: Settings = {"clients": consumers, "backlog": count, "job_ms": JOB_MS, "prefetch": prefetch}
        return {"rate": generator.run("work", cluster.hosts, settings | workers)["rate"]}
    finally:
        generator.run("teardown", cluster.hosts, settings)


def table(results: Results) -> Table:
    rows = [["messages a second", *CONSUMERS, "ratio"]]
    for row, series in results.items():
        one, many = (series[name] for name in CONSUMERS)
        rows.append(
            [
                row,
                with_spread(one, "rate"),
                with_spread(many, "rate"),
                with_spread(ratios(many, one, "rate"), "ratio"),
            ]
        )
    return rows

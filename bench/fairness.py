"""What x-fair-by costs: a fair queue of 1,000 tenants beside a plain one, with the same messages."""

import itertools
from collections.abc import Callable
from functools import partial

from bench import generator
from bench.clusters import Warren, cpu_s
from bench.comparison import OVERTIME_S_MAX, Results, in_turns, progress_line, ratios
from bench.generator import Figures, Settings
from bench.tables import Table, with_spread
from bench.workload import Plan
from bench.workloads import ONE_QUEUE, OWN_KEYS

QUEUES = {"plain": 0, "fair": 1}
LOADS: dict[str, Settings] = {
    "full speed": ONE_QUEUE | OWN_KEYS,
    "draining 50,000": ONE_QUEUE | {"headers": 1, "producers": 0, "backlog": 50_000, "warmup": 0},
}

_rounds = itertools.count()


def measure(plan: Plan, log: Callable[[str], None]) -> Results:
    results: Results = {}
    with Warren() as cluster:
        cluster.wait_until_settled()
        for row, load in LOADS.items():
            if not plan.includes(row):
                continue
            settings: Settings = {"seconds": plan.seconds, "warmup": plan.warmup, **load}
            contenders = {
                name: partial(_one_round, cluster, settings | {"fair": fair}) for name, fair in QUEUES.items()
            }
            results[row] = in_turns(contenders, plan.rounds)
            log(progress_line(row, results[row]))
    return results


def _one_round(cluster: Warren, settings: Settings) -> Figures:
    settings = settings | {"name": f"bench-fair{next(_rounds)}"}
    generator.run("setup", cluster.hosts, settings)
    try:
        if count := settings.get("backlog"):
            settings |= {"seconds": OVERTIME_S_MAX}
            filling: Settings = {"producers": 1, "consumers": 0, "backlog": 0, "count": count}
            generator.run("traffic", cluster.hosts, settings | filling)
        before_s = sum(map(cpu_s, cluster.pids()))
        figures = generator.run("traffic", cluster.hosts, settings)
        used_s = sum(map(cpu_s, cluster.pids())) - before_s
        if not count:
            generator.check_complete(figures)
        return figures | {"rate": figures["consume_rate"], "cpu_us": used_s * 1e6 / figures["consumed"]}
    finally:
        generator.run("teardown", cluster.hosts, settings)


def table(results: Results) -> Table:
    rows = [["", *QUEUES, "ratio"]]
    for row, series in results.items():
        plain, fair = (series[name] for name in QUEUES)
        for figure, unit in (("rate", "deliveries a second"), ("cpu_us", "µs of processor time each")):
            ratio = with_spread(ratios(fair, plain, figure), "ratio")
            rows.append([f"{row}, {unit}", with_spread(plain, figure), with_spread(fair, figure), ratio])
    return rows

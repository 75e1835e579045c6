"""What more nodes carry, with clients on all nodes.

One machine has too few cores for nine nodes, so capacity is measured with each process capped to a part of a core.
"""

import contextlib
import itertools
import random
from collections.abc import Callable, Iterator, Sequence
from functools import partial

from bench import generator
from bench.cgroups import cpu_limit
from bench.clusters import Warren
from bench.comparison import FILL_S_MAX, Results, Series, in_turns, ratios
from bench.generator import Figures, Settings
from bench.tables import Table, with_spread
from bench.workload import Plan
from node.storage.journal.journal import SEGMENT_BYTES, SEGMENTS

QUEUES = 18
SIZE = 1024
CORES = 0.15
REPLICAS = 3
WAL_FILLS = 1.25
"""Of the average store, so that one with less than its share fills too."""
LOAD: Settings = {"name": "scaling", "queues": QUEUES, "producers": QUEUES, "consumers": QUEUES, "size": SIZE}
FLAT_BACKLOG: Settings = {"ahead": 1000, "drain": 60}
"""A publisher waits while 1,000 of its messages are not consumed, so no rate is bought with a growing queue."""
LAYOUTS = {
    "own": "local clients",
    "random": "clients on random nodes",
    "stayed": "clients that have stayed on random nodes",
}
"""In `random` the clients have just arrived: they connect to other nodes in each round."""
ARRIVED_ROUNDS_MAX = 3
STAY_S = 30
"""Under the load and the caps of the measurement. Queues take about 20 s to follow their clients."""

Clusters = dict[str, Warren]
Run = Callable[[Settings], Figures]
"""Runs the traffic of some clients, with these settings."""
Round = Callable[[Warren, Callable[[], Figures]], Figures]
"""Measures a cluster during one run of traffic."""
Caps = Callable[[], contextlib.AbstractContextManager[None]]


def measure_nodes(plan: Plan) -> Results:
    with _running((3, 9), plan) as clusters:
        groups = [group for cluster in clusters.values() for group in capped_together(cluster)]
        settings: Settings = {**FLAT_BACKLOG, "warmup": plan.warmup}
        return _in_each_layout(clusters, _sustained, settings, plan, partial(cpu_limit, groups, CORES))


def capped_together(cluster: Warren) -> Iterator[list[int]]:
    """Each process has a cap of its own. A supervisor gets none beyond that: it shares that of its first child."""
    for node in cluster.nodes:
        first, *others = cluster.children(node) or [cluster.pid(node)]
        yield list({first, cluster.pid(node)})
        yield from ([pid] for pid in others)


@contextlib.contextmanager
def _running(sizes: Sequence[int], plan: Plan) -> Iterator[Clusters]:
    """Settled clusters with their queues, of so many nodes."""
    with contextlib.ExitStack() as stack:
        clusters = {f"{nodes} nodes": stack.enter_context(Warren(nodes)) for nodes in sizes}
        for cluster in clusters.values():
            cluster.wait_until_settled()
            generator.run("setup", cluster.hosts, {"name": LOAD["name"], "queues": QUEUES})
        for cluster in clusters.values():
            fill_wal(cluster, plan)
        yield clusters


def fill_wal(cluster: Warren, plan: Plan) -> None:
    """Until its WAL has filled once, a store flushes nothing into LMDB, and writes less than half of what it will."""
    stores, replicas = len(cluster.nodes) * cluster.processes, min(len(cluster.nodes), REPLICAS)
    count = QUEUES if plan.quick else round(WAL_FILLS * SEGMENTS * SEGMENT_BYTES * stores / replicas / SIZE)
    filling: Settings = {**LOAD, **FLAT_BACKLOG, "count": count, "seconds": FILL_S_MAX}
    generator.check_complete(generator.run("traffic", cluster.hosts, filling))


def _in_each_layout(
    clusters: Clusters, measure: Round, settings: Settings, plan: Plan, caps: Caps
) -> Results:
    """The clients that keep arriving come last, because a queue that has followed them waits before its next move."""
    settings = {"count": 0, **settings, "seconds": plan.seconds}

    def rounds(runs: dict[str, Run], count: int) -> dict[str, Series]:
        contenders = {
            name: partial(measure, clusters[name], partial(_complete, runs[name], settings)) for name in runs
        }
        with caps():
            return in_turns(contenders, count)

    def arriving(layout: str) -> dict[str, Run]:
        return {name: partial(_arrive, each, layout, itertools.count()) for name, each in clusters.items()}

    def stay(run: Run) -> None:
        with caps():
            _complete(run, settings | {"seconds": 1 if plan.quick else STAY_S})

    results: Results = {}
    if plan.includes("own"):
        results["own"] = rounds(arriving("own"), plan.rounds)
    if plan.includes("stayed"):
        results["stayed"] = _after_a_stay(clusters, stay, partial(rounds, count=plan.rounds))
    if plan.includes("random"):
        results["random"] = rounds(arriving("random"), min(plan.rounds, ARRIVED_ROUNDS_MAX))
    return results


def _after_a_stay(
    clusters: Clusters, stay: Callable[[Run], None], rounds: Callable[[dict[str, Run]], dict[str, Series]]
) -> dict[str, Series]:
    with contextlib.ExitStack() as stack:
        # They keep their connections: a new one may get another process of its node.
        sessions: dict[str, Run] = {
            name: stack.enter_context(generator.session(*_clients(cluster, "stayed", seed=0)))
            for name, cluster in clusters.items()
        }
        before = {name: cluster.shards_of_queues() for name, cluster in clusters.items()}
        for run in sessions.values():
            stay(run)
        results = rounds(sessions)
    for name, cluster in clusters.items():
        moved = len(cluster.shards_of_queues().items() - before[name].items())
        for figures in filter(None, results[name].runs):
            figures["moved"] = moved
    return results


def _arrive(cluster: Warren, layout: str, seeds: Iterator[int], changes: Settings) -> Figures:
    hosts, placed = _clients(cluster, layout, next(seeds))
    return generator.run("traffic", hosts, {**placed, **changes})


def _clients(cluster: Warren, layout: str, seed: int) -> tuple[list[str], Settings]:
    hosts, placed = place_clients(cluster.hosts, layout, seed)
    return hosts, {**LOAD, **placed, **generator.watching(_pids(cluster))}


def _pids(cluster: Warren) -> list[int]:
    return [pid for group in capped_together(cluster) for pid in group]


def _complete(run: Run, settings: Settings) -> Figures:
    figures = run(settings)
    generator.check_complete(figures)
    return figures


def place_clients(hosts: Sequence[str], layout: str, seed: int) -> tuple[list[str], Settings]:
    """Hosts and settings for the generator. Every node gets equally many publishers, and consumers."""
    if layout == "own":
        return list(hosts), {}
    seats = [hosts[number % len(hosts)] for number in range(QUEUES)]
    chance = random.Random(seed)
    return chance.sample(seats, QUEUES) + chance.sample(seats, QUEUES), {
        "publish_at": 0,
        "consume_at": QUEUES,
    }


def _sustained(cluster: Warren, traffic: Callable[[], Figures]) -> Figures:
    """`cap_used` far under 100 % means that the load is uneven, or that something else than the cap bounds it."""
    figures, caps = traffic(), len(list(capped_together(cluster)))
    return {"rate": figures["rate"], "cap_used": figures["core_percent"] / (CORES * caps)}


def capacity_table(results: Results) -> Table:
    return _compared(results, rate="messages a second", cap_used="capped CPU in use, %")


def _compared(results: Results, **titles: str) -> Table:
    """For each layout, a row for each figure: of the smaller cluster, of the larger one, and their ratio."""
    table = [["", *next(iter(results.values())), "ratio"]]
    for layout in [layout for layout in LAYOUTS if layout in results]:
        few, many = results[layout].values()
        for row, (figure, title) in enumerate(titles.items()):
            cells = with_spread(few, figure), with_spread(many, figure)
            ratio = with_spread(ratios(many, few, figure), "ratio")
            table.append([f"{'the same' if row else LAYOUTS[layout]}: {title}", *cells, ratio])
    if "stayed" in results:
        moved = [with_spread(series, "moved") for series in results["stayed"].values()]
        table.append([f"the same: queues that have moved, of {QUEUES}", *moved, ""])
    return table

"""What several processes in each node carry, beside one.

Each process is capped to a part of a core, so that a cap stands for a core of its own. The clients know nothing of
processes: one client declares all queues, as a deployment does, and the others connect anew in each round.
"""

import contextlib
import itertools
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import NamedTuple

from bench import generator
from bench.cgroups import cpu_limit
from bench.clusters import BASELINE, Warren, cpu_s, private_bytes
from bench.comparison import Results, Series, in_turns, progress_line, ratios, topology
from bench.generator import Figures, Settings
from bench.mqtt import loads
from bench.mqtt.brokers import wait_until_at_rest
from bench.mqtt.measure import HANDSHAKES
from bench.scaling import FLAT_BACKLOG, LOAD, capped_together, fill_wal
from bench.tables import Table, number, with_spread
from bench.workload import Plan
from bench.workloads import THIRTY

CORES = 0.1
ONE, SEVERAL = "one process", "several processes"
ONE_WITH_ALL = "one process with all clients"
DRAIN_S_MAX = 60


class Shape(NamedTuple):
    nodes: int
    processes: int


class Case(NamedTuple):
    """`fewer`: what differs for one process, if it has fewer clients. It then carries all of them too."""

    shape: Shape
    settings: Settings
    fewer: Settings | None = None
    job: str = "traffic"


def _clients(count: int) -> Settings:
    return {"producers": count, "consumers": count, "queues": count}


SINGLE, CLUSTER = Shape(1, 4), Shape(3, 3)
WAITING: Settings = {"size": 1024, "window": 1, "ack": 1}
AMQP_LOADS = {"sixty": WAITING | _clients(60), "pairs": LOAD | FLAT_BACKLOG, "thirty": THIRTY}
CASES = {
    **{f"{name}-1x4": Case(SINGLE, settings) for name, settings in AMQP_LOADS.items()},
    "pairs-tls-1x4": Case(SINGLE, AMQP_LOADS["pairs"] | {"tls": 1}),
    "fourfold-1x4": Case(SINGLE, WAITING | _clients(240), _clients(60)),
    "fourfold-tls-1x4": Case(SINGLE, WAITING | _clients(240) | {"tls": 1}, _clients(60)),
    "mqtt-1x4": Case(SINGLE, loads.PAIRS.settings | {"size": loads.SIZE, "clients": HANDSHAKES}, job="mqtt"),
    **{f"{name}-3x3": Case(CLUSTER, settings) for name, settings in AMQP_LOADS.items()},
}
"""Each name ends with its nodes and their processes."""


def measure(plan: Plan, baseline: Path | None, log: Callable[[str], None]) -> Results:
    results: Results = {}
    for shape in (SINGLE, CLUSTER):
        chosen = [name for name, case in CASES.items() if case.shape == shape and plan.includes(name)]
        if not chosen:
            continue
        with _running(shape, baseline, plan) as clusters:
            for name in chosen:
                results[name] = _compare(name, clusters, plan)
                log(progress_line(name, results[name]))
    return results


@contextlib.contextmanager
def _running(shape: Shape, baseline: Path | None, plan: Plan) -> Iterator[dict[Path | None, list[Warren]]]:
    """For each checkout, a cluster with one process in each node, and one with several."""
    start = partial(Warren, shape.nodes, has_mqtt=True, has_amqps=shape.nodes == 1)
    with contextlib.ExitStack() as stack:
        clusters = {
            checkout: [
                stack.enter_context(start(processes=processes, checkout=checkout))
                for processes in (1, shape.processes)
            ]
            for checkout in dict.fromkeys([None, baseline])
        }
        for cluster in itertools.chain(*clusters.values()):
            cluster.wait_until_settled()
            with _declared(cluster, LOAD):
                fill_wal(cluster, plan)
        yield clusters


@contextlib.contextmanager
def _declared(cluster: Warren, settings: Settings) -> Iterator[None]:
    queues = topology(settings, "") | {"name": settings["name"]}
    generator.run("setup", cluster.hosts, queues)
    yield
    generator.run("teardown", cluster.hosts, queues)


def _compare(name: str, clusters: dict[Path | None, list[Warren]], plan: Plan) -> dict[str, Series]:
    case = CASES[name]
    timing: Settings = {"seconds": plan.seconds, "warmup": plan.warmup, "drain": DRAIN_S_MAX}
    settings = case.settings | timing | {"name": name}
    contenders: dict[str, Callable[[], Figures]] = {}
    with contextlib.ExitStack() as stack:
        for checkout, (one, several) in clusters.items():
            if case.job == "traffic":
                stack.enter_context(_declared(one, settings))
                stack.enter_context(_declared(several, settings))
            turns = {ONE: (one, settings | (case.fewer or {})), SEVERAL: (several, settings)}
            if case.fewer:
                turns[ONE_WITH_ALL] = (one, settings)
            for title, (cluster, load) in turns.items():
                contenders[_series_name(title, checkout is not None)] = partial(
                    _round, cluster, case.job, load
                )
        return in_turns(contenders, plan.rounds)


def _series_name(title: str, is_baseline: bool) -> str:
    return f"{BASELINE}, {title}" if is_baseline else title


def _round(cluster: Warren, job: str, settings: Settings) -> Figures:
    """The caps hold only from the warm-up to the end of the measurement, so that clients come and go quickly."""
    groups = list(capped_together(cluster))
    used_s: list[float] = []

    @contextlib.contextmanager
    def capped() -> Iterator[None]:
        with cpu_limit(groups, CORES):
            before_s = [sum(map(cpu_s, group)) for group in groups]
            yield
            used_s.extend(sum(map(cpu_s, group)) - was for group, was in zip(groups, before_s, strict=True))

    hosts = cluster.amqps_hosts if settings.get("tls") else cluster.hosts
    pids = list(itertools.chain(*groups))
    wait_until_at_rest(
        pids, len(cluster.nodes)
    )  # under a cap, what is left over would take ten times as long
    figures = generator.run_within(
        capped(), job, cluster.mqtt_hosts if job == "mqtt" else hosts, settings | generator.watching(pids)
    )
    if job == "traffic":
        generator.check_complete(figures)
    cpu_us = figures.get("cpu_us") or figures["core_percent"] * 1e4 / figures["rate"]
    cap_used = cpu_us * figures["rate"] / 1e4 / (CORES * len(groups))
    return {
        "rate": figures["rate"],
        "cpu_us": cpu_us,
        "cap_used": cap_used,
        "idlest_cap_used": cap_used * len(groups) * min(used_s) / sum(used_s),
        "private_mib": sum(map(private_bytes, pids)) / 2**20,
    }


def table(results: Results) -> Table:
    """Caps that are far from used mean that the load is uneven, or that something else than the caps bounds it."""
    lines = [
        ["", "one process", "several", "ratio", "CPU, µs a message", "caps in use, %", "the least", "MiB"]
    ]
    for name, contenders in results.items():
        for is_baseline, title in itertools.product((False, True), (ONE, ONE_WITH_ALL)):
            if (one := contenders.get(_series_name(title, is_baseline))) is None:
                continue
            several = contenders[_series_name(SEVERAL, is_baseline)]
            notes = [*["the same clients"] * (title == ONE_WITH_ALL), *["baseline"] * is_baseline]
            lines.append([", ".join([name, *notes]), *_cells(one, several)])
    return lines


def _cells(one: Series, several: Series) -> list[str]:
    def both(figure: str) -> str:
        return f"{number(one.median(figure))}; {number(several.median(figure))}"

    return [
        with_spread(one, "rate"),
        with_spread(several, "rate"),
        with_spread(ratios(several, one, "rate"), "ratio"),
        both("cpu_us"),
        both("cap_used"),
        number(several.median("idlest_cap_used")),
        both("private_mib"),
    ]

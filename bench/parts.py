"""The parts of docs/performance.md. Each is measured on clusters of its own."""

import contextlib
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from bench import comparison, growth, report, scaling
from bench.clusters import SCRATCH, Cluster, ClusterError, Remote, Warren
from bench.comparison import Results
from bench.counts import measure as counts
from bench.counts.table import counts_table
from bench.generator import LoadError
from bench.mqtt import measure as mqtt
from bench.mqtt.table import mqtt_table
from bench.ports import PortBlock
from bench.rabbitmq import RabbitMq
from bench.report import Growth
from bench.tables import Table, number
from bench.workload import Plan
from bench.workloads import PUBLISHED, WORKLOADS


@dataclass(slots=True)
class Run:
    """What one part is told. `about`: the machine and the versions, to which a part adds its rival's."""

    plan: Plan
    against: str | None
    baseline: Path | None
    about: dict[str, str | int | float | bool]
    log: Callable[[str], None]


@dataclass(slots=True, frozen=True)
class Part:
    plan: Plan
    measure: Callable[[Run], Results]
    table: Callable[[Results], Table]


def measure_workloads(run: Run) -> Results:
    """Those of the plan, in its order."""
    by_name = {workload.name: workload for workload in WORKLOADS}
    chosen = [by_name[name] for name in run.plan.only or by_name if name in by_name]
    if not chosen:
        return {}
    with contextlib.ExitStack() as stack:
        rival = _start_rival(run, stack)
        ours = [stack.enter_context(Warren(checkout=each)) for each in dict.fromkeys([None, run.baseline])]
        for cluster in ours:
            cluster.wait_until_settled()
        return comparison.compare(chosen, ours, rival, run.plan, run.log)


def _start_rival(run: Run, stack: contextlib.ExitStack) -> Cluster | None:
    if run.against is None:
        return None
    if run.against != "rabbitmq":
        return Remote("other", run.against.split(","))
    ports = PortBlock()
    stack.callback(ports.release)
    rival = stack.enter_context(
        RabbitMq(SCRATCH / f"warren-bench-rabbitmq-{ports.base}", ports_from=ports.base + 10)
    )
    run.about["rabbitmq"] = rival.version
    run.log(f"against RabbitMQ {rival.version}")
    return rival


def measure_mqtt(run: Run) -> Results:
    if run.against not in (None, "rabbitmq"):
        raise ClusterError("MQTT is measured alone, or with --against rabbitmq beside RabbitMQ and Mosquitto")
    return mqtt.measure(
        run.plan,
        has_rivals=run.against is not None,
        note_version=lambda rival, version: run.about.update({rival.lower(): version}),
    )


def measure_growth(run: Run, *, include_all: bool) -> Growth:
    rows: Growth = {}
    for name, measure in growth.GROWTH.items():
        if name not in run.plan.only and not (include_all and run.plan.includes(name)):
            continue
        try:
            rows[name] = measure(run.plan)
        except (ClusterError, LoadError, OSError) as error:
            run.log(f"{name:<12} failed: {error}")
            continue
        for row in rows[name]:
            run.log(f"{name:<12} {row.title}: {number(row.figure)}")
    return rows


PARTS = {
    "workloads": Part(Plan(3, 2.0, 0.5, only=PUBLISHED), measure_workloads, report.workload_table),
    "counts": Part(
        Plan(3, 1.5, 0.3),
        lambda run: {"counts": counts.measure(run.plan, run.baseline)},
        lambda results: counts_table(results["counts"]),
    ),
    "mqtt": Part(Plan(3, 1.0, 0.2), measure_mqtt, mqtt_table),
    "cost": Part(Plan(3, 2.0, 0.3), lambda run: scaling.measure_cost(run.plan), scaling.cost_table),
    "nodes": Part(Plan(3, 3.0, 1.0), lambda run: scaling.measure_nodes(run.plan), scaling.capacity_table),
    "processes": Part(
        Plan(3, 3.0, 1.0), lambda run: scaling.measure_processes(run.plan), scaling.capacity_table
    ),
}

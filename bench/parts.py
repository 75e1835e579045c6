"""The parts of the benchmark. Each is measured on clusters of its own."""

import contextlib
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from bench import (
    browsers,
    comparison,
    curve,
    fairness,
    idle,
    links,
    node_down,
    perftest,
    processes,
    protocols,
    report,
    scaling,
    standby,
    streams,
)
from bench.clusters import SCRATCH, WARREN, Cluster, ClusterError, Remote, Warren
from bench.comparison import Results
from bench.counts import measure as counts
from bench.counts import workloads as workload_counts
from bench.counts.table import counts_table
from bench.mqtt import measure as mqtt
from bench.mqtt.table import mqtt_table
from bench.ports import PortBlock
from bench.rabbitmq import RabbitMq
from bench.tables import Table
from bench.wide import compared, sizes
from bench.workload import QUORUM, Plan, Workload
from bench.workloads import FURTHER, HABITS, HEADLINE, WORKLOADS


@dataclass(slots=True)
class Run:
    """What one part is told. `about`: the machine and the versions, to which a part adds its rival's."""

    plan: Plan
    against: str | None
    baseline: Path | None
    about: dict[str, str | int | float | bool]
    log: Callable[[str], None]
    perftest: str = perftest.PROGRAM


@dataclass(slots=True, frozen=True)
class Part:
    """`minutes`: about how long it takes beside its rivals, on two cores."""

    minutes: float
    plan: Plan
    measure: Callable[[Run], Results]
    table: Callable[[Results], Table]


def measure_workloads(run: Run) -> Results:
    return _compare(_chosen(run.plan), run)


def measure_headline(run: Run) -> Results:
    """Beside quorum queues only, and with Warren's counts for each message."""
    chosen = [replace(workload, queue_types=(QUORUM,)) for workload in _chosen(run.plan)]
    results = _compare(chosen, run)
    run.log("counting calls, envelopes and writes")
    try:
        counted = workload_counts.count([each for each in chosen if each.job == "traffic"])
    except (ClusterError, OSError) as error:
        counted = {name: comparison.Series(error=str(error)) for name in results}
    for name, series in counted.items():
        timed = results[name][WARREN]
        timed.runs += series.runs
        timed.error = timed.error or series.error
    return results


def measure_curve(run: Run) -> Results:
    if run.against not in (None, "rabbitmq"):
        raise ClusterError(
            "the curve leaves 1,000 queues behind: measure it alone, or with --against rabbitmq"
        )
    with _clusters(run) as (ours, rival):
        return curve.measure([*ours, *filter(None, [rival])], run.plan, run.log)


def measure_perftest(run: Run) -> Results:
    run.about["perftest"] = perftest.version(run.perftest)
    with _clusters(run) as (ours, rival):
        return perftest.measure(run.perftest, [*ours, *filter(None, [rival])], run.plan, run.log)


def measure_links(run: Run) -> Results:
    if run.against not in (None, "rabbitmq"):
        raise ClusterError("links are measured alone, or with --against rabbitmq")
    with _clusters(run, links.PLUGINS) as (ours, rival):
        rates = links.measure_rates(ours, rival if isinstance(rival, RabbitMq) else None, run.plan, run.log)
    return rates | links.measure_costs(run.plan, run.log)


def measure_streams(run: Run) -> Results:
    with _clusters(run) as (ours, rival):
        return streams.measure([*ours, *filter(None, [rival])], run.plan, run.log)


def measure_stream_protocol(run: Run) -> Results:
    if run.against not in (None, "rabbitmq"):
        raise ClusterError("the stream protocol is measured alone, or with --against rabbitmq")
    with _clusters(run, has_stream=True) as (ours, rival):
        clusters = [*ours, rival] if isinstance(rival, RabbitMq) else ours
        return streams.measure_ports(clusters, run.plan, run.log)


def measure_protocols(run: Run) -> Results:
    if run.against not in (None, "rabbitmq"):
        raise ClusterError("AMQP 1.0 and STOMP are measured alone, or with --against rabbitmq")
    with _clusters(run, flags=protocols.RABBITMQ_FLAGS, has_stomp=True) as (ours, rival):
        return protocols.measure([*ours, rival] if isinstance(rival, RabbitMq) else ours, run.plan, run.log)


def _chosen(plan: Plan) -> list[Workload]:
    """Those of the plan, in its order."""
    by_name = {workload.name: workload for workload in WORKLOADS}
    return [by_name[name] for name in plan.only or by_name if name in by_name]


def _compare(workloads: list[Workload], run: Run) -> Results:
    if not workloads:
        return {}
    with _clusters(run) as (ours, rival):
        return comparison.compare(workloads, ours, rival, run.plan, run.log)


@contextlib.contextmanager
def _clusters(
    run: Run, plugins: Sequence[str] = (), *, flags: str = "", **ports: Any
) -> Iterator[tuple[list[Warren], Cluster | None]]:
    """Warren with its baseline, which settle while the rival starts; and the rival. `ports`: which to open."""
    with contextlib.ExitStack() as stack:
        ours = [
            stack.enter_context(Warren(checkout=each, **ports))
            for each in dict.fromkeys([None, run.baseline])
        ]
        rival = _start_rival(run, stack, plugins, flags=flags, **ports)
        for cluster in ours:
            cluster.wait_until_settled()
        yield ours, rival


def _start_rival(
    run: Run, stack: contextlib.ExitStack, plugins: Sequence[str], *, flags: str, **ports: Any
) -> Cluster | None:
    if run.against is None:
        return None
    if run.against != "rabbitmq":
        return Remote("other", run.against.split(","))
    block = PortBlock()
    stack.callback(block.release)
    rival = stack.enter_context(
        RabbitMq(
            SCRATCH / f"warren-bench-rabbitmq-{block.base}",
            ports_from=block.base + 10,
            plugins=plugins,
            flags=flags,
            **ports,
        )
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
        baseline=run.baseline,
        note_version=lambda rival, version: run.about.update({rival.lower(): version}),
        log=run.log,
    )


def measure_wide(run: Run) -> Results:
    if run.against not in (None, "rabbitmq"):
        raise ClusterError(
            "fleets are measured alone, or with --against rabbitmq beside RabbitMQ and Mosquitto"
        )
    return compared.measure(run.plan, run.baseline, run.log, has_rivals=run.against is not None)


PARTS = {
    "headline": Part(
        6.0,
        Plan(5, 1.5, 0.4, only=HEADLINE),
        measure_headline,
        lambda results: report.ratio_table(report.lines(results), workload_counts.TITLES),
    ),
    "habits": Part(
        4.0,
        Plan(5, 5.0, 0.0, only=tuple(each.name for each in HABITS)),
        measure_workloads,
        lambda results: report.ratio_table(report.lines(results)),
    ),
    "curve": Part(7.0, Plan(5, 1.5, 0.2), measure_curve, curve.table),
    "perftest": Part(3.0, Plan(5, 3.0, 2.0), measure_perftest, perftest.table),
    "mqtt": Part(8.0, Plan(5, 1.0, 0.2), measure_mqtt, mqtt_table),
    "workloads": Part(
        5.0,
        Plan(3, 1.5, 0.4, only=FURTHER),
        measure_workloads,
        lambda results: report.ratio_table(report.lines(results)),
    ),
    "protocols": Part(2.5, Plan(5, 1.5, 0.4), measure_protocols, protocols.table),
    "browsers": Part(2.5, Plan(3, 0.0, 0.0), lambda run: browsers.measure(run.plan), browsers.table),
    "links": Part(4.0, Plan(5, 1.5, 0.3), measure_links, links.table),
    "streams": Part(4.0, Plan(5, 1.5, 0.4), measure_streams, streams.table),
    "stream-protocol": Part(5.0, Plan(5, 5.0, 0.4), measure_stream_protocol, streams.table),
    "fairness": Part(1.5, Plan(5, 2.0, 0.5), lambda run: fairness.measure(run.plan, run.log), fairness.table),
    "nodes": Part(
        5.0, Plan(5, 5.0, 1.0), lambda run: scaling.measure_nodes(run.plan), scaling.capacity_table
    ),
    "node-down": Part(
        2.2, Plan(5, 3.0, 0.5), lambda run: node_down.measure(run.plan, run.log), node_down.table
    ),
    "counts": Part(
        1.0,
        Plan(3, 1.5, 0.3),
        lambda run: {"counts": counts.measure(run.plan, run.baseline)},
        lambda results: counts_table(results["counts"]),
    ),
    "idle": Part(1.2, Plan(3, 10.0, 0.0), lambda run: idle.measure(run.plan, run.baseline), idle.table),
    "processes": Part(
        7.0,
        Plan(3, 3.0, 1.0),
        lambda run: processes.measure(run.plan, run.baseline, run.log),
        processes.table,
    ),
    "standby": Part(1.7, Plan(3, 6.0, 0.5), lambda run: standby.measure(run.plan, run.log), standby.table),
    "sizing": Part(
        5.0,
        Plan(1, 0.0, 0.0, only=("empty", "topology", "wide-backlog", "sessions")),
        lambda run: sizes.measure(run.plan, run.log, is_short=True),
        sizes.table,
    ),
    "wide": Part(20.0, Plan(3, 2.0, 0.0), measure_wide, compared.table),
    "sizes": Part(30.0, Plan(1, 0.0, 0.0), lambda run: sizes.measure(run.plan, run.log), sizes.table),
}
"""The most important first, because `--minutes` leaves out the last."""

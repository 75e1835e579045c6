"""The part `wide`: each load at two sizes, in turns on Warren, its baseline and a rival."""

import contextlib
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import NamedTuple

from bench.clusters import BASELINE, SCRATCH, WARREN
from bench.comparison import Results, Series, in_turns, ratios
from bench.generator import Figures
from bench.mqtt.brokers import MOSQUITTO, RABBITMQ, mosquitto
from bench.ports import PortBlock
from bench.rabbitmq import RabbitMq
from bench.tables import Table, number, with_spread
from bench.wide import loads
from bench.wide.servers import Servers
from bench.workload import Plan

QUICK_DIVISOR = 20


class Case(NamedTuple):
    """RabbitMQ has its classic queues, which are not replicated. Mosquitto is one node without a disk."""

    load: str
    size: int
    rival: str = ""


CASES = {
    f"{case.load}{case.size}": case
    for case in (
        Case("devices", 1000),
        Case("devices", 2000, RABBITMQ),
        Case("devices", 10_000, MOSQUITTO),
        Case("fanout", 200),
        Case("fanout", 2000, RABBITMQ),
    )
}
FIGURES = {
    "connect_s": "connect and subscribe, s",
    "one_s": "one message to all, s",
    "five_s": "five messages to all, s",
    "reconnect_s": "reconnect, s",
    "session_kib": "memory of a session on each node, KiB",
    "closed": "closed by the broker",
    "declare_s": "declare, bind and consume, s",
    "in_turn_s": f"{loads.IN_TURN} messages in turn, s",
    "at_once_s": f"{loads.AT_ONCE} publishers at once, s",
    "bystander_s": "longest wait of a bystander, s",
}


def measure(plan: Plan, baseline: Path | None, log: Callable[[str], None], *, has_rivals: bool) -> Results:
    """`plan.seconds` is the pause between two steps."""
    results: Results = {}
    for name in filter(plan.includes, CASES):
        case = CASES[name]
        if plan.quick:
            case = case._replace(size=case.size // QUICK_DIVISOR)
        contenders = {WARREN: partial(_on_warren, None, case, plan.seconds)}
        if baseline is not None:
            contenders[BASELINE] = partial(_on_warren, baseline, case, plan.seconds)
        if has_rivals and case.rival:
            contenders[case.rival] = partial(_on_rival, case, plan.seconds)
        results[name] = in_turns(contenders, plan.rounds)
        for broker, series in results[name].items():
            medians = [f"{each} {number(series.median(each))}" for each in FIGURES if series.values(each)]
            log(f"{name:<12} {broker}: {series.error or ', '.join(medians)}")
    return results


def table(results: Results) -> Table:
    rows = [["", "", WARREN, "baseline", "ratio", "rival", "ratio"]]
    for name, brokers in results.items():
        ours, rival = brokers[WARREN], CASES[name].rival
        for figure in filter(ours.values, FIGURES):
            row = [
                f"{name} beside {rival}" if rival in brokers else name,
                FIGURES[figure],
                with_spread(ours, figure),
            ]
            for other in (brokers.get(each, Series()) for each in (BASELINE, rival)):
                row += [with_spread(other, figure), with_spread(ratios(ours, other, figure), "ratio")]
            rows.append(row)
    return rows


def _on_warren(checkout: Path | None, case: Case, pause_s: float) -> Figures:
    with Servers(checkout) as servers:
        return _on_cluster(servers, case, pause_s)


def _on_rival(case: Case, pause_s: float) -> Figures:
    if case.rival == MOSQUITTO:
        with mosquitto() as broker:
            return loads.devices(broker.hosts, broker.pids, case.size, pause_s)
    with contextlib.ExitStack() as stack:
        ports = PortBlock()
        stack.callback(ports.release)
        folder = SCRATCH / f"warren-bench-rabbitmq-{ports.base}"
        cluster = stack.enter_context(RabbitMq(folder, ports_from=ports.base + 10, has_mqtt=True))
        return _on_cluster(cluster, case, pause_s)


def _on_cluster(cluster: Servers | RabbitMq, case: Case, pause_s: float) -> Figures:
    if case.load == "devices":
        return loads.devices(cluster.mqtt_hosts, cluster.pids(), case.size, pause_s)
    return loads.queues(cluster.hosts, case.size, pause_s)

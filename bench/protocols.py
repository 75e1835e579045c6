"""Application traffic over AMQP 1.0 and STOMP, beside RabbitMQ's quorum queues."""

from collections.abc import Callable, Sequence
from functools import partial

from bench import generator, report
from bench.clusters import Warren
from bench.comparison import OVERTIME_S_MAX, Results, in_turns, progress_line
from bench.generator import Figures, LoadError, Settings
from bench.rabbitmq import RabbitMq
from bench.tables import Table
from bench.workload import Plan
from bench.workloads import ONE_QUEUE, THIRTY

PROTOCOLS = {"amqp10": "AMQP 1.0", "stomp": "STOMP"}
RABBITMQ_FLAGS = "-rabbit max_link_credit 1000 -rabbit max_incoming_window 1000"
"""By default it grants 170 credits and 400 frames, so a publisher would have a smaller window than on Warren."""
LOADS: dict[str, Settings] = {
    f"{title}, {queues}": {**settings, "protocol": protocol, "headers": 1}
    for protocol, title in PROTOCOLS.items()
    for queues, settings in (("1 queue", ONE_QUEUE), ("30 queues", THIRTY))
}
FAULTS = {"nacked": "refused", "disorder": "repeated or out of order", "strays": "not of this round"}


def measure(clusters: Sequence[Warren | RabbitMq], plan: Plan, log: Callable[[str], None]) -> Results:
    results: Results = {}
    for number, (title, load) in enumerate(LOADS.items()):
        if not plan.includes(title):
            continue
        settings: Settings = {
            **load,
            "name": f"bench-protocol{number}",
            "seconds": plan.seconds,
            "warmup": plan.warmup,
        }
        for cluster in clusters:
            generator.run("setup", cluster.hosts, settings)
        contenders = {cluster.name: partial(one_round, cluster, settings) for cluster in clusters}
        results[title] = in_turns(contenders, plan.rounds)
        for cluster in clusters:
            generator.run("teardown", cluster.hosts, settings)
        log(progress_line(title, results[title]))
    return results


def one_round(cluster: Warren | RabbitMq, settings: Settings) -> Figures:
    hosts = cluster.stomp_hosts if settings["protocol"] == "stomp" else cluster.hosts
    figures = checked_traffic(hosts, settings | generator.watching(cluster.pids()))
    return figures | {"cpu_us": figures["core_percent"] * 10_000 / figures["rate"]}


def checked_traffic(hosts: list[str], settings: Settings) -> Figures:
    """Raises LoadError unless each message was confirmed, and consumed once and in order."""
    figures = generator.run("traffic", hosts, settings, timeout_s=float(settings["seconds"]) + OVERTIME_S_MAX)
    for fault, words in FAULTS.items():
        if figures[fault]:
            raise LoadError(f"traffic: {figures[fault]:,.0f} messages were {words}")
    generator.check_complete(figures)
    if unconfirmed := figures["published"] - figures["confirmed"]:
        raise LoadError(f"traffic: {unconfirmed:,.0f} messages were not confirmed")
    if not figures["rate"]:
        raise LoadError("traffic: no message came in the measured time")
    return figures


def table(results: Results) -> Table:
    return report.ratio_table(
        [report.Line(row, brokers, ("rate", "cpu_us")) for row, brokers in results.items()]
    )

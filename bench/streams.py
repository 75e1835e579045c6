"""Writes a stream, and replays it from its start, beside RabbitMQ's streams over AMQP 0-9-1."""

import itertools
from collections.abc import Callable, Sequence
from functools import partial

from bench import generator, report
from bench.clusters import Cluster
from bench.comparison import OVERTIME_S_MAX, Results, Series, in_turns, progress_line
from bench.generator import Figures, LoadError, Settings
from bench.tables import Table
from bench.workload import Plan

MESSAGES: dict[str, Settings] = {
    "128 B": {"size": 128},
    "1 KiB": {"size": 1024},
    "512 B with ids and headers": {"size": 512, "headers": 1},
}
CLIENTS: Settings = {"kind": "stream", "window": 1000, "prefetch": 1000, "ack": 100}
PHASES = ("writing", "replaying")

_rounds = itertools.count()


def measure(clusters: Sequence[Cluster], plan: Plan, log: Callable[[str], None]) -> Results:
    results: Results = {}
    for title, messages in MESSAGES.items():
        contenders = {each.name: partial(write_and_replay, each, messages, plan) for each in clusters}
        both = in_turns(contenders, plan.rounds)
        for phase in PHASES:
            row = f"{phase}, {title}"
            results[row] = {
                name: Series([{"rate": run[phase]} if run else {} for run in series.runs], series.error)
                for name, series in both.items()
            }
            log(progress_line(row, results[row]))
    return results


def write_and_replay(cluster: Cluster, messages: Settings, plan: Plan) -> Figures:
    """One round, on a new stream. Returns the rate of each phase."""
    settings: Settings = {"name": f"bench-stream{next(_rounds)}", **CLIENTS, **messages}
    generator.run("setup", cluster.hosts, settings)
    try:
        writing: Settings = {"consumers": 0, "seconds": plan.seconds, "warmup": plan.warmup}
        written = generator.run("traffic", cluster.hosts, settings | writing)
        if not 0 < written["confirmed"] == written["published"]:
            raise LoadError(f"{written['confirmed']:,.0f} of {written['published']:,.0f} were confirmed")
        replaying = _replay(cluster, settings, int(written["confirmed"]), plan)
        return {"writing": written["confirm_rate"], "replaying": replaying}
    finally:
        generator.run("teardown", cluster.hosts, settings)


def _replay(cluster: Cluster, settings: Settings, count: int, plan: Plan) -> float:
    """New readers read all of it, one after another, for at least the time of a round."""
    reading: Settings = {"producers": 0, "count": count, "seconds": OVERTIME_S_MAX}
    replays, seconds = 0, 0.0
    while seconds < plan.seconds:
        read = generator.run("traffic", cluster.hosts, settings | reading)
        if read["consumed"] != count:
            raise LoadError(f"a replay has brought {read['consumed']:,.0f} of {count:,} messages")
        replays, seconds = replays + 1, seconds + read["seconds"]
    return replays * count / seconds


def table(results: Results) -> Table:
    return report.ratio_table([report.Line(row, brokers, ("rate",)) for row, brokers in results.items()])

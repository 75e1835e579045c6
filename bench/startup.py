"""The processor time of a node's start, until its cluster is ready, and of the commands that then ask it."""

import contextlib
import resource
import statistics
import subprocess
from collections.abc import Callable
from functools import partial
from pathlib import Path

from bench import comparison
from bench.clusters import BASELINE, WARREN, ClusterError, Warren, cpu_s
from bench.comparison import Results
from bench.generator import Figures
from bench.tables import Table, with_spread
from bench.workload import Plan

COMMANDS = ("status", "queues")
FIGURES = {"start": "a node's start", **{word: f"warren {word}" for word in COMMANDS}}
WITH_BYTECODE = {"PYTHONDONTWRITEBYTECODE": ""}
"""The first start of a cluster writes the caches, and is not measured."""


def measure(plan: Plan, baseline: Path | None, log: Callable[[str], None]) -> Results:
    rounds = {}
    with contextlib.ExitStack() as stack:
        for checkout in dict.fromkeys([None, baseline]):
            cluster = stack.enter_context(
                Warren(
                    checkout=checkout,
                    environment=WITH_BYTECODE,
                    has_mqtt=True,
                    has_stomp=True,
                    has_stream=True,
                )
            )
            for word in COMMANDS:
                _command_ms(cluster, word)
            cluster.stop()
            rounds[cluster.name] = partial(_round, cluster)
        log("the caches are written")
        return {"startup": comparison.in_turns(rounds, plan.rounds)}


def _round(cluster: Warren) -> Figures:
    cluster.start()
    try:
        start_ms = 1000 * statistics.median(map(cpu_s, cluster.pids()))
        return {"start": start_ms} | {word: _command_ms(cluster, word) for word in COMMANDS}
    finally:
        cluster.stop()


def _command_ms(cluster: Warren, word: str) -> float:
    before_s = _ended_children_cpu_s()
    done = subprocess.run(
        cluster.command(word, "--url", cluster.http(0)),
        env=cluster.environment,
        capture_output=True,
        text=True,
    )
    if done.returncode:
        raise ClusterError(done.stderr.strip())
    return 1000 * (_ended_children_cpu_s() - before_s)


def _ended_children_cpu_s() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def table(results: Results) -> Table:
    series = results["startup"]
    rows = [["processor time, ms", *series, *(["ratio"] if BASELINE in series else [])]]
    for figure, title in FIGURES.items():
        row = [title, *(with_spread(each, figure) for each in series.values())]
        if BASELINE in series:
            row.append(with_spread(comparison.ratios(series[WARREN], series[BASELINE], figure), "ratio"))
        rows.append(row)
    return rows

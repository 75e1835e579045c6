"""RabbitMQ's PerfTest: a load generator that was not written for Warren."""

import contextlib
import csv
import re
import shutil
import statistics
import subprocess
import tempfile
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from pathlib import Path

from bench import comparison, generator
from bench.clusters import Cluster, ClusterError
from bench.comparison import OVERTIME_S_MAX, Results
from bench.generator import Figures, LoadError, Settings
from bench.report import Line, ratio_table
from bench.tables import Table
from bench.workload import Plan

PROGRAM = "perf-test"
QUEUES: Settings = {"name": "bench-perftest", "queues": 30}
TITLES = {"defaults": "PerfTest's defaults", "thirty": "PerfTest, 30 quorum queues, confirms"}
THIRTY = (
    *(
        "--quorum-queue",
        f"--queue-pattern={QUEUES['name']}-%d",
        "--queue-pattern-from=0",
        "--queue-pattern-to=29",
    ),
    *("--producers=30", "--consumers=30", "--confirm=20", "--qos=50", "--size=512"),
)


def command(program: str) -> list[str]:
    """What starts PerfTest, from a program or a jar. Raises ClusterError if there is none."""
    if program.endswith(".jar") and Path(program).is_file():
        return ["java", "-jar", program]
    if shutil.which(program) is None:
        raise ClusterError(
            f"PerfTest is not at {program}: put {PROGRAM} on PATH, or name its jar with --perftest"
        )
    return [program]


def version(program: str) -> str:
    done = subprocess.run([*command(program), "--version"], capture_output=True, text=True, check=False)
    found = re.search(r"Perf Test (\S+)", done.stdout)
    if found is None:
        raise ClusterError(f"`{program} --version` names no version of PerfTest")
    return found[1]


def measure(program: str, clusters: Sequence[Cluster], plan: Plan, log: Callable[[str], None]) -> Results:
    results: Results = {}
    for name, one_round in (("defaults", _defaults), ("thirty", _thirty)):
        rounds = {cluster.name: partial(one_round, command(program), cluster, plan) for cluster in clusters}
        results[name] = comparison.in_turns(rounds, plan.rounds)
        log(comparison.progress_line(name, results[name]))
    for cluster in clusters:
        with contextlib.suppress(LoadError):
            generator.run("teardown", cluster.hosts, QUEUES)
    return results


def _defaults(start: list[str], cluster: Cluster, plan: Plan) -> Figures:
    return _run([*start, f"--uri=amqp://{cluster.hosts[0]}"], plan)


def _thirty(start: list[str], cluster: Cluster, plan: Plan) -> Figures:
    """Declared beforehand, so that RabbitMQ's leaders are on all nodes."""
    generator.run("setup", cluster.hosts, QUEUES)
    try:
        return _run([*start, f"--uris={','.join(f'amqp://{host}' for host in cluster.hosts)}", *THIRTY], plan)
    finally:
        generator.run("purge", cluster.hosts, QUEUES)


def _run(arguments: list[str], plan: Plan) -> Figures:
    seconds = max(1, round(plan.warmup + plan.seconds))
    with tempfile.TemporaryDirectory(prefix="warren-bench-") as folder:
        file = Path(folder) / "intervals.csv"
        try:
            done = subprocess.run(
                [*arguments, f"--time={seconds}", f"--output-file={file}"],
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                timeout=seconds + OVERTIME_S_MAX,
                check=False,
            )
        except subprocess.TimeoutExpired:
            raise LoadError(f"PerfTest: not done after {seconds + OVERTIME_S_MAX} s") from None
        if done.returncode != 0:
            raise LoadError(f"PerfTest: {' '.join((done.stderr or done.stdout).split())[-300:]}")
        return figures(file.read_text(errors="replace").splitlines(), from_s=plan.warmup, until_s=seconds)


def figures(lines: Iterable[str], *, from_s: float, until_s: float) -> Figures:
    """Of those intervals in PerfTest's CSV whose middle lies between two times. Their lengths may differ.

    PerfTest writes a median of 0 for an interval in which it has timed no message. Without another, there is no p50.
    """
    began_s, lengths_s, rates, medians_us = 0.0, [], [], []
    for row in csv.DictReader(lines):
        ended_s = float(row["time (s)"])
        if from_s <= (began_s + ended_s) / 2 <= until_s:
            lengths_s.append(ended_s - began_s)
            rates.append(float(row["received (msg/s)"]))
            median = next(value for key, value in row.items() if key.startswith("median consumer"))
            if median_us := float(median or 0):
                medians_us.append(median_us)
        began_s = ended_s
    if not any(rates):
        raise LoadError("PerfTest: no message was received")
    latency = {"p50_ms": statistics.median(medians_us) / 1000} if medians_us else {}
    return {"rate": statistics.fmean(rates, lengths_s), **latency}


def table(results: Results) -> Table:
    return ratio_table([Line(TITLES[name], brokers, ("rate", "p50_ms")) for name, brokers in results.items()])

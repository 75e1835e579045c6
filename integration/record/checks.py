"""The checks that a release needs, each with its pieces. What is worth most runs first."""

import os
import subprocess
import sys
from collections.abc import Callable, Iterator
from functools import partial
from itertools import batched
from pathlib import Path
from typing import NamedTuple

from bench.rabbitmq import Missing, installed_version
from integration.record.pieces import PYTEST, Piece, Tests, Yardstick
from integration.yardsticks.histories.planted import PLANTED as PLANTED_IN_HISTORIES
from integration.yardsticks.queue.planted import PLANTED as PLANTED_IN_QUEUE
from integration.yardsticks.queue.runs import RUNS

ROOT = Path(__file__).parents[2]
CORES = os.process_cpu_count() or 1
ALL_CASES = {"TEST_SWEEPS": "1", "TEST_HISTORY": "required"}
PLANTED_BUGS = "tests/sim/test_sim.py::test_a_planted_bug_is_found"
KUBERNETES = "integration/kubernetes"
SWARM_SEEDS, OTHER_SEEDS, SEEDS_PER_PIECE, BUGS_PER_PIECE = 1_000, 100, 50, 40
HISTORY_SEEDS = 5
QUEUE_COUNTS = ("partitions", "confirmed", "lost", "unexpected", "duplicated")
HISTORY_COUNTS = ("histories", "operations", "faults", "violations")


class Check(NamedTuple):
    """One row of the record.

    Args:
        find_pieces: can take some seconds.
        at_once: how many of its pieces run side by side.
        fills_gaps: it needs nothing but processor time, so it also takes what the checks before it leave unused.
    """

    title: str
    find_pieces: Callable[[], Iterator[Piece]]
    at_once: int = 1
    fills_gaps: bool = False


def _python(*arguments: str) -> tuple[str, ...]:
    return sys.executable, "-m", *arguments


def _collect(*arguments: str) -> list[str]:
    command = [*PYTEST, "-q", "--collect-only", *arguments]
    done = subprocess.run(command, cwd=ROOT, env=os.environ | ALL_CASES, capture_output=True, text=True)
    if done.returncode:
        sys.exit(f"record: pytest cannot collect the tests:\n{done.stdout[-2000:]}{done.stderr}")
    return [line for line in done.stdout.splitlines() if "::" in line]


def _files(*arguments: str) -> list[str]:
    return sorted({test.partition("::")[0] for test in _collect(*arguments)})


def _folders(top: str) -> list[str]:
    """Those right below it that have tests, and its own files."""
    return sorted({"/".join(file.relative_to(ROOT).parts[:2]) for file in (ROOT / top).rglob("test_*.py")})


def _gate() -> Iterator[Piece]:
    counters = {"tests": r"^(?:\d+ failed, )?(\d+) passed\b.* in \d"}
    yield Piece("all stages", [".ci/run"], counters, failure=r"^-- (.+): FAILED")


def _sweeps() -> Iterator[Piece]:
    for folder in _folders("tests"):
        yield Tests(folder, ["--deselect", PLANTED_BUGS], environment=ALL_CASES, paths=[folder])


def _integration() -> Iterator[Piece]:
    for folder in _folders("integration"):
        if folder != KUBERNETES:
            yield Tests(folder, ["-m", "not long and not alone"], environment=ALL_CASES, paths=[folder])


def _marked(marks: str) -> Iterator[Piece]:
    for file in _files("-m", marks, "integration", "--ignore", KUBERNETES):
        yield Tests(file, ["-m", marks], environment=ALL_CASES, paths=[file])


def _kubernetes() -> Iterator[Piece]:
    """One piece, because most scenes share a Kubernetes."""
    yield Tests("all scenes", ["-s"], environment=ALL_CASES, paths=[KUBERNETES])


def _planted() -> Iterator[Piece]:
    for number, tests in enumerate(batched(_collect(PLANTED_BUGS), BUGS_PER_PIECE, strict=False), 1):
        yield Tests(f"part {number}", [], paths=tests)


def _seeds(workload: str, count: int) -> Iterator[Piece]:
    for first in range(1, count, SEEDS_PER_PIECE):
        seeds = f"{first}-{first + SEEDS_PER_PIECE - 1}"
        command = _python("tests.sim", "--workload", workload, "--seeds", seeds, "--jobs", str(CORES))
        counters = {"seeds": r": (\d+) seeds in \d+ s"}
        yield Piece(f"{workload} {seeds}", command, counters, failure=r"^(\w+, \w+, seed \d+): ")


def _other_workloads() -> Iterator[Piece]:
    from tests.sim.workloads import WORKLOADS

    for workload in WORKLOADS:
        if workload != "swarm":
            yield from _seeds(workload, OTHER_SEEDS)


def _queue(broker: str, peer: str = "") -> Iterator[Piece]:
    for run in RUNS:
        command = _python("integration.yardsticks.queue", "--broker", broker, "--run", run)
        yield Yardstick(run, command, peer=peer, shown=QUEUE_COUNTS)


def _queue_on_rabbitmq() -> Iterator[Piece]:
    try:
        return _queue("rabbitmq", f"RabbitMQ {installed_version()}")
    except Missing as error:
        sys.exit(f"record: {error}")


def _histories() -> Iterator[Piece]:
    for seed in range(1, HISTORY_SEEDS + 1):
        command = _python("integration.yardsticks.histories", "--seed", str(seed))
        yield Yardstick(f"seed {seed}", command, shown=HISTORY_COUNTS)


def _planted_in_nodes() -> Iterator[Piece]:
    for yardstick, bugs in (("queue", PLANTED_IN_QUEUE), ("histories", PLANTED_IN_HISTORIES)):
        for bug in bugs:
            command = _python(f"integration.yardsticks.{yardstick}", "--planted", bug)
            yield Yardstick(f"{yardstick} {bug}", command, is_planted=True)


def _soaks() -> Iterator[Piece]:
    yield Piece("memory", _python("integration.soak", "--memory"), failure=r"^FAILED: (.+)")
    counters = {"confirmed": r": confirmed ([\d,]+), lost", "lost": r": confirmed [\d,]+, lost (\d+)"}
    yield Piece("90 minutes", _python("integration.soak"), counters, failure=r"^soak: (.+)")


GATE = "gate"
CHECKS = {
    GATE: Check("The gate, `.ci/run`", _gate),
    "sweeps": Check("The tests in `tests/`, with all their cases", _sweeps, CORES + 1),
    "integration": Check("The quick integration tests", _integration, CORES),
    "long": Check("The long integration tests", partial(_marked, "long and not alone"), CORES),
    "alone": Check("The integration tests that need the machine for themselves", partial(_marked, "alone")),
    "kubernetes": Check("The chart on Kubernetes", _kubernetes),
    "planted": Check("Planted bugs, each of which the simulator must find", _planted, CORES),
    "queue": Check("The workload of RabbitMQ's Jepsen test", partial(_queue, "warren"), 2),
    "histories": Check("Histories of real nodes, checked by Porcupine", _histories),
    "planted-nodes": Check("Planted bugs in real nodes, which those two must find", _planted_in_nodes),
    "rabbitmq": Check("The workload of the Jepsen test on RabbitMQ", _queue_on_rabbitmq, 2),
    "swarm": Check(
        "The simulator, with random mixes of all features",
        partial(_seeds, "swarm", SWARM_SEEDS),
        fills_gaps=True,
    ),
    "workloads": Check("The simulator's other workloads", _other_workloads, fills_gaps=True),
    "soaks": Check(
        "The soak of 90 minutes, and the hour of three nodes of 512 MiB under cgroup v2", _soaks, 2
    ),
}
LONG_TESTS = ("sweeps", "integration", "long", "alone", "kubernetes", "planted", "swarm", "workloads")
"""What `make test-long` runs."""

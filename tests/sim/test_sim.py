"""The simulator itself: a few seeds in each mode, the same trace twice, and bugs planted to be found."""

import os
import re
import subprocess
import sys
from collections import Counter
from pathlib import Path

import pytest

from tests.sim import swarm
from tests.sim.hunt import PLANTED, hunt, with_seed
from tests.sim.scripts import SCRIPTS
from tests.sim.trace import digest
from tests.sim.workloads import MODES, fixed, queues
from tests.sweeps import IS_WHOLE, sweep

SEEDS = 30
EVENTS = 1_000
SEEDS_FILE = Path(__file__).parent / "seeds.txt"
FOUND = re.findall(r"(?m)^(?!#| )(\S+) (\S+) (\d+) (.*)\n(?: +(\S+))?", SEEDS_FILE.read_text())
"""Workload, mode, seed, the bug, and what keeps it away."""
QUICK_TO_FIND = {(where, 0) for where in ("cluster", "core", "replica", "upgrade")}
"""These planted bugs show in every run of the tests that the simulations still find any."""
SCRIPTED = [*((each, 1) for each in SCRIPTS), ("repeats", 2)]
LONG_SCRIPTS = {
    *("backlogs", "drain", "idle", "outage", "removed", "restart", "stale", "stall"),
    *("late-copies", "late-values", "meters", "pulls", "repeats", "succession", "wills"),
}
"""Their subjects have quick tests among the scenarios or those of a protocol."""


def test_nothing_is_violated_whatever_fails() -> None:
    """`make sim WORKLOAD=fixed` runs more seeds of this and of the next test."""
    report = fixed(8, events=EVENTS).execute()
    assert not report.failure, f"{report.failure}\n{report.where}"


def test_a_quorum_in_good_health_serves() -> None:
    report = fixed(1, "liveness", events=EVENTS).execute()
    assert not report.failure, f"{report.failure}\n{report.where}"


@pytest.mark.long
@pytest.mark.parametrize("mode", MODES)
def test_nothing_is_violated_while_the_members_change(mode: str) -> None:
    """It runs seeds until each kind of change has happened; `make sim` goes on from there."""
    changes: Counter[str] = Counter()
    for seed in range(1, SEEDS + 1):
        report = queues(seed, mode).execute()
        assert not report.failure, f"seed {seed}: {report.failure}\n{report.where}"
        changes += report.changes
        is_covered = changes["joined"] and changes["joint changes"] and changes["stopped as removed"]
        if is_covered:
            break
    assert is_covered, changes


@pytest.mark.parametrize(
    ("script", "seed"), sweep(SCRIPTED, sample=[each for each in SCRIPTED if each[0] not in LONG_SCRIPTS])
)
def test_nothing_is_violated_in_a_scripted_run(script: str, seed: int) -> None:
    run = SCRIPTS[script](seed)
    run.is_measured = IS_WHOLE
    report = run.execute()
    assert not report.failure, f"{report.failure}\n{report.where}"


@pytest.mark.long
def test_a_poison_message_keeps_its_place_under_the_delivery_limit_of_a_policy() -> None:
    report = swarm.staged(1, {"delivery limit", "poison messages", "policies"}).execute()
    assert not report.failure, f"{report.failure}\n{report.where}"
    assert report.changes["retry: poison kept its place"]


def test_each_fixed_bug_keeps_more_than_its_seed() -> None:
    tests = Path(__file__).parents[1]
    known = {name for *_, name in PLANTED} | {file.name for file in tests.rglob("transcripts/*.txt")}
    for file in tests.rglob("test_*.py"):
        known.update(re.findall(r"(?m)^def (test_\w+)", file.read_text()))
    assert len(FOUND) == len(re.findall(r"(?m)^[^# ]", SEEDS_FILE.read_text())), "a line has another form"
    assert [bug for *_, bug, keeper in FOUND if keeper not in known and not bug.startswith("sim: ")] == []


@pytest.mark.starts_early
@pytest.mark.parametrize("seed", sweep([4, 7, 8, 13, 35], sample=[4]))
def test_a_seed_always_gives_the_same_trace(seed: int) -> None:
    """Here it follows another run and is measured. A new process has another order of hashes, and measures nothing."""
    swarm.staged(seed, set()).execute()
    run = swarm.staged(seed, swarm.drawn(seed))
    run.is_measured = True
    report = run.execute(keep_trace=True)
    assert not report.failure, f"{report.failure}\n{report.where}"
    command = (
        "import gc; gc.disable(); from tests.sim import run, swarm, trace; run.MEASURED_CHANCE = 0;"
        f"print(trace.digest(swarm.run({seed}, keep_trace=True).trace))"
    )
    environment = {**os.environ, "PYTHONHASHSEED": str(seed)}
    output = subprocess.check_output([sys.executable, "-c", command], env=environment, text=True)
    assert output.strip() == digest(report.trace)


@pytest.mark.timeout(3600)  # once the story of its known seed has drifted, a hunt tries many seeds
@pytest.mark.parametrize(
    ("where", "number", "name"),
    [
        pytest.param(w, i, n, id=f"{w}-{n}", marks=[] if (w, i) in QUICK_TO_FIND else [pytest.mark.long])
        for w, i, n in PLANTED
    ],
)
def test_a_planted_bug_is_found(where: str, number: int, name: str) -> None:
    """A rig that finds nothing proves nothing, and a bug that can no longer be planted is found by nothing."""
    found = hunt(where, number)
    assert found.seed and found.name == name, found


def test_a_known_seed_is_renewed_only_in_its_own_row() -> None:
    source = "[(a_bug, 1), (not_a_bug, 1), (a_bug, 12)]"
    assert with_seed(source, "a_bug", 1, 7) == "[(a_bug, 7), (not_a_bug, 1), (a_bug, 12)]"
    with pytest.raises(LookupError, match="2 rows"):
        with_seed(2 * source, "a_bug", 1, 7)

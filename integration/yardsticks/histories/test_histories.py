"""The command passes on Warren, and fails on each planted bug. The tests need Go."""

import json
import re
import subprocess
import sys
from pathlib import Path

import pytest

from integration.yardsticks.command import BROKEN, FOUND, PASSED, ROOT
from integration.yardsticks.histories.checking import SOURCE
from integration.yardsticks.histories.faults import NODES, Fault
from integration.yardsticks.histories.history import History, Operation
from integration.yardsticks.histories.planted import PLANTED
from integration.yardsticks.histories.rounds import ANSWERS_MIN, Played
from integration.yardsticks.histories.subjects import SUBJECTS

HEALED_US = 1000


def run(*arguments, **options):
    command = [sys.executable, "-m", "integration.yardsticks.histories", *arguments]
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, **options)


def answers(count, *, call_us, nodes=NODES, is_read=False):
    fields = {"action": "bind", "argument": 0, "is_read": is_read, "call_us": call_us, "result": "ok"}
    return [Operation(client=0, node=number % nodes, **fields) for number in range(count)]


BEFORE, AFTER = answers(ANSWERS_MIN, call_us=0), answers(ANSWERS_MIN, call_us=HEALED_US)


@pytest.mark.parametrize(
    ("operations", "has_taken_effect", "reason"),
    [
        (BEFORE + AFTER, True, "^$"),
        (BEFORE + AFTER, False, "not taken effect"),
        (BEFORE[1:] + AFTER, True, "before .* fewer"),
        (BEFORE + AFTER[1:], True, "after .* fewer"),
        (BEFORE + answers(ANSWERS_MIN, call_us=HEALED_US, nodes=NODES - 1), True, "some node"),
        (BEFORE + answers(ANSWERS_MIN, call_us=HEALED_US, is_read=True), True, "no change"),
    ],
)
def test_a_history_must_prove_something(operations, has_taken_effect, reason):
    history = History("bindings", "key", operations, started_ns=0)
    played = Played([history], Fault("kills", "kill n1", has_taken_effect), HEALED_US * 1000)
    assert re.search(reason, played.shortfall(history))


def test_each_subject_has_a_planted_bug():
    assert {bug.subject for bug in PLANTED.values()} == set(SUBJECTS)


def test_it_says_that_go_is_missing(tmp_path):
    done = run(env={"PATH": str(tmp_path)})
    assert done.returncode == BROKEN
    assert done.stderr == "cannot run: the program `go` is missing: install Go 1.27 or later\n"


@pytest.mark.long
def test_the_models_tell_right_histories_from_wrong_ones():
    done = subprocess.run(["go", "test", "."], cwd=SOURCE, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.long
def test_every_history_fits_its_model(tmp_path):
    done = run("--seconds", "30", "--counts", tmp_path / "counts.json")
    assert done.returncode == PASSED, done.stdout + done.stderr
    counts = json.loads((tmp_path / "counts.json").read_text())
    assert counts["histories"] == counts["faults"] * len(SUBJECTS) > 0


@pytest.mark.long
def test_a_planted_bug_is_found_and_shown():
    """The release's record plants all of them."""
    done = run("--planted", "early-binding")
    assert done.returncode == FOUND, done.stdout + done.stderr
    assert "bindings: VIOLATION" in done.stdout
    kept = [Path(path) for path in re.findall(r"(?:history|visualisation): (.+)", done.stdout)]
    assert [path.suffix for path in kept if path.stat().st_size] == [".json", ".html"]

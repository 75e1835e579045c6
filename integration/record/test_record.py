"""The record says what has run, what has not, and what has failed, and a run goes on where it stopped."""

import fcntl
import subprocess
import sys
from pathlib import Path

import pytest

from integration.record import page
from integration.record.__main__ import require_whole
from integration.record.checks import CHECKS, Check
from integration.record.ledger import Fix, Ledger, Result
from integration.record.outcome import Outcome
from integration.record.pieces import WHOLE, Piece, Tests, Yardstick
from integration.record.run import Refusal, Runner
from integration.record.schedule import run_checks

ROOT = Path(__file__).parents[2]
TESTS = """
import pathlib, pytest

IS_MENDED = pathlib.Path("build/mended").exists()

@pytest.fixture
def untidy():
    yield
    assert IS_MENDED

def test_passes(): open("build/runs", "a").write("x")
def test_fails(): assert IS_MENDED
def test_fails_in_teardown(untidy): pass
def test_is_skipped(): IS_MENDED or pytest.skip("needs | a tool")
"""
TITLES = {"first": "The first", "second": "The second"}


def commit(project):
    author = ["-c", "user.name=test", "-c", "user.email=test@example.org", "-c", "commit.gpgsign=false"]
    for arguments in (["init", "-q"], ["add", "."], [*author, "commit", "-qm", "a change"]):
        subprocess.run(["git", *arguments], cwd=project, check=True)


@pytest.fixture
def runner(tmp_path):
    (tmp_path / "tests").mkdir()
    (tmp_path / "tests/test_it.py").write_text(TESTS)
    (tmp_path / ".gitignore").write_text("build\n")
    (tmp_path / "pytest.ini").touch()
    commit(tmp_path)
    runner = Runner(
        tmp_path, tmp_path / "build/results.json", tmp_path / "build", "a machine", lambda _: None
    )
    with runner.ledger() as ledger:
        ledger.begin("9.9.9", runner.product())
        ledger.plan("first", ["first:a", "first:b"])
    return runner


def python(code, kind=Piece, **options):
    return kind("a", [sys.executable, "-c", code], **options)


def rendered(runner):
    with runner.ledger() as ledger:
        return page.render(ledger, TITLES)


def outcome(runner, key="first:a"):
    with runner.ledger() as ledger:
        return ledger.results[key] and ledger.results[key].outcome


def test_only_failed_and_skipped_tests_run_again_and_a_failure_stays_in_the_record(runner):
    environment = {"PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    piece = Tests("a", ["-p", "no:cacheprovider"], environment=environment, paths=["tests"])
    runner.run("first:a", piece, "")
    assert "| 1 test | 0 | **2 failed**; **1 of 2 parts did not run**; 1 skipped |" in rendered(runner)
    assert "| `needs \\| a tool` | 1 |" in rendered(runner)
    (runner.scratch / "mended").touch()
    runner.run("first:a", piece, "")
    runner.run("first:b", python("pass"), "")
    assert (runner.scratch / "runs").read_text() == "x"
    assert "| The first | 4 tests | 0 | passed; 2 failed in an earlier attempt |" in rendered(runner)
    assert "| `test_fails`, `test_fails_in_teardown` | It is not known. | passes |" in rendered(runner)
    assert "| The second | - | - | **did not run** |" in rendered(runner)


def test_a_failed_test_cannot_leave_by_a_new_name(runner):
    environment = {"PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    piece = Tests("a", ["-p", "no:cacheprovider"], environment=environment, paths=["tests"])
    runner.run("first:a", piece, "")
    (runner.root / "tests/test_it.py").write_text("def test_renamed(): assert False")
    runner.run("first:a", piece, "")
    assert outcome(runner).failed == ["tests/test_it.py::test_renamed"]


def test_pytest_that_ends_without_a_verdict_is_a_failure(runner):
    runner.run("first:a", Tests("a", ["--no-such-option"], environment={"PYTHONPATH": str(ROOT)}), "")
    assert outcome(runner).failed == [WHOLE]


def test_a_command_is_judged_by_its_status_and_counted_by_its_output(runner):
    code = "print('1,200 seeds'); print('3 seeds'); print('bad: seed 7'); exit(1)"
    runner.run("first:a", python(code, counters={"seeds": r"^([\d,]+) seeds"}, failure="^bad: (.+)"), "")
    assert (outcome(runner).counts, outcome(runner).failed) == ({"seeds": 1203}, ["seed 7"])


@pytest.mark.parametrize(
    ("ending", "is_found"), [("exit(1)", True), ("exit(0)", False), ("exit(2)", False), ("", False)]
)
def test_a_planted_bug_counts_as_found_only_if_the_yardstick_says_so(runner, ending, is_found):
    code = f"import sys; open(sys.argv[-1], 'w').write('{{}}'); {ending}" if ending else "raise ImportError"
    runner.run("first:a", python(code, Yardstick, is_planted=True), "")
    assert outcome(runner).failed == ([] if is_found else [WHOLE])


def test_a_piece_that_is_complete_or_taken_does_not_run(runner):
    runner.run("first:a", python("pass"), "")
    runner.run("first:a", python("exit(1)"), "")
    with (runner.scratch / "first-b.lock").open("w") as claim:
        fcntl.flock(claim, fcntl.LOCK_EX)
        runner.run("first:b", python("exit(1)"), "")
    assert (outcome(runner).failed, outcome(runner, "first:b")) == ([], None)


def test_a_piece_during_which_the_product_changes_is_not_recorded(runner):
    with pytest.raises(Refusal):
        runner.run("first:a", python("open('product.py', 'w')"), "")
    assert outcome(runner) is None


def test_a_fix_voids_what_it_touches_and_the_record_says_what_ran_before_it(runner):
    for key in ("first:a", "first:b"):
        runner.run(key, python("pass"), "")
    (runner.root / "product.py").touch()
    commit(runner.root)
    with runner.ledger() as ledger:
        ledger.take_fix(Fix(runner.product(), ["mend it"], ["first:b"]))
    assert "**1 of 2 parts did not run**" in rendered(runner)
    runner.run("first:b", python("pass"), "")
    assert "| passed; 1 of 2 parts ran before the last fix |" in rendered(runner)
    assert "| mend it | `first:b` |" in rendered(runner)


def test_each_run_of_the_workload_stands_beside_that_of_rabbitmq(runner):
    counts = {"confirmed": 4200, "lost": 1, "unexpected": 0, "duplicated": 3, "attempted": 4300}
    code = f"import json, sys; json.dump({counts}, open(sys.argv[-1], 'w')); exit(1)"
    with runner.ledger() as ledger:
        ledger.plan("queue", ["queue:ring"])
    runner.run("queue:ring", python(code, Yardstick, shown=page.COMPARED_COUNTS), "")
    assert "| ring | 4,200; 1; 0; 3 | did not run |" in rendered(runner)
    assert outcome(runner, "queue:ring").failed == [WHOLE]


def test_another_broker_runs_once_for_each_of_its_versions(runner):
    def run_for_a_new_release(peer):
        with runner.ledger() as ledger:
            ledger.begin("10.0.0", runner.product())
            ledger.plan("first", ["first:a"])
        runner.run("first:a", python(f"open('build/runs', 'a').write('{peer};')", peer=peer), "")

    for peer in ("Hare 1", "Hare 1", "Hare 2"):
        run_for_a_new_release(peer)
    assert (runner.scratch / "runs").read_text() == "Hare 1;Hare 2;"
    assert "| passed; on Hare 2 |" in rendered(runner)


def meeting(name, *awaited):
    """A piece that leaves a file with its priority, and ends once the awaited pieces have begun."""
    code = (
        f"import os, time; open('build/{name}', 'w').write(str(os.nice(0)))\n"
        f"while not all(os.path.exists('build/' + each) for each in {awaited}): time.sleep(0.01)"
    )
    return Piece(name, [sys.executable, "-c", code])


def test_pieces_run_side_by_side_and_seeds_fill_the_gaps_at_the_lowest_priority(runner):
    checks = {
        "first": Check("", lambda: [meeting("a", "b", "seeds"), meeting("b", "a")], at_once=2),
        "second": Check("", lambda: [meeting("seeds", "a")], fills_gaps=True),
    }
    run_checks(runner, checks, ["first", "second"])
    assert [outcome(runner, key).failed for key in ("first:a", "first:b", "second:seeds")] == [[], [], []]
    assert (runner.scratch / "seeds").read_text() == "19"


def test_a_refusal_interrupts_the_pieces_that_are_running(runner):
    change = meeting("a", "seeds").command[-1] + "\nopen('product.py', 'w')"
    checks = {
        "first": Check("", lambda: [python(change)]),
        "second": Check("", lambda: [meeting("seeds", "never")], fills_gaps=True),
    }
    with pytest.raises(Refusal):
        run_checks(runner, checks, ["first", "second"])
    assert outcome(runner, "second:seeds") is None


def whole_ledger():
    return Ledger("2.0.0", "abc", results={f"{check}:a": Result("abc", 1, Outcome()) for check in CHECKS})


@pytest.mark.parametrize(
    ("spoil", "reason"),
    [
        (lambda ledger: ledger.results.pop("kubernetes:a"), "kubernetes has not run"),
        (lambda ledger: ledger.plan("sweeps", ["sweeps:a", "sweeps:b"]), "sweeps:b has not run"),
        (lambda ledger: ledger.results["swarm:a"].outcome.failed.append("seed 7"), "swarm:a fails"),
        (lambda ledger: setattr(ledger, "commit", "def"), "the record is that of 2.0.0 at def"),
        (lambda ledger: setattr(ledger, "version", "1.9.0"), "the record is that of 1.9.0"),
    ],
)
def test_only_a_final_version_needs_a_whole_record(spoil, reason):
    ledger = whole_ledger()
    require_whole(ledger, "2.0.0", lambda: "abc")
    spoil(ledger)
    require_whole(ledger, "2.0.0.dev0", pytest.fail)
    with pytest.raises(Refusal, match=reason):
        require_whole(ledger, "2.0.0", lambda: "abc")


def test_a_failure_with_a_stated_cause_may_stay_in_a_release():
    ledger = whole_ledger()
    ledger.results["swarm:a"].outcome.failed.append("seed 7")
    ledger.causes["swarm:a"] = "It is a known limit."
    assert list(ledger.gaps(CHECKS)) == []

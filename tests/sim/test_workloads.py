"""The simulator's command, and the seeds that are known to fail."""

import pytest

from tests.sim import swarm
from tests.sim.__main__ import main
from tests.sim.hunt import MUTANTS, hunt
from tests.sim.known_failures import KNOWN_FAILURES, KnownFailure, surprise
from tests.sim.workloads import WORKLOADS, Case


class AsKnown(Exception):
    """A seed has failed in the way that is listed for it."""


@pytest.mark.long
@pytest.mark.timeout(900)  # a seed that makes no progress runs until its limit of simulated time
@pytest.mark.parametrize(
    "case",
    [
        pytest.param(
            case, marks=pytest.mark.xfail(raises=AsKnown, reason=known.cause, strict=True), id=str(case)
        )
        for case, known in KNOWN_FAILURES.items()
    ],
)
def test_a_seed_that_is_known_to_fail(case: Case) -> None:
    assert surprise(case, case.run().failure) == ""
    raise AsKnown


@pytest.mark.parametrize(
    "workload",
    [pytest.param(name, marks=[] if name == "recovery" else pytest.mark.long) for name in WORKLOADS],
)
def test_the_command_runs_a_workload_with_its_trace(
    workload: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["--workload", workload, "--mode", "safety", "--seeds", "1", "--trace"]) == 0
    lines = capsys.readouterr().out.splitlines()
    assert len(lines) > 500
    assert any(line.startswith(f"{workload}, safety: 1 seeds") for line in lines)


@pytest.mark.long
def test_the_command_takes_a_known_failure_strictly(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """A planted bug stands for one that nobody has fixed yet."""
    found = hunt("recovery", 0)
    case = Case("recovery", "safety", found.seed)
    arguments = str(case).split()
    with pytest.MonkeyPatch.context() as patch:
        MUTANTS["recovery"][0][0](patch)
        monkeypatch.setitem(KNOWN_FAILURES, case, KnownFailure("another violation", "a planted bug"))
        assert main(arguments) == 1
        monkeypatch.setitem(KNOWN_FAILURES, case, KnownFailure(found.what[:20], "a planted bug"))
        assert main(arguments) == 0
        assert "fails as known: a planted bug" in capsys.readouterr().out
    assert main(arguments) == 1
    assert "passes, but" in capsys.readouterr().out


def test_a_report_names_the_features_that_have_acted() -> None:
    assert swarm.run(36).features & {"policies", "streams"} == {"policies"}


def test_the_coverage_names_the_pairs_that_never_met() -> None:
    lines = swarm.coverage([{"MQTT", "streams"}, {"MQTT", "shovels"}])
    assert lines[1].startswith(f"met: 2 of {len(swarm.PAIRS)} pairs")
    assert [line for line in lines if "never met" in line] == ["streams never met: shovels"]
    assert "STOMP never acted" in lines


@pytest.mark.parametrize("arguments", ["--seeds 9-1", "--workload backups --mode liveness"])
def test_the_command_refuses_to_run_nothing(arguments: str) -> None:
    with pytest.raises(SystemExit, match="2"):
        main(arguments.split())


def test_a_seed_that_never_ends_fails_and_the_batch_goes_on(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def spin(case: Case, *, keep_trace: bool) -> None:
        while True:
            pass

    monkeypatch.setattr(Case, "run", spin)
    monkeypatch.setattr("tests.sim.__main__.SEED_CPU_S_MAX", 0.01)
    assert main(["--seeds", "1-2"]) == 1
    output = capsys.readouterr().out
    assert "seed 1: endless" in output and "seed 2: endless" in output and "in spin" in output

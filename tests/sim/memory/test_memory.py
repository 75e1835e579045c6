"""Small nodes keep to their limit, and their alarms end, with each greed alone."""

import pytest

from tests.sim import workloads
from tests.sim.memory.greeds import GREEDS
from tests.sim.memory.operator import Operator
from tests.sim.mutants.memory import LIMIT_MUTANTS
from tests.sweeps import sweep

SINGLE_NODE_SEED = 4
PLANTED = [(greed, seed) for greed, planted in LIMIT_MUTANTS.items() for _, seed in planted]
CASES = sorted({*[(greed, SINGLE_NODE_SEED) for greed in GREEDS], *PLANTED})


@pytest.mark.parametrize(("greed", "seed"), sweep(CASES, sample=[("unique", SINGLE_NODE_SEED)]))
def test_nothing_is_violated(greed: str, seed: int) -> None:
    """That includes the runs in which the planted bugs are found."""
    report = workloads.memory(seed, greeds=[greed]).execute()
    assert not report.failure, f"{report.failure}\n{report.where}"


def test_greed_causes_an_alarm_that_the_operator_ends() -> None:
    report = workloads.memory(SINGLE_NODE_SEED, greeds=["fanout-keys"]).execute()
    assert report.changes["memory alarms ended by their remedy"] and report.changes["remedy: purge messages"]


def test_operator_goes_on_if_its_node_restarts_before_it_answers(monkeypatch: pytest.MonkeyPatch) -> None:
    """A node does that by itself when it needs a row that no other has."""
    run, clean_up = workloads.memory(SINGLE_NODE_SEED, greeds=["queues"]), Operator.clean_up

    def clean_up_beside_a_restart(operator: Operator) -> None:
        run.world.after(0, lambda: (run.cluster.crash(1), run.world.start(1)))
        clean_up(operator)

    monkeypatch.setattr(Operator, "clean_up", clean_up_beside_a_restart)
    monkeypatch.setattr(Operator, "end_alarms", lambda operator: operator.clean_up())
    assert run.execute().failure == ""

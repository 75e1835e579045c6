"""Small nodes keep to their limit, and their alarms end, with each greed alone."""

import pytest

from tests.sim import workloads
from tests.sim.memory.greeds import GREEDS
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

"""A few seeds of the workload `links`."""

import pytest

from tests.sim.links.run import LinksRun
from tests.sim.trace import digest
from tests.sweeps import sweep


@pytest.mark.long
@pytest.mark.parametrize("seed", sweep(range(1, 13), sample=[1, 2]))
def test_each_message_passes_the_shovels_once_and_in_order(seed: int) -> None:
    report = LinksRun(seed).execute()
    assert not report.failure, f"{report.failure}\n{report.where}"


@pytest.mark.long
def test_a_seed_with_links_always_gives_the_same_trace() -> None:
    first, second = [LinksRun(3, keep_trace=True).execute() for _ in range(2)]
    assert first.delivered
    assert digest(first.trace) == digest(second.trace)

"""A few seeds of the workload `links`."""

import pytest

from tests.sim.trace import digest
from tests.sim.workloads import links
from tests.sweeps import sweep


@pytest.mark.long
@pytest.mark.parametrize("seed", sweep(range(1, 13), sample=[1, 2]))
def test_each_message_passes_the_shovels_once_and_in_order(seed: int) -> None:
    report = links(seed).execute()
    assert not report.failure, f"{report.failure}\n{report.where}"


@pytest.mark.long
def test_a_seed_with_links_always_gives_the_same_trace() -> None:
    first, second = [links(3).execute(keep_trace=True) for _ in range(2)]
    assert first.changes["through shovel"]
    assert digest(first.trace) == digest(second.trace)

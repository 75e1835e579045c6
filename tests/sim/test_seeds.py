"""A thousand seeds of the swarm and of each other workload, in batches, so that `make test-long` can resume."""

import pytest

from tests.sim.__main__ import main
from tests.sim.workloads import WORKLOADS

SEEDS = 1_000
BATCH = 20


@pytest.mark.long
@pytest.mark.timeout(3600)
@pytest.mark.parametrize("workload", WORKLOADS)
@pytest.mark.parametrize("seeds", [f"{first}-{first + BATCH - 1}" for first in range(1, SEEDS, BATCH)])
def test_each_seed_ends_as_expected(workload, seeds):
    assert main(["--workload", workload, "--seeds", seeds]) == 0

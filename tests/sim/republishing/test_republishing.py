"""Seeds of the workload `republishing`. Those that follow each other have different kinds of links."""

import pytest

from tests.sim.workloads import republishing
from tests.sweeps import sweep


@pytest.mark.parametrize("seed", sweep(range(1, 25), sample=[1]))
def test_each_copy_arrives_and_no_resend_does(seed: int) -> None:
    report = republishing(seed).execute()
    assert not report.failure, f"{report.failure}\n{report.where}"
    ways = {name.removeprefix("republished through ") for name in report.changes if "republished " in name}
    assert ways > {"no hop", "dead letters", "rejection"}
    assert report.changes["resent copies"]

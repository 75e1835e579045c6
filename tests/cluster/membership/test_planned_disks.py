"""Three full nodes have three large shards, and three nodes of the same size join."""

from dataclasses import replace

import pytest

from cluster.membership.disk_shares import DiskShares
from cluster.membership.planner import plan
from cluster.membership.usage import Disk, Usage
from cluster.roster import Placement
from tests.rosters import roster_of, with_active

GB = 10**9
OLD, NEW = (1, 2, 3), (4, 5, 6)


@pytest.mark.parametrize("planned", [OLD, NEW], ids=["at rest", "planned before the disks were known"])
def test_no_more_replicas_are_copied_than_bring_relief(planned):
    roster = with_active(roster_of(3, 6), "n4", "n5", "n6")
    roster = replace(roster, placements=(Placement(planned, planned[0]),) * 7)
    voting = dict.fromkeys(range(7), OLD)
    usage = Usage(
        stored={gid: 3 * GB * (gid <= 3) for gid in range(1, 7)},
        free=dict.fromkeys(OLD, 0) | dict.fromkeys(NEW, 9 * GB),
        disks=dict.fromkeys(OLD, Disk(9 * GB, 9 * GB, 0)) | dict.fromkeys(NEW, Disk(0, 9 * GB, 9 * GB)),
        evacuating=frozenset(OLD),
        recently_low_members=frozenset(OLD),
    )
    roster = replace(roster, placements=plan(roster, NEW, voting, usage))
    held = DiskShares(roster, usage).held
    assert sorted(held.values()) == [3 * GB] * 3 + [6 * GB] * 3
    assert all(held[f"n{node}"] == 6 * GB for node in planned)
    assert plan(roster, NEW, voting, usage) == roster.placements

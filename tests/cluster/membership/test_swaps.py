"""Load and disk balance by swaps, come to rest, and respect the room of each node."""

import random
from dataclasses import replace

import pytest

from cluster.membership.disk_shares import DiskShares
from cluster.membership.planner import add_and_regroup_shards, plan
from cluster.membership.roster_changes import set_state
from cluster.membership.swaps import IMBALANCE_MS_MIN, Swapper, swap
from cluster.membership.usage import Disk
from cluster.roster import LeaveReason, Roster, State
from tests.cluster.membership.plans import GIB, NINE, borne, grown, moved_votes, refined, usage_of
from tests.rosters import roster_of
from tests.sweeps import sweep

BUSY = 20_000
SIX = refined(roster_of(6, 16))


def voting_of(roster: Roster) -> dict[int, tuple[int, ...]]:
    return {gid: placement.voters for gid, placement in enumerate(roster.placements)}


def shards_of(roster: Roster, node: int) -> list[int]:
    return [gid for gid, placement in enumerate(roster.placements) if gid and node in placement.voters]


def test_busy_shards_of_one_leader_get_other_leaders_and_copy_nothing() -> None:
    roster = refined(NINE)
    busy = [gid for gid, each in enumerate(roster.placements) if gid and each.leader in (1, 4, 5)]
    assert len({roster.placements[gid].voters for gid in busy}) == 3
    swapped = swap(roster, usage_of(roster, dict.fromkeys(busy, BUSY)))
    assert len({swapped.placements[gid].leader for gid in busy}) == 7
    assert moved_votes(roster, swapped) == 0


def test_busy_shards_of_one_copyset_spread_over_all() -> None:
    load = dict.fromkeys(shards_of(SIX, 1)[:6], BUSY)
    roster = SIX
    for _ in range(3):
        roster = swap(roster, usage_of(roster, load))
    assert set(borne(roster, load).values()) == {3 * BUSY}


def test_large_shards_spread_by_the_size_of_the_disks() -> None:
    stored = dict.fromkeys(shards_of(SIX, 1)[:4], 5 * GIB)
    assert set(borne(swap(SIX, usage_of(SIX, stored=stored)), stored).values()) == {10 * GIB}
    uneven = swap(SIX, usage_of(SIX, stored=stored, disks={1: 21 * GIB}))
    assert borne(uneven, stored)[1] == 5 * GIB


@pytest.mark.parametrize(
    ("roster", "load"),
    [
        (SIX, {1: 100 * BUSY}),
        (SIX, dict.fromkeys(shards_of(SIX, 1), 100)),
        (SIX, {gid: BUSY + gid * 100 for gid in range(1, 19)}),
        (roster_of(3, 16), dict.fromkeys((3, 6, 9), BUSY)),
    ],
    ids=["one busy shard", "little load", "nearly even", "three nodes"],
)
def test_nothing_moves_for_little_gain(roster: Roster, load: dict[int, int]) -> None:
    assert swap(roster, usage_of(roster, load)) == roster


def test_nothing_moves_while_a_figure_is_unknown() -> None:
    usage = usage_of(SIX, dict.fromkeys(shards_of(SIX, 1), BUSY))
    del usage.free[6]
    assert swap(SIX, usage) == SIX


def test_imbalance_must_last_and_longer_for_large_shards() -> None:
    load = dict.fromkeys(shards_of(SIX, 1), BUSY)
    busy, swapper = usage_of(SIX, load), Swapper()
    for now_ms, usage in ((0, busy), (IMBALANCE_MS_MIN - 1, usage_of(SIX)), (IMBALANCE_MS_MIN, busy)):
        assert swapper.check(SIX, usage, now_ms) == SIX
    large = usage_of(SIX, load, dict.fromkeys(range(1, 19), GIB))
    assert (
        swapper.check(SIX, large, 2 * IMBALANCE_MS_MIN)
        == SIX
        != swapper.check(SIX, busy, 2 * IMBALANCE_MS_MIN)
    )


def test_new_node_takes_only_what_fits() -> None:
    roster = grown(roster_of(3, 16))
    usage = usage_of(roster, stored=dict.fromkeys(range(1, 17), GIB), disks={4: 6 * GIB})
    planned = replace(roster, placements=plan(roster, roster.members, voting_of(roster), usage))
    assert len(shards_of(planned, 4)) == 4
    assert plan(planned, roster.members, voting_of(roster), usage) == planned.placements


def test_drain_fills_a_node_up_to_its_alarm_and_then_waits() -> None:
    roster = set_state(grown(roster_of(3, 16)), 1, State.LEAVING, LeaveReason.DRAINED)
    usage = usage_of(roster, stored=dict.fromkeys(range(1, 17), GIB), disks={4: 6 * GIB})
    planned = replace(roster, placements=plan(roster, roster.members, voting_of(roster), usage))
    assert (len(shards_of(planned, 4)), len(shards_of(planned, 1))) == (6, 10)


@pytest.mark.parametrize("seed", sweep(range(10), sample=range(2)))
def test_steady_load_comes_to_rest_and_no_disk_overflows(seed: int) -> None:
    """The figures jitter by 2 %, and the planner has its say between the swaps."""
    rng = random.Random(seed)
    roster = refined(roster_of(rng.randint(4, 12), 16))
    shards = range(1, roster.shard_count + 1)
    load = {gid: rng.choice((0, 0, rng.randrange(BUSY), BUSY)) for gid in shards}
    stored = {gid: rng.choice((1, rng.randrange(8 * GIB))) for gid in shards}
    disks = {node: size + rng.choice((1, 10, 100)) * GIB for node, size in borne(roster, stored).items()}
    history = []
    for _ in range(25):
        jittered = {gid: int(each * rng.uniform(0.98, 1.02)) for gid, each in load.items()}
        usage, voting = usage_of(roster, jittered, stored, disks), voting_of(roster)
        assert (
            add_and_regroup_shards(
                replace(roster, placements=plan(roster, roster.members, voting, usage)), voting, usage
            )
            == roster
        )
        swapped = swap(roster, usage)
        for node in roster.members:
            incoming = {*shards_of(swapped, node)} - {*shards_of(roster, node)}
            assert sum(stored[gid] for gid in incoming) <= usage.free[node]
        if swapped != roster:
            assert swapped.placements not in history
            history.append(roster.placements)
        roster = swapped
    assert len(history) < 8


def shares_with(*held_gib: float) -> DiskShares:
    """Of six nodes with 100 GiB each, whose share is 50 GiB, with a tolerance of 7.5 GiB."""
    usage = usage_of(SIX)
    usage.disks = dict.fromkeys(SIX.members, Disk(0, 100 * GIB, 0))
    shares = DiskShares(SIX, usage)
    for node, gib in zip(SIX.members, held_gib, strict=True):
        shares.add(node, int(gib * GIB))
    shares.mean_fill = 0.5
    return shares


def test_swap_may_make_the_disks_less_even_only_while_no_node_is_overfull() -> None:
    uneven = {"n2": GIB, "n3": -GIB}
    assert shares_with(50, 50, 50, 50, 50, 50).allows_swap(uneven)
    with_overfull = shares_with(60, 50, 50, 50, 50, 40)
    assert not with_overfull.allows_swap(uneven) and not with_overfull.allows_swap({"n1": 1, "n6": -1})
    assert with_overfull.allows_swap({"n1": -GIB, "n6": GIB}) and with_overfull.allows_swap({})


def test_swap_makes_no_node_overfull_even_by_a_little() -> None:
    assert not shares_with(57.4, 50, 50, 50, 50, 42.6).allows_swap({"n1": GIB // 5, "n2": -GIB // 5})


def test_busy_shards_swap_no_bytes_onto_an_overfull_node() -> None:
    """The moves of queues would take them away again, and with them the load."""
    large, *busy = shards_of(SIX, 1)[:1] + shards_of(SIX, 6)[:6]
    usage = usage_of(SIX, dict.fromkeys(busy, BUSY), {large: 50 * GIB} | dict.fromkeys(busy, 1 << 20))
    usage.disks = dict.fromkeys(SIX.members, Disk(0, 100 * GIB, 0))
    before = DiskShares(SIX, usage)
    assert "n1" in before.overfull()
    assert DiskShares(swap(SIX, usage), usage).held["n1"] <= before.held["n1"]

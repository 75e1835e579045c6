"""The planner's aims, on chosen and on random rosters."""

import random
from collections import Counter
from dataclasses import replace
from itertools import combinations

import pytest

from cluster.membership.planner import colocated_pairs, plan
from cluster.membership.roster_changes import admit, set_profile, set_replicas, set_state
from cluster.membership.usage import Usage
from cluster.roster import LeaveReason, Placement, Profile, Roster, State
from tests.cluster.membership.plans import NINE, SHARDS, grown, moved_votes, planned, refined
from tests.rosters import roster_of, with_active
from tests.sweeps import sweep


def in_zones(zones: str) -> Roster:
    roster = roster_of(len(zones), SHARDS)
    for node, zone in enumerate(zones, start=1):
        roster = set_profile(roster, node, Profile(f"n{node}", host=f"h{node}", zone=zone))
    return roster


def spread(counts: Counter[int], roster: Roster) -> int:
    shares = [counts[node] for node in roster.ids(State.ACTIVE)]
    return max(shares) - min(shares)


@pytest.mark.parametrize("nodes", [1, 2, 3])
def test_small_cluster_keeps_the_placement_of_its_bootstrap(nodes: int) -> None:
    assert planned(roster_of(nodes, SHARDS)) == roster_of(nodes, SHARDS)


@pytest.mark.parametrize("nodes", range(1, SHARDS + 1))
def test_every_node_votes_and_leads_its_share(nodes: int) -> None:
    one_by_one = roster_of(1, SHARDS)
    while len(one_by_one.members) < nodes:
        one_by_one = planned(grown(one_by_one))
    for roster in (one_by_one, planned(roster_of(nodes, SHARDS))):
        assert spread(Counter(node for each in roster.placements[1:] for node in each.voters), roster) <= 1
        assert spread(Counter(each.leader for each in roster.placements[1:]), roster) <= 1


def test_new_node_takes_only_its_share() -> None:
    before = planned(roster_of(5, SHARDS))
    after = planned(grown(before))
    assert moved_votes(before, after) == 3 * SHARDS // 6


def test_one_voter_becomes_three_in_one_change() -> None:
    waiting = planned(grown(grown(roster_of(1, SHARDS)), State.JOINING))
    assert {each.voters for each in waiting.placements} == {(1,)}
    assert {each.voters for each in planned(waiting, down=(3,)).placements} == {(1, 2)}
    assert {each.voters for each in planned(set_state(waiting, 3, State.ACTIVE)).placements} == {(1, 2, 3)}


def test_node_that_is_down_neither_loses_nor_gains_votes() -> None:
    roster = planned(roster_of(5, SHARDS))
    assert planned(roster, down=(2,)) == roster
    assert planned(grown(roster), down=(6,)).placements == roster.placements


def test_vote_that_was_not_taken_yet_goes_to_another_node() -> None:
    before = planned(roster_of(5, SHARDS))
    wanted = planned(set_state(before, 1, State.LEAVING, LeaveReason.DRAINED))
    voting = {gid: placement.voters for gid, placement in enumerate(before.placements)}
    for gid, placement in enumerate(plan(wanted, [1, 2, 3, 4], voting)):
        assert 5 not in placement.voters or 5 in voting[gid]


@pytest.mark.parametrize(
    ("zones", "evacuating", "wanted"),
    [("aabab", (), (1, 2, 3)), ("aaaaa", (), (1, 2, 4)), ("aabab", (3,), (1, 2, 4))],
    ids=["spread better", "spread alike", "low on disk"],
)
def test_move_is_given_up_if_it_would_end_worse_without_a_node_that_is_down(
    zones: str, evacuating: tuple[int, ...], wanted: tuple[int, ...]
) -> None:
    roster = in_zones(zones)
    roster = replace(roster, placements=(roster.placements[0], Placement((2, 4, 5), 4)))
    voting = {0: roster.placements[0].voters, 1: (1, 2, 3)}
    assert plan(roster, [1, 2, 4], voting, Usage(evacuating=frozenset(evacuating)))[1].voters == wanted


@pytest.mark.parametrize(
    ("leaving", "before", "down", "wanted"),
    [
        (1, (2, 4, 5), (3, 5), (2, 3, 4)),
        (3, (1, 2, 5), (5,), (1, 2, 3)),
        (3, (1, 2, 5), (3, 5), (1, 2, 4)),
        (3, (1, 2, 3), (4,), (1, 2, 5)),
    ],
    ids=["zone fails", "successor is down", "no live node of the zone", "bystander is down"],
)
def test_drain_keeps_a_vote_in_the_second_zone_while_it_can(leaving, before, down, wanted) -> None:
    roster = set_state(in_zones("aababa"), leaving, State.LEAVING, LeaveReason.DRAINED)
    roster = replace(roster, placements=(roster.placements[0], Placement(before, 2)))
    voting = {0: roster.placements[0].voters, 1: (1, 2, 3)}
    assert plan(roster, roster.members.keys() - down, voting)[1].voters == wanted


def test_fewer_replicas_keep_a_failed_zone_but_no_majority_in_failed_zones() -> None:
    roster = set_replicas(planned(set_replicas(in_zones("aaabc"), 5)), 3)
    assert {len({4, 5} & {*each.voters}) for each in planned(roster, down=(4, 5)).placements[1:]} == {1}


@pytest.mark.parametrize("seed", sweep(range(300), sample=range(40)))
def test_failures_during_a_drain_do_not_worsen_the_spread(seed: int) -> None:
    rng = random.Random(seed)
    before = in_zones("".join(rng.choices("aaabbc", k=rng.randint(5, 8))))
    voting = {gid: placement.voters for gid, placement in enumerate(before.placements)}
    leaving, *down = rng.sample(sorted(before.members), rng.randint(2, 3))
    undisturbed = planned(set_state(before, leaving, State.LEAVING, LeaveReason.DRAINED))
    available = before.members.keys() - down
    after = replace(undisturbed, placements=plan(undisturbed, available, voting))
    for gid in range(1, SHARDS + 1):
        if len(available & {*voting[gid]}) >= 2:
            was, meant, now = [
                colocated_pairs(each, each.placements[gid].voters) for each in (before, undisturbed, after)
            ]
            assert now <= max(was, meant)
    assert plan(after, available, voting) == after.placements


def test_leaving_node_keeps_its_votes_until_somebody_can_take_them() -> None:
    roster = set_state(grown(roster_of(3, SHARDS)), 1, State.LEAVING, LeaveReason.DRAINED)
    waiting = planned(roster, down=(4,))
    assert {each.voters for each in waiting.placements} == {(1, 2, 3)}
    assert all(each.leader != 1 for each in waiting.placements)
    assert {each.voters for each in planned(waiting).placements} == {(2, 3, 4)}


@pytest.mark.parametrize("zones", ["abc", "aabc", "aabbc", "aaabc", "aabbcc", "aaaaaaabc", "aaabbbccc"])
def test_no_zone_has_a_majority_of_any_group(zones: str) -> None:
    roster = planned(in_zones(zones))
    for placement in roster.placements:
        assert 2 * max(Counter(zones[node - 1] for node in placement.voters).values()) < len(placement.voters)


def test_five_replicas_on_five_nodes_and_back() -> None:
    five = planned(set_replicas(roster_of(5, SHARDS), 5))
    assert {each.voters for each in five.placements} == {(1, 2, 3, 4, 5)}
    three = planned(set_replicas(five, 3))
    assert [len(each.voters) for each in three.placements] == [5] + [3] * SHARDS


@pytest.mark.parametrize("seed", sweep(range(40), sample=range(10)))
def test_plan_is_as_well_spread_as_can_be_and_rests(seed: int) -> None:
    rng = random.Random(seed)
    roster = roster_of(1, rng.choice((1, 4, SHARDS)))
    for _ in range(10):
        active = roster.ids(State.ACTIVE)
        if (draw := rng.random()) < 0.6:
            host = rng.randrange(7)
            roster = grown(roster, host=f"h{host}", zone=f"z{host % 3}")
        elif draw < 0.8:
            roster = set_replicas(roster, rng.randint(1, 5))
        elif len(active) > 1:
            roster = set_state(roster, rng.choice(active), State.LEAVING, LeaveReason.DRAINED)
        roster = planned(roster)
        assert planned(roster) == roster
        assert Roster.decode(roster.encode()) == roster
        active = roster.ids(State.ACTIVE)
        count = min(roster.replicas, len(active))
        best = min(colocated_pairs(roster, voters) for voters in combinations(active, count))
        for voters, _ in roster.placements[1:]:
            assert len(voters) == count and {*voters} <= {*active}
            assert colocated_pairs(roster, voters) == best


def test_processes_of_one_node_share_its_votes_and_add_none() -> None:
    roster = refined(with_active(roster_of(1, SHARDS), "n1+2", "n1+3", "n1+4"))
    assert Counter(each.voters for each in roster.placements[1:]) == {(n,): 4 for n in (1, 2, 3, 4)}
    assert {len(each.voters) for each in refined(NINE).placements} == {3}


@pytest.mark.parametrize("nodes", [1, 3])
def test_votes_of_a_drained_process_stay_on_its_node(nodes: int) -> None:
    before = planned(with_active(roster_of(nodes, SHARDS), "n1+2"))
    leaving = set_state(before, nodes + 1, State.LEAVING, LeaveReason.DRAINED)
    assert {each.voters for each in planned(leaving).placements} == {tuple(range(1, nodes + 1))}
    assert moved_votes(before, planned(leaving, down=(1,))) == 0


def test_second_voter_does_not_wait_for_a_further_process() -> None:
    roster = admit(grown(roster_of(1, SHARDS)), Profile("n2+2"), ())
    assert {each.voters for each in planned(roster).placements} == {(1, 2)}


@pytest.mark.parametrize("roster", [NINE, roster_of(9, SHARDS), roster_of(12, SHARDS)])
def test_grown_cluster_gets_three_shards_a_member_on_disjoint_copysets(roster: Roster) -> None:
    roster = refined(roster)
    assert Counter(each.leader for each in roster.placements[1:]) == dict.fromkeys(roster.members, 3)
    assert len({each.voters for each in roster.placements[1:]}) == len(roster.members) // 3
    assert roster.added_shards == tuple(each.voters for each in roster.placements[SHARDS + 1 :])


def test_large_shards_are_not_copied_for_fewer_copysets() -> None:
    before = planned(roster_of(6, 18))
    assert moved_votes(before, refined(before)) > 0
    assert refined(before, size_bytes=1 << 30) == before


@pytest.mark.parametrize("seed", sweep(range(40), sample=range(4)))
def test_no_node_ever_has_two_votes_in_a_group(seed: int) -> None:
    rng = random.Random(seed)
    roster = roster_of(1, rng.choice((1, 4, SHARDS)))
    for step in range(16):
        active = roster.ids(State.ACTIVE)
        if (draw := rng.random()) < 0.7:
            node = rng.randint(1, 6)
            profile = Profile(f"n{node}+{step + 2}", host=f"h{node % 4}", zone=f"z{node % 2}")
            roster = set_state(admit(roster, profile, ()), roster.next_id, State.ACTIVE)
        elif draw < 0.9:
            roster = set_replicas(roster, rng.randint(1, 5))
        elif len(active) > 1:
            roster = set_state(roster, rng.choice(active), State.LEAVING, LeaveReason.DRAINED)
        hampered = planned(roster, down=tuple(node for node in roster.members if rng.random() < 0.3))
        roster = refined(refined(hampered))  # new copysets may allow more equal shares
        for voters, _ in hampered.placements + roster.placements:
            assert len(roster.node_names_of(voters)) == len(voters)
        assert {len(voters) for voters, _ in roster.placements[1:]} == {roster.voter_count}
        assert refined(roster) == roster == Roster.decode(roster.encode())

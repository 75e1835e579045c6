"""Changes of the roster go by node, however many processes it has."""

import pytest

from cluster.membership import roster_changes
from cluster.membership.roster_changes import ChangeRefused
from cluster.roster import LeaveReason, Roster, State
from node.control.processes import with_process_count
from tests.rosters import roster_of, with_active

THREE = with_active(roster_of(3, shards=1), "n1+2", "n1+3", "n3+2")
FOUR = with_active(THREE, "n4", "n4+2")


def leaving(roster: Roster) -> list[str]:
    return [roster.members[member].name for member in roster.ids(State.LEAVING)]


def without(roster: Roster, name: str, departure: LeaveReason = LeaveReason.DRAINED) -> Roster:
    member = roster.named(name)
    assert member is not None
    return roster_changes.remove(roster, member.id, departure)


def test_a_drain_takes_all_processes_of_a_node_and_so_does_an_undrain() -> None:
    drained = roster_changes.drain(FOUR, ["n1"], {})
    assert leaving(drained) == ["n1", "n1+2", "n1+3"]
    undrained = roster_changes.undrain(without(drained, "n1+3"), "n1")
    assert leaving(undrained) == []
    assert [(each.name, each.may_rejoin) for each in undrained.tombstones] == [("n1+3", True)]


def test_processes_are_no_substitute_for_a_node() -> None:
    with pytest.raises(ChangeRefused, match="only 2 nodes could keep the 3 replicas: add a node first"):
        roster_changes.drain(THREE, ["n2"], {})


def test_one_fit_process_lets_a_node_take_replicas() -> None:
    assert leaving(roster_changes.drain(FOUR, ["n2"], {1: "is down", 5: "is down"})) == ["n2"]
    with pytest.raises(ChangeRefused, match="n1 is down"):
        roster_changes.drain(FOUR, ["n2"], dict.fromkeys((1, 4, 5), "is down"))


def test_a_single_process_cannot_be_drained() -> None:
    with pytest.raises(ChangeRefused, match=r"n1\+2 is a process of the node n1"):
        roster_changes.drain(FOUR, ["n1+2"], {})


def test_the_members_of_a_node_follow_its_setting() -> None:
    assert with_process_count(THREE, 1, 3) == with_process_count(THREE, 1, 4) == THREE
    lowered = with_process_count(THREE, 1, 1)
    assert leaving(lowered) == ["n1+2", "n1+3"]
    assert with_process_count(lowered, 1, 1) == lowered
    raised = with_process_count(without(lowered, "n1+3"), 1, 3)
    assert (leaving(raised), raised.tombstones[0].may_rejoin) == ([], True)


def test_the_setting_cancels_no_drain_of_the_node_and_lifts_no_fence() -> None:
    drained = roster_changes.drain(FOUR, ["n1"], {})
    assert with_process_count(drained, 1, 3) == drained
    fenced = without(THREE, "n1+3", LeaveReason.LOST)
    assert with_process_count(fenced, 1, 3) == fenced

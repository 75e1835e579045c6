"""Admission, drains and replicas as changes of a roster."""

from dataclasses import replace

import pytest

from cluster.membership.roster_changes import (
    MEMBERS_MAX,
    ChangeRefused,
    UnknownMember,
    admit,
    drain,
    remove,
    set_profile,
    set_replicas,
    undrain,
)
from cluster.roster import NODE_ID_MAX, LeaveReason, Profile, State
from tests.rosters import roster_of

N4 = Profile("n4", store="first")


def test_admission_is_idempotent() -> None:
    roster = admit(roster_of(3, 1), N4, ())
    assert roster.members[4].state is State.JOINING
    assert admit(roster, N4, [4]) == roster


def test_blank_node_with_the_name_of_a_member_keeps_its_id() -> None:
    roster = admit(roster_of(3, 1), Profile("n2", "elsewhere:1", store="new"), [1, 3])
    assert list(roster.members) == [1, 2, 3]
    assert roster.members[2].profile.address == "elsewhere:1"


def test_second_node_of_a_running_members_name_is_refused() -> None:
    with pytest.raises(ChangeRefused, match="another node of the name 'n2' is running"):
        admit(roster_of(3, 1), Profile("n2", store="new"), [1, 2, 3])


def test_two_new_nodes_of_one_name_never_share_an_id() -> None:
    roster = admit(admit(roster_of(3, 1), N4, ()), replace(N4, store="second"), ())
    assert list(roster.members) == [1, 2, 3, 5]


def test_admission_has_limits() -> None:
    with pytest.raises(ChangeRefused, match="which is the limit"):
        admit(roster_of(MEMBERS_MAX, 1), Profile("more"), ())
    with pytest.raises(ChangeRefused, match="ids are used up"):
        admit(replace(roster_of(3, 1), next_id=NODE_ID_MAX + 1), N4, ())


def test_member_can_take_any_name_but_that_of_another() -> None:
    assert set_profile(roster_of(3, 1), 2, Profile("b")).members[2].name == "b"
    with pytest.raises(ChangeRefused, match="this node stays 'n2'"):
        set_profile(roster_of(3, 1), 2, Profile("n3"))


def test_drain_takes_all_names_or_none() -> None:
    assert drain(roster_of(5, 1), ["n1", "n2"], {}).ids(State.LEAVING) == [1, 2]
    with pytest.raises(
        ChangeRefused, match="add a node first, or lower the replicas with `warren replicas 2`"
    ):
        drain(roster_of(5, 1), ["n1", "n2", "n3"], {})
    with pytest.raises(UnknownMember, match="no node 'n9'"):
        drain(roster_of(5, 1), ["n1", "n9"], {})


def test_drains_count_each_other() -> None:
    with pytest.raises(ChangeRefused):
        drain(drain(roster_of(4, 1), ["n1"], {}), ["n2"], {})


def test_last_node_cannot_be_drained() -> None:
    with pytest.raises(ChangeRefused, match=r"add a node first$"):
        drain(roster_of(1, 1, replicas=1), ["n1"], {})


def test_drain_is_refused_while_the_others_could_not_take_over() -> None:
    with pytest.raises(ChangeRefused, match=r"\(n2 is low on disk space\)"):
        drain(roster_of(4, 1), ["n1"], {2: "is low on disk space"})
    with pytest.raises(ChangeRefused, match=r"\(n4 is still joining\)"):
        drain(admit(roster_of(3, 1), N4, ()), ["n1"], {})
    assert drain(roster_of(4, 1), ["n1"], {1: "is down"}).ids(State.LEAVING) == [1]


def test_joining_node_can_always_be_drained() -> None:
    assert drain(admit(roster_of(1, 1), N4, ()), ["n4"], {}).ids(State.LEAVING) == [2]


def test_drain_can_be_repeated_and_cancelled() -> None:
    draining = drain(roster_of(4, 1), ["n1"], {})
    assert drain(replace(draining, revision=9), ["n1"], {2: "is down"}) == replace(draining, revision=9)
    assert undrain(draining, "n1").ids(State.ACTIVE) == [1, 2, 3, 4]


def test_drained_node_stays_out_until_it_is_undrained() -> None:
    removed = remove(admit(roster_of(3, 1), N4, ()), 4, LeaveReason.DRAINED)
    assert drain(removed, ["n4"], {}) == removed
    assert [each.tombstones[0].may_rejoin for each in (removed, undrain(removed, "n4"))] == [False, True]
    with pytest.raises(UnknownMember):
        undrain(removed, "n9")


@pytest.mark.parametrize("replicas", [0, 8])
def test_replicas_have_limits(replicas: int) -> None:
    with pytest.raises(ChangeRefused, match="must be 1 to 7"):
        set_replicas(roster_of(3, 1), replicas)

"""A follower commits by itself what is durable on it and on the leader, if the two are a majority."""

import pytest

from cluster.raft.membership import Operation
from cluster.raft.rpc import Heartbeat, HeartbeatReply
from tests.cluster.raft.staging import exchange, proposed


@pytest.mark.parametrize("order", [(1, 2), (2, 1)])
def test_follower_commits_when_both_copies_are_durable(order: tuple[int, int]) -> None:
    group = proposed()
    for node in order:
        assert group[2].raft.commit == 1
        group.persist(node)
        exchange(group)
    assert (group[1].raft.commit, group[2].data) == (1, [b"x"])


def test_offer_replaces_the_notice_of_the_commit() -> None:
    group = proposed()
    group.persist(1)
    exchange(group)
    group.heal()
    group.persist(2, 3)
    group.deliver()
    group.pump()
    assert (group[1].data, group.wire) == ([b"x"], [])


def test_no_offer_if_the_commit_index_can_ride_on_the_next_append() -> None:
    group = proposed()
    group[1].raft.has_next_batch = True
    group.persist(1)
    group.pump()
    assert group.wire == []
    group.heal()
    group.settle()
    assert group[2].data == [b"x"]


@pytest.mark.parametrize(("voters", "learners", "node"), [(4, (), 2), (3, (4,), 4)])
def test_no_offer_without_a_majority(voters: int, learners: tuple[int, ...], node: int) -> None:
    group = proposed(voters, learners)
    group.settle()
    assert group[node].raft.commit == 1


def test_no_offer_during_a_change_of_members() -> None:
    group = proposed()
    assert group[1].change((Operation.ADD_VOTER, 4))
    group.settle()
    assert group[2].raft.commit == 1


def test_read_at_the_leader_waits_for_what_a_follower_has_committed() -> None:
    """A client of the follower may have its confirm already."""
    group = proposed()
    group.settle()
    assert group[2].raft.commit == 2
    group.is_cut = lambda message: not isinstance(message, Heartbeat | HeartbeatReply)
    assert group[1].raft.read_index(7)
    group.settle()
    assert group[1].reads == []
    group.heal()
    group.tick()
    assert [(read.token, read.index) for read in group[1].reads] == [(7, 2)]

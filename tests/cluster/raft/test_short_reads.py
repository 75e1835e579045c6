"""How few messages a read takes, and when it must take more (cluster/raft/read_index.py)."""

import pytest

from cluster.raft.read_index import are_majority
from cluster.raft.ready import ReadState
from cluster.raft.rpc import AppendReply, Heartbeat, HeartbeatReply, RaftMessage, ReadIndex, ReadIndexReply
from cluster.types import Configuration
from tests.cluster.raft.network import Network
from tests.cluster.raft.staging import proposed


def messages_of_read(group: Network, node: int) -> list[type]:
    sent: list[RaftMessage] = []
    group.watch = sent.extend
    group[node].reads.clear()
    assert group[node].raft.read_index(7)
    group.settle()
    assert [read.token for read in group[node].reads] == [7]
    return [type(message) for message in sent]


def test_follower_that_makes_a_majority_reads_in_one_exchange() -> None:
    group = Network(3)
    group.elect(1)
    assert messages_of_read(group, 2) == [ReadIndex, ReadIndexReply]


@pytest.mark.parametrize(("voters", "learners"), [(3, [4]), (4, []), (5, [])])
def test_other_members_need_a_round(voters: int, learners: list[int]) -> None:
    group = Network(voters, learners)
    group.elect(1)
    assert Heartbeat in messages_of_read(group, 4)


def test_in_a_joint_configuration_the_two_must_be_both_majorities() -> None:
    joint = Configuration((1, 2, 4), (), (1, 2, 3))
    assert [are_majority(joint, 1, node) for node in (2, 3, 4)] == [True, False, False]


def test_question_of_an_older_release_gets_a_round() -> None:
    group = Network(3)
    group.elect(1).raft.step(ReadIndex(2, 1, 1, 7))
    group.pump()
    assert {type(message) for message in group.wire} == {Heartbeat}
    group.settle()
    assert group[2].reads == [ReadState(7, 1)]


def test_member_that_has_forgotten_a_term_gets_no_answer_from_the_deposed_leader() -> None:
    group = Network(3)
    group.elect(1)
    group.isolate(1)
    for node in (3, 2):
        group[node].raft.peer_lost(1)
    group.settle()
    assert len(group.leaders) == 2
    group[3].lose_disk()
    group[3].boot()
    group.isolate(2)
    group[3].raft.step(Heartbeat(1, 3, 1, 0))
    assert group[3].raft.read_index(7)
    group.settle()
    assert group[1].raft.is_leader and group[3].reads == []


def test_read_of_a_follower_waits_for_what_the_other_one_has_committed() -> None:
    group = proposed()
    group.persist(1, 2)
    group.settle()
    assert (group[1].raft.commit, group[2].raft.commit) == (1, 2)
    assert group[3].raft.read_index(7)
    group.settle()
    assert group[3].reads == []
    group[1].raft.step(AppendReply(2, 1, 1, 2))
    group.settle()
    assert group[3].reads == [ReadState(7, 2)]


def test_new_leader_answers_no_follower_before_its_first_commit() -> None:
    group = Network(3)
    group.is_cut = lambda message: isinstance(message, AppendReply)
    group.elect(1)
    assert group[2].raft.read_index(7)
    group.settle()
    assert group[2].reads == []


def test_leader_asks_only_the_quickest_until_its_next_heartbeats() -> None:
    group = Network(3)
    group.elect(1)
    assert messages_of_read(group, 1).count(Heartbeat) == 2
    assert messages_of_read(group, 1) == [Heartbeat, HeartbeatReply]
    group.isolate(2)
    assert group[1].raft.read_index(8)
    group.settle()
    assert [read.token for read in group[1].reads] == [7]
    group.tick()
    assert [read.token for read in group[1].reads] == [7, 8]
    assert messages_of_read(group, 1) == [Heartbeat, HeartbeatReply]

"""Recovering members: what a replica may do that has perhaps forgotten what it acknowledged
(cluster/raft/recovering.py).
"""

from cluster.raft.ready import Role
from cluster.raft.rpc import AppendReply, HeartbeatReply, VoteReply
from tests.cluster.raft.network import ELECTION_TICKS, Network


def _lose_disk(group: Network, node: int) -> None:
    """The process ends, the disk is replaced by an empty one, and a new process begins."""
    group[node].lose_disk()
    for member in group.members.values():
        member.raft.peer_lost(node)
    group[node].boot()


def test_recovering_member_gives_no_vote_until_it_is_whole() -> None:
    """Member 3 forgot an entry that it acknowledged. Its vote could make member 2 the leader, without it."""
    group = Network(3)
    group.elect(1)
    group.isolate(2)
    group[1].propose(b"confirmed")
    group.settle()
    assert group[1].data == [b"confirmed"]
    _lose_disk(group, 3)
    group.isolate(1)
    group.tick(50)
    assert not {2, 3}.intersection(group.leaders)
    group.heal()
    group.tick(50)
    (leader,) = group.leaders
    group[leader].propose(group[3].greeting)
    group.tick(5)
    assert group[2].data[:1] == group[3].data[:1] == [b"confirmed"]
    assert not group[3].recovering


def test_recovering_member_is_not_counted_by_a_leader_that_was_voted_out() -> None:
    """Member 1 still leads an old term. Member 3 forgot the newer term, and must not help member 1 to commit."""
    group = Network(3)
    group.elect(1)
    group.isolate(1)
    group.tick(ELECTION_TICKS, 3)
    group.elect(2)
    group[2].propose(b"confirmed")
    group.settle()
    _lose_disk(group, 3)
    group.isolate(2)
    group[1].propose(b"void")
    group.tick(3, 1)
    assert group[1].raft.is_leader and group[3].raft.leader == 1
    assert group[1].data == group[3].data == []
    group.heal()
    group.tick(50)
    assert group[1].data[:1] == group[3].data[:1] == [b"confirmed"]


def test_answers_of_a_recovering_member_say_so() -> None:
    """Replies to appends carry the doubt, and replies to heartbeats confirm no round of reads."""
    group = Network(3)
    group.elect(1)
    _lose_disk(group, 3)
    said = []
    group.watch = lambda messages: said.extend(message for message in messages if message.source == 3)
    group[1].raft.read_index(7)
    group[1].propose(b"x")
    group.tick(5)
    appends = [message for message in said if isinstance(message, AppendReply)]
    beats = [message for message in said if isinstance(message, HeartbeatReply)]
    assert appends and all(message.recovering for message in appends)
    assert beats and not any(message.token for message in beats)
    assert not any(message.granted for message in said if isinstance(message, VoteReply))


def test_recovering_member_does_not_campaign_or_take_over() -> None:
    """It holds too little to lead, even when the leader requests it or no other member is there."""
    group = Network(3)
    group.elect(1)
    _lose_disk(group, 3)
    group.tick(5)
    assert not group[1].raft.transfer_leader(3)
    group[3].raft.campaign()
    assert group[3].raft.role is Role.FOLLOWER


def test_doubt_outlives_a_restart_and_a_lost_disk_twice() -> None:
    """The doubt is stored, and a leader notices that what it counted on in this very term is gone again."""
    group = Network(3)
    group.elect(1)
    group[1].propose(b"a", b"b", b"c")
    for _ in range(2):
        _lose_disk(group, 3)
        group.tick(3)
        assert group[3].data == [b"a", b"b", b"c"]
    group[3].restart()
    assert group[3].raft.recovering
    group[1].propose(group[3].greeting)
    group.tick(5)
    assert not group[3].recovering and not group[1].raft.progress[3].recovering


def test_what_was_acknowledged_while_recovering_counts_once_the_recovery_has_ended() -> None:
    """The leader has nothing more to send, and member 2 is gone: the end of the doubt alone must commit the entry."""
    group = Network(3)
    group.elect(1)
    _lose_disk(group, 3)
    group[3].is_applying = False
    group[1].propose(group[3].greeting)
    group.tick(5)
    group.isolate(2)
    index = group[1].propose(b"x")
    group.tick(2, 1, 3)
    assert group[1].raft.commit < index
    group[3].is_applying = True
    group[3].apply()
    group.settle()
    assert group[1].raft.commit == index


def test_lazy_member_that_recovers_learns_the_last_commit() -> None:
    """No client waits at it, no later entry brings the commit index, and it trusts none from a heartbeat."""
    group = Network(3)
    group.elect(1)
    _lose_disk(group, 3)
    group[3].raft.is_lazy = True
    group.tick(5)
    group[1].propose(group[3].greeting)
    group.settle()
    group.tick(5)
    assert not group[3].recovering and not group[1].raft.progress[3].recovering

"""A group goes on without its majority from a forced configuration."""

from cluster.raft import forced
from cluster.raft.membership import Operation
from cluster.recovery.survey import describe
from cluster.types import Configuration
from tests.cluster.raft.network import ELECTION_TICKS, Network


def force(group: Network, source: int, *others: int) -> None:
    survivors = (source, *others)
    for node in group.members.keys() - survivors:
        group[node].crash()
    group.heal()
    group.forget_wire()
    for node in survivors:
        forced.pause(group[node].raft)
    forced.force(group[source].raft, max(group[node].raft.term for node in survivors) + 1, survivors)


def test_last_member_commits_its_whole_log_and_leads() -> None:
    group = Network(3)
    group.elect(1).propose(b"committed")
    group.settle()
    group.isolate(1)
    group[1].propose(b"in doubt")
    force(group, 1)
    group.tick(forced.CAMPAIGN_DELAY_TICKS + 1)
    group[1].propose(b"new")
    group.settle()
    assert group[1].data == [b"committed", b"in doubt", b"new"]


def test_restart_before_the_write_changes_nothing_and_after_it_undoes_nothing() -> None:
    group = Network(3)
    group.elect(2)
    before = describe(group[1].raft, 1, 0)
    force(group, 1)
    group[1].pump()
    group[1].restart(kept=0)
    assert describe(group[1].raft, 1, 0).configurations == before.configurations
    force(group, 1)
    group[1].pump()
    group[1].restart(kept=1)
    assert describe(group[1].raft, 1, 0).configurations == (Configuration((1,)),)
    group.tick(2 * ELECTION_TICKS)
    assert group.leaders == [1]


def test_learner_replaces_a_joint_configuration_and_an_empty_member_replays_it() -> None:
    group = Network(3, learners=[4], others=[5])
    group.elect(1).change((Operation.REMOVE, 2), (Operation.REMOVE, 3))
    group.is_cut = lambda _: bool(group[4].raft.configuration.outgoing)
    group.settle()
    assert group[4].raft.configuration.outgoing
    force(group, 4, 5)
    group.tick(ELECTION_TICKS)
    assert group.leaders == [4]
    assert group[5].raft.configuration == group[4].raft.configuration == Configuration((4,), (5,))
    assert group[5].state == group[4].state


def test_survivor_gives_up_the_tail_of_an_older_term() -> None:
    group = Network(5)
    group.elect(1)
    group.isolate(1)
    group[1].propose(b"stale", b"stale", b"stale")
    for node in (2, 3, 4, 5):
        group[node].raft.peer_lost(1)
    source = group.elect(2).id
    group[source].propose(b"kept")
    group.settle()
    force(group, source, 1)
    group.tick(ELECTION_TICKS)
    assert group[1].data == group[source].data == [b"kept"]


def test_a_pause_stops_a_group_and_ends_by_itself() -> None:
    group = Network(3)
    group.elect(1)
    for member in group.members.values():
        forced.pause(member.raft)
    group.tick((forced.PAUSE_ELECTION_TIMEOUTS - 1) * ELECTION_TICKS)
    assert group.leaders == []
    group[2].raft.reset_election_timer()
    group.tick(3 * ELECTION_TICKS, 2)
    assert group.leaders == [2]


def test_survey_sees_a_change_that_is_only_in_the_log() -> None:
    group = Network(3)
    leader = group.elect(1)
    group.isolate(1)
    leader.change((Operation.REMOVE, 3))
    group.settle()
    replica = describe(leader.raft, 1, 0)
    assert [each.voters for each in replica.configurations] == [(1, 2, 3), (1, 2)]
    assert (replica.commit, replica.end) == (1, (1, 2))

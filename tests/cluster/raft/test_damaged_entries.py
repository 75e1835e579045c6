"""A leader that cannot read an entry makes way for another one."""

from cluster.raft import damaged_entries
from tests.cluster.raft.network import Network


def _after_step_down(size: int) -> Network:
    """Member 1 has stepped down, and was asked at once to campaign, as a preferred leader is."""
    group = Network(size)
    raft = group.elect(1).raft
    damaged_entries.step_down(raft)
    raft.campaign()
    group.settle()
    return group


def test_member_that_stands_aside_does_not_campaign() -> None:
    assert _after_step_down(3)[1].raft.is_idle


def test_member_that_stood_aside_leads_again_if_no_other_does() -> None:
    group = _after_step_down(1)
    assert group.leaders == []
    group.tick((damaged_entries.NO_CAMPAIGN_TIMEOUTS + 2) * group[1].raft.options.election_ticks)
    assert group.leaders == [1]


def test_member_that_stands_aside_takes_the_lead_if_it_is_offered() -> None:
    """A leader takes no proposals while it waits for an answer to its offer."""
    group = _after_step_down(3)
    for member in (2, 3):
        group[member].raft.become_follower(group[1].raft.term, 0)
    group.elect(2).raft.transfer_leader(1)
    group.settle()
    assert group.leaders == [1]

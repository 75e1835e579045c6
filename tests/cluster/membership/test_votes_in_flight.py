"""The planner and a group's leader do not see a promotion at the same moment."""

from dataclasses import replace

from cluster.membership.reconfiguration import Reconfiguration
from cluster.replication.envelope import Health
from cluster.roster import Placement, Roster
from tests.cluster.multiraft.hosts import GROUP, Cluster, with_leader, with_learners


def with_voters(roster: Roster, leader: int, *others: int) -> Roster:
    placements = list(roster.placements)
    placements[GROUP] = Placement(tuple(sorted((leader, *others))), leader)
    return replace(roster, placements=tuple(placements))


def test_a_plan_that_lacks_a_granted_vote_demotes_nobody() -> None:
    cluster, leader = with_leader()
    host = cluster.hosts[leader]
    group, transfers = host.groups[GROUP], host.balancer.transfers
    roster = with_voters(host.roster, leader, transfers.successors(group)[0])
    voters = group.configuration.voters
    Reconfiguration(leader, {GROUP: group}, host.health.detector, transfers).tick(roster, host.clock.now_ms)
    cluster.world.wake(cluster.world.nodes[leader])
    cluster.world.run(until_ms=cluster.world.now_ms + 200)
    assert group.configuration.voters == voters


def test_a_planner_whose_replicas_may_be_behind_withdraws_no_planned_vote() -> None:
    """The node that was to get the vote is down. With its leases, the planner knows that it never got it."""
    cluster = with_learners(Cluster(seed=1, nodes=4))
    cluster.world.run(until_ms=cluster.world.now_ms + 3_000)
    configuration = cluster.hosts[1].groups[GROUP].configuration
    (planned,), (first, second, _) = configuration.learners, configuration.voters
    cluster.world.crash(planned)
    cluster.world.run(until_ms=cluster.world.now_ms + 5_000)
    host = cluster.hosts[first]
    roster, kept = with_voters(host.roster, first, second, planned), []
    for health in (Health.LEASED, Health(0)):
        host.health.detector.health = health
        kept.append(
            planned
            in host.membership.lifecycle.next_roster(roster, host.clock.now_ms).placements[GROUP].voters
        )
    assert kept == [False, True]

"""The guards of a leadership transfer hold for a node that stops, too."""

from dataclasses import replace

import pytest

from cluster.membership.leader_balancer import PEER_STABLE_MS, TRANSFER_BACKOFF_MS
from cluster.multiraft.group_runner import RESEND_MS
from cluster.raft.membership import MembershipChange, Operation
from cluster.replication.envelope import Health
from tests.cluster.multiraft.hosts import GROUP, with_leader


def test_transfer_waits_for_a_membership_change() -> None:
    cluster, leader = with_leader()
    host = cluster.hosts[leader]
    group = host.groups[GROUP]
    group.raft.propose_membership(MembershipChange(((Operation.REMOVE, group.configuration.learners[0]),)))
    assert host.balancer.transfer_leadership() and not group.raft.transferee
    group.touch()
    cluster.world.wake(cluster.world.nodes[leader])
    cluster.world.run(until_ms=cluster.world.now_ms + 200)
    assert host.balancer.transfer_leadership() and group.raft.transferee


def test_after_a_failed_transfer_a_successor_needs_its_leases() -> None:
    cluster, leader = with_leader()
    host = cluster.hosts[leader]
    group, transfers = host.groups[GROUP], host.balancer.transfers
    lagging, other = transfers.successors(group)
    report = host.peers[lagging].report
    assert report is not None
    host.health.detector.receive(lagging, report._replace(health=Health(0)), host.clock.now_ms)
    assert transfers.begin(group, lagging)
    group.raft.leadership.transferee = 0  # type: ignore[union-attr]  # as after an election timeout
    assert not transfers.begin(group, lagging)
    assert host.balancer.transfer_leadership() and group.raft.transferee == other


def test_a_failed_hand_back_is_not_tried_again_at_once() -> None:
    """Each attempt blocks the group for an election timeout."""
    cluster, leader = with_leader()
    host = cluster.hosts[leader]
    group, now_ms = host.groups[GROUP], host.clock.now_ms + PEER_STABLE_MS
    placements = list(host.roster.placements)
    placements[GROUP] = placements[GROUP]._replace(leader=host.balancer.transfers.successors(group)[0])
    roster, lead = replace(host.roster, placements=tuple(placements)), group.raft.leadership
    assert lead is not None
    attempts = []
    for later_ms in (0, TRANSFER_BACKOFF_MS - 1, TRANSFER_BACKOFF_MS):
        host.balancer.rebalance(roster, now_ms + later_ms)
        attempts.append(bool(lead.transferee))
        lead.transferee = 0  # as after an election timeout
    assert attempts == [True, False, True]


@pytest.mark.parametrize("failures", [1, 2])
def test_a_batch_that_a_failed_transfer_kept_out_is_proposed_before_it_is_overdue(failures: int) -> None:
    """With two, the second transfer begins while the batch is still queued."""
    cluster, leader = with_leader()
    world, group = cluster.world, cluster.hosts[leader].groups[GROUP]
    origin, successor = cluster.hosts[leader].balancer.transfers.successors(group)
    lead = group.raft.leadership
    assert lead is not None
    world.rules[leader, successor].cut = True  # it never hears that it may campaign
    begun_ms, number = world.now_ms, cluster.submit(origin, GROUP)
    for _ in range(failures):
        lead.transferee, lead.transfer_elapsed = successor, 0
        world.run(until_ms=world.now_ms + 20)
        lead.transferee = 0
        assert number not in cluster.done.get((origin, GROUP), [])
    world.run(until_ms=begun_ms + RESEND_MS // 2)
    assert number in cluster.done.get((origin, GROUP), [])

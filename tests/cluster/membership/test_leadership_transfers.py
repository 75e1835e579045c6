"""The guards of a leadership transfer hold for a node that stops, too."""

from cluster.raft.membership import MembershipChange, Operation
from cluster.replication.envelope import Health
from tests.cluster.test_host import Cluster

GROUP = 1


def with_leader() -> tuple[Cluster, int]:
    cluster = Cluster(seed=1, nodes=4)
    cluster.world.run(until_ms=cluster.world.now_ms + 3_000)
    return cluster, cluster.hosts[1].groups[GROUP].leader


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
    host.failure_detector.receive(lagging, report._replace(health=Health(0)), host.now_ms)
    assert transfers.begin(group, lagging)
    group.raft.leadership.transferee = 0  # type: ignore[union-attr]  # as after an election timeout
    assert not transfers.begin(group, lagging)
    assert host.balancer.transfer_leadership() and group.raft.transferee == other

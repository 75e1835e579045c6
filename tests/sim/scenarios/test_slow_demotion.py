"""A node that loses its replica keeps its clients, however slow it is at that moment."""

from functools import partial

from cluster.membership.roster_changes import set_replicas
from cluster.raft.state import CAUGHT_UP_LAG_MAX
from tests.sim.cluster import SimCluster
from tests.sim.limits import Limits
from tests.sim.scenarios.gateway import until
from tests.sim.steps import client_of, close_reason, declare, flags, publish, record_of, step, wait


class Demotion:
    """A shard is about to go from four replicas to three. The node that loses its vote has a consumer."""

    def __init__(self) -> None:
        self.cluster = cluster = SimCluster(1, 4, 1, Limits(election_ticks=40), replicas=4)
        until(cluster, cluster.is_placed)
        wait(cluster, 3_000)
        declare(cluster, client_of(cluster, 1), "q", durable=True)
        self.gid = gid = record_of(cluster).group
        self.clients = {node: client_of(cluster, node) for node in cluster.cores}
        for client in self.clients.values():
            client.amqp.consume(1, "q")
            step(cluster, client, 100)
        cluster.request(1, partial(set_replicas, replicas=3))
        until(cluster, lambda: len(cluster.roster.placements[gid].voters) == 3)
        (self.node,) = cluster.cores.keys() - set(cluster.roster.placements[gid].voters)
        (self.leader,) = [group for group in cluster.replicas(gid).values() if group.leads]
        assert self.leader.node != self.node

    def check(self) -> None:
        cluster, client = self.cluster, self.clients[self.node]
        until(cluster, lambda: self.node in cluster.gateways(self.gid))
        wait(cluster, 1_000)
        assert close_reason(client) == []
        assert publish(cluster, client, "q", 4) == [True] * 4
        assert flags(client) == [False]


def test_node_that_is_far_behind_is_not_removed_at_once() -> None:
    scene = Demotion()
    cluster, leader = scene.cluster, scene.leader
    cluster.world.cut(leader.node, scene.node)
    for _ in range(CAUGHT_UP_LAG_MAX + 1):
        leader.propose_version(leader.version)  # an entry that changes nothing
    wait(cluster, 1_000)
    cluster.world.heal()
    scene.check()


def test_node_that_reads_of_its_demotion_and_its_removal_in_one_turn() -> None:
    scene = Demotion()
    cluster, leader = scene.cluster, scene.leader
    for node in cluster.cores.keys() - {scene.node}:
        cluster.world.nodes[node].sync_ms = (50, 50)
    raft = leader.raft
    until(cluster, lambda: raft.is_reconfiguring and raft.progress[scene.node].match_index == raft.last_index)
    cluster.world.pause(scene.node)
    until(cluster, lambda: scene.node not in raft.progress)
    wait(cluster, 300)
    cluster.world.resume(scene.node)
    scene.check()

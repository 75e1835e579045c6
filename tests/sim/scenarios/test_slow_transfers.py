"""Planned changes of leadership on slow or paused nodes, with the election timeout of the product."""

from itertools import cycle

import pytest

from cluster.membership.availability import Readiness
from cluster.raft.membership import MembershipChange, Operation
from cluster.replication.group import Group
from cluster.timeouts import ELECTION_TIMEOUT_MS
from tests.node.parts import directory_of, groups_of, health_of, host_of, membership_of, replica_at
from tests.sim.cluster import SimCluster
from tests.sim.scenarios.clusters import formed
from tests.sim.scenarios.gateway import until
from tests.sim.steps import client_of, wait
from tests.sweeps import sweep


def leader_of(cluster: SimCluster, gid: int) -> Group | None:
    return next((group for group in cluster.replicas(gid).values() if group.leads), None)


def transfer(cluster: SimCluster, leader: Group, target: int) -> None:
    assert leader.raft.transfer_leader(target)
    leader.touch()
    cluster.world.wake(cluster.world.nodes[leader.node])


def test_wanted_leader_does_not_campaign_against_the_candidate_that_it_voted_for() -> None:
    cluster = formed(3, 1)
    old = leader_of(cluster, 1)
    assert old is not None and old.node == cluster.roster.placements[1].leader
    for sim in cluster.world.nodes.values():
        sim.sync_ms = (600, 600)
    term, target = old.term, old.node % 3 + 1
    transfer(cluster, old, target)
    until(cluster, lambda: old.term > term)
    while not old.leader:
        assert old.raft.role.name == "FOLLOWER"
        cluster.world.run(steps=1)
    assert (old.leader, old.term) == (target, term + 1)


def test_transfer_to_a_node_that_has_yet_to_apply_a_membership_change() -> None:
    """After a short pause, it reads the commit of the change and the request to campaign in one turn."""
    cluster = formed(4, 4)
    old = leader_of(cluster, 1)
    assert old is not None
    target = next(node for node in old.configuration.voters if node != old.node)
    (learner,) = cluster.gateways(1)
    membership_of(cluster.cores[old.node]).tick = lambda _: None  # it would take the change back
    index = old.raft.propose_membership(MembershipChange(((Operation.ADD_LEARNER, learner),)))
    old.touch()
    cluster.world.nodes[old.node].sync_ms = (50, 50)
    (third,) = set(old.configuration.voters) - {old.node, target}
    cluster.world.nodes[third].sync_ms = (50, 50)
    until(cluster, lambda: old.raft.progress[target].match_index == index)
    cluster.world.pause(target)
    until(cluster, lambda: old.applied == index)
    transfer(cluster, old, target)
    wait(cluster, 100)
    cluster.world.resume(target)
    wait(cluster, ELECTION_TIMEOUT_MS // 2)
    assert old.leader == target


def test_clients_stay_while_one_leadership_after_the_other_moves() -> None:
    """The voters lack some lease all the time, but none for long. A node without replicas keeps all of its leases."""
    cluster = formed(4, 20)
    for core in cluster.cores.values():
        host_of(core).balancer.rebalance = lambda *_: None
    idle = 4
    moving = list(cluster.cores[idle].relayed)
    clients = [client_of(cluster, node) for node in (1, 2, 3)]
    for node in (1, 2, 3):
        cluster.world.nodes[node].sync_ms = (200, 200)
    gids = cycle(moving)
    for _ in range(30):
        if (leader := leader_of(cluster, next(gids))) is not None and not leader.raft.transferee:
            transfer(cluster, leader, leader.node % 3 + 1)
        wait(cluster, 250)
        assert {health_of(core).availability.readiness for core in cluster.cores.values()} == {
            Readiness.SERVING
        }
    assert all(client.is_open for client in clients)


@pytest.mark.parametrize("moment", sweep(["planned", "formed", "voted"], sample=["planned", "voted"]))
def test_added_shard_elects_although_all_its_founders_crash_first(moment: str) -> None:
    cluster = SimCluster(1, nodes=4, shards=1)

    def replicas() -> list[Group]:
        return [replica_at(core, 2) for core in cluster.cores.values() if 2 in groups_of(core)]

    has_come = {
        "planned": lambda: cluster.roster.added_shards,
        "formed": lambda: len(replicas()) == 3,
        "voted": lambda: any(group.term for group in replicas()),
    }
    until(cluster, has_come[moment])
    assert not any(group.leads for group in replicas())
    founders = cluster.roster.added_shards[0]
    for node in founders:
        cluster.world.crash(node, kept=0)
    for node in founders:
        cluster.world.start(node)
    until(cluster, lambda: cluster.roster.added_shards and cluster.is_placed())
    streams = [directory_of(core)[2].pipeline for core in cluster.cores.values()]
    until(cluster, lambda: all(stream.applied for stream in streams))
    assert leader_of(cluster, 2) is not None

"""Nodes join and leave a cluster that has clients, with the product's own times."""

from dataclasses import replace
from functools import partial

import pytest

from cluster.membership import manager
from cluster.membership.roster_changes import set_profile, set_replicas
from cluster.raft.membership import is_voter
from cluster.replication.envelope import Expect
from cluster.replication.turn import GroupOutput
from cluster.roster import Profile, State
from tests.node.parts import groups_of, handles_of, host_of, membership_of
from tests.sim.cluster import SimCluster
from tests.sim.faults.scripted import cut
from tests.sim.limits import Limits
from tests.sim.scenarios.members import drain, settle
from tests.sim.steps import client_of, declare, publish, started, wait
from tests.sweeps import sweep


def test_messages_outlast_the_only_founder():
    cluster = started(nodes=1)
    client = client_of(cluster, 1)
    declare(cluster, client, "q", durable=True)
    assert publish(cluster, client, "q", 3) == [True] * 3
    for name in "abc":
        cluster.join(name)
    settle(cluster, "n1", *"abc")
    assert client.is_open
    drain(cluster, 2, "n1")
    settle(cluster, *"abc")
    wait(cluster, 1_000)
    assert sorted(cluster.world.nodes) == [2, 3, 4]
    assert publish(cluster, client_of(cluster, 4), "q") == [True]
    record = cluster.cores[4].metadata.topology.queue("/", "q")
    assert cluster.cores[4].queues[record.group].counts(record.uid)[0] == 4


def test_profile_is_registered_although_the_stored_roster_has_it_already():
    cluster = started()
    cluster.crash(1)
    cluster.request(2, partial(set_profile, node=1, profile=Profile("n1", zone="earlier")))
    wait(cluster, 2_000)
    cut(cluster, (1, 2), (1, 3))
    cluster.world.start(1)
    wait(cluster, 200)
    assert cluster.roster.members[1].profile.zone == "earlier"
    cluster.world.heal()
    wait(cluster, 2_000)
    assert cluster.roster.members[1].profile == Profile("n1")


@pytest.mark.parametrize("seed", sweep(range(1, 7), sample=[1, 2]))
def test_contrary_requests_do_not_undo_each_other_again_and_again(seed):
    cluster = SimCluster(seed, shards=1)
    wait(cluster, 1_500)
    for node in cluster.cores:
        cluster.request(node, partial(set_replicas, replicas=3 + node))
    wait(cluster, 1_000)
    assert cluster.roster.revision == 3


def test_damaged_entry_comes_from_members_that_have_joined_after_it():
    cluster = started(nodes=1, shards=1)
    for name in "abc":
        cluster.join(name)
    settle(cluster, "n1", *"abc")
    drain(cluster, 2, "n1")
    settle(cluster, *"abc")
    cluster.crash(2)
    cluster.world.nodes[2].disk.damage(1, 1)
    cluster.world.start(2)
    wait(cluster, 2_000)
    assert not cluster.world.nodes[2].disk.has_damage


@pytest.mark.parametrize("seed", sweep([4, 6], sample=[4]))
def test_all_groups_elect_leaders_after_a_power_cut_at_the_moment_of_a_removal(seed, monkeypatch):
    monkeypatch.setattr(manager, "CONTROL_LOOP_TICKS", 1)
    cluster = SimCluster(seed, shards=2)
    world = cluster.world
    wait(cluster, 1_500)
    for name in "abc":
        cluster.join(name)
    settle(cluster, "n1", "n2", "n3", *"abc")
    drain(cluster, 4, "n1", "n2", "n3")
    while len(cluster.roster.members) > 3:
        world.run(steps=1)
    for node in list(world.nodes):
        world.crash(node, kept=0)
    for node in cluster.roster.members:
        world.start(node)
    wait(cluster, 2_500)
    assert all(group.raft.leader for group in groups_of(cluster.cores[4]).values())


def test_node_that_was_replaced_behind_a_partition_stops_when_it_is_rejected():
    cluster = SimCluster(1, 4, limits=Limits(dead_node_ms=1_000))
    wait(cluster, 1_500)
    cut(cluster, (1, 2), (1, 3), (1, 4))
    settle(cluster, "n2", "n3", "n4")
    assert membership_of(cluster.cores[1]).member is not None
    cluster.world.heal()
    cluster.world.break_link(1, 2)
    wait(cluster, 500)
    assert sorted(cluster.world.nodes) == [2, 3, 4]


def test_expect_that_comes_before_the_first_raft_message_is_not_forgotten():
    """So it comes to a node that has just joined. Its first command would wait a second for the resend."""
    cluster = started()
    host = host_of(cluster.cores[2])
    group = host.groups[0]
    leader = 1 if group.raft.leader == 3 else 3
    group.receive_expect(leader, Expect(0, group.raft.term + 1, 0, 0), host.clock.now_ms, GroupOutput())
    group.collect(1, host.clock.now_ms, GroupOutput())
    assert group.raft.leader != leader == group.pipeline.leader


def test_removal_of_a_dead_node_does_not_give_up_the_next_in_the_same_roster():
    """Two of five are down: too many. One of four is not, but only once the first has gone."""
    cluster = SimCluster(1, 5, 1, Limits(dead_node_ms=1_000))
    wait(cluster, 8_000)
    cluster.crash(1)
    while cluster.roster.members[1].state is State.ACTIVE or any(
        is_voter(group.configuration, 1) for group in handles_of(cluster.cores[2]).values()
    ):
        wait(cluster, 10)
    cluster.crash(2)
    for node in (3, 4, 5):
        membership_of(cluster.cores[node]).lifecycle.dead_node_ms = 1
    while 1 in cluster.roster.members:
        cluster.world.run(steps=1)
    assert cluster.roster.members[2].state is State.ACTIVE
    settle(cluster, "n3", "n4", "n5")


@pytest.mark.parametrize("seed", sweep([1, 2, 3], sample=[1]))
def test_leader_that_outstays_all_other_voters_takes_the_place_of_the_new_one_in_its_zone(seed):
    """As a fourth voter, it would let the loss of that zone stop the group."""
    cluster = SimCluster(seed, shards=1)
    wait(cluster, 1_500)
    for node, zone in zip((1, 2, 3), "xyz", strict=True):
        cluster.register(node, replace(cluster.profiles[node], zone=zone))
        cluster.join(zone, zone=zone)
    settle(cluster, "n1", "n2", "n3", *"xyz")
    zones = {node: member.profile.zone for node, member in cluster.roster.members.items()}
    seen = set()

    def watch() -> None:
        for core in cluster.cores.values():
            seen.update(group.raft.configuration.voters for gid, group in groups_of(core).items() if gid)

    cluster.world.on_step.append(watch)
    drain(cluster, 4, "n1", "n2", "n3")
    settle(cluster, *"xyz")
    assert {"".join(sorted(map(zones.get, voters))) for voters in seen if voters} == {"xyz"}

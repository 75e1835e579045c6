"""Rare moments of replicas that come and go, with the product's own times."""

import pytest

from node.broker.effects import Overflowed, Reply
from node.broker.queues import commands
from tests.broker.queues.driver import enqueue
from tests.node.parts import groups_of, host_of, replica_at, replica_set_of, roster_at
from tests.relay.samples import record
from tests.sim.cluster import SimCluster, divert_effects
from tests.sim.scenarios.gateway import Scene, until
from tests.sim.steps import FULL, client_of, flags, publish, step, wait


def test_replica_takes_over_unnoticed_after_a_snapshot() -> None:
    scene = Scene()
    cluster, client = scene.cluster, scene.client
    assert publish(cluster, client, "q", 3) == [True] * 3
    scene.consume(client)
    scene.compact()
    scene.set_replicas(4)
    sent = 3
    while not scene.has_replaced_gateway():
        assert sent < 1_000
        client.amqp.publish(1, "", "q", b"x")
        step(cluster, client, 10)
        sent += 1
    wait(cluster, 300)
    assert cluster.replicas(scene.gid)[scene.node].installs == 1
    assert client.is_open and not client.amqp.unconfirmed(1)
    assert flags(client) == [False] * sent


def test_channel_leaves_no_gap_when_an_epoch_ends_between_two_reads() -> None:
    scene = Scene()
    cluster, client, core = scene.cluster, scene.client, scene.cluster.cores[scene.node]
    assert publish(cluster, client, "q") == [True]
    client.amqp.publish(1, "", "q", b"ends with the epoch")
    core.frontend.receive(client.conn, client.amqp.data_to_send())
    host_of(core).gateways.reset([scene.gid])
    client.amqp.publish(1, "", "q", b"must not overtake it")
    core.frontend.receive(client.conn, client.amqp.data_to_send())
    wait(cluster, 1_000)
    assert not client.is_open and len(client.amqp.unconfirmed(1)) == 2
    assert cluster.cores[scene.leader].shards[scene.gid].counts(scene.uid)[0] == 1


@pytest.mark.parametrize("victim", ["new replica", "leader"])
def test_move_ends_although_a_node_restarts_in_it(victim: str) -> None:
    scene = Scene()
    cluster = scene.cluster
    assert publish(cluster, scene.client, "q", 3) == [True] * 3
    scene.compact()
    scene.set_replicas(4)
    until(cluster, lambda: cluster.world.nodes[scene.node].disk.durable[scene.gid].live)
    node = scene.leader if victim == "leader" else scene.node
    cluster.crash(node)
    cluster.world.start(node)
    until(cluster, lambda: scene.has_replaced_gateway() and cluster.is_placed())
    assert scene.client.is_open == (victim == "leader")
    client = client_of(cluster, scene.node)
    scene.consume(client)
    assert flags(client) == [False] * 3


def test_consumers_keep_their_messages_while_replicas_are_deleted_and_created_again() -> None:
    scene = Scene()
    cluster = scene.cluster
    clients = [client_of(cluster, node) for node in cluster.cores]
    for client in clients:
        scene.consume(client)
    for replicas in (4, 1, 4):
        for client in clients:
            client.amqp.publish(1, "", "q", b"x")
            client.flush()
        scene.set_replicas(replicas)
        until(cluster, lambda replicas=replicas: len(cluster.replicas(scene.gid)) == replicas)
        wait(cluster, 1_000)
    assert all(client.is_open and not client.amqp.unconfirmed(1) for client in clients)
    assert [flag for client in clients for flag in flags(client)] == [False] * 12


def test_added_shard_serves_although_a_founder_loses_its_disk_at_once() -> None:
    cluster = SimCluster(1, nodes=4, shards=1)
    until(cluster, lambda: any(roster_at(core).added_shards for core in cluster.cores.values()))
    founder = cluster.roster.added_shards[0][0]
    until(cluster, lambda: cluster.world.nodes[founder].disk.durable[2].last)
    cluster.crash(founder)
    cluster.resync(cluster.world.nodes[founder])
    cluster.world.start(founder)
    until(cluster, lambda: 2 in groups_of(cluster.cores[founder]))
    assert replica_at(cluster.cores[founder], 2).raft.recovering, "it may have voted"
    until(cluster, lambda: cluster.is_placed() and not replica_set_of(cluster.cores[founder]).is_recovering)


def test_next_leader_reports_an_overflow_that_asked_for_no_reply() -> None:
    """Both followers have restarted since, from a checkpoint."""
    scene = Scene(FULL)
    cluster, core, first = scene.cluster, scene.cluster.cores[scene.node], scene.leader
    core.submit(scene.gid, enqueue([scene.uid], 2, record(1) * 2, request_id=0))
    wait(cluster, 200)
    scene.compact()
    for node in cluster.replicas(scene.gid).keys() - {first}:
        cluster.crash(node)
        cluster.world.start(node)
        wait(cluster, 1_500)
    core.submit(scene.gid, commands.purge(0, scene.uid))
    wait(cluster, 200)
    cluster.retire(first)
    until(cluster, lambda: scene.leader)
    replies: list[object] = []
    divert_effects(core, scene.gid, replies)
    core.submit(scene.gid, enqueue([scene.uid], 1, record(1), request_id=7))
    wait(cluster, 1_000)
    assert replies == [Reply(7, Overflowed(()))]

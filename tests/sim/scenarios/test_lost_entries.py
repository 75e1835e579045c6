"""A committed entry is damaged on all nodes."""

import pytest

from cluster.membership.roster_changes import ChangeRefused
from cluster.repair.entry_repair import GIVE_UP_MS
from cluster.types import METADATA_GROUP
from node.broker.metadata.records import RECOVERED_VHOST
from node.protocols.amqp091.wire.methods import QueueDelete
from tests.management.advice import advice_of
from tests.management.simulated_status import status_of
from tests.node.parts import host_of
from tests.sim.cluster import SimCluster
from tests.sim.faults.rebuilds import rebuild
from tests.sim.faults.scripted import restart, restart_all, set_delay
from tests.sim.recovery import depths, plan_at, recover, shown_at
from tests.sim.scenarios.clusters import formed
from tests.sim.steps import client_of, consume, declare, publish, record_of, step, until, wait
from tests.sim.world import SimNode
from tests.sweeps import sweep


def publish_bodies(cluster: SimCluster, *bodies: bytes) -> None:
    client = client_of(cluster, 1)
    for body in bodies:
        client.amqp.publish(1, "", "q", body)
        step(cluster, client, 100)


def damage_everywhere(cluster: SimCluster, group: int, data: bytes) -> None:
    """All nodes restart, so all have to apply the entry again."""
    log = cluster.world.nodes[1].disk.durable[group].log
    index = min(index for index, entry in log.items() if data in entry.data)
    for sim in cluster.world.nodes.values():
        if index in sim.disk.durable[group].log:
            assert sim.disk.durable[group].snapshot.index < index
            sim.disk.damage(group, index)
    restart_all(cluster)
    wait(cluster, 3_000)


def alarm_at(cluster: SimCluster, node: int) -> str | None:
    alarms = status_of(cluster, node, {}).alarms()
    return next((each.text for each in alarms if each.name == "damaged_messages"), None)


def with_queue(nodes: int = 3) -> SimCluster:
    cluster = formed(nodes, shards=2)
    cluster.world.on_damage = lambda sim: pytest.fail(f"n{sim.id} gives up a replica")
    declare(cluster, client_of(cluster, 1), "q", durable=True)
    return cluster


@pytest.mark.parametrize("has_lagging_node", sweep([False, True], sample=[True]))
def test_shard_goes_on_without_only_the_messages_of_that_entry(*, has_lagging_node: bool) -> None:
    cluster = with_queue()
    publish_bodies(cluster, b"first")
    if has_lagging_node:
        cluster.crash(3)
        wait(cluster, 1_000)
    publish_bodies(cluster, b"second", b"third", b"fourth")
    shard = record_of(cluster).group
    damage_everywhere(cluster, shard, b"second")
    plan = shown_at(cluster, 2)
    assert [(each["group"], each["loss"]) for each in plan["groups"]] == [(shard, "damaged")]
    assert [queue["name"] for queue in plan["queues_at_risk"]] == ["q"]
    wait(cluster, GIVE_UP_MS)
    set_delay(cluster, 60)  # the others ask for the entry again before their snapshots have come
    with advice_of("damaged_messages", lambda: alarm_at(cluster, 1), lambda _: wait(cluster, 2_000)) as text:
        assert f"of group {shard} is corrupt" in text and "`warren recover` names the queues" in text
        recover(cluster, 2)
    set_delay(cluster, 1)
    until(
        cluster, lambda: all(len(each.configuration.voters) == 3 for each in cluster.replicas(shard).values())
    )
    assert not any(
        host_of(core).repair.pending or host_of(core).repair.lost for core in cluster.cores.values()
    )
    restart_all(cluster)
    publish_bodies(cluster, b"fifth")
    assert consume(cluster, 3, "q") == [b"first", b"third", b"fourth", b"fifth"]


def test_live_entry_that_only_one_node_has_applied_goes_with_its_queue() -> None:
    cluster = with_queue()
    publish_bodies(cluster, b"first", b"second", b"third")
    shard, nodes = record_of(cluster).group, cluster.world.nodes
    index = min(index for index, entry in nodes[1].disk.durable[shard].log.items() if b"first" in entry.data)

    def rebuild_replica(sim: SimNode) -> None:
        rebuild(cluster, sim.id, [shard])
        cluster.world.after(10, lambda: cluster.world.start(sim.id))

    cluster.world.on_damage = rebuild_replica
    for sim in nodes.values():
        sim.disk.damage(shard, index)
    for node in (2, 3):
        restart(cluster, node)
    wait(cluster, 10_000)
    text = alarm_at(cluster, 1) or ""
    assert "1 of queue 'q'" in text and text.endswith("by deleting their queues")
    client = client_of(cluster, 1)
    client.amqp.send(1, QueueDelete(queue="q"))
    step(cluster, client, 15_000)
    replicas = cluster.replicas(shard).values()
    assert [each.applied > index and not each.raft.recovering for each in replicas] == [True] * 3


def test_definitions_go_back_to_that_entry(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("cluster.replication.compactor.Compactor.check_idle", lambda *_: None)
    cluster = with_queue()
    publish_bodies(cluster, b"first")
    client = client_of(cluster, 1)
    for name in ("damaged", "later", "last"):
        declare(cluster, client, name, durable=True)
    assert publish(cluster, client, "later") == [True]
    uid = record_of(cluster, "later").uid
    damage_everywhere(cluster, METADATA_GROUP, b"damaged")
    assert shown_at(cluster, 1)["are_definitions_at_risk"]
    recover(cluster, 1)
    until(cluster, lambda: cluster.cores[1].metadata.topology.queue(RECOVERED_VHOST, f"queue-{uid}"))
    assert depths(cluster)[uid] == 1
    assert consume(cluster, 2, "q") == [b"first"]


def test_group_goes_on_from_a_learner_that_alone_has_applied_the_entry(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("cluster.replication.compactor.Compactor.check_idle", lambda *_: None)
    cluster = with_queue(nodes=6)
    declare(cluster, client_of(cluster, 1), "damaged", durable=True)
    nodes, voters = cluster.world.nodes, cluster.replicas(METADATA_GROUP)[1].configuration.voters
    assert len(voters) < len(nodes)
    log = nodes[1].disk.durable[METADATA_GROUP].log
    index = min(index for index, entry in log.items() if b"damaged" in entry.data)

    def rebuild_replica(sim: SimNode) -> None:
        rebuild(cluster, sim.id, [METADATA_GROUP])
        cluster.world.after(10, lambda: cluster.world.start(sim.id))

    cluster.world.on_damage = rebuild_replica
    for sim in nodes.values():
        sim.disk.damage(METADATA_GROUP, index)
    for node in voters:
        cluster.crash(node)
    for node in voters:
        cluster.world.start(node)
    wait(cluster, 10_000)
    assert "`warren recover` names the queues" in (alarm_at(cluster, voters[-1]) or "")
    recover(cluster, voters[-1])
    until(
        cluster, lambda: all(core.metadata.topology.queue("/", "damaged") for core in cluster.cores.values())
    )
    assert publish(cluster, client_of(cluster, 1), "damaged") == [True]


def test_nothing_is_given_up_while_a_node_that_is_away_may_have_the_entry() -> None:
    cluster = with_queue()
    publish_bodies(cluster, b"first", b"second", b"third")
    shard = record_of(cluster).group
    index = min(
        i for i, entry in cluster.world.nodes[1].disk.durable[shard].log.items() if b"first" in entry.data
    )
    for node in (1, 2, 3):
        cluster.crash(node)
    for node in (1, 2):
        cluster.world.nodes[node].disk.damage(shard, index)
        cluster.world.start(node)
    wait(cluster, 5_000)
    assert [each.is_beyond_repair for each in host_of(cluster.cores[1]).repair.overdue()] == [False]
    with pytest.raises(ChangeRefused, match="no answer from n3"):
        plan_at(cluster, 1)
    cluster.world.start(3)
    wait(cluster, 200)
    with pytest.raises(ChangeRefused, match="no group waits"):
        plan_at(cluster, 1)
    wait(cluster, 4_000)
    assert consume(cluster, 1, "q") == [b"first", b"second", b"third"]

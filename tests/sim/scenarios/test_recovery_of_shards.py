"""Recoveries of clusters in which the survivors have only some shards, and the metadata may have its majority."""

from functools import partial

from cluster.membership.roster_changes import set_replicas
from cluster.raft.rpc import AppendEntries
from cluster.replication.envelope import Envelope
from tests.amqp_client import Received
from tests.sim.cluster import SimClient, SimCluster
from tests.sim.recovery import depths, recover, shown_at
from tests.sim.scenarios.test_backups import run_until
from tests.sim.scenarios.test_cluster import step
from tests.sim.scenarios.test_partitions import client_of, declare, publish, wait
from tests.sim.scenarios.test_recovery import lose, restart
from tests.sim.world import SimNode


def placed(nodes: int, replicas: int) -> SimCluster:
    cluster = SimCluster(1, nodes, 2, replicas=replicas)
    wait(cluster, 3_000)
    run_until(cluster, cluster.is_placed)
    return cluster


def queue_at(cluster: SimCluster, node: int, name: str) -> tuple[int, int]:
    """Uid and shard of a new queue with three messages, in a shard that this node leads."""
    client = client_of(cluster, node)
    declare(cluster, client, name, durable=True)
    assert publish(cluster, client, name, 3) == [True] * 3
    record = cluster.cores[node].metadata.topology.queue("/", name)
    assert cluster.roster.placements[record.group].leader == node
    return record.uid, record.group


def received(cluster: SimCluster, client: SimClient, queue: str) -> list[bytes]:
    client.amqp.consume(1, queue, no_ack=True)
    step(cluster, client, 300)
    return [event.body for event in client.events if isinstance(event, Received)]


def names(nodes: tuple[int, ...]) -> list[str]:
    return [f"n{node}" for node in nodes]


def test_shard_that_has_lost_all_replicas_goes_on_empty_and_other_clients_notice_nothing() -> None:
    cluster = placed(6, replicas=2)
    uid, gid = queue_at(cluster, 1, "lost")
    lost = cluster.roster.placements[gid].voters
    first, second = [node for node in cluster.running() if node not in lost][:2]
    other = next(each for each in cluster.roster.placements[1:] if not set(each.voters) & set(lost))
    queue_at(cluster, other.leader, "kept")
    outsider = next(node for node in cluster.running() if node not in (*lost, *other.voters))
    bystander, holder = client_of(cluster, outsider), client_of(cluster, first)
    assert len(received(cluster, bystander, "kept")) == len(received(cluster, holder, "lost")) == 3
    assert publish(cluster, client_of(cluster, second), "lost", 2) == [True] * 2
    lose(cluster, *lost)
    wait(cluster, 2_000)

    plan = shown_at(cluster, first, *names(lost))
    assert {each["group"]: each["loss"] for each in plan["groups"]}[gid] == "all"
    assert not plan["are_definitions_at_risk"]
    assert plan["queues_at_risk"] == [{"vhost": "/", "name": "lost", "shard": gid, "loses_all": True}]
    assert recover(cluster, first, *names(lost))["queues_at_risk"] == plan["queues_at_risk"]
    assert depths(cluster)[uid] == 0
    assert publish(cluster, bystander, "kept") == [True]
    for node in cluster.running():
        client = client_of(cluster, node)
        client.amqp.publish(1, "", "lost", b"new")
        assert received(cluster, client, "lost") == [b"new"]
        client.drop()

    run_until(cluster, cluster.is_placed)
    for node in cluster.running():
        restart(cluster, node)
    wait(cluster, 3_000)
    assert publish(cluster, client_of(cluster, second), "lost") == [True]
    assert [group.version for group in cluster.replicas(gid).values()] == [
        cluster.cores[first].metadata.version
    ] * 2
    assert shown_at(cluster, second, *names(lost))["queues_at_risk"] == plan["queues_at_risk"]


def test_half_copied_replica_is_the_source_if_there_is_no_other() -> None:
    cluster = placed(5, replicas=1)
    uid, gid = queue_at(cluster, 1, "q")
    copied = cluster.cores[1].host.groups[gid].applied
    assert publish(cluster, client_of(cluster, 1), "q", 2) == [True] * 2

    def cut_short(_sim: SimNode, envelope: Envelope) -> None:
        for group, message in envelope.messages:
            if group == gid and isinstance(message, AppendEntries):
                message.entries = [entry for entry in message.entries if entry.index <= copied]

    cluster.world.on_send.append(cut_short)
    cluster.request(1, partial(set_replicas, replicas=2))
    wait(cluster, 2_000)
    lose(cluster, 1)
    cluster.world.on_send.remove(cut_short)
    (copier,) = [node for node, core in cluster.cores.items() if gid in core.host.groups]
    assert gid in cluster.cores[copier].relayed
    (planned,) = [each for each in shown_at(cluster, 3, "n1")["groups"] if each["group"] == gid]
    assert (planned["source"], planned["loss"]) == (f"n{copier}", "unknown")
    recover(cluster, 3, "n1")
    assert depths(cluster)[uid] == 3
    for node in cluster.running():
        assert publish(cluster, client_of(cluster, node), "q") == [True]


def test_restarted_shard_is_copied_only_to_the_nodes_that_should_have_it() -> None:
    cluster = placed(7, replicas=3)
    uid, gid = queue_at(cluster, 1, "q")
    *lost, source = cluster.roster.placements[gid].voters
    lose(cluster, *lost)
    having: set[int] = set()
    cluster.world.on_turn.append(
        lambda sim, _: having.update([sim.id] if gid in cluster.cores[sim.id].host.groups else [])
    )
    recover(cluster, source, *names(tuple(lost)))
    run_until(cluster, cluster.is_placed)
    assert having == {source, *cluster.roster.placements[gid].voters}
    assert [depths(cluster, node)[uid] for node in cluster.replicas(gid)] == [3] * 3

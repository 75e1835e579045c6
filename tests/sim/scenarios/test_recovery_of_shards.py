"""Recoveries of clusters in which the survivors have only some shards, and the metadata may have its majority."""

from dataclasses import replace
from functools import partial

from cluster.membership.roster_changes import set_replicas
from cluster.raft.rpc import AppendEntries, Heartbeat
from cluster.replication.envelope import Envelope
from cluster.roster import Placement, Roster
from node.broker.metadata.changes import declare_queue
from tests.amqp_client import Received
from tests.node.parts import groups_of, handles_of, replica_at
from tests.sim.cluster import SimClient, SimCluster
from tests.sim.faults.scripted import lose, restart
from tests.sim.recovery import depths, recover, shown_at
from tests.sim.scenarios.spread_shards import names, placed, queue_at
from tests.sim.steps import client_of, publish, run_until, step, wait
from tests.sim.world import SimNode


def received(cluster: SimCluster, client: SimClient, queue: str) -> list[bytes]:
    client.amqp.consume(1, queue, no_ack=True)
    step(cluster, client, 300)
    return [event.body for event in client.events if isinstance(event, Received)]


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
    copied = replica_at(cluster.cores[1], gid).applied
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
    (copier,) = [node for node, core in cluster.cores.items() if gid in groups_of(core)]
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
        lambda sim, _: having.update([sim.id] if gid in groups_of(cluster.cores[sim.id]) else [])
    )
    recover(cluster, source, *names(tuple(lost)))
    run_until(cluster, cluster.is_placed)
    assert having == {source, *cluster.roster.placements[gid].voters}
    assert [depths(cluster, node)[uid] for node in cluster.replicas(gid)] == [3] * 3


def test_shard_that_the_survivor_has_only_in_its_log_stays() -> None:
    """The log also has a queue of that shard. The survivor does not know that either entry is committed."""
    cluster = placed(3, replicas=3)
    survivor = replica_at(cluster.cores[1], 0).raft.leader % 3 + 1
    known, gid = replica_at(cluster.cores[survivor], 0).raft.commit, cluster.roster.shard_count + 1
    lost = tuple(node for node in cluster.running() if node != survivor)

    def hide_commits(_sim: SimNode, envelope: Envelope) -> None:
        for group, message in envelope.messages:
            if not group and message.target == survivor and isinstance(message, AppendEntries | Heartbeat):
                message.leader_commit = min(message.leader_commit, known)
                if isinstance(message, AppendEntries):
                    message.commit_offer = 0

    def add_shard(roster: Roster) -> Roster:
        placements = (*roster.placements, Placement((1, 2, 3), lost[0]))
        return replace(roster, placements=placements, added_shards=(*roster.added_shards, (1, 2, 3)))

    cluster.world.on_send.append(hide_commits)
    cluster.request(lost[0], add_shard)
    wait(cluster, 300)
    flags = {"durable": True, "exclusive": False, "auto_delete": False}
    cluster.cores[lost[0]].submit(0, declare_queue(0, "/", "q", group=gid, session=0, arguments={}, **flags))
    wait(cluster, 500)
    assert cluster.cores[lost[0]].metadata.topology.queue("/", "q").group == gid
    lose(cluster, *lost)
    cluster.world.on_send.remove(hide_commits)
    assert gid not in handles_of(cluster.cores[survivor])

    at_risk = recover(cluster, survivor, *names(lost))["queues_at_risk"]
    assert at_risk == [{"vhost": "/", "name": "q", "shard": gid, "loses_all": True}]
    client = client_of(cluster, survivor)
    assert publish(cluster, client, "q") == [True]
    assert received(cluster, client, "q") == [b"x"]

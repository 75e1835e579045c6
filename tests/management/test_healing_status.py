"""A node that copies a shard after a lost disk knows that the shard has a leader."""

from tests.management.lost_disk import lose_disk
from tests.management.watched import Watched
from tests.node.parts import replica_at, snapshot_senders_of
from tests.sim.steps import client_of, declare, record_of, step


def test_healing_node_names_the_leader_of_the_shard_that_it_copies() -> None:
    watched = Watched(3, step_ms=50)
    cluster = watched.cluster
    client = client_of(cluster, 1)
    declare(cluster, client, "q", durable=True)
    for _ in range(20):
        client.amqp.publish(1, "", "q", bytes(200_000))
        step(cluster, client, 100)
    for core in cluster.cores.values():
        snapshot_senders_of(core).limit.per_s = 20_000
    for _ in range(2):  # after that, only a snapshot has the messages
        for core in cluster.cores.values():
            replica_at(core, record_of(cluster).group).compactor.request()
        watched.run(500)
    lose_disk(watched, 3)
    watched.run(5_000)
    assert "healing" in watched.alarms(3)
    assert "no_leader" not in watched.seen_alarms
    healing, healthy = [watched.status(node).status().shards for node in (3, 1)]
    assert [each.leader for each in healing] == [each.leader for each in healthy]
    assert all(any(replica.role == "leader" for replica in each.replicas) for each in healing)

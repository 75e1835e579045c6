"""A cluster whose shards are on different nodes, with queues at chosen ones."""

from tests.sim.cluster import SimCluster
from tests.sim.steps import client_of, declare, publish, run_until, wait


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


def names(nodes: tuple[int, ...]) -> list[str]:
    return [f"n{node}" for node in nodes]

"""Entries in which a few messages outlive the others."""

from tests.sim.cluster import SimClient, SimCluster
from tests.sim.steps import client_of, declare, step, wait

SHARD = 1
SLOW = [b"%100d" % number for number in range(5)]
BUSY = [b"%1000d" % number for number in range(20)]
WHOLE_BYTES = len(SLOW) * sum(map(len, BUSY))


def fill(cluster: SimCluster, slow: str = "slow", arguments=None) -> SimClient:
    client = client_of(cluster, 1)
    declare(cluster, client, "slow", durable=True)
    declare(cluster, client, "busy", arguments, durable=True)
    for body in SLOW:
        for each in [*BUSY[:10], body, *BUSY[10:]]:
            client.amqp.publish(1, "", slow if each is body else "busy", each)
        step(cluster, client, 50)
    return client


def compact(cluster: SimCluster, nodes: tuple[int, ...] = ()) -> None:
    for _ in range(2):
        for node, group in cluster.replicas(SHARD).items():
            if node in (nodes or cluster.running()):
                group.compact_soon()
        wait(cluster, 100)
    wait(cluster, 1_500)


def purge(cluster: SimCluster, client: SimClient, nodes: tuple[int, ...] = ()) -> None:
    client.amqp.purge(1, "busy")
    step(cluster, client, 200)
    compact(cluster, nodes)

"""A client at a node that has no replica of its queue."""

from collections.abc import Callable
from functools import partial

from cluster.membership.roster_changes import set_replicas
from tests.sim.cluster import SimClient, SimCluster
from tests.sim.scenarios.clusters import formed
from tests.sim.steps import client_of, declare, step, wait


def until(cluster: SimCluster, holds: Callable[[], object]) -> None:
    deadline_ms = cluster.world.now_ms + 30_000
    while not holds():
        assert cluster.world.now_ms < deadline_ms
        cluster.world.run(steps=1)


class Scene:
    """Four nodes and the queue q, with a client at the one that has no replica of it."""

    def __init__(self, arguments: dict | None = None) -> None:
        self.cluster = cluster = formed(4, 4)
        declare(cluster, client_of(cluster, 1), "q", arguments, durable=True)
        queue = cluster.cores[1].metadata.topology.queue("/", "q")
        assert queue is not None
        self.gid, self.uid = queue.group, queue.uid
        (self.node,) = cluster.gateways(self.gid)
        self.client = client_of(cluster, self.node)

    @property
    def leader(self) -> int:
        return next((node for node, group in self.cluster.replicas(self.gid).items() if group.leads), 0)

    def set_replicas(self, replicas: int) -> None:
        self.cluster.request(self.node, partial(set_replicas, replicas=replicas))

    def has_replaced_gateway(self) -> bool:
        return self.node in self.cluster.replicas(self.gid)

    def compact(self) -> None:
        for _ in range(2):
            for group in self.cluster.replicas(self.gid).values():
                group.compact_soon()
            wait(self.cluster, 200)

    def consume(self, client: SimClient) -> None:
        client.amqp.consume(1, "q")
        step(self.cluster, client, 300)

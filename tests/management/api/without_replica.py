"""The APIs of two nodes, of which only one has a replica of a queue."""

import asyncio

from node.broker.metadata import changes
from node.management.stats.recorder import sample
from tests.management.api.simulated import apis_of
from tests.sim.cluster import SimClient, SimCluster

LENIENT = {"Prefer": "wait=5, handling=lenient"}
LARGE = bytes(range(256)) * 2_000


class Cluster:
    """The queue `q` has 12 messages, of which a consumer holds two. `near` has a replica of it, and `far` has none."""

    def __init__(self, nodes: int = 5) -> None:
        self.sim = SimCluster(1, nodes, shards=2)
        for _ in range(60):
            if self.sim.is_placed():
                break
            self.run(100)
        self.run(500)
        self.sim.cores[1].submit(0, changes.add_user(0, "guest", b"", b"", ("administrator",)))
        self.sim.cores[1].submit(0, changes.set_permissions(0, "guest", "/", ".*", ".*", ".*"))
        self.client = SimClient(self.sim, 1)
        self.run(300)
        self.client.amqp.open_channel(1)
        self.run(100)
        for name in ("q", "empty", "other"):
            self.client.amqp.declare(1, name, durable=True)
            self.run(200)
        self.publish("q", *[f"message {number}".encode() for number in range(11)], LARGE)
        self.publish("other", b"one")
        self.client.amqp.qos(1, 2)
        self.run(100)
        self.client.amqp.consume(1, "q")
        self.run(500)
        self.apis = apis_of(self.sim)
        record = self.sim.cores[1].metadata.topology.queue("/", "q")
        assert record is not None
        self.shard = record.group
        self.holders = [node for node, core in self.sim.cores.items() if self.shard in core.shards]
        self.near = self.apis[self.holders[0]]
        self.far = next((api for node, api in self.apis.items() if node not in self.holders), self.near)

    def run(self, duration_ms: int) -> None:
        if hasattr(self, "client"):
            self.client.flush()
        self.sim.world.run(until_ms=self.sim.world.now_ms + duration_ms)

    def publish(self, queue: str, *bodies: bytes) -> None:
        for body in bodies:
            self.client.amqp.publish(1, "", queue, body)
            self.run(20)
        self.run(300)

    def sample(self, at_s: int) -> None:
        for api in self.apis.values():
            asyncio.run(sample(api.here, at_s))

"""The status of a simulated node, and a damaged message for it to report."""

from collections.abc import Mapping
from functools import cache
from typing import Any
from unittest.mock import Mock

from cluster.replication.histogram import LATENCY_BUCKETS_MS, Histogram
from cluster.types import GroupId
from node.config.model import Config
from node.config.settings import load
from node.management.status import CoreStatus
from node.management.view.node import NodeView
from node.protocols.amqp091.wire.methods import BasicConsume
from node.runtime.processes.siblings import Siblings
from node.session.access.token_scopes import Identity
from node.session.interfaces import BAD_CREDENTIALS
from tests.amqp_client import Received
from tests.sim.cluster import SimClient, SimCluster

HOUR = 3_600_000


async def identify(user: str, password: str, _address: str) -> Identity | str:
    """Everybody's password is the same."""
    return Identity(user) if password == "right" else BAD_CREDENTIALS


@cache
def _config_of(node: int) -> Config:
    return load(None, {"name": f"n{node}", "data": "nowhere"})


def status_of(cluster: SimCluster, node: int, refusals: Mapping[int, str], stats: Any = None) -> CoreStatus:
    """The status of a node that serves."""
    status = CoreStatus(
        _config_of(node),
        NodeView(cluster.cores[node], lambda: refusals),
        identify,
        stats or Mock(),
        siblings=Siblings(None),
        local_alarms=[],
        log_bytes=lambda _group: 0,
        flushes_ms=Histogram(LATENCY_BUCKETS_MS),
    )
    status.serving = True
    return status


class DamagedMessage:
    """A client of node 1 consumes a message that is damaged on some disks, and an intact one behind it."""

    def __init__(self, *damaged: int) -> None:
        self.cluster = SimCluster(1, shards=1)
        self.status = status_of(self.cluster, 1, {})
        self.cluster.world.run(until_ms=self.cluster.world.now_ms + 3_000)
        self.client = SimClient(self.cluster, 1)
        self.run(500)
        self.client.amqp.open_channel(1)
        self.run(500)
        self.client.amqp.declare(1, "q", durable=True)
        self.run(500)
        self.client.amqp.publish(1, "", "q", b"damaged")
        self.run(500)
        (index,) = self.cluster.cores[1].shards[GroupId(1)].live()
        for node in damaged:
            self.cluster.world.nodes[node].disk.damage(1, index)
        self.client.amqp.publish(1, "", "q", b"whole")
        self.client.amqp.send(1, BasicConsume(queue="q"))

    def run(self, time_ms: int) -> None:
        """Let time pass."""
        self.client.flush()
        self.cluster.world.run(until_ms=self.cluster.world.now_ms + time_ms)

    @property
    def consumed(self) -> list[bytes]:
        """What the client got."""
        return [event.body for event in self.client.events if isinstance(event, Received)]

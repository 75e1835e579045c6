"""Damage, lost stores and older stores in a shard that only some of the nodes keep."""

from dataclasses import replace

import pytest

from cluster.repair.entry_repair import GIVE_UP_MS
from cluster.roster import Placement
from tests.amqp_client import Received
from tests.sim.cluster import SimClient, SimCluster
from tests.sim.scenarios.test_backpressure import connected
from tests.sim.scenarios.test_cluster import step
from tests.sim.scenarios.test_gateway_limits import placed

SHARD = 1


class Shard:
    """A cluster with one shard, which has the queue q."""

    def __init__(self, nodes: int = 5) -> None:
        self.cluster: SimCluster = placed(nodes, 1)
        self.voters, self.leader = self.cluster.roster.placements[SHARD]
        self.gateways = self.cluster.gateways(SHARD)

    def run(self, ms: int) -> None:
        self.cluster.world.run(until_ms=self.cluster.world.now_ms + ms)

    def publish(self, node: int, body: bytes) -> SimClient:
        client = connected(self.cluster, node)
        client.amqp.publish(1, "", "q", body)
        step(self.cluster, client)
        return client

    def damage(self, body: bytes) -> None:
        """On all voters."""
        for node in self.voters:
            disk = self.cluster.world.nodes[node].disk
            (index,) = [index for index, entry in disk.images[SHARD].log.items() if body in entry.data]
            disk.damage(SHARD, index)

    def consume(self, node: int, ms: int) -> list[bytes]:
        bodies: list[bytes] = []
        client = connected(self.cluster, node)
        client.on_event = lambda event: bodies.append(event.body) if isinstance(event, Received) else None
        client.amqp.consume(1, "q")
        step(self.cluster, client, ms)
        return bodies

    def plan(self, voters: tuple[int, ...], monkeypatch: pytest.MonkeyPatch) -> None:
        """Have the roster want these voters from now on."""
        wanted = (self.cluster.roster.placements[0], Placement(tuple(sorted(voters)), voters[0]))
        monkeypatch.setattr(
            "cluster.membership.lifecycle.Lifecycle.next_roster",
            lambda _self, roster, _now_ms: replace(roster, placements=wanted),
        )


def with_lost_message() -> Shard:
    shard = Shard()
    for body in (b"damaged", b"intact"):
        shard.publish(shard.leader, body)
    shard.damage(b"damaged")
    return shard


def test_lost_message_is_given_up_while_a_node_without_a_replica_is_down() -> None:
    shard = with_lost_message()
    shard.cluster.crash(shard.gateways[0])
    assert shard.consume(shard.leader, GIVE_UP_MS + 2_000) == [b"intact"]


def test_lost_message_is_given_up_for_a_consumer_at_a_gateway() -> None:
    shard = with_lost_message()
    assert shard.consume(shard.gateways[0], GIVE_UP_MS + 3_000) == [b"intact"]


def test_lost_message_is_given_up_while_a_new_replica_waits_for_it(monkeypatch: pytest.MonkeyPatch) -> None:
    shard = with_lost_message()
    for _ in range(2):
        for node in shard.voters:
            shard.cluster.cores[node].host.groups[SHARD].compact_soon()
        shard.run(200)
    staying = [node for node in shard.voters if node != shard.leader][0]
    shard.plan((shard.leader, staying, shard.gateways[0]), monkeypatch)
    shard.run(2_000)
    assert shard.cluster.cores[shard.gateways[0]].host.groups[SHARD].raft.recovering
    assert shard.consume(shard.leader, GIVE_UP_MS + 5_000) == [b"intact"]

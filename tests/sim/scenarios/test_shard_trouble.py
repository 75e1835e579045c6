"""Damage, lost stores and older stores in a shard that only some of the nodes keep."""

from dataclasses import replace

import pytest

from cluster.repair.entry_repair import GIVE_UP_MS
from cluster.replication.gateway import ASSUME_ROLLBACK_AFTER_MS
from cluster.replication.group import Group
from cluster.replication.turn import GroupOutput
from cluster.roster import Placement
from tests.amqp_client import Received
from tests.node.parts import host_of, known_leader, replica_at, replica_set_of
from tests.sim.cluster import SimClient, SimCluster
from tests.sim.faults.scripted import set_delay
from tests.sim.scenarios.clusters import formed
from tests.sim.scenarios.steady_load import Publisher, connected
from tests.sim.steps import step

SHARD = 1


class Shard:
    """A cluster with one shard, which has the queue q."""

    def __init__(self, nodes: int = 5) -> None:
        self.cluster: SimCluster = formed(nodes, 1)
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
        metadata, _, *added = self.cluster.roster.placements
        wanted = (metadata, Placement(tuple(sorted(voters)), voters[0]), *added)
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


@pytest.mark.long
def test_lost_message_is_given_up_while_a_new_replica_waits_for_it(monkeypatch: pytest.MonkeyPatch) -> None:
    shard = with_lost_message()
    for _ in range(2):
        for node in shard.voters:
            replica_at(shard.cluster.cores[node], SHARD).compact_soon()
        shard.run(200)
    staying = next(node for node in shard.voters if node != shard.leader)
    shard.plan((shard.leader, staying, shard.gateways[0]), monkeypatch)
    shard.run(2_000)
    assert replica_at(shard.cluster.cores[shard.gateways[0]], SHARD).raft.recovering
    assert shard.consume(shard.leader, GIVE_UP_MS + 5_000) == [b"intact"]


def test_lost_store_has_not_recovered_while_it_may_vote_in_a_shard_without_a_leader(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The roster wants its vote elsewhere, so it has no replica. But its quarantined store may have the last copy."""
    shard = Shard()
    cluster, (leaving, *staying) = shard.cluster, shard.voters
    monkeypatch.setattr("cluster.membership.reconfiguration.Reconfiguration.tick", lambda *_: False)
    shard.plan((*staying, shard.gateways[0]), monkeypatch)
    shard.run(2_000)
    for node in (leaving, staying[0]):
        cluster.crash(node)
        cluster.resync(cluster.world.nodes[node])
    shard.run(3_000)
    for node in (leaving, staying[0]):
        cluster.world.start(node)
    shard.run(5_000)
    host = host_of(cluster.cores[leaving])
    assert not any(group.raft.recovering for group in host.groups.values())
    assert host.replicas.count_unrecovered() == 1
    assert replica_set_of(cluster.cores[shard.gateways[1]]).count_unrecovered() == 0


@pytest.mark.long
def test_gateway_follows_a_shard_whose_voters_have_got_older_stores_back() -> None:
    shard = Shard()
    shard.publish(shard.leader, b"old")
    world, gateway = shard.cluster.world, shard.gateways[0]
    copies = {node: world.nodes[node].disk.copy().images[SHARD] for node in shard.voters}
    for _ in range(3):
        host_of(shard.cluster.cores[shard.leader]).balancer.transfer_leadership()
        shard.cluster.world.wake(world.nodes[shard.leader])
        shard.publish(gateway, b"taken back")
        shard.leader = known_leader(shard.cluster.cores[gateway], SHARD)
    for node, image in copies.items():
        shard.cluster.crash(node)
        disk = world.nodes[node].disk
        disk.durable[SHARD], disk.images[SHARD] = image, image.copy()
    for node in copies:
        world.start(node)
    shard.run(ASSUME_ROLLBACK_AFTER_MS + 5_000)
    assert shard.consume(gateway, 1_000) == [b"old"]


def test_full_node_forms_no_group_for_a_new_replica() -> None:
    shard = Shard()
    node = shard.gateways[0]
    disk, replicas = shard.cluster.world.nodes[node].disk, replica_set_of(shard.cluster.cores[node])
    del disk.images[SHARD]  # as if the shard had been added
    disk.is_full = True
    assert replicas.create(SHARD) is None and SHARD not in disk.groups()
    disk.is_full = False
    assert replicas.create(SHARD) is not None


def test_new_replica_takes_over_on_a_node_that_gets_a_frame_in_each_turn(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """As an overloaded node does: whenever a turn begins, the gateway is ahead again."""
    shard, collect = Shard(), Group.collect
    node = shard.gateways[0]

    def collect_behind(group: Group, turn: int, now_ms: int, output: GroupOutput) -> None:
        if group.gateway is None or group.gateway.cursor > group.applied:
            collect(group, turn, now_ms, output)

    monkeypatch.setattr(Group, "collect", collect_behind)
    set_delay(shard.cluster, 10)
    Publisher(connected(shard.cluster, node))
    shard.plan((*shard.voters[:2], node), monkeypatch)
    shard.run(3_000)
    assert SHARD in shard.cluster.cores[node].shards

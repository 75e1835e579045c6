"""A node that is low on disk gives its replicas to nodes with room, and publishers go on."""

import pytest

from cluster.membership import lifecycle, low_disks
from cluster.replication.envelope import Envelope, Health
from node.control.alarms import blocking_shortages
from tests.node.parts import groups_of, host_of, replica_at
from tests.sim.cluster import SimClient, SimCluster
from tests.sim.faults.scripted import GIB, set_free
from tests.sim.scenarios.clusters import formed
from tests.sim.scenarios.steady_load import connected
from tests.sim.steps import step
from tests.sim.world import SimNode
from tests.sweeps import sweep


@pytest.fixture(autouse=True)
def _scaled(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(lifecycle, "BALANCE_CHECK_MS", 1_000)
    monkeypatch.setattr(low_disks, "EVACUATE_AFTER_MS", 2_000)
    monkeypatch.setattr(low_disks, "BACKOFF_MS_MIN", 4_000)


def run(cluster: SimCluster, time_ms: int) -> None:
    cluster.world.run(until_ms=cluster.world.now_ms + time_ms)


def four_nodes(free_bytes: int = 100 * GIB) -> SimCluster:
    """Each shard has 1 GiB."""
    cluster = formed(4, 4)
    for node in cluster.cores:
        set_free(cluster, node, free_bytes)
    run(cluster, 7_000)
    return cluster


def publisher(cluster: SimCluster, node: int) -> SimClient:
    client = connected(cluster, node)
    client.amqp.confirm_select(1)
    return client


def is_confirmed(cluster: SimCluster, client: SimClient) -> bool:
    """Twice, since the message that shows a client to be a publisher may still pass."""
    for _ in range(2):
        client.amqp.publish(1, "", "q", b"")
        step(cluster, client, 200)
    return client.is_open and not client.amqp.unconfirmed(1)


def shards_of(cluster: SimCluster, node: int) -> int:
    return len(groups_of(cluster.cores[node])) - 1


@pytest.mark.parametrize("is_full", sweep([False, True], sample=[True]))
def test_replicas_leave_and_publishers_go_on_at_every_node(*, is_full: bool) -> None:
    cluster = four_nodes()
    low = replica_at(cluster.cores[1], 0).leader
    clients = [publisher(cluster, node) for node in cluster.cores]
    set_free(cluster, low, 0)
    cluster.world.nodes[low].disk.is_full = is_full
    run(cluster, 500)
    assert not is_confirmed(cluster, clients[0])
    run(cluster, 6_000)
    assert cluster.is_placed() and not shards_of(cluster, low)
    assert all(low not in placement.voters for placement in cluster.roster.placements)
    assert all(is_confirmed(cluster, client) for client in clients)


@pytest.mark.long
def test_replicas_return_once_the_alarm_has_stayed_away() -> None:
    """An alarm that comes and goes moves them once."""
    cluster = four_nodes()
    before = cluster.roster
    for _ in range(6):
        set_free(cluster, 4, 0)
        run(cluster, 1_000)
        set_free(cluster, 4, 100 * GIB)
        run(cluster, 1_500)
    assert cluster.roster.revision == before.revision + 1 and not shards_of(cluster, 4)
    run(cluster, 6_000)
    assert cluster.is_placed() and shards_of(cluster, 4) >= 2


@pytest.mark.parametrize(
    "free_of_others", [pytest.param(0, marks=pytest.mark.long), GIB // 2], ids=["all are low", "no room"]
)
def test_nothing_moves_if_no_other_node_has_room(free_of_others: int) -> None:
    cluster = four_nodes(GIB // 2)
    client, before = publisher(cluster, 1), cluster.roster
    for node in cluster.cores:
        set_free(cluster, node, 0 if node == 4 else free_of_others)
    run(cluster, 6_000)
    assert cluster.roster.placements[1:] == before.placements[1:] and cluster.is_placed()
    assert not is_confirmed(cluster, client)


def test_publishers_wait_while_a_shard_has_no_majority_without_the_low_node() -> None:
    """The copy has not ended, and another voter is down."""
    cluster = formed(4, 1)
    (spare,) = cluster.gateways(1)
    other, down, low = cluster.roster.placements[1].voters

    def lose_copy(sim: SimNode, envelope: Envelope) -> None:
        if sim.id == spare:
            envelope.messages = [(gid, message) for gid, message in envelope.messages if gid != 1]

    cluster.world.on_receive.append(lose_copy)
    set_free(cluster, low, 0)
    run(cluster, 4_000)
    host = host_of(cluster.cores[other])
    assert low not in host.roster.placements[1].voters and not blocking_shortages(
        host.health, host.membership
    )
    cluster.world.crash(down)
    run(cluster, 1_000)
    assert blocking_shortages(host.health, host.membership) == {low: Health.LOW_ON_DISK}

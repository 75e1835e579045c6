"""A few messages outlive the others of their entries."""

import pytest

from cluster.backup.stream import BackupFailed
from cluster.types import EntryKind
from node.control import hollower
from tests.amqp_client import Received
from tests.node.parts import host_of
from tests.sim import swarm
from tests.sim.backups import RestoredCluster, begin, finish
from tests.sim.cluster import SimClient, SimCluster
from tests.sim.scenarios.clusters import formed
from tests.sim.scenarios.sparse_entries import BUSY, SHARD, SLOW, WHOLE_BYTES, compact, fill, purge
from tests.sim.steps import client_of, consume, declare, step, wait


@pytest.fixture(autouse=True)
def _short_rounds(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(hollower, "ROUND_INTERVAL_MS", 100)


def ack_busy(cluster: SimCluster, client: SimClient) -> None:
    client.amqp.consume(1, "busy")
    step(cluster, client, 300)
    for event in client.events:
        if isinstance(event, Received) and event.body in BUSY:
            client.amqp.ack(1, event.method.delivery_tag)
    step(cluster, client, 200)
    compact(cluster)


def stored_bytes(cluster: SimCluster, node: int) -> int:
    disk = cluster.world.nodes[node].disk
    return sum(len(disk.data(SHARD, index)) for index in disk.stored_below(SHARD, 1 << 40))


def damage(cluster: SimCluster, node: int) -> None:
    for index in cluster.cores[node].shards[SHARD].live():
        cluster.world.nodes[node].disk.damage(SHARD, index)


def test_a_costly_census_that_frees_nothing_is_not_repeated_at_once(monkeypatch):
    monkeypatch.setattr(hollower, "PAUSE_MS_PER_QUEUE", 3_000)
    cluster = formed(3, 1)
    client = fill(cluster)
    compact(cluster)
    purge(cluster, client)
    assert stored_bytes(cluster, 1) > WHOLE_BYTES
    wait(cluster, 8_000)
    assert stored_bytes(cluster, 1) < WHOLE_BYTES / 10


def test_a_slow_queue_keeps_only_its_own_messages():
    cluster = formed(3, 1)
    client = fill(cluster)
    compact(cluster)
    assert all(stored_bytes(cluster, node) > WHOLE_BYTES for node in cluster.replicas(SHARD))
    purge(cluster, client)
    assert all(stored_bytes(cluster, node) < 1_500 for node in cluster.replicas(SHARD))
    assert consume(cluster, 2) == SLOW
    compact(cluster)
    assert not any(sim.disk.durable[SHARD].live for sim in cluster.world.nodes.values())


def test_entry_is_not_rewritten_while_it_drains_but_when_that_stops():
    cluster = formed(1, 1)
    client = client_of(cluster, 1)
    declare(cluster, client, "fair", {"x-fair-by": "routing-key", "x-max-unacked": 1}, durable=True)
    for number in range(100):
        client.amqp.publish(1, "", "fair", b"%1000d" % number)
    client.amqp.consume(1, "fair")
    step(cluster, client, 100)
    compact(cluster)
    before = cluster.cores[1].loops.hollower.read_bytes
    for tag in range(1, 81):
        client.amqp.ack(1, tag)
        step(cluster, client, 50)
    assert cluster.cores[1].loops.hollower.read_bytes == before
    compact(cluster)
    assert stored_bytes(cluster, 1) < 30_000


@pytest.mark.parametrize(("kind", "is_read"), [("stream", False), ("quorum", True)])
def test_entry_that_a_stream_has_filled_is_not_read_back(kind: str, is_read: bool):
    cluster = formed(1, 1)
    client = client_of(cluster, 1)
    declare(cluster, client, "kept", {"x-queue-type": kind}, durable=True)
    client.amqp.publish(1, "", "kept", bytes(100_000))
    step(cluster, client, 300)
    compact(cluster)
    assert (cluster.cores[1].loops.hollower.read_bytes >= 100_000) == is_read


def test_unacked_survivors_of_one_command_become_dead_letters():
    cluster = formed(1, 1)
    client = fill(cluster, "busy", {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "slow"})
    ack_busy(cluster, client)
    assert stored_bytes(cluster, 1) < 1_500
    client.amqp.nack(1, 0, multiple=True, requeue=False)
    step(cluster, client, 300)
    assert consume(cluster, 1) == SLOW


@pytest.mark.long
def test_hollowing_loses_nothing_whatever_fails():
    report = swarm.staged(3, {"hollowing", "AMQP 0-9-1", "backups", "streams"}).execute()
    assert report.failure == ""
    assert report.changes["hollowed entries"]


def test_a_cold_entry_does_not_hold_up_the_next_ones():
    cluster = formed(1, 1)
    client = fill(cluster)
    first = min(cluster.cores[1].shards[SHARD].live())
    cluster.world.nodes[1].disk.is_cold = lambda _, index: index == first
    purge(cluster, client)
    assert stored_bytes(cluster, 1) < WHOLE_BYTES / 2


def test_an_idle_node_does_not_rest_while_it_frees_space(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(hollower, "STEP_ENTRIES_MAX", 1)
    cluster = formed(1, 1)
    clients = [fill(cluster) for _ in range(30)]
    purge(cluster, clients[-1])
    wait(cluster, 7_500)
    assert stored_bytes(cluster, 1) < len(clients) * 1_500


def test_full_entries_are_read_once():
    cluster = formed(1, 1)
    client = fill(cluster)
    compact(cluster)
    declare(cluster, client, "other", durable=True)
    compact(cluster)
    assert WHOLE_BYTES < cluster.cores[1].loops.hollower.read_bytes < 1.1 * WHOLE_BYTES


def test_a_snapshot_brings_hollow_entries():
    cluster = formed(3, 1)
    cluster.crash(3)
    wait(cluster, 1_500)
    purge(cluster, fill(cluster))
    cluster.world.start(3)
    wait(cluster, 2_000)
    assert 0 < host_of(cluster.cores[3]).receivers.received_bytes < 5_000
    assert consume(cluster, 3) == SLOW


@pytest.mark.parametrize("compacted", [(1, 2), (1, 2, 3)])
def test_a_hollow_copy_repairs_a_damaged_row(compacted: tuple[int, ...]):
    cluster = formed(3, 1)
    purge(cluster, fill(cluster), compacted)
    damage(cluster, 3)
    assert consume(cluster, 3) == SLOW
    assert {entry.kind for entry in cluster.world.nodes[3].disk.images[SHARD].live.values()} == {
        EntryKind.HOLLOW
    }


def test_a_backup_of_hollow_entries_is_restored():
    cluster = formed(1, 1)
    purge(cluster, fill(cluster))
    taken = finish(cluster, 1, begin(cluster, 1))
    assert {entry.kind for entry in taken.entries.values()} == {EntryKind.HOLLOW}
    restored = RestoredCluster(taken)
    wait(restored, 2_000)
    assert consume(restored, 1) == SLOW


def test_a_state_that_went_back_delivers_what_its_hollow_entries_have():
    cluster = formed(1, 1)
    client = fill(cluster, "busy")
    older = finish(cluster, 1, begin(cluster, 1))
    ack_busy(cluster, client)
    older.entries.update(finish(cluster, 1, begin(cluster, 1)).entries)
    restored = RestoredCluster(older)
    wait(restored, 2_000)
    assert consume(restored, 1, "busy") == SLOW
    assert not restored.cores[1].shards[SHARD].live()


def test_a_running_backup_keeps_the_messages_of_its_cut():
    cluster = formed(1, 1)
    client = fill(cluster)
    group = cluster.replicas(SHARD)[1]
    group.compactor.pin_entries("backup", group.applied)
    purge(cluster, client)
    assert stored_bytes(cluster, 1) > WHOLE_BYTES
    group.compactor.unpin_entries("backup")
    wait(cluster, 2_000)
    assert stored_bytes(cluster, 1) < 1_500


def test_a_backup_fails_if_a_repair_brings_less_than_its_cut_had():
    cluster = formed(3, 1)
    client = fill(cluster)
    backup = begin(cluster, 3)
    wait(cluster, 500)
    purge(cluster, client)
    damage(cluster, 3)
    with pytest.raises(BackupFailed, match="gone since the cut"):
        finish(cluster, 3, backup)

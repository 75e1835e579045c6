"""Queues that move away, or are consumed, give their disk space back, also on a quiet shard."""

import pytest

from cluster.replication import compactor
from node.broker.queues.hollowing.census import Census
from node.broker.queues.moves.states import MoveStates
from node.control import hollower
from node.control.queue_moves import copy_sender
from tests.node.parts import snapshot_senders_of
from tests.sim.cluster import SimCluster
from tests.sim.scenarios.clusters import formed
from tests.sim.scenarios.moving import is_at_rest
from tests.sim.steps import client_of, consume, declare, record_of, step, until, wait

NAMES = [f"q{number}" for number in range(12)]
BODIES = [b"%2000d" % number for number in range(5)]
QUEUE_BYTES = sum(map(len, BODIES))
PASS_MS = hollower.SERIES_GAP_MS + 6 * hollower.ROUND_INTERVAL_MS


def filled() -> tuple[SimCluster, int]:
    """Each entry has a message of each queue. Returns their shard too."""
    cluster = formed(1, 2)
    client = client_of(cluster, 1)
    for name in NAMES:
        declare(cluster, client, name, durable=True)
    for body in BODIES:
        for name in NAMES:
            client.amqp.publish(1, "", name, body)
        step(cluster, client, 50)
    (shard,) = {record_of(cluster, name).group for name in NAMES}
    return cluster, shard


def begin(cluster: SimCluster, name: str) -> int:
    record = record_of(cluster, name)
    cluster.cores[1].loops.moves.coordinator.begin(record.uid, source=record.group, target=3 - record.group)
    cluster.world.wake(cluster.world.nodes[1])
    return 3 - record.group


def move(cluster: SimCluster, name: str) -> None:
    target = begin(cluster, name)
    until(cluster, lambda: record_of(cluster, name).group == target and is_at_rest(cluster))


def compact(cluster: SimCluster, shard: int) -> None:
    for _ in range(2):
        cluster.replicas(shard)[1].compact_soon()
        cluster.world.wake(cluster.world.nodes[1])
        wait(cluster, 100)


def stored_queues(cluster: SimCluster, shard: int) -> int:
    disk = cluster.world.nodes[1].disk
    return sum(len(disk.data(shard, index)) for index in disk.stored_below(shard, 1 << 40)) // QUEUE_BYTES


def test_one_pass_frees_the_space_of_a_series_of_moves():
    cluster, shard = filled()
    for name in NAMES[:4]:
        move(cluster, name)
        wait(cluster, 1_500)
    wait(cluster, PASS_MS)
    assert stored_queues(cluster, shard) == 8
    assert cluster.cores[1].loops.hollower.read_bytes // QUEUE_BYTES == len(NAMES)
    assert consume(cluster, 1, NAMES[0]) == consume(cluster, 1, NAMES[-1]) == BODIES


@pytest.mark.parametrize(("free_bytes", "kept"), [(1 << 30, 12), (-1, 11)])
def test_only_a_tight_disk_is_rewritten_for_a_small_share(free_bytes: int, kept: int):
    cluster, shard = filled()
    cluster.cores[1].loops.hollower._free_bytes = lambda: free_bytes
    move(cluster, NAMES[0])
    wait(cluster, PASS_MS)
    assert stored_queues(cluster, shard) == kept


def test_a_restart_does_not_lose_the_pass_and_later_acks_do_not_repeat_it():
    cluster, shard = filled()
    for name in NAMES[:3]:
        move(cluster, name)
    wait(cluster, 1_000)
    compact(cluster, shard)
    assert stored_queues(cluster, shard) == 12
    cluster.crash(1)
    cluster.world.start(1)
    wait(cluster, PASS_MS)
    assert stored_queues(cluster, shard) == 9
    assert [consume(cluster, 1, name) for name in NAMES[3:6]] == [BODIES] * 3
    wait(cluster, PASS_MS)
    assert stored_queues(cluster, shard) == 9


def test_dead_entries_go_although_their_acks_are_worth_no_checkpoint():
    cluster, shard = filled()
    compact(cluster, shard)
    client = client_of(cluster, 1)
    for name in NAMES:
        client.amqp.consume(1, name, name, no_ack=True)
    step(cluster, client, 3 * hollower.TRIM_DELAY_MS)
    assert stored_queues(cluster, shard) == 0


def test_a_quiet_log_of_few_large_entries_is_compacted_by_time(monkeypatch):
    monkeypatch.setattr(compactor, "CHECKPOINT_TICKS", 100)
    monkeypatch.setattr(compactor, "QUIET_BYTES_MIN", QUEUE_BYTES)
    cluster, shard = filled()
    for name in NAMES:
        consume(cluster, 1, name)
    wait(cluster, 12_000)
    assert stored_queues(cluster, shard) == 0


def test_no_census_judges_an_entry_that_an_incoming_copy_pins(monkeypatch):
    """Here the sums always agree, as when a stream's readers take as many references as the copy has."""
    monkeypatch.setattr(Census, "spans", lambda census, index: census._spans[index])
    monkeypatch.setattr(copy_sender, "COMMAND_BYTES_MAX", 2_000)
    monkeypatch.setattr(copy_sender, "WINDOW_BYTES", 2_000)
    cluster, _ = filled()
    move(cluster, NAMES[1])
    core, client = cluster.cores[1], client_of(cluster, 1)
    snapshot_senders_of(core).limit.per_s = 1_000
    target = begin(cluster, NAMES[0])
    incoming = core.shards[target].state_of(MoveStates).incoming

    def shares_an_entry() -> bool:
        client.amqp.publish(1, "", NAMES[1], b"beside")
        step(cluster, client, 1)
        return bool(
            core.shards[target].holding(pin[0] for uid in incoming.by_uid for pin in incoming.pins(uid))
        )

    until(cluster, shares_an_entry, 5_000)
    compact(cluster, target)
    wait(cluster, 3 * hollower.ROUND_INTERVAL_MS)
    assert incoming.by_uid
    until(cluster, lambda: record_of(cluster, NAMES[0]).group == target and is_at_rest(cluster))
    assert consume(cluster, 1, NAMES[0]) == BODIES

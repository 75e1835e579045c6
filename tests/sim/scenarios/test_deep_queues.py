"""Queues of many entries: read from a cold disk, and counted and released a few at a time."""

import random

import pytest

from cluster.replication import compactor
from cluster.replication.group import Group
from node.broker.queues.machine import QueueMachine
from node.broker.queues.state import refcounts
from tests.amqp_client import Received
from tests.broker.queues.tiny_blocks import use_tiny_blocks
from tests.node.parts import replica_at
from tests.sim.backups import begin, finish
from tests.sim.cluster import SimCluster
from tests.sim.page_cache import ColdDisks
from tests.sim.scenarios.clusters import formed
from tests.sim.steps import client_of, declare, step, wait
from tests.sweeps import sweep

COUNT = 60
BODIES = [b"%d" % number for number in range(COUNT)]


@pytest.fixture(autouse=True)
def tiny_budgets(monkeypatch: pytest.MonkeyPatch) -> None:
    use_tiny_blocks(monkeypatch)
    monkeypatch.setattr(refcounts, "DEAD_PER_TAKE_MAX", 10)
    for name in ("SWEPT_ROWS_MAX", "TRIMS_MAX"):
        monkeypatch.setattr(compactor, name, 2)


def filled(nodes: int = 1) -> SimCluster:
    """`kept` and `doomed` have an entry for each message. On a single node, all are compacted."""
    cluster = formed(nodes, shards=1)
    client = client_of(cluster, 1)
    for queue in ("kept", "doomed"):
        declare(cluster, client, queue, durable=True)
    for body in BODIES:
        for queue in ("kept", "doomed"):
            client.amqp.publish(1, "", queue, body)
            step(cluster, client, 25)
    if nodes == 1:
        compact(cluster)
    return cluster


def shard(cluster: SimCluster) -> Group:
    return replica_at(cluster.cores[1], 1)


def compact(cluster: SimCluster) -> None:
    for _ in range(2):
        shard(cluster).compact_soon()
        wait(cluster, 200)


def stored(cluster: SimCluster) -> int:
    return len(list(cluster.world.nodes[1].disk.stored_below(1, shard(cluster).raft.log.first_index - 1)))


def begin_deletion(cluster: SimCluster) -> None:
    client = client_of(cluster, 1)
    client.amqp.delete(1, "doomed")
    client.flush()
    for _ in range(1_000):
        cluster.world.run(steps=1)
        if shard(cluster).machine.is_counting:
            return
    raise AssertionError("all was released at once")


def consumed(cluster: SimCluster, node: int, within_ms: int) -> list[bytes]:
    client = client_of(cluster, node)
    client.amqp.consume(1, "kept")
    step(cluster, client, within_ms)
    return [event.body for event in client.events if isinstance(event, Received)]


def test_counting_waits_for_its_share_of_a_turn(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("cluster.replication.steps.LIVE_COUNT_STEPS_MAX", 1)
    cluster, turns = filled(), []
    group, count_more = shard(cluster), QueueMachine.count_more
    monkeypatch.setattr(
        QueueMachine, "count_more", lambda each: (turns.append(group._turn), count_more(each))
    )
    begin_deletion(cluster)
    wait(cluster, 300)
    assert len(set(turns)) == len(turns) > 1
    assert stored(cluster) == COUNT


def test_deletion_frees_all_rows_without_further_entries() -> None:
    cluster = filled()
    begin_deletion(cluster)
    wait(cluster, 300)
    assert stored(cluster) == COUNT


@pytest.mark.parametrize("steps", sweep([0, 8, 16, 32], sample=[0, 16]))
def test_restart_during_a_deletion_frees_its_rows_and_no_others(steps: int) -> None:
    cluster = filled()
    begin_deletion(cluster)
    cluster.world.run(steps=steps)
    cluster.crash(1)
    cluster.world.start(1)
    assert shard(cluster).machine.is_counting
    wait(cluster, 2_000)
    assert stored(cluster) == COUNT
    assert consumed(cluster, 1, 100) == BODIES


def test_backup_during_a_deletion_has_only_the_live_entries() -> None:
    cluster = filled()
    begin_deletion(cluster)
    taken = finish(cluster, 1, begin(cluster, 1))
    assert (len(taken.entries), taken.header.groups[1].messages) == (COUNT, COUNT)


@pytest.mark.parametrize("nodes", [1, 4], ids=["replica", "gateway"])
def test_cold_consumer_goes_on_when_its_entry_is_there_and_not_a_tick_later(nodes: int) -> None:
    cluster = filled(nodes)
    group = cluster.cores[1].metadata.topology.queue("/", "kept").group
    (node,) = [node for node, core in cluster.cores.items() if group in core.relayed or nodes == 1]
    disks = ColdDisks(cluster.world, random.Random(1), delay_ms=(1, 1))
    assert consumed(cluster, node, 200) == BODIES
    assert disks.misses > 5

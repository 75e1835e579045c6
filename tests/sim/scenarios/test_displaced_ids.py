"""A busy queue without arguments knows a resend, wherever its ids have been meanwhile."""

import pytest

from node.broker.queues.dedup_summary import DISPLACED_MS
from node.broker.queues.state import dedup
from node.message.properties import BasicProperties
from tests.sim.backups import RestoredCluster, begin, finish
from tests.sim.cluster import SimCluster
from tests.sim.faults.scripted import restart_all
from tests.sim.scenarios import moving
from tests.sim.scenarios.clusters import formed
from tests.sim.steps import client_of, declare, record_of, step, until, wait

COUNT = 700


@pytest.fixture(autouse=True)
def few_latest_ids(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(dedup, "IDS_MAX", 256)


def send(cluster: SimCluster, count: int, node: int = 1) -> int:
    """Returns how many messages the queue has afterwards."""
    client = client_of(cluster, node)
    for number in range(count):
        client.amqp.publish(1, "", "q", b"x", BasicProperties(headers={"x-dedup-id": number}))
    step(cluster, client, 1_000)
    record = record_of(cluster)
    return cluster.cores[node].shards[record.group].counts(record.uid)[0]


def busy() -> SimCluster:
    cluster = formed()
    declare(cluster, client_of(cluster, 1), "q", durable=True)
    assert send(cluster, COUNT) == COUNT
    return cluster


def test_after_a_restart_of_all_nodes() -> None:
    cluster = busy()
    restart_all(cluster)
    assert send(cluster, 100) == COUNT


def test_after_a_move() -> None:
    cluster = busy()
    _, target = moving.begin(cluster)
    until(cluster, lambda: record_of(cluster).group == target)
    assert send(cluster, 100) == COUNT


def test_after_a_late_restore() -> None:
    cluster = busy()
    taken = finish(cluster, 1, begin(cluster, 1))
    restored = RestoredCluster(taken, now_ms=taken.header.time_ms + 10 * DISPLACED_MS)
    wait(restored, 3_000)
    assert send(restored, 100) == COUNT


def test_on_a_replica_that_has_lost_its_disk() -> None:
    cluster = busy()
    cluster.crash(3)
    cluster.resync(cluster.world.nodes[3])
    cluster.world.start(3)
    wait(cluster, 5_000)
    assert send(cluster, 100, node=3) == COUNT


def test_idle_queue_frees_them_on_all_replicas() -> None:
    cluster = busy()
    record = record_of(cluster)
    wait(cluster, DISPLACED_MS + 2_000)
    summaries = [core.shards[record.group].dedup_ids(record.uid) for core in cluster.cores.values()]
    assert [(each.ids, each.evicted_early) for each in summaries] == [(256 + COUNT % 256, 0)] * 3

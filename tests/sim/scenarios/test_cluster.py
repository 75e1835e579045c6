"""Whole nodes together, without faults: a client anywhere reaches a queue anywhere."""

from typing import Any

import pytest

from cluster.types import METADATA_GROUP, GroupId
from tests.amqp_client import Confirmed, ConnectionReady, Received, Replied
from tests.node.parts import replica_at
from tests.sim.cluster import SimClient
from tests.sim.steps import ready_cluster, step
from tests.sim.world import SimNode
from tests.sweeps import sweep


@pytest.mark.parametrize(
    ("producer", "consumer"),
    sweep([(1, 2), (2, 3), (3, 1), (1, 1)], sample=[(1, 2)]),
)
def test_publish_on_one_node_consume_on_another(producer: int, consumer: int) -> None:
    """Every ordered pair of nodes serves a queue declared on either."""
    cluster = ready_cluster()
    one, other = SimClient(cluster, producer), SimClient(cluster, consumer)
    step(cluster, one)
    for client in (one, other):
        client.amqp.open_channel(1)
        step(cluster, client)
    one.amqp.declare(1, "q", durable=True)
    one.amqp.confirm_select(1)
    step(cluster, one)
    for i in range(10):
        one.amqp.publish(1, "", "q", b"message %d" % i)
    step(cluster, one)
    confirmed = [seq for e in one.events if isinstance(e, Confirmed) and e.ok for seq in e.seqs]
    assert confirmed == list(range(1, 11)), one.events
    other.amqp.qos(1, 5)
    other.amqp.consume(1, "q")
    step(cluster, other)
    received = [e for e in other.events if isinstance(e, Received)]
    assert [e.body for e in received] == [b"message %d" % i for i in range(5)], other.events
    other.amqp.ack(1, 5, multiple=True)
    step(cluster, other)
    received = [e for e in other.events if isinstance(e, Received)]
    assert [e.body for e in received] == [b"message %d" % i for i in range(10)]
    other.drop()
    step(cluster, one)
    one.amqp.declare(1, "q", durable=True, passive=True)
    step(cluster, one)
    declared = [e for e in one.events if isinstance(e, Replied)][-1].method
    assert (declared.message_count, declared.consumer_count) == (5, 0)  # type: ignore[attr-defined]


def test_node_without_clients_knows_a_new_queue_when_the_first_one_comes() -> None:
    """It learns of the declaration with a heartbeat; who opens a connection there before that waits for it."""
    cluster = ready_cluster()
    leader = next(n for n, core in cluster.cores.items() if replica_at(core, METADATA_GROUP).leads)
    others = [node for node in cluster.cores if node != leader]
    one = SimClient(cluster, leader)
    step(cluster, one)
    one.amqp.open_channel(1)
    step(cluster, one)
    one.amqp.declare(1, "first", durable=True)  # the replies tell the leader that the others are lazy
    step(cluster, one)
    seen = len(one.events)
    one.amqp.declare(1, "q", durable=True)
    one.flush()
    while not any(isinstance(event, Replied) for event in one.events[seen:]):
        cluster.world.run(until_ms=cluster.world.now_ms + 1)
    knows = [cluster.cores[node].metadata.topology.queue("/", "q") is not None for node in others]
    assert not all(knows), "every node knew it at once"
    behind = others[knows.index(False)]
    other = SimClient(cluster, behind)
    while not other.events:
        cluster.world.run(until_ms=cluster.world.now_ms + 1)
    assert isinstance(other.events[-1], ConnectionReady)
    assert cluster.cores[behind].metadata.topology.queue("/", "q") is not None
    assert cluster.cores[behind].metadata.serves()


def test_a_replica_that_lost_a_message_gets_it_back(monkeypatch: pytest.MonkeyPatch) -> None:
    """The others find out that its state is wrong; it gives up its store, and has what they have."""
    monkeypatch.setattr("cluster.repair.consistency_check.COMPARE_MS", 500)
    cluster = ready_cluster()
    world, wrong = cluster.world, 2
    begun: list[int] = []

    def resync(sim: SimNode, turn: Any) -> None:
        if turn.resync:
            begun.append(sim.id)
            world.crash(sim.id)
            cluster.resync(sim)
            world.start(sim.id)

    world.on_turn.append(resync)
    client = SimClient(cluster, 1)
    step(cluster, client)
    client.amqp.open_channel(1)
    step(cluster, client)
    client.amqp.declare(1, "q", durable=True)
    step(cluster, client)
    for _ in range(3):
        client.amqp.publish(1, "", "q", b"message")
        step(cluster, client)
    record = cluster.cores[wrong].metadata.topology.queue("/", "q")
    assert record is not None

    def counts() -> list[int]:
        return [core.shards[GroupId(record.group)].counts(record.uid)[0] for core in cluster.cores.values()]

    cluster.cores[wrong].shards[GroupId(record.group)]._queues[record.uid].take(1)
    assert counts() == [3, 2, 3]
    client.amqp.publish(1, "", "q", b"message")
    step(cluster, client, 4_000)
    assert begun == [wrong]
    assert counts() == [4, 4, 4]

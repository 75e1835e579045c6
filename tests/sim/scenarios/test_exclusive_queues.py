"""Exclusive queues on whole nodes: what a client asks in one piece is carried out in one turn."""

import pytest

from node.protocols.amqp091.wire import methods as m
from tests.amqp_client import ConnectionGone, Received, Replied
from tests.node.parts import transients_of
from tests.sim.cluster import SimClient, SimCluster
from tests.sim.steps import step


def lone_client() -> tuple[SimCluster, SimClient]:
    """A client of a cluster of one node."""
    cluster = SimCluster(1, nodes=1, shards=1)
    cluster.world.run(until_ms=cluster.world.now_ms + 3000)
    client = SimClient(cluster, 1)
    step(cluster, client)
    client.amqp.open_channel(1)
    step(cluster, client)
    return cluster, client


@pytest.mark.parametrize(
    ("leave", "answer"),
    [
        (m.BasicCancel("t"), m.BasicCancelOk("t")),
        (m.QueueDelete(queue="mine"), m.QueueDeleteOk(0)),
    ],
)
def test_exclusive_queue_ends_in_order_when_its_client_leaves_with_messages_in_flight(
    leave: m.Method, answer: m.Method
) -> None:
    """Messages and the end of their queue come to the queue in one batch; the client gets both, in that order."""
    cluster, client = lone_client()
    client.amqp.declare(1, "mine", exclusive=True, auto_delete=True)
    client.amqp.consume(1, "mine", "t", no_ack=True)
    step(cluster, client)
    client.events.clear()
    for number in range(3):
        client.amqp.publish(1, "", "mine", b"%d" % number)
    client.amqp.send(1, leave)
    step(cluster, client)
    assert not [event for event in client.events if isinstance(event, ConnectionGone)]
    assert [event.body for event in client.events if isinstance(event, Received)] == [b"0", b"1", b"2"]
    assert Replied(1, answer) in client.events
    assert not transients_of(cluster.cores[1]).own.entries, "an entry is kept that nobody needs"

"""Exclusive queues on whole nodes: what a client asks in one piece is carried out in one turn."""

import pytest

from node.protocols.amqp091.wire import methods as m
from tests.amqp_client import ChannelGone, ConnectionGone, Received, Replied
from tests.node.parts import transients_of
from tests.sim.cluster import SimClient, SimCluster
from tests.sim.steps import client_of, close_reason, declare, run_until, started, step, until, wait
from tests.sweeps import sweep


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


def with_owner(node: int = 3) -> tuple[SimCluster, SimClient, SimClient]:
    """The owner of the queue `mine`, and a client of another node."""
    cluster = started()
    owner, other = client_of(cluster, node), client_of(cluster, node % 3 + 1)
    declare(cluster, owner, "mine", exclusive=True)
    other.events.clear()
    return cluster, owner, other


def answers(client: SimClient) -> list[int]:
    """200, or the code that has closed the channel."""
    return [each.reply_code if isinstance(each, ChannelGone) else 200 for each in client.events]


@pytest.mark.each_choice
@pytest.mark.parametrize("node", [1, 2, 3])
@pytest.mark.parametrize("fault", ["crash", "restart", "pause", "isolate"])
def test_client_of_a_failed_node_declares_its_queue_again_at_once(node: int, fault: str) -> None:
    cluster, _, successor = with_owner(node)
    getattr(cluster.world, "crash" if fault == "restart" else fault)(node)
    declare(cluster, successor, "mine", exclusive=True)
    if fault == "restart":
        cluster.world.start(node)
    until(cluster, lambda: successor.events)
    assert answers(successor) == [200]


@pytest.mark.parametrize("node", sweep([1, 2, 3], sample=[1]))
def test_answer_of_a_restarted_node_is_not_taken_for_that_of_the_owner(node: int) -> None:
    cluster, _, successor = with_owner(node)
    cluster.world.cut(node, successor.node)
    cluster.world.cut(successor.node, node)
    cluster.world.crash(node)
    cluster.world.start(node)
    declare(cluster, successor, "mine", exclusive=True)
    until(cluster, lambda: successor.events)
    assert answers(successor) == [200]


def test_client_that_a_stalled_node_has_closed_declares_its_queue_again() -> None:
    cluster, owner, successor = with_owner()
    cluster.world.stall_disk(3)
    owner.amqp.declare(1, "a write")
    owner.flush()
    run_until(cluster, lambda: close_reason(owner))
    declare(cluster, successor, "mine", exclusive=True)
    until(cluster, lambda: successor.events)
    assert answers(successor) == [200]


@pytest.mark.parametrize(
    ("request_", "answer"),
    [(m.QueueDeclare(queue="mine", passive=True), 404), (m.QueueDelete(queue="mine"), 200)],
)
def test_other_requests_for_the_name_wait_too(request_: m.Method, answer: int) -> None:
    cluster, _, successor = with_owner()
    cluster.world.pause(3)
    successor.amqp.send(1, request_)
    successor.flush()
    until(cluster, lambda: successor.events)
    assert answers(successor) == [answer]


@pytest.mark.parametrize("is_link_broken", [False, True])
def test_live_owner_keeps_its_queue(is_link_broken: bool) -> None:
    cluster, owner, other = with_owner()
    if is_link_broken:
        cluster.world.cut(1, 3)
        cluster.world.cut(3, 1)
        wait(cluster, 5_000)
    declare(cluster, other, "mine", exclusive=True)
    assert (answers(other), owner.is_open) == ([405], True)


def test_declaration_is_refused_when_a_silent_owner_is_heard_again() -> None:
    cluster, owner, other = with_owner()
    cluster.world.pause(3)
    declare(cluster, other, "mine", exclusive=True)
    wait(cluster, 500)
    assert answers(other) == []
    cluster.world.resume(3)
    until(cluster, lambda: other.events)
    assert (answers(other), owner.is_open) == ([405], True)

"""A consumer whose connection ends reconnects to another node at once, and sees the queue's order."""

from collections.abc import Callable

import pytest

from node.limits import REQUEUE_TIMEOUT_MS, SHUTDOWN_REQUEUE_TIMEOUT_MS
from node.protocols.amqp091.wire.methods import BasicAck
from node.session.delivery.succession import Successions
from tests.amqp_client import ChannelGone, ClientEvent, ConnectionGone, Received
from tests.node.parts import known_leader, replica_at
from tests.sim.cluster import SimClient, SimCluster
from tests.sim.faults.scripted import SLOW_MS, slow_down
from tests.sim.scenarios.clusters import formed
from tests.sim.scenarios.gateway import until
from tests.sim.scenarios.members import drain
from tests.sim.scenarios.moving import begin
from tests.sim.steps import client_of, close_reason, declare, publish, record_of, started, step, wait
from tests.sweeps import sweep


def on_close(client: SimClient, action: Callable[[], None]) -> None:
    def on_event(event: ClientEvent) -> None:
        client.events.append(event)
        if isinstance(event, ConnectionGone):
            action()

    client.on_event = on_event


def bodies(client: SimClient) -> list[int]:
    return [int(event.body) for event in client.events if isinstance(event, Received)]


def by_operator(cluster: SimCluster, client: SimClient) -> None:
    cluster.cores[client.node].frontend.close(client.conn, "go")
    cluster.world.wake(cluster.world.nodes[client.node])


def by_shutdown(cluster: SimCluster, client: SimClient) -> None:
    cluster.cores[client.node].frontend.close_all("go")
    cluster.world.wake(cluster.world.nodes[client.node])


def by_drain(cluster: SimCluster, client: SimClient) -> None:
    drain(cluster, client.node % 4 + 1, cluster.roster.members[client.node].name)


class Scene:
    """Four nodes and the queue q. The consumer's node has no replica of it; `spare` is connected to its leader."""

    def __init__(self) -> None:
        self.cluster = cluster = formed(4, 4)
        declare(cluster, client_of(cluster, 1), "q", durable=True)
        self.gid = record_of(cluster).group
        (self.node,) = cluster.gateways(self.gid)
        self.leader = known_leader(cluster.cores[self.node], self.gid)
        self.consumer, self.spare = client_of(cluster, self.node), client_of(cluster, self.leader)
        self.consumer.amqp.qos(1, 3)
        self.consumer.amqp.consume(1, "q")
        step(cluster, self.consumer, 100)

    def fill(self) -> None:
        for number in range(10):
            self.spare.amqp.publish(1, "", "q", b"%d" % number)
        step(self.cluster, self.spare, 100)
        assert bodies(self.consumer) == [0, 1, 2]

    def resume(self) -> None:
        self.spare.amqp.consume(1, "q")
        self.spare.flush()


@pytest.mark.parametrize("close", sweep([by_operator, by_shutdown, by_drain], sample=[by_shutdown, by_drain]))
def test_consumer_goes_on_in_order(close: Callable[[SimCluster, SimClient], None]) -> None:
    scene = Scene()
    scene.fill()
    on_close(scene.consumer, scene.resume)
    slow_down(scene.cluster, scene.node)
    close(scene.cluster, scene.consumer)
    until(scene.cluster, lambda: len(bodies(scene.spare)) == 10)
    assert [code for code, _ in close_reason(scene.consumer)] == [320]
    assert bodies(scene.spare) == list(range(10))


@pytest.mark.parametrize("after_ms", sweep(range(0, 1_800, SLOW_MS), sample=[0, 3 * SLOW_MS]))
def test_consumer_goes_on_in_order_while_its_queue_moves(after_ms: int) -> None:
    scene = Scene()
    cluster = scene.cluster
    slow_down(cluster, scene.node)
    on_close(scene.consumer, scene.resume)
    _, target = begin(cluster)
    until(cluster, lambda: cluster.cores[scene.leader].metadata.moves.active)
    for number in range(10):
        scene.spare.amqp.publish(1, "", "q", b"%d" % number)
    step(cluster, scene.spare, after_ms)
    by_operator(cluster, scene.consumer)
    until(cluster, lambda: len(bodies(scene.spare)) == 10)
    assert record_of(cluster).group == target
    assert bodies(scene.spare) == list(range(10))


def by_lost_socket(scene: Scene) -> None:
    slow_down(scene.cluster, scene.node)
    scene.consumer.drop()


def by_channel_error(scene: Scene) -> None:
    slow_down(scene.cluster, scene.node)
    scene.consumer.amqp.send(1, BasicAck(delivery_tag=99))
    step(scene.cluster, scene.consumer, 10)


def by_crash(scene: Scene) -> None:
    scene.cluster.crash(scene.node)


def by_crash_of_two(scene: Scene) -> None:
    """The attach waits for the next leader, and reaches it before that has ended the dead node's sessions."""
    cluster = scene.cluster
    scene.spare = client_of(
        cluster, next(node for node in cluster.replicas(scene.gid) if node != scene.leader)
    )
    cluster.crash(scene.node)
    cluster.crash(scene.leader)
    cluster.world.after(500, lambda: cluster.world.start(scene.leader))


def by_silence(scene: Scene) -> None:
    scene.cluster.world.isolate(scene.node)


@pytest.mark.parametrize("lose", [by_lost_socket, by_channel_error, by_crash, by_crash_of_two, by_silence])
def test_consumer_goes_on_in_order_although_nothing_awaited_its_requeue(
    lose: Callable[[Scene], None],
) -> None:
    scene = Scene()
    scene.fill()
    lose(scene)
    scene.resume()
    until(scene.cluster, lambda: len(bodies(scene.spare)) == 10)
    assert bodies(scene.spare) == list(range(10))


def test_successor_of_a_consumer_that_held_nothing_gets_later_messages_in_order() -> None:
    scene = Scene()
    publisher = client_of(scene.cluster, scene.leader)
    by_silence(scene)
    scene.resume()
    for number in range(10):
        publisher.amqp.publish(1, "", "q", b"%d" % number)
        step(scene.cluster, publisher, 50)
    until(scene.cluster, lambda: len(bodies(scene.spare)) == 10)
    assert bodies(scene.spare) == list(range(10))


def test_second_consumer_of_a_healthy_node_begins_at_once() -> None:
    scene = Scene()
    scene.fill()
    scene.resume()
    wait(scene.cluster, 200)
    assert (bodies(scene.consumer), bodies(scene.spare)) == ([0, 1, 2], list(range(3, 10)))


def test_consumer_begins_although_the_other_node_lives_and_never_answers(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    scene = Scene()
    scene.fill()
    monkeypatch.setattr(Successions, "challenged", lambda *_: None)
    scene.resume()
    wait(scene.cluster, scene.cluster.limits.request_timeout_ms - 100)
    assert bodies(scene.spare) == []
    wait(scene.cluster, 800)
    assert bodies(scene.spare) == list(range(3, 10))


def test_successor_keeps_an_auto_delete_queue_alive() -> None:
    cluster = started()
    first, second = client_of(cluster, 1), client_of(cluster, 2)
    declare(cluster, first, "q", durable=True, auto_delete=True)
    first.amqp.consume(1, "q")
    step(cluster, first, 100)
    cluster.world.isolate(1)
    second.amqp.consume(1, "q")
    step(cluster, second, 9_000)
    assert publish(cluster, second, "q") == [True]
    assert len([event for event in second.events if isinstance(event, Received)]) == 1


def test_exclusive_queue_can_be_declared_again_at_once() -> None:
    cluster = started()
    leader = replica_at(cluster.cores[1], 0).leader
    owner, spare = client_of(cluster, leader % 3 + 1), client_of(cluster, leader)
    declare(cluster, owner, "mine", exclusive=True)

    def declare_again() -> None:
        spare.amqp.declare(1, "mine", exclusive=True)
        spare.flush()

    on_close(owner, declare_again)
    slow_down(cluster, owner.node)
    by_operator(cluster, owner)
    wait(cluster, 2_000)
    assert not [event for event in spare.events if isinstance(event, ChannelGone)]
    assert publish(cluster, spare, "mine") == [True]


@pytest.mark.parametrize(
    ("close", "timeout_ms"), [(by_operator, REQUEUE_TIMEOUT_MS), (by_shutdown, SHUTDOWN_REQUEUE_TIMEOUT_MS)]
)
def test_close_comes_although_the_shard_does_not_answer(
    close: Callable[[SimCluster, SimClient], None], timeout_ms: int
) -> None:
    scene = Scene()
    scene.fill()
    scene.cluster.replicas(scene.gid)[scene.leader].intake.freeze()
    close(scene.cluster, scene.consumer)
    wait(scene.cluster, timeout_ms - 100)
    assert close_reason(scene.consumer) == []
    wait(scene.cluster, 600)
    assert close_reason(scene.consumer) == [(320, "CONNECTION_FORCED - go")]


def test_node_that_is_cut_off_meanwhile_waits_no_longer() -> None:
    scene = Scene()
    scene.cluster.world.isolate(scene.node)
    by_operator(scene.cluster, scene.consumer)
    wait(scene.cluster, 6_000)
    assert close_reason(scene.consumer) == [(320, "CONNECTION_FORCED - go")]

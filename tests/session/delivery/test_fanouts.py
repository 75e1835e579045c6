"""One message for the consumers of many queues."""

from typing import Any

import pytest

from cluster.interfaces import RepairPending
from node.broker.effects import QueueFlow
from node.message import codec
from node.protocols.amqp091.wire import methods as m
from node.session.delivery import fanouts, shared_slices
from node.session.flow_control.consumer_lag import WATCHED_QUEUES_MAX
from node.session.interfaces import Write
from node.session.monitoring.latencies import AT_CONSUMER, SUM_INDEX
from tests.counting import counted
from tests.session.client import content
from tests.session.loopback import Loopback
from tests.session.ready import publisher

COUNT = 40
SHARD = 1
BODIES = [b"%d" % number for number in range(5)]


class Scene:
    """Clients that each consume from a queue of one shard, which `amq.fanout` leads to."""

    def __init__(self, prefetch: int = 0, **options: Any) -> None:
        self.broker = broker = Loopback()
        self.sender = publisher(broker, queues=())
        self.clients = [broker.connect().login().open() for _ in range(COUNT)]
        for number, client in enumerate(self.clients):
            queue = f"q{number:02}"
            client.call(m.QueueDeclare(queue=queue, durable=True), m.QueueDeclareOk)
            client.call(m.QueueBind(queue=queue, exchange="amq.fanout"), m.QueueBindOk)
            client.call(m.BasicQos(prefetch_count=prefetch), m.BasicQosOk)
            client.call(m.BasicConsume(queue=queue, consumer_tag="t", **options), m.BasicConsumeOk)

    def assign(self, bodies: list[bytes]) -> None:
        """Each in an entry of its own. No turn ends, so nothing is written."""
        for body in bodies:
            self.broker.frontend.receive(self.sender.conn, content(1, "", body, exchange="amq.fanout"))
            self.broker._apply()

    def bodies(self) -> list[list[bytes]]:
        self.broker.run()
        return [
            [each.body for each in client.take() if type(each.method) is m.BasicDeliver]
            for client in self.clients
        ]


@pytest.mark.parametrize("no_ack", [False, True])
def test_joined_messages_come_in_order_and_are_counted_and_settled(no_ack: bool) -> None:
    scene = Scene(no_ack=no_ack)
    scene.assign(BODIES)
    scene.broker.pass_time(7)
    assert scene.bodies() == [BODIES] * COUNT
    for client in () if no_ack else scene.clients:
        client.send(1, *[m.BasicAck(delivery_tag=tag) for tag in (2, 1, 3, 4, 5)])
    scene.broker.tick(50)
    assert not [index for group, index in scene.broker.entries if group == SHARD]
    counters = scene.broker.frontend.counters
    for uid, latencies in counters.queue_latencies.items():
        numbers, traffic = latencies.numbers, counters.queues[uid]
        assert (sum(numbers[:SUM_INDEX]), numbers[SUM_INDEX], sum(numbers[AT_CONSUMER:])) == (
            5,
            35,
            0 if no_ack else 5,
        )
        assert (traffic.deliver_no_ack if no_ack else traffic.deliver) == 5


def test_a_turn_serves_so_many_consumers(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(fanouts, "TURN_WRITES_MAX", 16)
    scene, writes = Scene(), []
    scene.assign(BODIES)
    while any(scene.broker.frontend.left_over):
        outputs = scene.broker.frontend.take_output()
        writes.append(sum([type(each) is Write and each.conn != scene.sender.conn for each in outputs]))
    assert writes == [16, 16, 8]


def test_messages_gather_until_the_tick_only_right_after_many_writes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(fanouts, "PAUSE_CONSUMERS_MIN", COUNT)
    scene = Scene()
    for _ in range(2):
        scene.assign(BODIES[:1])
        assert scene.bodies() == [BODIES[:1]] * COUNT
        scene.assign(BODIES)
        scene.clients[0].send(1, m.BasicAck(delivery_tag=0, multiple=True))
        assert not any(scene.bodies())
        scene.broker.tick(50)
        assert scene.bodies() == [BODIES] * COUNT
        scene.broker.tick(50)


@pytest.mark.parametrize(("wave_ms_max", "has_rested"), [(2_000, True), (100, False)])
def test_a_wave_of_many_ticks_is_followed_by_a_rest(
    monkeypatch: pytest.MonkeyPatch, wave_ms_max: int, has_rested: bool
) -> None:
    monkeypatch.setattr(fanouts, "PAUSE_CONSUMERS_MIN", COUNT // 2)
    monkeypatch.setattr(fanouts, "TURN_WRITES_MAX", COUNT // 8)
    monkeypatch.setattr(fanouts, "WAVE_MS_MAX", wave_ms_max)
    scene = Scene()
    scene.assign(BODIES[:1])
    for _ in range(6):
        scene.broker.frontend.take_output()
        scene.broker.clock.now_ms = scene.broker._now_ms = scene.broker._now_ms + 50  # without further turns
        scene.broker.frontend.tick()
    scene.bodies()
    scene.assign(BODIES)
    at_once = scene.bodies()
    scene.broker.tick(50)
    assert (scene.bodies() if has_rested else at_once) == [BODIES] * COUNT


def test_further_messages_cost_a_waiting_consumer_nothing() -> None:
    lines = []
    for bodies in (BODIES[:1], BODIES):
        scene = Scene()
        scene.assign(bodies)
        with counted() as work:
            scene.broker.frontend.take_output()
        lines.append(work.lines)
    assert lines[1] < (1.1 if codec.COMPILED else 2) * lines[0]


@pytest.mark.parametrize(
    ("module", "bound"), [(fanouts, "WAITING_SLICES_MAX"), (shared_slices, "JOINED_BYTES_MAX")]
)
def test_nothing_is_lost_at_a_bound(monkeypatch: pytest.MonkeyPatch, module: Any, bound: str) -> None:
    monkeypatch.setattr(module, bound, 2)
    scene = Scene()
    scene.assign(BODIES)
    assert scene.bodies() == [BODIES] * COUNT


def test_a_full_socket_holds_up_only_its_own_client() -> None:
    scene = Scene(prefetch=3)
    scene.broker.writable(scene.clients[0], is_writable=False)
    scene.assign(BODIES)
    assert scene.bodies() == [[], *[BODIES[:3]] * (COUNT - 1)]
    scene.broker.writable(scene.clients[0], is_writable=True)
    scene.clients[0].send(1, m.BasicAck(delivery_tag=3, multiple=True))
    assert scene.bodies() == [BODIES, *[[]] * (COUNT - 1)]


@pytest.mark.parametrize("lacks_lease", [False, True])
def test_messages_wait_for_the_lease_and_for_their_entry(lacks_lease: bool) -> None:
    scene = Scene()
    scene.assign(BODIES)
    scene.broker.lease.is_valid, scene.broker.damaged = (
        not lacks_lease,
        {} if lacks_lease else {SHARD: RepairPending},
    )
    assert not any(scene.bodies())
    assert not scene.broker.frontend.has_pending_work()
    scene.broker.lease.is_valid, scene.broker.damaged = True, {}
    scene.broker.tick(50)
    assert scene.bodies() == [BODIES] * COUNT


def test_what_came_before_a_cancel_is_still_delivered() -> None:
    scene = Scene(no_ack=True)
    scene.assign(BODIES)
    scene.clients[0].send(1, m.BasicCancel(consumer_tag="t"))
    assert scene.bodies() == [BODIES] * COUNT


def test_what_a_lost_client_was_not_sent_is_new_for_the_next() -> None:
    scene = Scene()
    scene.assign(BODIES)
    scene.broker.lose(scene.clients[0])
    scene.sender.take()
    scene.sender.send(1, m.BasicConsume(queue="q00", no_wait=True))
    assert [(each.body, each.method.redelivered) for each in scene.sender.take()] == [
        (body, False) for body in BODIES
    ]


def test_backlogs_in_all_queues_are_not_all_watched() -> None:
    control, fast = Loopback().frontend.lag_control, 2 * WATCHED_QUEUES_MAX
    control.observe(dict.fromkeys(range(fast), QueueFlow(1, 5, False)) | {fast: QueueFlow(100, 500, False)})
    control.tick(1_050)
    assert list(control._by_uid) == [*range(WATCHED_QUEUES_MAX), fast]

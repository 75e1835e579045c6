"""No job waits beside an idle worker, although each worker spends one credit on several queues."""

import random
from collections.abc import Callable
from functools import partial

import pytest

from node.broker.topics.subscriptions import share_queue_name
from node.message.field_types import Table
from node.message.properties import BasicProperties
from node.protocols.amqp091.wire import methods
from tests.amqp_client import ChannelGone, ClientEvent, ConnectionGone, Received
from tests.protocols.amqp10.session.simulated import Peer
from tests.protocols.mqtt import client as wire
from tests.protocols.mqtt.client import Packet
from tests.protocols.mqtt.session.fleet import Fleet
from tests.sim.cluster import SimClient, SimMqttClient
from tests.sweeps import sweep

WAIT_MS_MAX = 100
STEP_MS = 10
JOB_MS = (0, 3, 3, 30, 30, 300, 3_000)
ARGUMENTS: dict[str, Table] = {
    "plain": {},
    "priorities": {"x-max-priority": 3},
    "fair": {"x-fair-by": "header:key"},
    "ordered": {"x-order-by": "header:job"},
    "limited": {"x-max-unacked": 30},
    "rate": {"x-delivery-rate": "40/s"},
}


class Shop:
    """Jobs are numbers. It checks at each step of the simulated time that none has waited beside an idle worker."""

    def __init__(self, nodes: int, queues: int, seed: int) -> None:
        self.fleet, self.rng = Fleet(nodes), random.Random(seed)
        self.world = self.fleet.world
        self.queues = [f"q{number}" for number in range(queues)]
        self.publisher = self.fleet.amqp()
        self.workers: list[Worker] = []
        self.waiting: dict[int, int] = {}  # job -> since when
        self.job_count = 0

    def declare(self, arguments: Table) -> None:
        for queue in self.queues:
            self.publisher.amqp.declare(1, queue, arguments, durable=True)
        self.fleet.finish(self.publisher)
        self.fleet.wait(1_000)

    def hire(self, kind: type[Worker], prefetch: int) -> Worker:
        self.workers.append(kind(self, self.rng.choice(list(self.fleet.cores)), prefetch))
        return self.workers[-1]

    def publish(self, queue: str, exchange: str = "") -> None:
        self.job_count += 1
        job = self.job_count
        properties = BasicProperties(delivery_mode=2, priority=job % 3, headers={"key": job % 2, "job": job})
        self.publisher.amqp.publish(1, exchange, queue, b"%d" % job, properties)
        self.publisher.flush()
        self.waiting[job] = self.world.now_ms

    def play(self, ms: int, act: Callable[[], None] = lambda: None) -> None:
        for _ in range(ms // STEP_MS):
            act()
            self.fleet.wait(STEP_MS)
            idle_ms = [each.idle_since_ms for each in self.workers if each.idle_since_ms is not None]
            if idle_ms and self.waiting:
                job, since_ms = next(iter(self.waiting.items()))
                assert self.world.now_ms - max(since_ms, min(idle_ms)) <= WAIT_MS_MAX, f"job {job} waits"

    def work(self, ms: int, change: Callable[[], None] = lambda: None, exchange: str = "") -> None:
        """The jobs come in small bursts, and keep most workers busy."""

        def act() -> None:
            if self.rng.random() < 0.07:
                for _ in range(self.rng.randint(1, 3)):
                    self.publish(self.rng.choice(self.queues), exchange)
            if self.rng.random() < 0.02:
                change()

        self.play(ms, act)
        assert self.job_count - len(self.waiting) > ms // 200


class Worker:
    """`idle_since_ms`: from when on it has had credit and got no job. None: it has no credit."""

    def __init__(self, shop: Shop, prefetch: int) -> None:
        self.shop, self.prefetch = shop, prefetch
        self.held: set[int] = set()
        self.job_ms = JOB_MS
        self.idle_since_ms: int | None = None
        self.has_begun = False

    def take(self, job: int, finish: Callable[[], None]) -> None:
        del self.shop.waiting[job]
        self.held.add(job)
        assert len(self.held) <= self.prefetch
        self.idle_since_ms = None
        self.note_credit()
        self.shop.world.after(self.shop.rng.choice(self.job_ms), partial(self._finish, job, finish))

    def note_credit(self) -> None:
        if len(self.held) >= self.prefetch or not self.has_begun:
            self.idle_since_ms = None
        elif self.idle_since_ms is None:
            self.idle_since_ms = self.shop.world.now_ms

    def begin(self) -> None:
        """It consumes from all queues."""
        self.has_begun = True
        self.note_credit()

    def _finish(self, job: int, finish: Callable[[], None]) -> None:
        self.held.remove(job)
        finish()
        self.note_credit()


class GlobalPrefetch(Worker):
    """AMQP 0-9-1, as Celery uses it."""

    def __init__(self, shop: Shop, node: int, prefetch: int) -> None:
        super().__init__(shop, prefetch)
        self.client = SimClient(shop.fleet.cluster, node, self._on_event)
        self._lowered_to: int | None = None
        shop.world.after(50, self._open)

    def _open(self) -> None:
        self.client.amqp.open_channel(1)
        self.client.amqp.qos(1, self.prefetch, is_global=True)
        for queue in self.shop.queues:
            self.client.amqp.consume(1, queue, queue)
        self.client.flush()

    def _on_event(self, event: ClientEvent) -> None:
        assert not isinstance(event, ChannelGone | ConnectionGone)
        if isinstance(event, Received):
            assert not event.method.redelivered
            self.take(int(event.body), partial(self._ack, event.method.delivery_tag))
        elif getattr(event, "method", None) == methods.BasicConsumeOk(self.shop.queues[-1]):
            self.begin()
        elif isinstance(getattr(event, "method", None), methods.BasicQosOk) and self._lowered_to:
            self.prefetch, self._lowered_to = self._lowered_to, None
            self.note_credit()

    def _ack(self, tag: int) -> None:
        self.client.amqp.ack(1, tag)
        self.client.flush()

    def set_prefetch(self, prefetch: int) -> None:
        """A lower one counts from its answer on."""
        if prefetch < self.prefetch:
            self._lowered_to = prefetch
        else:
            self.prefetch = prefetch
        self.client.amqp.qos(1, prefetch, is_global=True)
        self.client.flush()
        self.note_credit()

    def leave(self) -> None:
        """It still finishes its jobs."""
        self.shop.workers.remove(self)
        for queue in self.shop.queues:
            self.client.amqp.cancel(1, queue)
        self.client.flush()


class ReceiveMaximum(Worker):
    """MQTT, with a shared subscription for each queue."""

    def __init__(self, shop: Shop, node: int, prefetch: int) -> None:
        super().__init__(shop, prefetch)
        self.client = SimMqttClient(shop.fleet.cluster, node, self._on_packet)
        self.client.send(
            wire.connect(f"worker{len(shop.workers)}", version=5, properties={"receive_maximum": prefetch}),
            wire.subscribe(1, *[(f"$share/g/{queue}", 1) for queue in shop.queues], version=5),
        )

    def _on_packet(self, packet: Packet) -> None:
        if packet.kind == "SUBACK":
            self.begin()
        elif packet.kind == "PUBLISH":
            self.take(int(packet.payload), partial(self.client.send, wire.ack("PUBACK", packet.packet_id)))


class SessionWindow(Worker):
    """AMQP 1.0. Its links have plenty of credit, and it opens its session's window by one frame after each job."""

    def __init__(self, shop: Shop, node: int, _prefetch: int) -> None:
        super().__init__(shop, 1)
        self.peer = Peer(shop.fleet.cluster, node)
        self.peer.client.connect()
        self.session = self.peer.client.begin(window=1)
        self.links = [self.session.receiver(f"/queues/{queue}", self.first_credit) for queue in shop.queues]
        self.peer.react = self._react
        self.peer.flush()

    first_credit = 1_000

    def _react(self) -> None:
        if not self.has_begun and all(link.attached for link in self.links):
            self.begin()
        for link in self.links:
            while link.deliveries:
                self.accept(link.deliveries.pop(0))

    def accept(self, delivery) -> None:
        self.take(int(delivery.message.value), partial(self._settle, delivery.id))

    def _settle(self, delivery_id: int) -> None:
        self.session.settle(delivery_id)
        self.session.flow()
        self.peer.flush()


class LinkCredit(SessionWindow):
    """AMQP 1.0, with one queue. It settles a job before it works on it, and gives the next credit afterwards."""

    first_credit = 1

    def accept(self, delivery) -> None:
        self.session.settle(delivery.id)
        self.take(int(delivery.message.value), self._ask)

    def _ask(self) -> None:
        self.links[0].flow(1)
        self.peer.flush()


SEEDS = pytest.mark.parametrize("seed", sweep([1, 10], sample=[1]))


@SEEDS
@pytest.mark.parametrize("kind", sweep(ARGUMENTS, sample=["plain", "fair", "limited"]))
def test_two_queues_of_any_kind(kind: str, seed: int) -> None:
    shop = Shop(3, 2, seed)
    shop.declare(ARGUMENTS[kind])
    for prefetch in (1, 1, 1, 2, 3):
        shop.hire(GlobalPrefetch, prefetch)
    shop.work(3_000)


@SEEDS
def test_twenty_queues_while_workers_come_and_go_and_change_their_prefetch(seed: int) -> None:
    """Of five nodes, two have no replica of a shard."""
    shop = Shop(5, 20, seed)
    shop.declare({})
    for _ in range(5):
        shop.hire(GlobalPrefetch, 1)

    def change() -> None:
        worker = shop.rng.choice(shop.workers)
        assert isinstance(worker, GlobalPrefetch)
        if worker.has_begun and shop.rng.random() < 0.4:
            worker.leave()
            shop.hire(GlobalPrefetch, 1)
        elif worker.has_begun:
            worker.set_prefetch(shop.rng.randint(1, 3))

    shop.work(4_000, change)


@SEEDS
def test_shared_subscriptions_under_one_receive_maximum(seed: int) -> None:
    shop = Shop(3, 3, seed)
    for prefetch in (1, 1, 1, 2, 3):
        shop.hire(ReceiveMaximum, prefetch)
    shop.fleet.wait(1_000)
    assert share_queue_name("$share/g/q0") in shop.fleet.queue_names()
    shop.work(3_000, exchange="amq.topic")


@SEEDS
@pytest.mark.parametrize(("kind", "queues"), [(SessionWindow, 3), (LinkCredit, 1)])
def test_receivers_of_amqp_1_0(kind: type[Worker], queues: int, seed: int) -> None:
    shop = Shop(3, queues, seed)
    shop.declare({})
    for _ in range(7):
        shop.hire(kind, 1)
    shop.fleet.wait(500)
    shop.work(3_000)


def test_job_does_not_visit_thirty_busy_workers_in_turn() -> None:
    shop = Shop(3, 2, 1)
    shop.declare({})
    for _ in range(30):
        shop.hire(GlobalPrefetch, 1).job_ms = (60_000,)
        shop.publish("q0")
    shop.play(500)
    shop.hire(GlobalPrefetch, 1)
    shop.play(400)
    shop.publish("q1")
    shop.play(WAIT_MS_MAX)
    assert not shop.waiting


@pytest.mark.each_choice
@pytest.mark.parametrize("kind", [GlobalPrefetch, ReceiveMaximum])
@pytest.mark.parametrize(("workers", "job_ms"), [(3, 200), (1, 2_500)])
def test_backlog_of_one_queue_does_not_starve_another(kind: type[Worker], workers: int, job_ms: int) -> None:
    """The job leaves each busy worker, whose next credit the backlog is quicker to take."""
    shop, exchange = Shop(3, 2, 1), "amq.topic" if kind is ReceiveMaximum else ""
    shop.declare({})
    for number in range(workers):
        shop.hire(kind, 1).job_ms = (job_ms + 30 * number,)
    shop.fleet.wait(1_000)
    for _ in range(50):
        shop.publish("q0", exchange)
    shop.play(100)
    shop.publish("q1", exchange)
    shop.play(2 * job_ms + 200)
    assert shop.job_count not in shop.waiting

"""How long messages wait and are held, and which consumers count as stuck. The clock moves only by `tick`."""

import random
from typing import Any

import pytest

from node.broker.effects import Slice
from node.broker.queues import commands
from node.broker.queues.commands.due_time import due_ms
from node.broker.queues.commands.publishing import MessageOptions, TimeColumns
from node.protocols.amqp091.wire import methods as m
from node.session.delivery.progress import BATCHES_MAX, IDLE_MS, AckProgress
from node.session.monitoring.latencies import (
    AT_CONSUMER,
    IN_QUEUE,
    PERIOD_MS,
    SUM_INDEX,
    Latencies,
    pack_times,
)
from node.session.monitoring.stats import STUCK_FACTOR, STUCK_MS
from tests.node.parts import context_of
from tests.session.client import Client
from tests.session.loopback import Loopback
from tests.session.ready import ready
from tests.session.remote_shards import RemoteShards

MINUTE_MS = 60_000


class Scene:
    """A client and the queue `work`."""

    def __init__(self, broker: Loopback | None = None, **declared: Any) -> None:
        self.broker = broker or Loopback()
        self.client = ready(self.broker)
        self.client.call(m.QueueDeclare(queue="work", durable=True, **declared), m.QueueDeclareOk)

    def publish(self, count: int = 1, **options: Any) -> None:
        self.client.publish("work", *[b"job"] * count, **options)

    def consume(self, prefetch: int = 0, client: Client | None = None, **options: Any) -> None:
        consume = m.BasicConsume(queue="work", consumer_tag="t", **options)
        (client or self.client).send(1, m.BasicQos(prefetch_count=prefetch), consume)

    def ack(self, tag: int, *, multiple: bool = False) -> None:
        self.client.send(1, m.BasicAck(delivery_tag=tag, multiple=multiple))

    @property
    def row(self) -> dict[str, Any]:
        """Of the newest consumer."""
        return [row for each in self.broker.frontend.sessions() for row in each.rows("consumers")][-1][
            "progress"
        ]

    @property
    def state(self) -> tuple[str, str | None]:
        return self.row["state"], self.row["state_reason"]

    def counted(self, half: int) -> tuple[int, int]:
        """How many times, and their sum."""
        (latencies,) = self.broker.frontend.counters.queue_latencies.values()
        return sum(latencies.numbers[half : half + SUM_INDEX]), latencies.numbers[half + SUM_INDEX]


@pytest.mark.parametrize("declared", [{}, {"exclusive": True}, {"arguments": {"x-max-priority": 3}}])
def test_each_message_counts_with_its_own_times(declared: dict[str, Any]) -> None:
    scene = Scene(**declared)
    scene.publish(3)
    scene.broker.tick(700)
    scene.consume(prefetch=2)
    scene.broker.tick(40)
    scene.ack(2)
    scene.broker.tick(5)
    scene.ack(3, multiple=True)
    assert scene.counted(IN_QUEUE) == (3, 700 + 700 + 740)
    assert scene.counted(AT_CONSUMER) == (3, 40 + 45 + 5)


def test_message_behind_a_busy_key_waits_for_it() -> None:
    scene = Scene(arguments={"x-order-by": "routing-key"})
    scene.consume()
    scene.publish(2)
    scene.broker.tick(300)
    scene.ack(1)
    assert (scene.counted(IN_QUEUE), scene.counted(AT_CONSUMER)) == ((2, 300), (1, 300))


def test_message_waits_until_it_is_really_sent() -> None:
    """Its group has long assigned it, but the socket is full."""
    scene = Scene(RemoteShards())
    scene.consume(no_ack=True)
    scene.broker.writable(scene.client, is_writable=False)
    ready(scene.broker).publish("work", b"job")
    scene.broker.tick(3_000)
    scene.broker.writable(scene.client, is_writable=True)
    assert scene.counted(IN_QUEUE) == (1, 3_050)
    assert scene.counted(AT_CONSUMER) == (0, 0)


def test_redelivery_is_held_again_but_does_not_wait_again() -> None:
    scene = Scene()
    scene.publish()
    scene.consume()
    scene.broker.tick(100)
    scene.client.send(1, m.BasicReject(delivery_tag=1, requeue=True))
    scene.broker.tick(20)
    scene.client.send(1, m.BasicReject(delivery_tag=2, requeue=False))
    assert (scene.counted(IN_QUEUE), scene.counted(AT_CONSUMER)) == ((1, 0), (2, 120))


def test_delay_is_no_waiting() -> None:
    scene = Scene()
    scene.publish(headers={"x-delay": 5_000})
    scene.broker.tick(5_030)
    scene.consume()
    assert scene.counted(IN_QUEUE) == (1, 30)


def test_each_message_of_a_command_is_due_at_its_own_time() -> None:
    columns = TimeColumns(ttls_ms=(1, 2, 3), delays_ms=(0, 50, 70), deliver_ats_ms=(0, 0, 2_000))
    data = b"".join(commands.enqueue_with(0, bytes(16), 3, [bytes(24)], MessageOptions(columns=columns)))
    assert [due_ms(data, 0, record, 1_000) for record in range(3)] == [1_000, 1_050, 2_000]


def test_get_and_ack_after_a_cancel_count() -> None:
    scene = Scene()
    scene.publish(2)
    scene.broker.tick(10)
    scene.client.send(1, m.BasicGet(queue="work"))
    scene.consume()
    scene.client.send(1, m.BasicCancel(consumer_tag="t"))
    scene.broker.tick(7)
    scene.ack(2, multiple=True)
    assert (scene.counted(IN_QUEUE), scene.counted(AT_CONSUMER)) == ((2, 20), (2, 14))


def test_message_that_bypasses_its_queue_counts() -> None:
    scene = Scene(exclusive=True)
    scene.consume(no_ack=True)
    for _ in range(3):
        scene.publish()
    assert scene.counted(IN_QUEUE) == (3, 0)


def test_clock_that_is_ahead_adds_nothing_and_one_behind_makes_no_negative_time() -> None:
    scene = Scene()
    scene.publish()
    scene.broker.clock.ahead_ms = 5_000
    scene.broker.tick(4_000)
    scene.consume()
    assert scene.counted(IN_QUEUE) == (1, 0)


def test_stream_counts_for_itself_only_and_without_what_a_filter_drops() -> None:
    scene = Scene(arguments={"x-queue-type": "stream"})
    for value in "abab":
        scene.publish(headers={"x-stream-filter-value": value})
    scene.broker.tick(100)
    scene.consume(prefetch=5, arguments={"x-stream-offset": "first", "x-stream-filter": "a"})
    scene.broker.tick(STUCK_MS)
    assert (scene.state, scene.counted(IN_QUEUE)) == (("stuck", "no_acks"), (2, 200))
    scene.ack(2, multiple=True)
    assert (scene.row["oldest_unacked_ms"], scene.counted(AT_CONSUMER)) == (None, (2, 2 * STUCK_MS))
    assert not scene.broker.frontend.counters.vhost_latencies


def test_latencies_end_with_their_queue_and_stay_in_its_vhost() -> None:
    scene = Scene()
    scene.publish()
    scene.consume(no_ack=True)
    scene.client.send(1, m.QueueDelete(queue="work"))
    scene.broker.tick(MINUTE_MS)
    counters = scene.broker.frontend.counters
    assert (counters.queue_latencies, sum(counters.vhost_latencies["/"].numbers)) == ({}, 1)


def test_recent_times_are_those_of_two_periods() -> None:
    whole = Latencies()
    own = Latencies(whole)
    for period in range(3):
        own.add_waits(pack_times(10**period, 1), period * PERIOD_MS)
    for each in (own, whole):
        assert each.mean_wait_ms(3 * PERIOD_MS - 1) == 55
    assert (own.mean_wait_ms(3 * PERIOD_MS), whole.recent(4 * PERIOD_MS)) == (100, None)
    own.add_waits(pack_times(7, 1), 9 * PERIOD_MS)
    assert whole.mean_wait_ms(9 * PERIOD_MS) == 7


def test_batches_stay_few_and_counts_true_however_many_messages_are_held() -> None:
    scene, rng, count = Scene(), random.Random(1), 5 * BATCHES_MAX
    record = scene.broker.metadata.topology.queue("/", "work")
    assert record is not None
    stopwatch = context_of(scene.broker).stopwatch
    progress, end_ms = AckProgress(stopwatch), 10 * count
    for number in range(count):
        progress.sent(record.uid, Slice(1, 0, 0, 1, 1 + number), 1, 0, 10 * number)
        assert len(progress.batches) < BATCHES_MAX
    stopwatch.now_ms = lambda: end_ms
    for number in rng.sample(range(2, count + 1), count - 1):
        progress.settled(number, number)
    assert progress.held_since_ms == 0
    progress.settled(1, 1)
    (settled, total_ms), true_ms = scene.counted(AT_CONSUMER), sum(range(10, end_ms + 1, 10))
    assert (settled, progress.batches) == (count, [])
    assert 0.98 * true_ms < total_ms <= true_ms


def test_consumer_goes_from_idle_over_slow_to_stuck_and_back() -> None:
    scene = Scene()
    scene.consume()
    scene.broker.tick(10 * STUCK_MS)
    assert scene.state == ("idle", None)
    scene.publish(2)
    assert scene.state == ("healthy", None), "its long rest is no lack of progress"
    scene.broker.tick(STUCK_MS - 1)
    scene.publish()
    assert scene.state == ("slow", None)
    scene.broker.tick(1)
    assert (scene.state, scene.row["oldest_unacked_ms"]) == (("stuck", "no_acks"), STUCK_MS)
    scene.ack(3, multiple=True)
    assert (scene.row["state"] != "stuck", scene.row["oldest_unacked_ms"]) == (True, None)
    scene.broker.tick(IDLE_MS)
    assert scene.state == ("idle", None)


@pytest.mark.parametrize("batch", [1, 20])
def test_worker_with_long_steady_jobs_is_only_slow_and_so_is_a_newcomer_beside_it(batch: int) -> None:
    scene, job_ms = Scene(), 5 * MINUTE_MS
    scene.publish(10 * batch)
    scene.consume(prefetch=batch)
    for job in range(3):
        scene.broker.tick(job_ms)
        assert job == 0 or scene.state == ("slow", None)
        for tag in range(1, batch + 1):
            scene.ack(job * batch + tag)
    assert scene.row["ack_rate"] == pytest.approx(batch * 1000 / job_ms, rel=1)
    scene.consume(prefetch=1, client=ready(scene.broker))
    scene.broker.tick(STUCK_FACTOR * job_ms - 1)
    assert scene.state == ("slow", None)
    scene.broker.tick(1)
    assert scene.state == ("stuck", "no_acks")


def test_forgotten_message_shows_by_its_age_while_others_are_acked() -> None:
    scene = Scene()
    scene.consume()
    scene.publish()
    for tag in range(2, 202):
        scene.publish()
        scene.broker.tick(500)
        scene.ack(tag)
    assert (scene.state, scene.row["oldest_unacked_ms"], scene.row["ack_rate"]) == (
        ("slow", None),
        100_000,
        2,
    )
    scene.broker.tick(IDLE_MS)
    assert scene.row["ack_rate"] == 0


def test_requeuing_for_ever_is_no_progress() -> None:
    scene = Scene()
    scene.publish()
    scene.consume()
    for tag in range(1, 1 + STUCK_MS // 500):
        scene.broker.tick(500)
        scene.client.send(1, m.BasicReject(delivery_tag=tag, requeue=True))
    assert (scene.state, scene.row["ack_rate"]) == (("stuck", "requeues_all"), 0)
    scene.ack(0, multiple=True)
    assert scene.state == ("healthy", None)


def test_consumer_without_acks_is_stuck_when_it_does_not_read() -> None:
    scene = Scene()
    scene.consume(no_ack=True)
    scene.publish(5)
    assert (scene.state, scene.row["ack_rate"]) == (("healthy", None), 5)
    scene.broker.writable(scene.client, is_writable=False)
    assert scene.state == ("slow", "not_reading")
    scene.broker.tick(STUCK_MS)
    assert scene.state == ("stuck", "not_reading")
    scene.broker.writable(scene.client, is_writable=True)
    assert scene.state == ("idle", None)


def test_consumer_whose_acks_are_not_read_says_so() -> None:
    scene = Scene()
    scene.consume()
    scene.publish()
    scene.broker.frontend.set_shortage("low on disk")
    scene.publish()
    scene.broker.tick(STUCK_MS)
    assert scene.state == ("stuck", "blocked")


def test_waiting_single_active_consumer_is_idle_beside_a_backlog() -> None:
    scene = Scene(arguments={"x-single-active-consumer": True})
    scene.publish(5)
    scene.consume(prefetch=1)
    scene.consume(client=ready(scene.broker))
    scene.broker.tick(STUCK_MS)
    assert scene.state == ("idle", None)

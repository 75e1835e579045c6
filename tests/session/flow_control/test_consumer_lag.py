"""Fast consumers of a lagging queue exert back-pressure on its publishers; slow ones do not."""

from typing import cast

import pytest

from node.broker.effects import QueueFlow
from node.message.properties import BasicProperties
from node.protocols.amqp091.wire import methods as m
from node.session.flow_control import consumer_lag
from node.session.flow_control.unread_deliveries import REPORT_TTL_MS, SocketBacklog
from tests.session.client import content
from tests.session.loopback import Loopback
from tests.session.ready import ready

STEP_MS = 10
STEPS_PER_S = 1000 // STEP_MS
SOCKET_COUNT = 60
"""So many messages can wait in a socket that is not read."""
SCALE = 10
"""All rates here are so many times lower than in the product, so that the tests are short."""


@pytest.fixture(autouse=True)
def _scaled(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("FAST_ACKS_PER_S", "FREE_CONFIRMS_PER_S", "FREE_UNCONFIRMED_PER_S"):
        monkeypatch.setattr(consumer_lag, name, getattr(consumer_lag, name) // SCALE)


class Scene:
    """A publisher fills its window in each step, and a consumer settles messages at a fixed rate."""

    def __init__(
        self, consumed_per_s: int, window: int = 50, *, confirms: bool = True, prefetch: int | None = None
    ) -> None:
        self.broker = Loopback()
        self.publisher, self.consumer = ready(self.broker), ready(self.broker)
        self.consumed_per_s, self.window, self.confirms = consumed_per_s, window, confirms
        self.published = self.confirmed = self.consumed = self._buffered = self._delivered = self._steps = 0
        self.message = content(1, "q", b"")
        if confirms:
            self.publisher.call(m.ConfirmSelect(), m.ConfirmSelectOk)
        prefetch = consumed_per_s // STEPS_PER_S + 1 if prefetch is None else prefetch
        self.consumer.call(m.BasicQos(prefetch_count=prefetch), m.BasicQosOk)
        self.consumer.call(m.BasicConsume(queue="q"), m.BasicConsumeOk)

    @property
    def waiting(self) -> int:
        return self.published - self.consumed

    def second(self) -> int:
        """Let a second pass. Returns how many messages were published in it."""
        before = self.published
        for _ in range(STEPS_PER_S):
            self.step()
        return self.published - before

    def step(self) -> None:
        for confirm in self.publisher.take_methods():
            if isinstance(confirm, m.BasicAck):
                self.confirmed = confirm.delivery_tag
        count = self.window - (self.published - self.confirmed) * self.confirms
        if self.publisher.paused:
            self._buffered = min(self._buffered + count, SOCKET_COUNT)
        elif count:
            count, self._buffered = count + self._buffered, 0
            self.publisher.write(self.message * count)
            self.published += count
        self._delivered += len(self.consumer.take())
        self._steps += 1
        done, before = (
            steps * self.consumed_per_s // STEPS_PER_S for steps in (self._steps, self._steps - 1)
        )
        if count := min(done - before, self._delivered - self.consumed):
            self.consumed += count
            self.consumer.send(1, m.BasicAck(self.consumed, multiple=True))
        (self.broker.pass_time if self._steps % 5 else self.broker.tick)(STEP_MS)


@pytest.mark.parametrize(("consumed_per_s", "confirms"), [(1500, True), (3000, False)])
def test_queue_catches_up_with_a_publisher_at_full_speed(consumed_per_s: int, confirms: bool) -> None:
    """Left alone, the publisher would send 5,000 messages a second."""
    scene = Scene(consumed_per_s, confirms=confirms)
    scene.second()
    scene.second()
    assert scene.second() == pytest.approx(consumed_per_s, rel=0.1)
    assert scene.waiting < consumed_per_s * consumer_lag.LAG_MS_MIN // 1000


class SceneWithoutPrefetch(Scene):
    """The queue stays empty. What the consumer has not settled is in its socket, unless it `reads_all`."""

    def __init__(self, consumed_per_s: int, window: int, *, confirms: bool, reads_all: bool = False) -> None:
        super().__init__(consumed_per_s, window, confirms=confirms, prefetch=0)
        self._reads_all = reads_all
        self.broker.frontend.watch_sockets(self._client_backlog)

    def _client_backlog(self, _conn: int) -> SocketBacklog:
        return SocketBacklog(100 * self.published, 0 if self._reads_all else 100 * self.waiting)


@pytest.mark.parametrize(("window", "confirms"), [(18, False), (50, False), (50, True)])
def test_backlog_in_the_socket_of_a_consumer_stays_short(window: int, confirms: bool) -> None:
    """Left alone, the publisher would send 1,800 or 5,000 messages a second. The first is no flood."""
    scene = SceneWithoutPrefetch(1200, window, confirms=confirms)
    scene.second()
    scene.second()
    scene.second()
    before = scene.consumed
    assert scene.second() == pytest.approx(1200, rel=0.15)
    assert scene.consumed - before == pytest.approx(1200, rel=0.1)
    assert scene.waiting < 1200 * consumer_lag.TARGET_DELAY_MS_MAX // 1000


@pytest.mark.parametrize(
    ("consumed_per_s", "reads_all"),
    [
        pytest.param(1200, True, id="it works on all at once"),
        pytest.param(50, False, id="it is slow"),
        pytest.param(0, False, id="it stands still"),
    ],
)
def test_consumer_without_a_prefetch_sets_no_pace(consumed_per_s: int, reads_all: bool) -> None:
    scene = SceneWithoutPrefetch(consumed_per_s, 50, confirms=False, reads_all=reads_all)
    assert [scene.second(), scene.second()] == [5000, 5000]


def test_consumer_without_a_prefetch_is_watched_no_longer_when_it_has_stopped() -> None:
    scene = SceneWithoutPrefetch(1200, 18, confirms=False)
    scene.second()
    scene.consumed_per_s = 0
    scene.second()
    scene.second()
    assert scene.second() == 1800
    assert not scene.broker.frontend.lag_control.unread.by_uid


@pytest.mark.parametrize("confirms", [True, False])
def test_thread_that_publishes_in_place_of_consuming_is_not_held_up(confirms: bool) -> None:
    """It consumes again only when it has published all. So its publisher would wait for its own consumer."""
    scene = SceneWithoutPrefetch(1200, 50, confirms=confirms)
    scene.second()
    scene.second()
    assert scene.broker.frontend.lag_control.throttled_uids
    scene.consumed_per_s = 0
    assert scene.second() >= consumer_lag.FREE_CONFIRMS_PER_S
    assert scene.second() == 5000


def test_connection_that_publishes_to_its_own_consumer_is_always_read() -> None:
    scene = SceneWithoutPrefetch(1200, 50, confirms=False)
    for _ in range(2 * STEPS_PER_S):
        scene.consumer.write(scene.message * 50)
        scene.published += 50
        scene.consumed += 12
        scene.consumer.send(1, m.BasicAck(scene.consumed, multiple=True))
        assert not scene.consumer.paused
        scene.broker.tick(STEP_MS)
    assert scene.broker.frontend.lag_control.throttled_uids


@pytest.mark.parametrize("consumed_per_s", [0, 1200], ids=["stalled", "behind"])
def test_other_queues_of_a_publisher_are_not_starved(consumed_per_s: int) -> None:
    scene = SceneWithoutPrefetch(1200, 50, confirms=False)
    scene.publisher.call(m.QueueDeclare(queue="r"), m.QueueDeclareOk)
    scene.second()
    scene.consumed_per_s, pauses = consumed_per_s, [0]
    for _ in range(2 * STEPS_PER_S):
        if scene.publisher.paused:
            pauses[-1] += STEP_MS
        else:
            scene.publisher.write(content(1, "r", b"") * 10)
            pauses.append(0)
        scene.step()
    assert max(pauses) <= 200
    asked = ready(scene.broker).call(m.QueueDeclare(queue="r", passive=True), m.QueueDeclareOk)
    assert asked.message_count >= 10 * 2 * consumer_lag.FREE_CONFIRMS_PER_S // SOCKET_COUNT


def test_report_of_a_node_that_has_gone_ends() -> None:
    control = Loopback().frontend.lag_control
    control.note_unread(2, {7: 500}, 0)
    control.note_unread(3, {7: 100}, 100)
    assert control.unread.elsewhere == {7: 600}
    control.unread.expire_reports(REPORT_TTL_MS)
    assert control.unread.elsewhere == {7: 100}
    control.note_unread(3, {}, REPORT_TTL_MS)
    assert not control.has_unread(7)


def test_messages_with_expirations_of_their_own_wait_too() -> None:
    scene = Scene(1500)
    scene.message = content(1, "q", b"", properties=BasicProperties(expiration="60000"))
    scene.second()
    scene.second()
    assert scene.second() == pytest.approx(1500, rel=0.1)


@pytest.mark.parametrize(
    ("consumed_per_s", "window", "confirms", "published_per_s"),
    [
        pytest.param(0, 50, True, 5000, id="a consumer that stands still"),
        pytest.param(50, 50, True, 5000, id="a slow consumer"),
        pytest.param(200, 3, True, 300, id="a publisher below its free rate"),
        pytest.param(200, 20, True, 400, id="a publisher keeps its free rate"),
        pytest.param(200, 15, False, 1500, id="no flood"),
        pytest.param(200, 50, False, 2000, id="a flood keeps its free rate"),
        pytest.param(200, 300, True, 2000, id="a large window"),
    ],
)
def test_queue_stays_a_buffer(consumed_per_s: int, window: int, confirms: bool, published_per_s: int) -> None:
    scene = Scene(consumed_per_s, window, confirms=confirms)
    scene.second()
    assert scene.second() == pytest.approx(published_per_s, rel=0.05)


def test_window_of_a_publisher_that_waits_does_not_stay_in_small_pieces() -> None:
    """Each piece costs a round between the nodes. With ever more pieces, the consumer got slower for minutes."""
    scene = Scene(200, window=0)
    pieces = []
    for _ in range(3 * STEPS_PER_S):
        scene.window = min(scene.window + 1, 50)  # so the first messages come one by one
        before = scene.published
        scene.step()
        pieces.append(scene.published - before)
    last_second = [count for count in pieces[-STEPS_PER_S:] if count]
    assert sum(last_second) == pytest.approx(consumer_lag.FREE_CONFIRMS_PER_S, rel=0.1)
    assert len(last_second) <= 20  # one for each tick


def test_publisher_does_not_wait_long_for_a_burst_of_others() -> None:
    """The queue is long again, so the publisher keeps three quarters of the consumer's pace."""
    scene = Scene(1500)
    scene.second()
    scene.second()
    ready(scene.broker).write(scene.message * 3000)
    scene.second()
    assert scene.second() == pytest.approx(1500 * 3 / 4, rel=0.1)


def test_publisher_saves_up_no_credit_for_a_burst() -> None:
    """It has hardly published for a second, while the consumer worked on a long queue."""
    scene = Scene(1500, window=1)
    ready(scene.broker).write(scene.message * 5000)
    scene.second()
    scene.window = 50
    assert scene.second() == pytest.approx(1500 * 3 / 4, rel=0.1)


def _lag_with_target_depth() -> consumer_lag.Lag:
    lag = consumer_lag.Lag(1000, 0)
    lag.due_ms(cast("consumer_lag.PacedPublisher", None), 1, consumer_lag.FREE_CONFIRMS_PER_S)
    lag.tick(QueueFlow(100, 1000, is_drained=False), 50, 50)
    return lag


def test_target_depth_falls_with_acks_that_come_one_by_one() -> None:
    lag = _lag_with_target_depth()
    before = lag.target_depth
    for waiting in range(999, 959, -1):
        lag.observe(QueueFlow(1, waiting, is_drained=False))
    assert before - lag.target_depth == 40 // consumer_lag.ACKS_PER_DEPTH_DECREMENT


def test_queue_lags_on_while_it_is_short_only_because_publishers_wait() -> None:
    """If the lag ended, the publishers would go at full speed and make the queue long again."""
    lag = _lag_with_target_depth()
    flow = QueueFlow(100, 5, is_drained=False)
    lag.defer(200, 50, lambda: None)
    lag.observe(flow)
    lag.tick(flow, 50, 100)
    assert lag.seen_ms == 100


def test_queue_has_no_target_depth_any_more_when_its_consumer_keeps_up() -> None:
    """Messages that go to the consumer at once must not count as waiting."""
    scene = Scene(100_000)  # with a prefetch of 1,001
    scene.consumed_per_s = 1500
    scene.second()
    assert scene.broker.frontend.lag_control.throttled_uids
    scene.consumed_per_s = 100_000
    scene.second()
    scene.second()
    assert not scene.broker.frontend.lag_control.throttled_uids


def test_consumer_that_is_slow_only_beside_the_publisher_is_probed() -> None:
    """In a step in which the node takes a burst, it has time for hardly any ack."""
    scene = Scene(1500)
    for _ in range(2 * STEPS_PER_S):
        before = scene.published
        scene.step()
        scene.consumed_per_s = 50 if scene.published > before else 1500
    assert scene.consumed > 1500


def test_publisher_is_free_again_when_the_consumer_stops() -> None:
    scene = Scene(1000)
    scene.second()
    scene.consumed_per_s = 0
    scene.second()
    assert scene.second() == 5000


def test_queue_that_lags_does_not_delay_what_other_queues_get_too() -> None:
    scene = Scene(1000)
    scene.publisher.call(m.QueueDeclare(queue="r"), m.QueueDeclareOk)
    for queue in "qr":
        scene.publisher.call(m.QueueBind(queue=queue, exchange="amq.fanout"), m.QueueBindOk)
    scene.message = content(1, "", b"", exchange="amq.fanout")
    assert scene.second() == 5000


def test_socket_that_brings_acks_is_always_read() -> None:
    scene = Scene(1000, confirms=False)
    scene.publisher.call(m.QueueDeclare(queue="r"), m.QueueDeclareOk)
    scene.publisher.call(m.BasicConsume(queue="r"), m.BasicConsumeOk)
    assert scene.second() == 5000


def test_confirm_that_waits_comes_before_the_end_of_its_channel() -> None:
    scene = Scene(1000)
    scene.second()
    scene.publisher.write(scene.message * 100)
    scene.publisher.take()
    scene.publisher.send(1, m.ChannelClose(200, "", 0, 0))
    assert scene.publisher.take() == []
    scene.broker.tick(consumer_lag.DEFERRAL_MS_MAX)
    assert scene.publisher.take_methods() == [
        m.BasicAck(scene.published + 100, multiple=True),
        m.ChannelCloseOk(),
    ]


@pytest.mark.parametrize(("window", "confirms", "deferred"), [(5, False, 1), (5, True, 0), (1, False, 0)])
def test_message_is_deferred_only_if_nobody_waits_for_it(window: int, confirms: bool, deferred: int) -> None:
    scene = Scene(200, window, confirms=confirms)
    scene.second()
    before = scene.broker.deferred
    scene.publisher.write(scene.message)
    assert scene.broker.deferred - before == deferred


def test_slow_consumer_that_acks_many_at_once_sets_no_pace() -> None:
    scene = Scene(2500)
    for number in range(6 * STEPS_PER_S):
        scene.consumed_per_s = 0 if number % 50 else 2500  # 25 messages, twice a second
        scene.step()
    assert scene.published > 6 * 5000 * 0.85  # two probes take the rest


@pytest.mark.parametrize("stops", [True, False], ids=["the node stops", "an operator closes"])
def test_confirm_that_waits_comes_before_the_end_of_its_connection(stops: bool) -> None:
    scene = Scene(1000)
    scene.second()
    scene.publisher.write(scene.message * 100)
    if stops:
        scene.broker.frontend.close_all("stop")
    else:
        scene.broker.frontend.close(scene.publisher.conn, "stop")
    scene.broker.run()
    *confirms, _close = scene.publisher.take_methods()
    assert confirms[-1:] == [m.BasicAck(scene.published + 100, multiple=True)]


def _reads_per_s(scene: Scene, between: bytes = b"") -> int:
    """Count how often in a second the node reads the socket of the publisher.

    Args:
        between: other frames that the publisher sends ten times a second.
    """
    reads = []
    for number in range(2 * STEPS_PER_S):
        reads.append(not scene.publisher.paused)
        if between and number % 10 == 0:
            scene.publisher.write(between)
        scene.step()
    return sum(reads[STEPS_PER_S:])


@pytest.mark.parametrize(
    ("consumed_per_s", "window", "between", "reads"),
    [
        pytest.param(200, 10, b"", 20, id="a bulk publisher"),
        pytest.param(2000, 10, b"", 100, id="the consumer keeps up"),
        pytest.param(200, 3, b"", 100, id="few messages"),
        pytest.param(200, 10, content(1, "r", b""), 100, id="messages to another queue"),
        pytest.param(200, 10, m.method_frame(1, m.BasicQos()), 100, id="questions"),
    ],
)
def test_messages_are_read_together_only_if_that_delays_nothing(
    consumed_per_s: int, window: int, between: bytes, reads: int
) -> None:
    scene = Scene(consumed_per_s, window, confirms=False)
    scene.publisher.call(m.QueueDeclare(queue="r"), m.QueueDeclareOk)
    assert _reads_per_s(scene, between) == reads


@pytest.mark.parametrize(
    ("window", "confirms", "state"), [(50, True, "flow"), (50, False, "flow"), (10, False, "running")]
)
def test_operators_see_that_a_publisher_is_slowed_down(window: int, confirms: bool, state: str) -> None:
    scene = Scene(200, window, confirms=confirms)
    session = scene.broker.frontend._sessions[scene.publisher.conn]
    scene.second()
    assert [row["state"] for row in session.rows("connections")] == [state]
    scene.broker.tick(consumer_lag.DEFERRAL_MS_MAX + consumer_lag.FLOW_STATE_MS)
    assert [row["state"] for row in session.rows("connections")] == ["running"]

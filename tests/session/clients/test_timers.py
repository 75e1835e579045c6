"""A timer fires when it is due, and costs nothing before."""

import sys
from types import FrameType

from node.limits import HANDSHAKE_TIMEOUT_MS, NEVER_MS
from node.session.clients.closes import TURN_WORK_MAX, ClosePacer
from node.session.clients.timers import BUCKET_MS, EMPTY_BUCKETS_MAX, FIRED_PER_TICK_MAX, Timers
from node.session.faults import Faults
from tests.leftovers import held_by
from tests.session.loopback import Loopback
from tests.session.ready import watched


class Bell:
    """Records when its timer fired."""

    def __init__(self) -> None:
        self.timer_due_ms = NEVER_MS
        self.fired_ms: list[int] = []

    def on_timer(self, now_ms: int) -> None:
        self.fired_ms.append(now_ms)


def _pass(broker: Loopback, timers: Timers, until_ms: int) -> None:
    while broker.now_ms() < until_ms:
        broker.tick(BUCKET_MS)
        timers.tick()


def test_timer_rings_once_and_never_early() -> None:
    broker, bell = Loopback(), Bell()
    timers = Timers(broker, ClosePacer(Faults(int, [])))
    timers.at(1501, bell)
    _pass(broker, timers, 3000)
    assert bell.fired_ms == [1550]


def test_timer_keeps_the_earliest_of_its_times() -> None:
    broker, bell = Loopback(), Bell()
    timers = Timers(broker, ClosePacer(Faults(int, [])))
    for due_ms in (1800, 1300, 2500):
        timers.at(due_ms, bell)
    _pass(broker, timers, 3000)
    assert bell.fired_ms == [1300]


def test_dropped_timers_of_a_far_future_take_no_memory() -> None:
    broker, bell, passing = Loopback(), Bell(), Bell()
    timers = Timers(broker, ClosePacer(Faults(int, [])))
    timers.at(1500, bell)
    for number in range(10 * EMPTY_BUCKETS_MAX):
        timers.at(60_000_000 + number * BUCKET_MS, passing)
        timers.drop(passing)
    assert held_by(timers, beside=broker) < 7 * EMPTY_BUCKETS_MAX
    _pass(broker, timers, 2000)
    assert bell.fired_ms == [1500]


def test_dropped_timer_does_not_ring() -> None:
    broker, bell = Loopback(), Bell()
    timers = Timers(broker, ClosePacer(Faults(int, [])))
    timers.after(500, bell)
    timers.drop(bell)
    _pass(broker, timers, 3000)
    assert bell.fired_ms == []


def _calls_of_idle_seconds(connections: int) -> int:
    """Python calls that the sessions of a node make in some seconds in which nothing happens."""
    broker = Loopback()
    for _ in range(connections):
        watched(broker)
    broker.tick(HANDSHAKE_TIMEOUT_MS)  # which was set when they came
    calls = 0

    def count(frame: FrameType, event: str, _arg: object) -> None:
        nonlocal calls
        # The collector may call others at any time.
        calls += event == "call" and frame.f_globals.get("__name__", "").startswith("node.session")

    before = sys.getprofile()
    sys.setprofile(count)
    try:
        for _ in range(10):
            broker.tick(1000)
    finally:
        sys.setprofile(before)
    return calls


def test_idle_connections_cost_nothing_until_a_heartbeat_is_due() -> None:
    """No tick goes through all connections: a node may have 100,000 idle ones."""
    assert _calls_of_idle_seconds(50) == _calls_of_idle_seconds(1)


def test_timers_that_end_connections_are_spread_over_ticks() -> None:
    broker, paced = Loopback(), ClosePacer(Faults(int, []))
    timers, ended = Timers(broker, paced), []

    class Timeout:
        timer_due_ms = NEVER_MS

        def on_timer(self, now_ms: int) -> None:
            paced.work += TURN_WORK_MAX // 2
            ended.append(now_ms)

    for _ in range(5):
        timers.at(broker.now_ms(), Timeout())
    broker.tick(BUCKET_MS)
    counts = []
    for _ in range(3):
        timers.tick()
        counts.append(len(ended))
        broker.tick(BUCKET_MS)
    assert counts == [2, 4, 5]


def test_crowd_of_timers_fires_over_several_ticks() -> None:
    broker, bells = Loopback(), [Bell() for _ in range(FIRED_PER_TICK_MAX + 2)]
    timers = Timers(broker, ClosePacer(Faults(int, [])))
    for bell in bells:
        timers.at(1500, bell)
    _pass(broker, timers, 1500)
    timers.drop(bells[-1])
    _pass(broker, timers, 2000)
    assert [bell.fired_ms for bell in bells] == [[1500]] * FIRED_PER_TICK_MAX + [[1550], []]

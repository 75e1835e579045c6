"""`SendLimits` under seeded events, beside a model that counts single messages and knows only what it is told."""

from collections import Counter
from random import Random

import pytest

from node.session.delivery.send_limits import UNLIMITED, SendLimits
from node.session.delivery.slow_start import CAUGHT_UP_MS, QUICK_MS
from tests.sweeps import sweep

ROUND_MS = 10
WINDOWS = (0, 1, 2, 7, 40)


class Model:
    """A consumer of an endless queue. Its group learns of a window, and of acks, only when the limits say so."""

    def __init__(self, chance: Random) -> None:
        self.chance, self.no_ack = chance, chance.random() < 0.3
        self.prefetch = self.window = chance.choice(WINDOWS)
        self.limits = SendLimits(prefetch=self.prefetch, window=self.window, no_ack=self.no_ack)
        self.cap, self.has_credit = UNLIMITED, True
        self.group_window = self.window or UNLIMITED
        self.unsent = self.unacked = self.batched = self.now_ms = 0
        self.sent_behind = self.peak_unacked = 0  # since the slow start began
        self.seen: Counter[str] = Counter()

    def submit(self, *, is_changed: bool) -> None:
        if is_changed:
            self.group_window, self.batched = self.limits.open_window, 0

    @property
    def group_room(self) -> int:
        return self.group_window - self.unsent - self.unacked - self.batched

    def assign(self) -> None:
        self.unsent += max(min(self.group_room, self.chance.randrange(30)), 0)

    def send(self) -> None:
        shared, share = self.chance.choice((0, 1, 5, UNLIMITED)), self.chance.choice((1, 3, UNLIMITED))
        credit, count = self.limits.credit(shared, share), 0
        while count < self.unsent and self._may_send(count + 1, shared, share):
            count += 1
        assert count == max(min(credit, self.unsent), 0)
        self.unsent, self.unacked = self.unsent - count, self.unacked + count
        self.sent_behind, self.peak_unacked = self.sent_behind + count, max(self.peak_unacked, self.unacked)
        self.limits.unacked += count
        if self.no_ack and count:
            self.ack(count)

    def _may_send(self, count: int, shared: int, share: int) -> bool:
        if self.no_ack:
            return shared > 0
        return count <= min(shared, share) and not 0 < self.prefetch < self.unacked + count

    def ack(self, count: int = 0) -> None:
        if not self.unacked:
            return
        count = count or self.chance.randint(1, self.unacked)
        self.unacked, self.batched = self.unacked - count, self.batched + count
        if self.limits.settle(count, self.unsent):
            self.batched = 0
            self.seen["urgent"] += 1
        is_starved = not self.unsent and self.group_room <= 0 < self.group_window - self.unacked
        assert not is_starved, "only its own batched acks keep it from getting messages"

    def resize(self) -> None:
        self.window, self.has_credit = self.chance.choice(WINDOWS), True
        self.submit(is_changed=self.limits.resize(self.window))

    def narrow(self) -> None:
        window = self.chance.choice(WINDOWS)
        if self.has_credit and 0 < window < self.window:
            self.window = window
        self.submit(is_changed=self.limits.narrow(window))

    def close(self) -> None:
        self.has_credit, self.unsent = False, 0
        self.submit(is_changed=self.limits.close())

    def set_cap(self) -> None:
        self.cap = self.chance.choice((3, 20, UNLIMITED, UNLIMITED))
        self.submit(is_changed=self.limits.set_cap(self.cap))

    def fall_behind(self) -> None:
        if self.limits.slow_start is None:
            self.sent_behind, self.peak_unacked = 0, self.unacked
        self.limits.fall_behind()
        self.unsent = 0
        self.submit(is_changed=True)
        assert self.group_window == 0

    def widen(self) -> None:
        if self.limits.slow_start is None or self.unsent or not self.has_credit:
            return
        self.now_ms += self.chance.choice((1, 1, 1, QUICK_MS, CAUGHT_UP_MS))
        self.submit(is_changed=self.limits.widen(now_ms=self.now_ms, round_ms=ROUND_MS))
        self.seen["widened" if self.limits.slow_start else "caught up"] += 1
        assert self.group_window > self.unacked or self.group_window == self.full_window

    @property
    def full_window(self) -> int:
        return min(self.window or UNLIMITED, self.cap) if self.has_credit else 0

    def check(self) -> None:
        limits, depth = self.limits, self.limits.allowed_depth(10)
        assert (limits.unacked, limits.open_window) == (self.unacked, self.group_window)
        if limits.slow_start is None:
            assert self.group_window == self.full_window
            assert depth == (max(min(10, self.cap - self.window), 0) if self.has_credit else 0)
        else:
            assert self.group_window <= min(self.full_window, self.peak_unacked + self.sent_behind + 1)
            assert depth == 0


EVENTS = {
    Model.assign: 8,
    Model.send: 8,
    Model.ack: 4,
    Model.widen: 8,
    Model.resize: 1,
    Model.narrow: 0.5,
    Model.set_cap: 0.5,
    Model.close: 0.2,
    Model.fall_behind: 0.5,
}


@pytest.mark.parametrize("seed", sweep(range(100), sample=range(10)))
def test_limits_agree_with_the_model(seed: int) -> None:
    model = Model(chance := Random(seed))
    for event in chance.choices(list(EVENTS), list(EVENTS.values()), k=2_000):
        event(model)
        model.check()
    assert model.seen.keys() == {"urgent", "widened", "caught up"}


def _behind() -> SendLimits:
    limits = SendLimits(prefetch=0, window=0, no_ack=True)
    limits.fall_behind()
    return limits


@pytest.mark.parametrize(
    ("step_ms", "windows"), [(QUICK_MS + ROUND_MS, [1, 2, 4, 8]), (QUICK_MS + ROUND_MS + 1, [1, 1, 1, 1])]
)
def test_window_doubles_only_if_it_is_used_up_quickly(step_ms: int, windows: list[int]) -> None:
    limits = _behind()
    for step, window in enumerate(windows):
        limits.widen(now_ms=step * step_ms, round_ms=ROUND_MS)
        assert limits.open_window == window
        limits.unacked += window
        limits.settle(window, 0)


def test_slow_start_does_not_end_before_the_group_has_taken_the_messages_back() -> None:
    """A long backlog takes long to return, and would be assigned again as a whole."""
    limits = _behind()
    limits.begin_rewind()
    for now_ms in (0, 10 * CAUGHT_UP_MS):
        limits.widen(now_ms=now_ms, round_ms=ROUND_MS)
    assert limits.open_window == 1


def test_ended_consumer_submits_no_window() -> None:
    limits = SendLimits(prefetch=5, window=5, no_ack=False)
    limits.end()
    assert not any([limits.resize(9), limits.narrow(1), limits.set_cap(2), limits.close()])

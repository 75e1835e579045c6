"""What the leader of a shard measures of its queues, and that the work for it follows the busy ones."""

import sys
from types import FrameType

import pytest

from node.broker.queues import commands
from node.control.queue_moves.traffic import (
    BUSY_PER_S,
    BUSY_WINDOWS_MIN,
    WINDOW_PASSES,
    Traffic,
    TrafficMeter,
)
from tests.broker.queues.driver import CONFIG, Driver, enqueue

BUSY = 7


class Shard:
    """The queue `BUSY` has its publisher on node 1, and its consumer on node 2."""

    def __init__(self) -> None:
        self.driver = Driver()
        self.driver.queue(BUSY)
        self.driver.attach(1, BUSY, origin=2)
        self.meter = TrafficMeter(self.driver.machine, 0)

    def window(self, per_s: int = BUSY_PER_S) -> tuple[int, int]:
        """Returns the calls of Python functions, and of builtins, that the meter has made in it."""
        events: list[str] = []

        def note(_frame: FrameType, event: str, _argument: object) -> None:
            events.append(event)

        self.driver.publish(per_s * WINDOW_PASSES, BUSY)
        sys.setprofile(note)
        try:
            for _ in range(WINDOW_PASSES):
                self.meter.update(self.driver.machine, 1000 * (self.meter.passes + 1))
        finally:
            sys.setprofile(None)
        return events.count("call"), events.count("c_call")


def test_queue_is_busy_after_all_windows_and_no_longer_after_a_slow_one() -> None:
    shard = Shard()
    for _ in range(BUSY_WINDOWS_MIN):
        assert not shard.meter.busy
        shard.window()
    assert shard.meter.busy == {BUSY: [Traffic({1: BUSY_PER_S}, {2: BUSY_PER_S})] * BUSY_WINDOWS_MIN}
    assert shard.meter.published_per_s == BUSY_PER_S
    shard.window(BUSY_PER_S - 1)
    assert not shard.meter.busy


@pytest.mark.parametrize("count", [200, pytest.param(10_000, marks=pytest.mark.long)])
def test_idle_queue_costs_nothing_and_a_slow_one_a_sum(count: int) -> None:
    shard, uids = Shard(), range(100, 100 + count)
    calls, builtins = shard.window()
    shard.driver.run(*[commands.create_queue(0, uid, CONFIG) for uid in uids])
    for uid in uids:
        shard.driver.attach(uid, uid)
    shard.driver.run(*[enqueue((uid,), 1) for uid in uids])
    assert shard.window() == (calls, builtins + 2 * count)
    assert shard.window() == (calls, builtins)


def test_deleted_queue_leaves_no_counts_on_a_follower() -> None:
    driver = Shard().driver
    driver.publish(1, BUSY)
    driver.run(commands.delete_queue(0, BUSY, if_unused=False, if_empty=False))
    assert driver.machines[2].take_traffic() == ({}, {})

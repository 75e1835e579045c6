"""Sync points, and windows that change while their consumer is attached."""

import pytest

from node.broker.effects import Reply
from node.broker.queues import commands
from tests.broker.queues.driver import REQUEST_ID, Driver, records_of, slices_of
from tests.broker.queues.whole_state import state_bytes


def _attached(prefetch: int) -> Driver:
    driver = Driver()
    driver.queue()
    driver.attach(1, prefetch=prefetch)
    driver.publish(9)
    return driver


def test_sync_point_is_answered_after_what_came_before_it() -> None:
    driver = _attached(9)
    effects = driver.run(commands.settle(1, [(1, 9)]), commands.sync_point(REQUEST_ID))
    assert effects == [Reply(REQUEST_ID, None)]
    assert driver.machine.counts(7) == (0, 0, 1)


@pytest.mark.parametrize(("window", "more"), [(5, 3), (commands.UNLIMITED_WINDOW, 7), ((1 << 64) - 1, 7)])
def test_wider_window_is_filled_at_once(window: int, more: int) -> None:
    driver = _attached(2)
    effects = driver.run(commands.resize_window(1, window))
    assert len(records_of(effects, 1)) == more
    [consumer] = driver.machine._queues[7].consumers.by_key.values()
    assert consumer.window == min(window, commands.UNLIMITED_WINDOW)


def test_window_of_nothing_assigns_nothing() -> None:
    driver = _attached(2)
    driver.run(commands.resize_window(1, 0))
    assert driver.run(commands.settle(1, [(1, 2)])) == []
    assert driver.machine.counts(7) == (7, 0, 1)


def test_consumer_leaves_the_rotation_when_its_window_is_full() -> None:
    driver = Driver()
    driver.queue()
    driver.publish(2)
    driver.attach(1, prefetch=5)
    driver.run(commands.resize_window(1, 2))
    driver.publish(1)
    assert driver.machine.counts(7) == (1, 2, 1)


def test_nobody_to_resize_changes_nothing() -> None:
    driver = _attached(2)
    driver.run(commands.detach(0, 1))
    state = state_bytes(driver.machine)
    assert driver.run(commands.resize_window(1, 5)) == []
    assert driver.run(commands.resize_window(77, 5)) == []
    assert driver.run(commands.resize_window(1, 5), origin=2) == []
    assert state_bytes(driver.machine) == state


def test_consumer_whose_read_ahead_is_set_to_zero_gets_no_empty_run() -> None:
    driver = Driver()
    driver.queue()
    driver.attach(1, prefetch=2)
    driver.run(commands.set_read_ahead(1, 4), commands.set_read_ahead(1, 0))
    assert [piece.count for piece in slices_of(driver.publish(9), 1)] == [2]
    driver.checkpoint()
    assert state_bytes(driver.restored()) == state_bytes(driver.machine)

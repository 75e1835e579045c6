"""Browsing a queue yields each message once, in order, from whichever position it starts."""

from itertools import chain

import pytest

from node.broker.queues import commands
from node.broker.queues.browse import START_POSITION, BrowsedRun, MessageState, Position, cursor_after
from node.broker.queues.machine import QueueMachine
from tests.broker.queues.driver import Driver, config, enqueue_with

Message = tuple[int, int]
"""Log index and record."""


def browse_all(
    machine: QueueMachine, state: MessageState, start: Position = START_POSITION
) -> list[BrowsedRun]:
    return list(chain.from_iterable(machine.browse(7, state, start)))


def messages(seen: list[BrowsedRun]) -> list[Message]:
    return [(each.position[3], each.position[5] + at) for each in seen for at in range(each.messages)]


def positions(seen: list[BrowsedRun]) -> list[Position]:
    """Of each message."""
    return [cursor_after(each, at) for each in seen for at in range(each.messages)]


@pytest.fixture
def driver() -> Driver:
    """A queue with two priorities: of each, some messages came back and others were never delivered."""
    driver = Driver()
    driver.queue(7, config(x_max_priority=5))
    for priority in (0, 3, 0):
        driver.run(enqueue_with([7], 4, priority=priority))
    driver.attach(1, prefetch=7)
    driver.run(commands.detach(9, 1), commands.requeue(1, [(2, 3), (5, 6)], failed=False))
    return driver


def test_browse_finds_ready_messages_as_consumers_will_get_them(driver: Driver) -> None:
    """The higher priority first; of one priority, what came back first. Indexes: 2 and 4 have priority 0, 3 has 3."""
    assert messages(browse_all(driver.machine, MessageState.READY)) == [
        *((3, 1), (3, 2)),
        *((2, 0), (2, 1), (2, 3)),
        *((4, 0), (4, 1), (4, 2), (4, 3)),
    ]


@pytest.mark.parametrize("state", [MessageState.HELD, MessageState.READY, MessageState.DELAYED])
def test_browse_resumes_at_any_message(driver: Driver, state: MessageState) -> None:
    """Also where packed runs are read, after a restart."""
    for delay_ms in (200_000, 5, 200_000):
        driver.run(enqueue_with([7], 3, delay_ms=delay_ms))
    driver.checkpoint()
    for machine in (driver.machine, driver.restored()):
        seen = browse_all(machine, state)
        assert seen
        for at, position in enumerate(positions(seen)):
            assert messages(browse_all(machine, state, position)) == messages(seen)[at:]


def test_oldest_waiting_message_is_known(driver: Driver) -> None:
    """Index 3 has the higher priority, and index 2 is older. After a restart, packed runs stay packed."""
    driver.checkpoint()
    restored = driver.restored()
    assert (driver.machine.first_waiting(7)[0], restored.first_waiting(7)[0]) == (2, 2)
    driver.run(commands.purge(9, 7))
    assert (driver.machine.first_waiting(7), driver.machine.first_waiting(8)) == (None, None)


def test_oldest_waiting_message_may_be_read_ahead() -> None:
    """The client has the first two, so the third has waited longest."""
    driver = Driver()
    driver.queue()
    driver.attach(1, prefetch=2)
    driver.run(commands.set_read_ahead(1, 3))
    first = driver.index + 1
    for _ in range(4):
        driver.publish(1)
    assert driver.machine.first_waiting(7)[0] == first + 2


@pytest.mark.each_choice
@pytest.mark.parametrize("place", [5, 20, 100, 200, 290])
@pytest.mark.parametrize("first", [0, 30, 150, 250])
def test_browse_resumes_where_it_was_when_messages_are_removed(first: int, place: int) -> None:
    """Those behind the gap or those before it have moved."""
    driver = Driver()
    driver.queue()
    for _ in range(300):
        driver.publish(1)
    before = positions(browse_all(driver.machine, MessageState.READY))
    gone = before[first : first + 40]
    driver.run(
        commands.message_op(
            9,
            7,
            commands.MessageAction.DELETE,
            0,
            [commands.MessageRange(*position[3:], 1) for position in gone],
        )
    )
    left = [(position[3], position[5]) for position in before[place:] if position not in gone]
    assert messages(browse_all(driver.machine, MessageState.READY, before[place])) == left


def test_browse_ends_where_a_delayed_message_came_late() -> None:
    """The older message stands behind the newer ones."""
    driver = Driver()
    driver.queue()
    driver.run(enqueue_with([7], 1, delay_ms=50))
    driver.publish(2)
    driver.wait(60)
    assert messages(browse_all(driver.machine, MessageState.READY)) == [(3, 0), (3, 1), (2, 0)]


def test_browse_shows_since_when_a_consumer_has_a_message(driver: Driver) -> None:
    driver = Driver()
    driver.queue(7, config(x_consumer_timeout=60_000))
    driver.attach(1)
    driver.publish(2)
    (seen,) = browse_all(driver.machine, MessageState.HELD)
    assert (seen.position[:3], seen.state, seen.messages, seen.since_ms) == (
        (1, 1, 1),
        MessageState.HELD,
        2,
        driver.ts,
    )


def test_browse_shows_the_read_ahead_of_a_consumer() -> None:
    """The client has a prefetch of 2, and got these."""
    driver = Driver()
    driver.queue()
    driver.attach(1, prefetch=2)
    driver.run(commands.set_read_ahead(1, 3))
    driver.publish(9)
    seen = browse_all(driver.machine, MessageState.HELD)
    assert [(each.state, each.messages) for each in seen] == [(MessageState.HELD, 2), (MessageState.AHEAD, 3)]


def test_delayed_messages_are_found_in_the_order_of_their_time() -> None:
    driver = Driver()
    driver.queue()
    for delay_ms in (500_000, 20, 900_000, 400):
        driver.run(enqueue_with([7], 1, delay_ms=delay_ms))
    assert [index for index, _ in messages(browse_all(driver.machine, MessageState.DELAYED))] == [3, 5, 2, 4]

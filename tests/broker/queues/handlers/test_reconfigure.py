"""What transcripts/changed-arguments.txt cannot show of settings that change while a queue runs."""

from typing import Any

import pytest

from node.broker.argument_tables import encode_table
from node.broker.effects import Overflowed, Rejection
from node.broker.queues import commands
from node.broker.queues.commands import EntryTraits
from node.broker.queues.machine import QueueMachine
from node.broker.queues.state.lane import BLOCK_RUNS
from tests.broker.queues.driver import (
    HEADER_BYTES,
    REQUEST_ID,
    Driver,
    config,
    enqueue,
    enqueue_with,
    packed,
    replies,
)
from tests.broker.queues.whole_state import state_bytes

Q = 7
ENTRIES_MAX = 100


@pytest.fixture
def driver() -> Driver:
    """Two replicas, and time in milliseconds that goes on by one with each entry."""
    return Driver()


def change(driver: Driver, revision: int = 1, **arguments: Any) -> object:
    """Have the queue follow these arguments alone; returns the reply."""
    table = encode_table({name.replace("_", "-"): value for name, value in arguments.items()})
    return replies(driver.run(commands.change_queue(REQUEST_ID, Q, revision, table)))[0]


def backfill(driver: Driver, entries_max: int = ENTRIES_MAX) -> None:
    """Act as the leader until no backfill is pending."""
    while driver.machine.backfill_pending:
        driver.run(driver.backfill_command(Q, entries_max))


def counts(driver: Driver) -> tuple[int, int]:
    """Ready and unacked messages."""
    return driver.machine.counts(Q)[:2]


def check(driver: Driver) -> None:
    """Both replicas are equal, and so is one that starts from the store."""
    driver.checkpoint()
    states = [state_bytes(machine) for machine in (*driver.machines.values(), driver.restored())]
    assert states[0] == states[1] == states[2]


def test_change_that_is_older_than_the_last_one_does_nothing(driver: Driver) -> None:
    """Two nodes may bring two changes in the wrong order."""
    driver.queue()
    driver.publish(5)
    change(driver, 9, x_max_length=3)
    assert change(driver, 8, x_max_length=1) is None
    assert counts(driver) == (3, 0)


def test_limit_drops_no_block_that_a_backfill_has_passed_in_part(driver: Driver) -> None:
    """Each replica cuts its blocks elsewhere, so they would drop different messages."""
    driver.queue()
    for _ in range(3 * BLOCK_RUNS):
        driver.run(enqueue([Q], 1, packed(1, 10)))
    change(driver, x_max_length_bytes=10)
    driver.run(driver.backfill_command(Q, 5))
    assert counts(driver) == (3 * BLOCK_RUNS - 5, 0)
    check(driver)


def test_change_to_the_same_arguments_is_no_use_of_the_queue(driver: Driver) -> None:
    """A tool may set the same policy again every minute. A queue that nobody uses expires all the same."""
    driver.queue(config=config(x_expires=1000))
    driver.wait(800)
    change(driver, x_expires=1000)
    driver.wait(800)
    assert driver.machine.leader_tasks().expired == [Q]


def test_change_of_no_queue_is_refused(driver: Driver) -> None:
    """Its group may not know it yet."""
    assert change(driver, x_max_length=3) is Rejection.NO_QUEUE


@pytest.mark.parametrize("entries_max", [1, 2, 3])
def test_backfill_in_pieces_comes_to_the_same(driver: Driver, entries_max: int) -> None:
    """Each piece covers whole entries, and a replica that starts in between goes on."""
    driver.queue()
    for size in (10, 20, 30, 40, 50):
        driver.run(enqueue([Q], 1, packed(1, size)), enqueue([Q], 2, packed(2, size)))
    change(driver, x_max_length_bytes=300, x_message_ttl=10_000)
    driver.run(driver.backfill_command(Q, entries_max))
    check(driver)
    assert driver.restored().backfill_pending == driver.machine.backfill_pending != {}
    backfill(driver, entries_max)
    assert counts(driver) == (7, 0)
    check(driver)


def test_backfill_changes_nothing_that_came_under_the_same_settings(driver: Driver) -> None:
    """What `admit` gives to a new message, and what a backfill computes, are the same."""
    arguments = {"x_max_length_bytes": 1000, "x_message_ttl": 700, "x_max_priority": 5}
    driver.queue(config=config(**arguments))
    driver.run(enqueue([Q], 2, packed(1, 10) + packed(1, 20)))
    driver.run(enqueue_with([Q], 2, packed(2, 10), priority=3, ttl_ms=50))
    driver.run(enqueue_with([Q], 1, packed(1, 5), priority=9, delay_ms=50))
    queue = driver.machine._queues[Q]
    before = [list(lane.runs()) for lane in queue.in_order], sorted(queue.delayed), queue.ready_bytes
    change(driver, x_max_length_bytes=1000, x_message_ttl=701, x_max_priority=5)
    change(driver, 2, **arguments)
    backfill(driver)
    assert before == (
        [list(lane.runs()) for lane in queue.in_order],
        sorted(queue.delayed),
        queue.ready_bytes,
    )


def test_backfill_for_earlier_settings_is_ignored(driver: Driver) -> None:
    """It may lack what is wanted since."""
    driver.queue()
    driver.run(enqueue([Q], 3, packed(3, 10)))
    change(driver, x_message_ttl=10_000)
    late = driver.backfill_command(Q, ENTRIES_MAX)
    change(driver, 2, x_message_ttl=10_000, x_max_length_bytes=20)
    driver.run(late)
    assert counts(driver) == (3, 0)
    backfill(driver)
    assert counts(driver) == (2, 0)


def test_each_change_has_the_leader_begin_again(driver: Driver) -> None:
    """Though the second one asks for nothing that the first one did not: what was read is for earlier settings."""
    driver.queue()
    driver.publish(1)
    change(driver, x_message_ttl=10_000)
    before = dict(driver.machine.backfill_pending)
    change(driver, 2, x_message_ttl=10_000, x_max_length=5)
    assert before != driver.machine.backfill_pending != {}


def test_backfill_that_makes_no_sense_changes_nothing(driver: Driver) -> None:
    """`apply` never raises: too few sizes, a time that never comes, an entry that is not there."""
    driver.queue()
    driver.run(enqueue([Q], 3, packed(3, 10)))
    change(driver, x_message_ttl=10_000, x_max_length_bytes=100)
    most = (1 << 63) - 1
    entry_traits = [EntryTraits(2, HEADER_BYTES, most, most, (10,)), EntryTraits(99, 1, 1, 1, ())]
    driver.run(commands.backfill(Q, 1, driver.index, entry_traits), commands.backfill(8, 1, 1, []))
    assert counts(driver) == (3, 0)
    check(driver)


def test_overflow_is_reported_with_the_next_reply_where_none_was_asked_for(driver: Driver) -> None:
    """A node that has not applied the change yet asks for one reply to several commands."""
    driver.queue()
    change(driver, x_max_length=1, x_overflow="reject-publish")
    driver.publish(1)
    assert replies(driver.run(enqueue([Q], 2, request_id=0))) == []
    driver.queue(8)
    assert replies(driver.run(enqueue([8], 1))) == [Overflowed(())]
    assert replies(driver.run(enqueue([8], 1))) == [0]


def test_what_was_saved_before_settings_could_change_is_read(driver: Driver) -> None:
    """The header of a queue says no more than before unless its settings were changed."""
    driver.queue(config=config(x_max_length=3))
    driver.publish(2)
    header = {key: len(value) for key, value in driver.machine.checkpoint(full=True) if value is not None}
    change(driver, x_max_length=4)
    changed = {key: len(value) for key, value in driver.machine.checkpoint(full=True) if value is not None}
    assert [size - header[key] for key, size in changed.items() if size != header[key]] == [24]
    machine = QueueMachine(1)
    machine.restore(
        [(key, value) for key, value in driver.machine.checkpoint(full=True) if value is not None]
    )
    followed = machine.arguments_of(Q)
    assert followed is not None
    assert followed[1] == 1

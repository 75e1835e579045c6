"""The books and the bytes of a queue. `Replicas` checks after each entry that they balance and survive a restart."""

from typing import Any

import pytest

from node.broker.argument_tables import encode_table
from node.broker.queues import commands
from node.broker.queues.commands import MessageAction, MessageRange
from node.broker.queues.commands.consuming import ALL_IDS
from node.broker.queues.legacy.empty_moves import export_queue, import_queue
from node.broker.queues.state import columns
from node.broker.queues.state.books import (
    EXITS_FROM_OUTBOX,
    EXITS_FROM_QUEUE,
    EXITS_TO_OUTBOX,
    LOSS_EXITS,
    LOSS_PERIOD_MS,
    Departure,
    Exit,
)
from node.broker.queues.state.lane import BLOCK_RUNS
from node.broker.version import Behaviour
from tests.broker.queues.driver import HEADER_BYTES, Driver, config, enqueue, enqueue_with, packed
from tests.broker.queues.replicas import Replicas

Q = 7
DLX = {"x_dead_letter_exchange": "dlx"}
ALL = [(1, ALL_IDS)]


def sized(*sizes: int) -> commands.Parts:
    return enqueue([Q], len(sizes), b"".join([packed(1, size) for size in sizes]))


def attach(prefetch: int = 0, *, no_ack: bool = False) -> commands.Parts:
    return commands.attach(1, 1, 1, Q, prefetch=prefetch, no_ack=no_ack, exclusive=False, priority=0)


def after(*steps: commands.Parts | int, **arguments: Any) -> Replicas:
    """A number is a time to wait."""
    replicas = Replicas()
    for step in (commands.create_queue(1, Q, config(**arguments)), *steps):
        if isinstance(step, int):
            replicas.wait(step)
        else:
            replicas.submit(step)
    return replicas


THREE = sized(1, 2, 4)
PURGE = commands.purge(1, Q)
REMOVE = commands.message_op(1, Q, MessageAction.DELETE, 0, [MessageRange(2, HEADER_BYTES, 1, 1, 0)])
FULL = {"x_max_length": 1, "x_overflow": "reject-publish"}


@pytest.mark.parametrize(
    ("arguments", "steps", "left", "lost"),
    [
        ({}, [THREE, attach(), commands.settle(1, [(1, 2)])], {"acked": 2}, 0),
        ({}, [THREE, attach(no_ack=True), commands.settle(1, ALL)], {"auto_acked": 3}, 0),
        ({}, [THREE, attach(), commands.discard(1, [(2, 2)])], {"rejected": 1}, 1),
        ({}, [THREE, attach(), commands.drop(1, [(1, 2)], is_expired=True)], {"expired": 2}, 2),
        ({"x_message_ttl": 5}, [THREE, 10], {"expired": 3}, 3),
        ({"x_message_ttl": 5, **DLX}, [THREE, 10], {"expired": 3}, 0),
        ({"x_max_length": 1}, [THREE], {"maxlen": 2}, 2),
        ({"x_delivery_limit": 0}, [THREE, attach(), commands.requeue(1, ALL, failed=True)], {"delivery_limit": 3}, 3),
        ({}, [THREE, attach(1), commands.close_session(1, 1), PURGE], {"purged": 3}, 0),
        ({}, [THREE, REMOVE], {"removed": 1}, 0),
        (FULL, [THREE], {"refused": 2}, 2),
        (FULL | {"x_overflow": "reject-publish-dlx", **DLX}, [THREE], {"refused": 2}, 0),
        (FULL, [enqueue_with([Q], 3, source_uid=8, source_seq=1)], {"sent_back": 2}, 0),
        ({}, [enqueue_with([Q], 3, dedup_ids=(b"a", b"a", b"b"))], {"duplicate": 1}, 0),
        ({}, [enqueue_with([Q], 3, source_uid=8, source_seq=1)] * 2, {}, 0),
        ({"x_queue_type": "stream", "x_max_age": "1s"}, [THREE, attach(), 3000], {"retention": 3}, 0),
    ],
)  # fmt: skip
def test_each_exit_is_booked_with_its_reason(arguments: dict, steps: list, left: dict, lost: int) -> None:
    books = after(*steps, **arguments).machine.books(Q)
    assert (books.received, books.by_reason(EXITS_FROM_QUEUE), books.waiting) == (
        3,
        left,
        3 - sum(left.values()),
    )
    assert sum(books.by_reason(LOSS_EXITS).values()) == lost
    assert books.by_reason(EXITS_TO_OUTBOX) == (left if "x_dead_letter_exchange" in arguments else {})


def test_dead_letters_that_two_leaders_report_are_booked_once() -> None:
    first = commands.dead_letters_done(Q, 2, [(2, 2, Exit.UNROUTABLE)])
    second = commands.dead_letters_done(Q, 3, [(1, 3, Exit.CYCLE)])
    unknown = commands.dead_letters_done(Q, 3, [(1, 3, Exit.ACKED)])
    books = after(THREE, unknown, first, first, second, x_max_length=0, **DLX).machine.books(Q)
    assert books.by_reason(EXITS_FROM_OUTBOX) == {"forwarded": 1, "unroutable": 1, "cycle": 1}


def test_a_loss_is_recent_for_one_to_two_periods() -> None:
    replicas = after(THREE, LOSS_PERIOD_MS, sized(1), x_max_length=0)
    found = [replicas.machine.losses(Q, replicas.now_ms + periods * LOSS_PERIOD_MS) for periods in range(3)]
    assert found == [(4, 4), (4, 1), (4, 0)]


def test_a_queue_takes_its_books_to_another_shard() -> None:
    queue = after(THREE, PURGE).machine._engine.queues[Q]
    assert import_queue(Q, export_queue(queue)).books == queue.books


def test_an_older_queue_opens_with_what_it_holds_and_knows_its_bytes_once_that_has_left() -> None:
    driver = Driver()
    driver.machine.version = Behaviour.RELEASE_0_5
    driver.queue()
    driver.run(THREE)
    assert (driver.machine.books(Q), driver.machine.message_bytes(Q)) == (None, None)
    driver.machine.version = Behaviour.RELEASE_1_0
    driver.run(sized(9), attach(3))
    books = driver.machine.books(Q)
    assert (books.opening, books.received, books.waiting, driver.machine.message_bytes(Q)) == (3, 1, 4, None)
    driver.run(commands.settle(1, [(1, 3)]))
    assert driver.machine.message_bytes(Q) == (9, 0, 9)


def test_an_observer_sees_only_its_reasons_also_after_a_restore() -> None:
    driver, seen = Driver(), list[Departure]()
    driver.machine.watch_exits(lambda _, left: seen.append(left), [Exit.EXPIRED, Exit.DELETED])
    driver.queue(config=config(x_message_ttl=10_000))
    driver.run(*[sized(3)] * (2 * BLOCK_RUNS))
    driver.checkpoint()
    driver.machine.restore(driver.store.items())
    driver.wait(20_000)
    assert {left.reason for left in seen} == {Exit.EXPIRED} and any(left.blocks for left in seen)
    assert sum(left.messages for left in seen) == 2 * BLOCK_RUNS and driver.machine.stored_bytes(Q) == 0
    seen.clear()
    driver.run(THREE, PURGE, THREE, attach(1), commands.delete_queue(1, Q, if_unused=False, if_empty=False))
    assert [(left.reason, left.messages, len(left.runs)) for left in seen] == [(Exit.DELETED, 3, 2)]


@pytest.mark.parametrize(
    ("steps", "expected"),
    [
        ([THREE], (7, 7, 0)),
        ([THREE, sized(0, 1), THREE, sized(1000)], (1015, 1015, 0)),
        ([THREE, attach()], (7, 0, 7)),
        ([sized(1000), sized(1), sized(2), attach(1)], (1003, 3, 1000)),
        ([sized(1000), sized(1), sized(2), attach(1), commands.settle(1, [(1, 1)])], (3, 2, 1)),
        ([THREE, PURGE], (0, 0, 0)),
        ([THREE, PURGE, sized(5)], (5, 5, 0)),
        ([enqueue_with([Q], 2, packed(2, 8), delay_ms=99), sized(1), attach()], (17, 0, 1)),
        ([sized(30, 0, 0), attach(1), commands.discard(1, [(1, 1)])], (30, 10, 10)),  # by their mean
    ],
)
def test_bytes_are_known_without_a_limit(steps: list, expected: tuple[int, int, int]) -> None:
    assert after(*steps, **DLX).machine.message_bytes(Q) == expected


def test_a_new_limit_drops_no_message_by_the_mean_size() -> None:
    limit = commands.change_queue(1, Q, 1, encode_table({"x-max-length-bytes": 10}))
    replicas = after(sized(1000, 1, 1, 1), limit)
    replicas.backfill(Q)
    assert (replicas.machine.counts(Q)[0], replicas.machine.message_bytes(Q)) == (3, (3, 3, 0))


@pytest.mark.parametrize("counts", [[2, 2, 2], [1, 5, 300]])
@pytest.mark.parametrize("sizes", [[0, 0, 0], [7, 7, 7], [9, 70_000, 3]])
def test_a_block_is_weighed_without_unpacking(counts: list[int], sizes: list[int]) -> None:
    total = sum([count * size for count, size in zip(counts, sizes, strict=True)])
    assert columns.sum_and_weighted_sum(columns.encode([counts, sizes]), 0, 1) == (sum(counts), total)

"""Packed runs: many runs in one block of `columns`.

A run as a tuple takes 150 to 300 bytes, and a queue may have millions. So runs stay packed until they are next. This
module also reads from a block what a queue must know without unpacking it.

The first `RUN_COLUMN_COUNT` columns of a block are those of the runs. Delayed runs and dead letters have more behind
them.
"""

from bisect import bisect_left
from collections import Counter
from collections.abc import Iterable, Sequence
from functools import lru_cache
from typing import Final

from node.broker.queues.state import columns
from node.broker.queues.state.runs import COUNT, EXPIRES_AT, LOG_INDEX, PLAIN_TRAITS, SIZE, TRAITS, Run

RUN_COLUMN_COUNT: Final = 9
"""Log index, command offset, first record, count, returns, failures, then the three traits."""
_RANDOM_READ_COST: Final = 8
"""To read one record takes as long as to unpack so many."""


def pack(runs: Iterable[Run], *more: Sequence[int]) -> bytes:
    """Make a block of runs (at least one), and of more columns."""
    *fields, traits = zip(*runs, strict=True)
    return columns.encode([*fields, *zip(*traits, strict=True), *more])


def unpack(block: bytes) -> list[Run]:
    if columns.record_count(block) == 1:
        return [first_run(block)]
    fields = columns.decode(block, RUN_COLUMN_COUNT)
    traits, shared = list(zip(*fields[TRAITS:], strict=True)), {PLAIN_TRAITS: PLAIN_TRAITS}
    return list(zip(*fields[:TRAITS], map(shared.setdefault, traits, traits), strict=True))


@lru_cache(maxsize=16)
def pack_shared(front: bytes, runs: tuple[Run, ...]) -> bytes:
    """Pack the runs of the block `front`, if any, and more. The queues of a fanout share the work and the result."""
    return pack([*unpack(front), *runs] if front else runs)


@lru_cache(maxsize=4)
def unpack_shared(block: bytes) -> tuple[Run, ...]:
    """Like `unpack`. The queues of a fanout share the runs, even if their blocks begin with different ones."""
    return tuple(map(_intern_run, unpack(block)))


@lru_cache(maxsize=1024)
def _intern_run(run: Run) -> Run:
    return run


def run_of(values: Sequence[int]) -> Run:
    """Return the run that a record begins with."""
    traits = (values[6], values[7], values[8])
    return (
        values[0],
        values[1],
        values[2],
        values[3],
        values[4],
        values[5],
        PLAIN_TRAITS if traits == PLAIN_TRAITS else traits,
    )


def first_run(block: bytes) -> Run:
    return run_of(columns.record(block, 0))


def last_run(block: bytes) -> Run:
    return run_of(columns.record(block, columns.record_count(block) - 1))


def message_count(block: bytes) -> int:
    """Return the number of messages in all runs."""
    return columns.column_sum(block, COUNT)


def size_of(block: bytes) -> int:
    """Return the bytes of all bodies, as far as they were counted."""
    return count_and_bytes(block)[1]


@lru_cache(maxsize=1)  # a limit weighs a block, and then takes it
def count_and_bytes(block: bytes) -> tuple[int, int]:
    """Return its `message_count` and its `size_of`."""
    return columns.sum_and_weighted_sum(block, COUNT, TRAITS + SIZE)


def expiry_bounds(block: bytes) -> tuple[int, int]:
    """Return bounds of the times of expiry. If the first one is 0, some runs may never expire."""
    return columns.bounds(block, TRAITS + EXPIRES_AT)


def has_expired(block: bytes, now: int) -> bool:
    """Whether it is known that all runs expire before a time."""
    low, high = columns.bounds(block, TRAITS + EXPIRES_AT)
    return low > 0 and high < now


def may_have_entries(indexes: Sequence[int], block: bytes) -> bool:
    """Whether one of these ascending log indexes lies within the bounds of a block."""
    low, high = columns.bounds(block, LOG_INDEX)
    return bisect_left(indexes, low) < bisect_left(indexes, high + 1)


def are_before(end: int, runs: Iterable[Run] = (), blocks: Iterable[bytes] = ()) -> bool:
    """Whether all their messages lie before a log index. It is exact, so it does not matter how they are packed."""
    return all(run[LOG_INDEX] < end for run in runs) and all(
        columns.bounds(block, LOG_INDEX)[1] < end or max(columns.column(block, LOG_INDEX)) < end
        for block in blocks
    )


def runs_of_entries(block: bytes, first: int, last: int) -> dict[int, Run]:
    """Return by position the runs of the log entries from `first` to `last`."""
    positions = columns.positions_within(block, LOG_INDEX, first, last)
    if len(positions) * _RANDOM_READ_COST < columns.record_count(block):
        return {at: run_of(columns.record(block, at)) for at in positions}
    runs = unpack(block)
    return {at: runs[at] for at in positions}


def counts_by_log_index(block: bytes) -> Iterable[tuple[int, int]]:
    """Return log indexes, each with a number of messages. An index may come more than once."""
    low, high = columns.bounds(block, LOG_INDEX)
    if low == high:
        return [(low, message_count(block))]
    indexes = columns.column(block, LOG_INDEX)
    if columns.bounds(block, COUNT) == (1, 1):
        return Counter(indexes).items()
    return zip(indexes, columns.column(block, COUNT), strict=True)

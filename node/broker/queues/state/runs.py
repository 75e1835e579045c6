"""A run in a queue: consecutive messages of one enqueue command that have gone the same way so far.

A run is cut when only some of its messages are assigned, settled or dropped. That takes the same time for any number of
messages. If both parts come back to the queue, they are joined again.
"""

from collections.abc import Callable, Iterable
from operator import itemgetter
from typing import Final

from node.broker.attempts import REPLAYED, RETURNS_SHIFT, intern_redelivery
from node.broker.effects import Slice
from node.broker.version import Behaviour

Traits = tuple[int, int, int]
"""Priority, time of expiry (ms since 1970, 0: never), bytes of each body.

Unless the queue `counts_bytes`, that is the mean size of the bodies in the enqueue command, so that no run is cut for
it. Before `Behaviour.RELEASE_1_0` it is 0 then.
"""
Run = tuple[int, int, int, int, int, int, Traits]
"""Log index, command offset, first record, count, returns, failures, traits. Sorted runs are in publish order."""
RUN_MEMORY_BYTES: Final = 288
"""The memory of one that is not packed."""

LOG_INDEX: Final = 0
OFFSET: Final = 1
FIRST: Final = 2
COUNT: Final = 3
RETURNS: Final = 4
FAILURES: Final = 5
TRAITS: Final = 6
"""The positions in a run."""
PRIORITY: Final = 0
EXPIRES_AT: Final = 1
SIZE: Final = 2
"""The positions in its traits."""
KEY_SHIFT: Final = 8
PRIORITY_MASK: Final = (1 << KEY_SHIFT) - 1
"""In an ordered queue, the bits above the priority are the hash of the key. They stay if the order is removed."""

REPLAY_RANK_RANGE: Final = range(0x6000_0000_0000_0000, 0x7000_0000_0000_0000)
"""A message that was replayed never expires. In place of a time it has one of these, which gives its rank: the
position that it first had in its queue's history."""
_RANK_ZERO: Final = REPLAY_RANK_RANGE.start + (1 << 32)

NO_ENTRY: Final = 0
"""The log index of a run that a stream's reader holds as delivery ids alone; see `streams.overtaking`."""

PLAIN_TRAITS: Traits = (0, 0, 0)
ATTEMPTS_MAX = 0xFFFF
"""The highest count of returns and of failures. A row has 16 bits for each."""
POSSIBLE_DUPLICATE: Final = 0x8000
RETURNS_MAX: Final = POSSIBLE_DUPLICATE - 1
"""From `Behaviour.RELEASE_1_1` on, the highest bit of the returns is a flag: the queue has once taken the run from a
consumer that gave no outcome, because its node was gone or its time was up."""

count_of: Callable[[Run], int] = itemgetter(COUNT)


def key_of(run: Run) -> int:
    return run[TRAITS][PRIORITY] >> KEY_SHIFT


def returns_of(run: Run) -> int:
    return run[RETURNS] & RETURNS_MAX


def slice_of(run: Run, first_id: int, attempts_mask: int, version: int) -> Slice:
    """The delivery of a run. `attempts_mask` is that of its queue's `Settings`."""
    index, offset, first, count, returns, failures, traits = run
    redelivery = None
    if returns:
        attempts = (returns << RETURNS_SHIFT | failures) & attempts_mask
        is_replayed = traits[EXPIRES_AT] in REPLAY_RANK_RANGE
        if is_replayed and version >= Behaviour.RELEASE_1_2:
            attempts |= REPLAYED
        count_min = 1 if returns >= POSSIBLE_DUPLICATE or is_replayed else 0
        redelivery = intern_redelivery(attempts, failures or count_min)
    return tuple.__new__(Slice, (index, offset, first, count, first_id, redelivery))


def expiry_of(run: Run) -> int:
    """When its messages expire. 0: never."""
    expires_at = run[TRAITS][EXPIRES_AT]
    return 0 if expires_at in REPLAY_RANK_RANGE else expires_at


def has_expired(run: Run, now: int) -> bool:
    """Whether it is too late to deliver it; see `Queue.expire`."""
    return 0 < run[TRAITS][EXPIRES_AT] < now + (run[RETURNS] > 0)


def rank_of(run: Run, position: int) -> int:
    """The rank of the first message of a run that is at this position of a history."""
    stamp = run[TRAITS][EXPIRES_AT]
    return stamp - _RANK_ZERO + run[FIRST] if stamp in REPLAY_RANK_RANGE else position


def with_rank(run: Run, position: int) -> Run:
    """Record the rank in a run that leaves this position of a history. It holds for each part of the run."""
    priority, _, size = run[TRAITS]
    return (*run[:TRAITS], (priority, _RANK_ZERO + rank_of(run, position) - run[FIRST], size))


def size_of(runs: Iterable[Run]) -> int:
    """Return the bytes of all bodies, as far as they were counted."""
    return sum([run[COUNT] * run[TRAITS][SIZE] for run in runs])


def first_part(run: Run, count: int) -> Run:
    """Return the first `count` messages of a run."""
    index, offset, first, _, returns, failures, traits = run
    return (index, offset, first, count, returns, failures, traits)


def last_part(run: Run, skipped: int) -> Run:
    """Return a run without its first `skipped` messages."""
    index, offset, first, count, returns, failures, traits = run
    return (index, offset, first + skipped, count - skipped, returns, failures, traits)


def with_traits(run: Run, traits: Traits) -> Run:
    return (*run[:TRAITS], traits if traits != PLAIN_TRAITS else PLAIN_TRAITS)


def as_possible_duplicate(run: Run) -> Run:
    return (*run[:RETURNS], run[RETURNS] | POSSIBLE_DUPLICATE, *run[FAILURES:])


def as_last_attempt(run: Run) -> Run:
    """Mark a delivered run that no other consumer may get. No other run has failures without returns."""
    return (*run[:RETURNS], 0, ATTEMPTS_MAX, run[TRAITS])


def is_last_attempt(run: Run) -> bool:
    return run[FAILURES] == ATTEMPTS_MAX and not run[RETURNS]


def attempted(run: Run, failed: bool, returns_max: int = RETURNS_MAX) -> Run:
    """Count one more return of a run, in the bits of `returns_max`, and one more failure if `failed`."""
    index, offset, first, count, returns, failures, traits = run
    return (
        index,
        offset,
        first,
        count,
        returns + (returns & returns_max < returns_max),
        failures + (failed and failures < ATTEMPTS_MAX),
        traits,
    )


def are_joinable(run: Run, later: Run) -> bool:
    """Whether `later` begins where `run` ends, and both have the same returns, failures and traits."""
    return run[:2] == later[:2] and run[FIRST] + run[COUNT] == later[FIRST] and run[4:] == later[4:]


def join_adjacent(runs: list[Run]) -> list[Run]:
    """Join neighbours in an ascending list of runs. So a run that came back in parts is one run again."""
    result = [runs[0]]
    for run in runs[1:]:
        last = result[-1]
        if last[TRAITS] == run[TRAITS] and are_joinable(last, run):  # mostly their traits keep runs apart
            result[-1] = first_part(last, last[COUNT] + run[COUNT])
        else:
            result.append(run)
    return result

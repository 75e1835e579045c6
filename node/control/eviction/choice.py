"""Finds out which backlogs must go together to free disk space, and chooses the fewest.

A message is stored once for all its queues in a group, so it is freed only with the last of them. Samples of the
largest backlogs show which queues have the same messages.
"""

from collections import Counter
from collections.abc import Generator, Iterable, Mapping
from itertools import islice
from typing import Final, NamedTuple

from node.broker.queues.backlogs import sample_backlogs
from node.broker.queues.machine import QueueMachine
from node.broker.queues.moves.weights import SAMPLES_PER_QUEUE

FIRST_ROUND_QUEUES: Final = 8
"""Each further round samples twice as many queues, and each round looks at all queues of their shards."""
ROUNDS_MAX: Final = 14


class Candidate(NamedTuple):
    """A backlog that may be evicted: the queue `uid`, or only its waiting dead letters. A queue has at most one.

    `weight` is about its bytes, and `kind` the label of its `BacklogKind`.
    """

    weight: int
    uid: int
    group: int
    kind: str
    is_letters: bool
    has_stalled_consumer: bool
    messages: int


type Gains = Counter[frozenset[int]]
"""By the uids of some candidates: the bytes that all of them keep on the disk, and no other queue."""


def sample_gains(
    shards: Mapping[int, QueueMachine], candidates: Iterable[Candidate], enough_bytes: float
) -> Generator[int, None, Gains]:
    """Sample ever smaller candidates, until their gains are `enough_bytes`.

    Yields the cost of each step. Entries may be applied between two steps.
    """
    by_uid = {each.uid: each for each in candidates}
    samples: list[tuple[frozenset[int], float]] = []
    sampled: set[int] = set()
    seen, gains = Counter[int](), Counter[frozenset[int]]()
    # A queue that has many of the messages of a larger one needs no samples of its own.
    unknown = (
        each for each in sorted(by_uid.values(), reverse=True) if 2 * seen[each.uid] < SAMPLES_PER_QUEUE
    )
    for number in range(ROUNDS_MAX):
        if gains.total() >= enough_bytes or not (some := list(islice(unknown, FIRST_ROUND_QUEUES << number))):
            break
        for shard in sorted({each.group for each in some}):
            is_letters = {each.uid: each.is_letters for each in some if each.group == shard}
            for uid, share, holders in (yield from sample_backlogs(shards[shard], is_letters)):
                seen.update(holders.keys())
                if all(each in by_uid and by_uid[each].is_letters == holders[each] for each in holders):
                    samples.append((frozenset(holders), share * by_uid[uid].weight))
                yield len(holders)
        sampled.update([each.uid for each in some])
        gains.clear()
        for uids, size_bytes in samples:  # each sampled holder has reported the same bytes
            gains[uids] += round(size_bytes / max(len(uids & sampled), 1))
    return gains


def largest_gain(gains: Gains) -> int:
    """The most bytes that are freed for each evicted backlog."""
    return max([size_bytes // len(uids) for uids, size_bytes in gains.items()], default=0)


def choose(gains: Gains, *, needed_bytes: int, gain_bytes_min: int) -> set[int]:
    """Choose uids until they free enough, those first that free most for each. Each must free `gain_bytes_min`."""
    chosen: set[int] = set()
    for uids in sorted(gains, key=lambda each: (gains[each] / len(each), max(each)), reverse=True):
        if needed_bytes <= 0 or gains[uids] < gain_bytes_min * len(uids):
            break
        chosen |= uids
        needed_bytes -= gains[uids]
    return chosen

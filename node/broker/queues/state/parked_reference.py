"""What a queue does for each message with a key, on plain containers. It specifies `_parked.pyx`."""

from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Container, Iterable, Sequence
from heapq import heappop, heappush
from itertools import groupby
from typing import Final, NamedTuple

from node.broker.queues.state import columns, packed
from node.broker.queues.state.runs import COUNT, KEY_SHIFT, PRIORITY_MASK, Run, key_of

ROUND: Final = 1 << 32
BUSY_SHIFT: Final = 96
"""From its highest bits down, the rank of a key is its messages in work, its round, and its hash."""


class Block(NamedTuple):
    """Packed runs, and for each a byte with its position in the block."""

    runs: bytes
    slots: bytes


# --- runs and blocks ---


def cut_by_key(run: Run, keys: list[int]) -> list[Run]:
    """The parts of a run, each with one key in its traits. Each message has its key in `keys`."""
    index, offset, first, _, returns, failures, (priority, expires_at, size) = run
    parts: list[Run] = []
    for key, equal in groupby(keys):
        traits = (key << KEY_SHIFT | priority & PRIORITY_MASK, expires_at, size)
        parts.append((index, offset, first, len(list(equal)), returns, failures, traits))
        first += parts[-1][COUNT]
    return parts


def pack_runs(runs: list[Run]) -> bytes:
    """At most 256."""
    return packed.pack(runs)


def take_runs(blocks: dict[int, Block], tail: dict[int, Run], positions: list[int], size: int) -> list[Run]:
    """Remove the runs at ascending positions from blocks of this `size`, or from the tail. No empty block stays."""
    taken = []
    for position in positions:
        number, slot = divmod(position, size)
        if number not in blocks:
            taken.append(tail.pop(slot))
            continue
        runs, slots = blocks[number]
        at = slots.index(slot)
        taken.append(packed.run_of(columns.record(runs, at)))
        if rest := slots[:at] + slots[at + 1 :]:
            blocks[number] = Block(columns.select(runs, [(0, at), (at + 1, len(slots))]), rest)
        else:
            del blocks[number]
    return taken


# --- the segments of a `KeyIndex` ---


def find_slot(keys: Sequence[int], slots: Sequence[int], key: int, slot_min: int) -> int:
    """The lowest slot of a key in a segment, from `slot_min` on. -1: there is none."""
    high = bisect_right(keys, key)
    at = bisect_left(slots, slot_min, bisect_left(keys, key, 0, high), high)
    return slots[at] if at < high else -1


def add_records(keys: array[int], slots: array[int], new_keys: list[int], first_slot: int) -> None:
    """The new keys get consecutive slots, which are behind all others of the segment."""
    for slot, key in enumerate(new_keys, first_slot):
        at = bisect_right(keys, key)
        keys.insert(at, key)
        slots.insert(at, slot)


def remove_records(keys: array[int], slots: array[int], records: dict[int, int]) -> None:
    """`records` are keys by slot, and the segment has each."""
    for slot, key in records.items():
        at = bisect_left(slots, slot, bisect_left(keys, key), bisect_right(keys, key))
        del keys[at], slots[at]


# --- the turns of a `FairOrder` ---


def count_keys(busy: dict[int, int], runs: Iterable[Run], sign: int) -> list[int]:
    """Add the messages to the counts of their keys, or subtract them. No 0 stays. Returns the key of each run."""
    keys = []
    for run in runs:
        keys.append(key := key_of(run))
        busy[key] = busy.get(key, 0) + sign * run[COUNT]
        if not busy[key]:
            del busy[key]
    return keys


class Ranks(NamedTuple):
    """`heap` has the values of `by_key`, and outdated ones. `cursors`: by messages in work, the rank served last."""

    by_key: dict[int, int]
    heap: list[int]
    cursors: dict[int, int]


def rank_keys(
    ranks: Ranks, keys: Iterable[int], waiting: Container[int], busy: dict[int, int], busy_max: int
) -> None:
    """Each key that is waiting and below the limit gets its first rank behind the cursor. The others have none."""
    for key in keys:
        before, count = ranks.by_key.pop(key, -1), busy.get(key, 0)
        if key in waiting and count < busy_max:
            last = ranks.cursors.get(count) or count << BUSY_SHIFT
            rank = ranks.by_key[key] = last + ((key - last) % ROUND or ROUND)
            if rank != before:
                heappush(ranks.heap, rank)


def pop_equals(ranks: Ranks, count_max: int, is_waiting: Callable[[int], bool]) -> dict[int, int]:
    """Remove the lowest ranks with as many in work as the heap's first. Returns those of waiting keys, by key."""
    by_key, heap, _ = ranks
    count, found = heap[0] >> BUSY_SHIFT, dict[int, int]()
    while heap and heap[0] >> BUSY_SHIFT == count and len(found) < count_max:
        rank = heappop(heap)
        if by_key.get(key := rank % ROUND) == rank:
            del by_key[key]
            if is_waiting(key):
                found[key] = rank
    return found

"""The keys of a fair queue: the next is the one with the fewest messages in work, and equal ones take turns.

All ready messages are parked or returned, so each key's are at hand. Turns go round in the order of the hashes. So only
a few cursors are stored, and a replica that builds the indexes anew decides as the others do.
"""

from collections.abc import Iterable
from heapq import heapify, heappop, heappush
from typing import Final

from node.broker.queues.ordering.key_order import KeyOrder
from node.broker.queues.ordering.limits import Limits
from node.broker.queues.state.lane import Lane
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import (
    COUNT,
    KEY_SHIFT,
    PRIORITY,
    PRIORITY_MASK,
    TRAITS,
    Run,
    key_of,
)
from node.sizes import NUMBER_BYTES, PAIR_BYTES

CURSORS_MAX: Final = 64
"""Among keys with more messages in work, the lowest hash goes first. One message more hardly changes their shares."""
STALE_MIN = 256
"""So many outdated items may stay in an index, and as many more as it has valid ones."""
_ROUND: Final = 1 << 32
_KEY_MASK: Final = _ROUND - 1
_BUSY_SHIFT: Final = 96


class FairOrder(KeyOrder):
    """Invariant: a key with ready messages is throttled, or at its limit of unacked ones, or has a rank.

    A rank is the key's messages in work, its round, and the key. Messages also expire or are dropped, and nobody
    reports that. So each item of an index is checked when it is next.
    """

    __slots__ = (
        "_cursors", "_heap", "_limits", "_ranks", "_refills", "_returned", "_returned_count", "_throttled",
    )  # fmt: skip

    def __init__(self, limits: Limits, *, is_ordered: bool) -> None:
        super().__init__(is_ordered=is_ordered)
        self._limits = limits
        self._cursors: dict[int, int] = {}  # by messages in work, the rank that was served last
        self._clear()

    def _clear(self) -> None:
        self._ranks: dict[int, int] = {}
        self._heap: list[int] = []  # of ranks
        self._throttled: set[int] = set()
        self._refills: list[tuple[int, int]] = []  # a heap: when each of those has a token, and the key
        self._returned: dict[int, list[Run]] = {}  # a heap for each key
        self._returned_count = 0

    def __contains__(self, key: object) -> bool:
        """Whether a limit of its own holds a key back."""
        return isinstance(key, int) and bool(self._limits.holding_key(key, self.busy.get(key, 0)))

    # --- what happens to messages ---

    def index(self, queue: Queue) -> None:
        super().index(queue)
        self._index_returned(queue)

    def _index_returned(self, queue: Queue) -> None:
        for lane in queue.in_order:
            self.returned(lane.returned[::-1])

    def park(self, runs: list[Run]) -> None:
        self.parked.extend(runs)
        for key in {run[TRAITS][PRIORITY] >> KEY_SHIFT for run in runs}:
            if key not in self._ranks:
                self._list(key)

    def delivered(self, run: Run, now: int) -> None:
        key = run[TRAITS][PRIORITY] >> KEY_SHIFT
        if self.is_ordered:
            super().delivered(run, now)
        else:
            self.busy[key] = self.busy.get(key, 0) + run[COUNT]
        if self._limits.key_rate:
            self._limits.charge_key(key)
        self._list(key)

    def lock(self, run: Run) -> None:
        if self.is_counting:
            super().lock(run)
            self._list(key_of(run))

    def unlock(self, runs: Iterable[Run]) -> None:
        if self.is_ordered or not self.is_counting:
            super().unlock(runs)
            return
        busy, keys = self.busy, set()
        for run in runs:
            keys.add(key := run[TRAITS][PRIORITY] >> KEY_SHIFT)
            busy[key] -= run[COUNT]
        for key in keys:
            if not busy[key]:
                del busy[key]
            self._list(key)

    def returned(self, runs: list[Run]) -> None:
        if self.is_counting:
            super().returned(runs)
            for run in runs:
                heappush(self._returned.setdefault(key_of(run), []), run)
            self._returned_count += len(runs)
            for key in set(map(key_of, runs)):
                self._list(key)

    def _list(self, key: int) -> None:
        """Restore the invariant for a key."""
        limits, count, before = self._limits, self.busy.get(key, 0), self._ranks.pop(key, -1)
        if key not in self.parked.by_key and key not in self._returned:
            return
        if limits.key_rate and (refill_ns := limits.buckets.states.get(key, 0)) > limits.now_ns:
            if key not in self._throttled:
                self._throttled.add(key)
                heappush(self._refills, (refill_ns, key))
        elif count < limits.key_unacked_max:
            last = self._cursors.get(count) or count << _BUSY_SHIFT
            rank = self._ranks[key] = last + (key - last - 1 & _KEY_MASK) + 1
            if rank != before:
                heappush(self._heap, rank)

    def refresh(self, queue: Queue) -> None:
        """Rank the keys that have a token again, and bound the indexes."""
        super().refresh(queue)
        while self._refills and self._refills[0][0] <= self._limits.now_ns:
            self._throttled.remove(key := heappop(self._refills)[1])
            self._list(key)
        if len(self._heap) > 2 * len(self._ranks) + STALE_MIN:
            self._heap = list(self._ranks.values())
            heapify(self._heap)
        valid = len(self.parked.by_key) + 2 * sum([len(lane.returned) for lane in queue.in_order])
        if len(self._ranks) + len(self._throttled) + self._returned_count > 2 * valid + STALE_MIN:
            self._clear()
            self._index_returned(queue)
            for key in self.parked.by_key:
                self._list(key)

    # --- whose turn it is ---

    def next_place(self, queue: Queue) -> tuple[Lane | None, int] | None:
        """The next message: its lane and its index among the returned runs, or None and its parked position."""
        heap, ranks = self._heap, self._ranks
        while heap:
            if ranks.get(key := heap[0] & _KEY_MASK) == heap[0]:
                if place := self._first_of(queue, key):
                    return place
                del ranks[key]
            heappop(heap)
        return None

    def end_turn(self) -> None:
        """The message of `next_place` is about to be `delivered`."""
        rank = heappop(self._heap)
        if rank >> _BUSY_SHIFT < CURSORS_MAX:
            self._cursors[rank >> _BUSY_SHIFT] = rank

    def next_refill_ns(self, queue: Queue) -> int:
        """When the next key with ready messages gets a token. 0: none waits for one."""
        while self._refills and not self._first_of(queue, self._refills[0][1]):
            self._throttled.remove(heappop(self._refills)[1])
        return self._refills[0][0] if self._refills else 0

    def _first_of(self, queue: Queue, key: int) -> tuple[Lane | None, int] | None:
        while key in self._returned:
            runs = self._returned[key]
            lane = queue.lane(runs[0][TRAITS][PRIORITY] & PRIORITY_MASK)
            if (at := lane.find_returned(runs[0])) >= 0:
                return lane, at
            heappop(runs)
            self._returned_count -= 1
            if not runs:
                del self._returned[key]
        position = self.parked.by_key.first_of(key)
        return (None, position) if position >= 0 else None

    # --- rows and memory ---

    @property
    def cursors(self) -> dict[int, int]:
        """By messages in work, the key that was served last."""
        return {count: rank & _KEY_MASK for count, rank in sorted(self._cursors.items())}

    def restore_cursors(self, cursors: dict[int, int]) -> None:
        self._cursors = {count: count << _BUSY_SHIFT | key for count, key in cursors.items()}

    @property
    def memory_bytes(self) -> int:
        numbers = len(self._ranks) + len(self._heap) + len(self._cursors) + self._returned_count
        pairs = len(self._refills) + len(self._returned)
        return super().memory_bytes + NUMBER_BYTES * numbers + PAIR_BYTES * pairs

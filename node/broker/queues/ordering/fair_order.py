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
    EXPIRES_AT,
    KEY_SHIFT,
    PRIORITY,
    PRIORITY_MASK,
    TRAITS,
    Run,
    has_expired,
    key_of,
    size_of,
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
        self._list_all({run[TRAITS][PRIORITY] >> KEY_SHIFT for run in runs}.difference(self._ranks))

    def delivered(self, run: Run, now: int) -> None:
        self.delivered_all([run], now)

    def delivered_all(self, runs: list[Run], now: int) -> None:
        """With limits for keys, each run is one message."""
        busy, keys = self.busy, [run[TRAITS][PRIORITY] >> KEY_SHIFT for run in runs]
        for key, run in zip(keys, runs, strict=True):
            if self.is_ordered:
                super().delivered(run, now)
            else:
                busy[key] = busy.get(key, 0) + run[COUNT]
        for key in keys if self._limits.key_rate else ():
            self._limits.charge_key(key)
        self._list_all(keys)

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
            if left := busy[key] - run[COUNT]:
                busy[key] = left
            else:
                del busy[key]
        self._list_all(keys)

    def returned(self, runs: list[Run]) -> None:
        if self.is_counting:
            super().returned(runs)
            for run in runs:
                heappush(self._returned.setdefault(key_of(run), []), run)
            self._returned_count += len(runs)
            self._list_all(set(map(key_of, runs)))

    def _list(self, key: int) -> None:
        self._list_all((key,))

    def _list_all(self, keys: Iterable[int]) -> None:
        """Restore the invariant for some keys."""
        limits, ranks, parked, returned = self._limits, self._ranks, self.parked.by_key.keys, self._returned
        states = limits.buckets.states
        for key in keys if ranks or parked or returned else ():
            before = ranks.pop(key, -1)
            if key not in parked and key not in returned:
                continue
            if states and states.get(key, 0) > limits.now_ns:
                if key not in self._throttled:
                    self._throttled.add(key)
                    heappush(self._refills, (states[key], key))
            elif (count := self.busy.get(key, 0)) < limits.key_unacked_max:
                last = self._cursors.get(count) or count << _BUSY_SHIFT
                rank = ranks[key] = last + (key - last & _KEY_MASK or _ROUND)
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
            self._list_all(self.parked.by_key)

    # --- whose turn it is ---

    def has_turn(self, queue: Queue) -> bool:
        """Whether a message may go. Its key then has the first rank in the heap."""
        heap, ranks = self._heap, self._ranks
        while heap:
            if ranks.get(key := heap[0] & _KEY_MASK) == heap[0]:
                if self._is_waiting(queue, key):
                    return True
                del ranks[key]
            heappop(heap)
        return False

    def take_turns(self, queue: Queue, count_max: int, now: int, expired: list[Run]) -> list[Run]:
        """Take the messages that go next, and count them. `count_max` includes those that it adds to `expired`."""
        runs: list[Run] = []
        while (left := count_max - len(runs) - len(expired)) and self.has_turn(queue):
            equals = self._take_equals(queue, left, now, expired)
            self.delivered_all(equals, now)
            runs += sorted(equals)  # the order of the log is the quickest to read
        queue.ready_count -= len(runs) + len(expired)
        queue.ready_bytes -= size_of(runs + expired)
        return runs

    def _take_equals(self, queue: Queue, left: int, now: int, expired: list[Run]) -> list[Run]:
        """One message for each of the next keys that have equally many in work."""
        heap, ranks, parked, runs = self._heap, self._ranks, self.parked, []
        count = heap[0] >> _BUSY_SHIFT
        end = count + 1 << _BUSY_SHIFT
        while left and heap and (rank := heap[0]) < end:
            if ranks.get(key := rank & _KEY_MASK) == rank:
                if key in self._returned and (place := self._first_returned(queue, key)):
                    run = place[0].take_returned(place[1])
                elif (position := parked.by_key.first_of(key)) >= 0:
                    run = parked.take_at(position)
                else:
                    del ranks[key]
                    continue
                left -= 1
                if run[TRAITS][EXPIRES_AT] and has_expired(run, now):
                    expired.append(run)
                    continue
                runs.append(run)
                del ranks[key]
                if count < CURSORS_MAX:
                    self._cursors[count] = rank
            heappop(heap)
        return runs

    def next_refill_ns(self, queue: Queue) -> int:
        """When the next key with ready messages gets a token. 0: none waits for one."""
        while self._refills and not self._is_waiting(queue, self._refills[0][1]):
            self._throttled.remove(heappop(self._refills)[1])
        return self._refills[0][0] if self._refills else 0

    def _is_waiting(self, queue: Queue, key: int) -> bool:
        return self.parked.by_key.first_of(key) >= 0 or self._first_returned(queue, key) is not None

    def _first_returned(self, queue: Queue, key: int) -> tuple[Lane, int] | None:
        """The oldest returned run of a key: its lane, and its index there."""
        while key in self._returned:
            runs = self._returned[key]
            lane = queue.lane(runs[0][TRAITS][PRIORITY] & PRIORITY_MASK)
            if (at := lane.find_returned(runs[0])) >= 0:
                return lane, at
            heappop(runs)
            self._returned_count -= 1
            if not runs:
                del self._returned[key]
        return None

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

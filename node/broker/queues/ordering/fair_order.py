"""The keys of a fair queue: the next is the one with the fewest messages in work, and equal ones take turns.

All ready messages are parked or returned, so each key's are at hand. Turns go round in the order of the hashes. So only
a few cursors are stored, and a replica that builds the indexes anew decides as the others do.
"""

from collections.abc import Collection, Container, Iterable
from functools import partial
from heapq import heapify, heappop, heappush
from itertools import chain, filterfalse
from sys import getsizeof
from typing import Final

from node.broker.queues.ordering import key_order
from node.broker.queues.ordering.key_order import KeyOrder, MessagePlace, Source
from node.broker.queues.ordering.limits import Limits
from node.broker.queues.state.lane import Lane
from node.broker.queues.state.parked_loops import loops
from node.broker.queues.state.parked_reference import BUSY_SHIFT, ROUND, Ranks
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import (
    COUNT,
    PRIORITY,
    PRIORITY_MASK,
    TRAITS,
    Run,
    count_of,
    has_expired,
    key_of,
    size_of,
)
from node.sizes import NUMBER_BYTES, PAIR_BYTES

PARKED_KEYS_MAX: Final = 65_536
"""So many keys of a fair queue take turns. The first message of a further one waits, with all behind it."""
CURSORS_MAX: Final = 64
"""Among keys with more messages in work, the lowest hash goes first. One message more hardly changes their shares."""
STALE_ITEMS_ALLOWED = 256
"""So many outdated items may stay in an index, and as many more as it has valid ones."""
EXPIRED_PER_TAKE_MAX: Final = 256
"""After so many expired messages at once, the keys that have met one lose their turn."""


class FairOrder(KeyOrder):
    """Invariant: a key with ready messages is throttled, or at its limit of unacked ones, or has a rank.

    Messages also expire or are dropped, and nobody reports that. So each item of an index is checked when it is next.
    """

    __slots__ = (
        "_limits",
        "_ranks",
        "_returned_by_key",
        "_returned_count",
        "_throttled_keys",
        "_token_refill_heap",
    )
    parks_ahead = True

    def __init__(self, limits: Limits, *, is_ordered: bool) -> None:
        super().__init__(is_ordered=is_ordered)
        self._limits = limits
        self._clear_indexes({})

    def _clear_indexes(self, cursors: dict[int, int]) -> None:
        self._ranks = Ranks({}, [], cursors)
        self._throttled_keys: set[int] = set()
        # A heap: when each of those has a token, and the key.
        self._token_refill_heap: list[tuple[int, int]] = []
        self._returned_by_key: dict[int, list[Run]] = {}  # a heap for each key
        self._returned_count = 0

    @property
    def held_keys(self) -> Container[int]:
        return self

    def __contains__(self, key: object) -> bool:
        """Whether a limit of its own holds a key back."""
        return isinstance(key, int) and bool(self._limits.key_hold_reason(key, self.busy.get(key, 0)))

    # --- what happens to messages ---

    def index(self, queue: Queue) -> None:
        self.is_counting = True
        loops.count_keys(self.busy, queue.outstanding_runs(with_retries=self.is_ordered), 1)
        self._index_ready(queue)

    def _index_ready(self, queue: Queue) -> None:
        self._schedule_keys(self.parked.by_key.keys)
        for lane in queue.in_order:
            self.returned(lane.returned[::-1])

    def begin_serving(
        self, queue: Queue, park_max: int, unpark_max: int, *, is_replaying: bool
    ) -> int | None:
        """While the consumers keep up, nothing is parked, and what was goes back into its lane."""
        limits, left, is_parked = self._limits, queue.ready_count, self.parked.count > 0
        stays_parked = is_parked and (queue.by_priority or queue.base.returned or left > unpark_max)
        must_choose = self.rekeying or is_replaying or stays_parked or limits.has_key_limit
        if not must_choose and limits.allowance(queue.unacked_count) >= left:
            for consumer in chain(*queue.consumers.with_credit.values()):
                if (left := left - consumer.window + consumer.unacked) <= 0:
                    if is_parked:
                        queue.base.put_back(self.parked.take_all())
                        self._clear_indexes(self._ranks.cursors)
                    return None
        return self.park(queue, queue.base, park_max)

    def park(self, queue: Queue, _lane: Lane, count_max: int) -> int:
        """Any message may be overtaken, so it parks those of all lanes."""
        count = 0
        while count < count_max and (lane := self.lane_to_park(queue)):
            room = max(self.parked.by_key.room(PARKED_KEYS_MAX, count_max - count), 1)
            runs = [] if self.rekeying else lane.take_adjacent(room)
            while self.rekeying and room and self._peek(queue, lane):
                runs.append(lane.take_undelivered(room))
                room -= runs[-1][COUNT]
            self._schedule_keys(set(self.parked.extend(runs)).difference(self._ranks.by_key))
            count += sum(map(count_of, runs))
        return count

    def lane_to_park(self, queue: Queue) -> Lane | None:
        by_key = self.parked.by_key
        for lane in queue.in_order if self.is_counting else ():
            if lane.ready or lane.packed:
                run = self._peek(queue, lane)
                fits = run and (by_key.room(PARKED_KEYS_MAX, 1) > 0 or by_key.first_of(key_of(run)) >= 0)
                return lane if fits else None
        return None

    def delivered(self, runs: list[Run], now: int) -> None:
        """With limits for keys, each run is one message."""
        keys = list(map(key_of, runs)) if self.is_ordered else loops.count_keys(self.busy, runs, 1)
        if self.is_ordered:
            super().delivered(runs, now)
        for key in keys if self._limits.key_rate else ():
            self._limits.charge_key(key)
        self._schedule_keys(keys)

    def lock(self, run: Run) -> None:
        if self.is_counting:
            super().lock(run)
            self._list(key_of(run))

    def unlock(self, runs: Iterable[Run]) -> None:
        if self.is_ordered or not self.is_counting:
            super().unlock(runs)
        else:
            keys = loops.count_keys(self.busy, runs, -1)
            self._schedule_keys(set(keys) - self._throttled_keys if self._throttled_keys else keys)

    def returned(self, runs: list[Run]) -> None:
        if self.is_counting:
            if self.is_ordered:
                super().returned(runs)
            for key, run in zip(keys := list(map(key_of, runs)), runs, strict=True):
                heappush(self._returned_by_key.setdefault(key, []), run)
            self._returned_count += len(runs)
            self._schedule_keys(set(keys).difference(self._ranks.by_key) - self._throttled_keys)

    def _list(self, key: int) -> None:
        self._schedule_keys((key,))

    def _schedule_keys(self, keys: Collection[int]) -> None:
        """Restore the invariant for some keys."""
        limits, states, waiting = self._limits, self._limits.buckets.states, self.parked.by_key.keys
        if self._returned_by_key or states:
            ready = {key for key in keys if key in waiting or key in self._returned_by_key}
            waiting = {key for key in ready if states.get(key, 0) <= limits.now_ns}
            for key in ready - waiting - self._throttled_keys:
                self._throttled_keys.add(key)
                heappush(self._token_refill_heap, (states[key], key))
        loops.rank_keys(self._ranks, keys, waiting, self.busy, limits.key_unacked_max)

    def refresh(self, queue: Queue) -> None:
        """Rank the keys that have a token again, and bound the indexes."""
        super().refresh(queue)
        if not (queue.ready_count or self.busy):  # an emptied dict keeps its room
            self.busy.clear()
            self._clear_indexes(self._ranks.cursors)
            return
        (ranks, heap, cursors), refilled = self._ranks, []
        while self._token_refill_heap and self._token_refill_heap[0][0] <= self._limits.now_ns:
            refilled.append(heappop(self._token_refill_heap)[1])
            if (
                len(refilled) > STALE_ITEMS_ALLOWED + len(self._token_refill_heap) // 8
            ):  # then a look at each is faster
                refilled += [key for at_ns, key in self._token_refill_heap if at_ns <= self._limits.now_ns]
                self._token_refill_heap = [
                    each for each in self._token_refill_heap if each[0] > self._limits.now_ns
                ]
                heapify(self._token_refill_heap)
        if refilled:
            self._throttled_keys.difference_update(refilled)
            self._schedule_keys(refilled)
        if len(heap) > 2 * len(ranks) + STALE_ITEMS_ALLOWED:
            heap[:] = ranks.values()
            heapify(heap)
        valid = len(self.parked.by_key) + 2 * sum([len(lane.returned) for lane in queue.in_order])
        if len(ranks) + len(self._throttled_keys) + self._returned_count > 2 * valid + STALE_ITEMS_ALLOWED:
            self._clear_indexes(cursors)
            self._index_ready(queue)

    # --- whose turn it is ---

    def next_place(self, queue: Queue) -> MessagePlace | None:
        if self.is_ordered and len(self.busy) >= key_order.BUSY_KEYS_MAX:
            return None
        if self.has_deliverable_key(queue):
            return Source.TURNS, queue.base, 0
        return (Source.NEW, lane, 0) if (lane := self.lane_to_park(queue)) else None

    def has_deliverable_key(self, queue: Queue) -> bool:
        """Whether a message may go. Its key then has the first rank in the heap."""
        ranks, heap, _ = self._ranks
        while heap:
            if ranks.get(key := heap[0] % ROUND) == heap[0]:
                if self._has_ready_messages(queue, key):
                    return True
                del ranks[key]
            heappop(heap)
        return False

    def take_round_robin(self, queue: Queue, count_max: int, now: int, expired: list[Run]) -> list[Run]:
        runs: list[Run] = []
        while (
            len(runs) < count_max and len(expired) < EXPIRED_PER_TAKE_MAX and self.has_deliverable_key(queue)
        ):
            index = self.parked.by_key
            is_exact = index.is_pruned and not self._returned_by_key
            is_waiting = index.keys.__contains__ if is_exact else partial(self._has_ready_messages, queue)
            turns = loops.pop_equals(self._ranks, count_max - len(runs), is_waiting)
            if (last := next(reversed(turns.values()))) >> BUSY_SHIFT < CURSORS_MAX:
                self._ranks.cursors[last >> BUSY_SHIFT] = last
            runs += self._take_one_per_key(queue, list(turns), now, expired)
        queue.ready_count -= len(runs) + len(expired)
        queue.ready_bytes -= size_of(runs + expired)
        return runs

    def _take_one_per_key(self, queue: Queue, keys: list[int], now: int, expired: list[Run]) -> list[Run]:
        """One message for each key."""
        taken: list[Run] = []
        while keys and len(expired) < EXPIRED_PER_TAKE_MAX:
            returned = {
                key: place[0].take_returned(place[1])
                for key in filter(self._returned_by_key.__contains__, keys)
                if (place := self._first_returned(queue, key))
            }
            runs = [
                *returned.values(),
                *self.parked.take_oldest_per_key(filterfalse(returned.__contains__, keys)),
            ]
            late = [run for run in runs if has_expired(run, now)] if queue.is_timed else []
            taken += [run for run in runs if not has_expired(run, now)] if late else runs
            expired += late
            keys = [key for key in map(key_of, late) if self._has_ready_messages(queue, key)]
        self.delivered(taken, now)
        if keys:
            self._schedule_keys(keys)
        return taken

    def next_refill_ns(self, queue: Queue) -> int:
        while self._token_refill_heap and not self._has_ready_messages(queue, self._token_refill_heap[0][1]):
            self._throttled_keys.remove(heappop(self._token_refill_heap)[1])
        return self._token_refill_heap[0][0] if self._token_refill_heap else 0

    def _has_ready_messages(self, queue: Queue, key: int) -> bool:
        return self.parked.by_key.first_of(key) >= 0 or self._first_returned(queue, key) is not None

    def _first_returned(self, queue: Queue, key: int) -> tuple[Lane, int] | None:
        """The oldest returned run of a key: its lane, and its index there."""
        while key in self._returned_by_key:
            runs = self._returned_by_key[key]
            lane = queue.lane(runs[0][TRAITS][PRIORITY] & PRIORITY_MASK)
            if (at := lane.find_returned(runs[0])) >= 0:
                return lane, at
            heappop(runs)
            self._returned_count -= 1
            if not runs:
                del self._returned_by_key[key]
        return None

    # --- rows and memory ---

    @property
    def cursors(self) -> dict[int, int]:
        return {count: rank % ROUND for count, rank in sorted(self._ranks.cursors.items())}

    def restore_cursors(self, cursors: dict[int, int]) -> None:
        self._clear_indexes({count: count << BUSY_SHIFT | key for count, key in cursors.items()})

    @property
    def memory_bytes(self) -> int:
        numbers = sum(map(len, self._ranks)) + self._returned_count
        pairs = len(self._token_refill_heap) + len(self._returned_by_key)
        return (
            super().memory_bytes
            + sum(map(getsizeof, self._ranks))
            + NUMBER_BYTES * numbers
            + PAIR_BYTES * pairs
        )

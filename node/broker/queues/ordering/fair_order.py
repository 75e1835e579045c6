"""The keys of a fair queue: the next is the one with the fewest messages in work, and equal ones take turns.

All ready messages are parked or returned, so each key's are at hand. Turns go round in the order of the hashes. So only
a few cursors are stored, and a replica that builds the indexes anew decides as the others do.
"""

import struct
from collections.abc import Collection, Container, Iterable
from functools import partial
from heapq import heapify, heappop
from itertools import chain, filterfalse, islice
from sys import getsizeof
from typing import Final

from cluster.replication.steps import Steps
from node.broker.queues.ordering import key_order
from node.broker.queues.ordering.key_order import KeyOrder, MessagePlace, Source
from node.broker.queues.ordering.limits import Limits
from node.broker.queues.ordering.returned_index import ReturnedIndex
from node.broker.queues.state.lane import BLOCK_RUNS, Lane
from node.broker.queues.state.parked_loops import loops
from node.broker.queues.state.parked_reference import BUSY_SHIFT, ROUND, Ranks
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import (
    COUNT,
    Run,
    count_of,
    has_expired,
    key_of,
    size_of,
)
from node.broker.queues.state.sorted_records import KEY_BYTES, SortedRecords
from node.sizes import NUMBER_BYTES

PARKED_KEYS_MAX: Final = 65_536
"""So many keys of a fair queue take turns. The first message of a further one waits, with all behind it."""
PARKED_KEY_BYTES: Final = 320
CURSORS_MAX: Final = 64
"""Among keys with more messages in work, the lowest hash goes first. One message more hardly changes their shares."""
STALE_ITEMS_ALLOWED = 256
"""So many outdated items may stay in an index, and as many more as it has valid ones."""
EXPIRED_PER_TAKE_MAX: Final = 256
"""After so many expired messages at once, the keys that have met one lose their turn."""
RANKED_KEYS_MAX = 1024
"""While more keys have a rank, those with nothing but returned messages get theirs only when they are next."""
_REFILL: Final = struct.Struct(">QI")
"""When a throttled key has a token, and the key."""


class FairOrder(KeyOrder):
    """Invariant: a key with ready messages is at its limit of unacked ones, in `_refills`, in `_unranked`, or ranked.

    The keys with parked or unacked messages have bounds, but those with returned messages have none. So all that is
    known of these is packed. They have none in work, so their order in `_unranked` is that of their turns.

    Messages also expire or are dropped, and nobody reports that. So each item of an index is checked when it is next.
    """

    __slots__ = ("_limits", "_ranks", "_refills", "_returned", "_unranked")
    parks_ahead = True

    def __init__(self, limits: Limits, *, is_ordered: bool) -> None:
        super().__init__(is_ordered=is_ordered)
        self._limits, self._returned = limits, ReturnedIndex()
        self._refills, self._unranked = SortedRecords(_REFILL.size), SortedRecords(KEY_BYTES)
        self._clear_indexes({})

    def _clear_indexes(self, cursors: dict[int, int]) -> None:
        self._ranks = Ranks({}, [], cursors)
        for index in (self._returned, self._refills, self._unranked):
            if index.count:
                index.clear()

    @property
    def held_keys(self) -> Container[int]:
        return self

    def __contains__(self, key: object) -> bool:
        """Whether a limit of its own holds a key back."""
        return isinstance(key, int) and bool(self._limits.key_hold_reason(key, self.busy.get(key, 0)))

    # --- what happens to messages ---

    def _index_ready(self, queue: Queue) -> Steps[None]:
        self._clear_indexes(self._ranks.cursors)
        self._schedule_keys(self.parked.by_key.keys)
        returned = chain(*[lane.returned for lane in queue.in_order])
        while runs := list(islice(returned, BLOCK_RUNS)):
            self._index_returned(runs)
            yield

    def begin_serving(
        self, queue: Queue, park_max: int, unpark_max: int, *, is_replaying: bool
    ) -> int | None:
        """While the consumers keep up, nothing is parked, and what was goes back into its lane."""
        limits, left, is_parked = self._limits, queue.ready_count, self.parked.count > 0
        stays_parked = is_parked and (queue.by_priority or queue.base.returned.run_count or left > unpark_max)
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
        if self.is_ordered:
            super().delivered(runs, now)
            keys = list(map(key_of, runs))
        else:
            assert isinstance(self.busy, dict)
            keys = loops.count_keys(self.busy, runs, 1)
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
            assert isinstance(self.busy, dict)
            keys = loops.count_keys(self.busy, runs, -1)
            if self._refills.count:  # a throttled key is there already
                states, now_ns = self._limits.buckets.states, self._limits.now_ns
                keys = [key for key in keys if states.get(key, 0) <= now_ns]
            self._schedule_keys(keys)

    def returned(self, runs: list[Run]) -> None:
        if self.is_counting:
            if self.is_ordered:
                super().returned(runs)
            self._index_returned(runs)

    def _index_returned(self, runs: list[Run]) -> None:
        self._returned.add(runs)
        self._schedule_keys(set(map(key_of, runs)).difference(self._ranks.by_key))

    def _list(self, key: int) -> None:
        self._schedule_keys((key,))

    def _schedule_keys(self, keys: Collection[int], *, is_next: bool = False) -> None:
        """Restore the invariant for some keys."""
        limits, states, returned = self._limits, self._limits.buckets.states, self._returned
        waiting = parked = self.parked.by_key.keys
        if returned.count or states:
            waiting = ranked = set[int]()
            has_room = is_next or len(self._ranks.by_key) + len(keys) <= RANKED_KEYS_MAX
            for key in {key for key in keys if key in parked or (returned.count and returned.may_have(key))}:
                if (refill_ns := states.get(key, 0)) > limits.now_ns:
                    self._refills.put(_REFILL.pack(refill_ns, key))
                elif has_room or key in parked or key in self.busy:
                    ranked.add(key)
                else:
                    self._unranked.put(key.to_bytes(KEY_BYTES))
        busy = self.busy if isinstance(self.busy, dict) else {key: self.busy.get(key, 0) for key in keys}
        loops.rank_keys(self._ranks, keys, waiting, busy, limits.key_unacked_max)

    def refresh(self, queue: Queue) -> None:
        """Rank the keys that have a token again, and bound the indexes."""
        super().refresh(queue)
        if not (queue.ready_count or self.busy):
            self._clear_indexes(self._ranks.cursors)
            return
        (ranks, heap, _), refills = self._ranks, self._refills
        while refills.count and (due := refills.take_below(_REFILL.pack(self._limits.now_ns + 1, 0))):
            self._schedule_keys([key for _, key in _REFILL.iter_unpack(due)])
        if not ranks:  # an emptied dict keeps its room
            ranks.clear()
        if len(heap) > 2 * len(ranks) + STALE_ITEMS_ALLOWED:
            heap[:] = ranks.values()
            heapify(heap)
        valid = len(self.parked.by_key) + 2 * sum([lane.returned.run_count for lane in queue.in_order])
        indexed = len(ranks) + refills.count + self._unranked.count + self._returned.count
        if indexed > 2 * valid + STALE_ITEMS_ALLOWED:
            self.must_reindex = True
            queue.observer.exit_observers.unswept_queue_uids[queue.uid] = None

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
        while heap or self._unranked.count:
            if self._unranked.count and self._rank_if_next():
                continue
            if ranks.get(key := heap[0] % ROUND) == heap[0]:
                if self._has_ready_messages(queue, key):
                    return True
                del ranks[key]
            heappop(heap)
        return False

    def _rank_if_next(self) -> bool:
        """Schedule the first of the unranked keys, unless the heap has a lower rank. Returns whether it has done so."""
        _, heap, cursors = self._ranks
        lowest = cursors.get(0, 0) + 1
        record = self._unranked.ceiling((lowest % ROUND).to_bytes(KEY_BYTES)) or self._unranked.ceiling(b"")
        key = int.from_bytes(record)
        if heap and heap[0] < lowest + (key - lowest) % ROUND:
            return False
        self._unranked.discard(record)
        self._schedule_keys((key,), is_next=True)
        return True

    def take_round_robin(self, queue: Queue, count_max: int, now: int, expired: list[Run]) -> list[Run]:
        runs: list[Run] = []
        while (
            len(runs) < count_max and len(expired) < EXPIRED_PER_TAKE_MAX and self.has_deliverable_key(queue)
        ):
            turns = self._pop_turns(queue, count_max - len(runs))
            if (last := next(reversed(turns.values()))) >> BUSY_SHIFT < CURSORS_MAX:
                self._ranks.cursors[last >> BUSY_SHIFT] = last
            runs += self._take_one_per_key(queue, list(turns), now, expired)
        queue.ready_count -= len(runs) + len(expired)
        queue.ready_bytes -= size_of(runs + expired)
        return runs

    def _pop_turns(self, queue: Queue, count_max: int) -> dict[int, int]:
        """Like `pop_equals`, with the unranked keys. `has_deliverable_key` has just been true."""
        (ranks, heap, _), index = self._ranks, self.parked.by_key
        in_work, turns = heap[0] >> BUSY_SHIFT, {}
        while self._unranked.count:
            key = heappop(heap) % ROUND
            turns[key] = ranks.pop(key)
            if (
                len(turns) == count_max
                or not self.has_deliverable_key(queue)
                or heap[0] >> BUSY_SHIFT > in_work
            ):
                return turns
        is_exact = index.is_pruned and not self._returned.count
        is_waiting = index.keys.__contains__ if is_exact else partial(self._has_ready_messages, queue)
        return turns | loops.pop_equals(self._ranks, count_max - len(turns), is_waiting)

    def _take_one_per_key(self, queue: Queue, keys: list[int], now: int, expired: list[Run]) -> list[Run]:
        """One message for each key."""
        taken: list[Run] = []
        while keys and len(expired) < EXPIRED_PER_TAKE_MAX:
            returned = {
                key: run
                for key in keys
                if self._returned.count and (run := self._returned.take_oldest(queue, key))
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
        while record := self._refills.ceiling(b""):
            refill_ns, key = _REFILL.unpack(record)
            if self._has_ready_messages(queue, key):
                return int(refill_ns)
            self._refills.discard(record)
        return 0

    def _has_ready_messages(self, queue: Queue, key: int) -> bool:
        return self.parked.by_key.first_of(key) >= 0 or self._returned.find_oldest(queue, key) is not None

    # --- rows and memory ---

    @property
    def cursors(self) -> dict[int, int]:
        return {count: rank % ROUND for count, rank in sorted(self._ranks.cursors.items())}

    def restore_cursors(self, cursors: dict[int, int]) -> None:
        self._clear_indexes({count: count << BUSY_SHIFT | key for count, key in cursors.items()})

    def parking_bytes(self, count: int) -> int:
        """The most that so many more messages can take: each may have a key of its own."""
        return PARKED_KEY_BYTES * min(count, max(PARKED_KEYS_MAX - len(self.parked.by_key), 0))

    @property
    def memory_bytes(self) -> int:
        ranks_bytes = sum(map(getsizeof, self._ranks)) + NUMBER_BYTES * sum(map(len, self._ranks))
        packed_bytes = sum([each.memory_bytes for each in (self._returned, self._refills, self._unranked)])
        return super().memory_bytes + ranks_bytes + packed_bytes

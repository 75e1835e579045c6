"""What a queue knows of its keys. A key that is not busy and has no parked message takes no memory."""

from collections.abc import Container, Iterable
from enum import Enum, IntEnum, auto
from heapq import heappop, heappush, heapreplace
from itertools import chain, islice
from typing import ClassVar, Final

from cluster.replication.steps import Steps
from node.broker.queues.state.lane import Lane
from node.broker.queues.state.parked import ParkedRuns
from node.broker.queues.state.parked_loops import loops
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import COUNT, KEY_SHIFT, LOG_INDEX, PRIORITY, RETURNS, TRAITS, Run, key_of
from node.broker.queues.state.sorted_records import ByKey, items_bytes, packed_if_large, sorted_items
from node.sizes import NUMBER_BYTES, PAIR_BYTES, shallow_bytes

BUSY_KEYS_MAX: Final = 65_536
"""While so many keys of an ordered queue are busy, no other begins."""
LOOK_AHEAD_RUNS: Final = 1024
"""If the keys of so many returned or replayed runs are busy, order makes all behind them wait."""


class Source(Enum):
    REPLAYED = auto()
    RETURNED = auto()
    PARKED = auto()
    NEW = auto()  # it may have to be parked
    TURNS = auto()  # of a fair queue
    HEAD = auto()  # as in a FIFO queue


MessagePlace = tuple[Source, Lane, int]
"""With the index among the lane's returned runs, or the position among the parked ones or in the history."""


class KeyBackfill(IntEnum):
    """How far a backfill has read the keys of older messages. The numbers are stored."""

    DONE = 0
    PAUSED = 1  # nothing is delivered until it ends, as before `Behaviour.RELEASE_1_1`
    AS_ONE_KEY = 2  # it has yet to reach the messages that are out or next
    AHEAD = 3  # of the deliveries


class KeyOrder:
    """A key is busy while a consumer holds one of its messages, or, if it `is_ordered`, one waits for a retry.

    Invariant: each key that has parked messages and is not busy is in `_free_key_heap`, at or before its first
    position.

    Attributes:
        busy: the number of such messages, by key. With order, it exceeds 1 only for those delivered before.
            Without order, it is always a dict.
        since: when the present message of a key was first delivered. It stays while that message is ready again.
        is_counting: the queue has keys, and knows those of all messages that are out. If not, it counts none.
        must_reindex: the indexes of the ready messages are missing or mostly stale. It is false between commands.
        parks_ahead: it parks messages even while no consumer has credit; see `lane_to_park`.
    """

    __slots__ = (
        "_free_key_heap", "_keys_in_heap", "_released_keys", "busy", "is_counting", "is_ordered",
        "must_reindex", "parked", "rekeying", "since",
    )  # fmt: skip
    parks_ahead: ClassVar[bool] = False

    def __init__(self, *, is_ordered: bool) -> None:
        self.parked = ParkedRuns()
        self.busy: ByKey = {}
        self.since: ByKey = {}
        self.is_ordered, self.is_counting, self.rekeying = is_ordered, False, KeyBackfill.DONE
        self.must_reindex = False
        self._free_key_heap: list[tuple[int, int]] = []  # a heap of (position, key)
        self._keys_in_heap: set[int] = set()  # its keys
        self._released_keys: dict[int, None] = {}  # keys whose message has left; empty between commands

    @property
    def is_rekeying(self) -> bool:
        return self.rekeying is not KeyBackfill.DONE

    def begin_counting(self, queue: Queue) -> None:
        """`reindex` must follow before the queue is served."""
        self.is_counting, self.must_reindex, busy = True, True, dict[int, int]()
        loops.count_keys(busy, queue.outstanding_runs(with_retries=self.is_ordered), 1)
        self.busy = busy

    def reindex(self, queue: Queue) -> Steps[None]:
        """Build what is not stored, if that is due."""
        if self.must_reindex:
            yield from self._index_ready(queue)
            self.must_reindex = False
            if self.is_ordered:
                self._pack_keys(queue)

    def _index_ready(self, queue: Queue) -> Steps[None]:
        yield
        for key in self.parked.by_key:
            if key not in self.busy:
                self._list(key)

    def delivered(self, runs: list[Run], now: int) -> None:
        """Call this only while it `is_counting`."""
        for run in runs:
            key = key_of(run)
            self.busy[key] = self.busy.get(key, 0) + run[COUNT]
            if not run[RETURNS] or key not in self.since:
                self.since[key] = now

    def begin_replay(self, now: int) -> None:
        """Make `since` tell the deliveries of a replay from earlier ones, even of the same millisecond."""
        self.since.update({key: now - 1 for key, ts in sorted_items(self.since) if ts >= now})

    def lock(self, run: Run) -> None:
        if self.is_counting:
            key = key_of(run)
            self.busy[key] = self.busy.get(key, 0) + run[COUNT]

    def unlock(self, runs: Iterable[Run]) -> None:
        for run in runs if self.is_counting else ():
            key = key_of(run)
            self.busy[key] -= run[COUNT]
            if not self.busy[key]:
                del self.busy[key]
                self._released_keys[key] = None
                self._list(key)

    def returned(self, runs: list[Run]) -> None:
        """Keep `since` for messages that are ready again."""
        for run in runs:
            self._released_keys.pop(key_of(run), None)

    def refresh(self, queue: Queue) -> None:
        """Remove from `since` the keys whose message has left the queue.

        Nobody reports a returned message that expires or is dropped. Such keys go when they are the majority.
        """
        for key in self._released_keys:
            if key not in self.busy:
                self.since.pop(key, None)
        self._released_keys, lanes = {}, queue.in_order
        excess = len(self.since) - 2 * len(self.busy)
        if excess > 0 and excess > 2 * sum([lane.returned.run_count for lane in lanes]):
            before, self.since = self.since, {}
            for key in chain(self.busy, *[map(key_of, lane.returned) for lane in lanes]):
                if key in before:
                    self.since[key] = before[key]
                    self.since = packed_if_large(self.since, spared=queue.unacked_count)
        if not self.busy:  # an emptied dict keeps its room
            self.busy, self.since = {}, self.since or {}
        if self.since:
            self._pack_keys(queue)

    def _pack_keys(self, queue: Queue) -> None:
        """With order, a key is also known while its message waits. Those that consumers hold are charged for."""
        self.busy = packed_if_large(self.busy, spared=queue.unacked_count)
        self.since = packed_if_large(self.since, spared=queue.unacked_count)

    def busy_since(self) -> dict[int, int]:
        """The part of `since` whose keys are busy."""
        if isinstance(self.busy, dict):
            return {key: ts for key in self.busy if (ts := self.since.get(key)) is not None}
        busy = set(self.busy)
        return {key: ts for key, ts in sorted_items(self.since) if key in busy}

    @property
    def held_keys(self) -> Container[int]:
        """The keys whose next message may not go."""
        return self.busy

    def next_place(self, queue: Queue) -> MessagePlace | None:
        """That of the oldest ready message whose key is not busy."""
        busy = self.busy
        for lane in queue.in_order:
            for skipped, run in (
                enumerate(islice(lane.returned, LOOK_AHEAD_RUNS)) if lane.returned.run_count else ()
            ):
                if run[TRAITS][PRIORITY] >> KEY_SHIFT not in busy:
                    return Source.RETURNED, lane, skipped
            if lane.returned.run_count > LOOK_AHEAD_RUNS:
                return None
        if self._free_key_heap and (position := self._next_free_parked_position()) >= 0:
            return Source.PARKED, queue.base, position
        for lane in queue.in_order if len(busy) < BUSY_KEYS_MAX else ():
            if lane.ready or lane.packed:
                return None if self.rekeying and not self._peek(queue, lane) else (Source.NEW, lane, 0)
        return None

    def park(self, queue: Queue, lane: Lane, count_max: int) -> int:
        """Park the next messages of a lane for as long as others may overtake them. Returns their number."""
        count, runs = 0, []
        while count < count_max and (run := self._peek(queue, lane)) and key_of(run) in self.busy:
            runs.append(lane.take_undelivered(count_max - count))
            count += runs[-1][COUNT]
        if runs:
            self.parked.extend(runs)
        return count

    def _peek(self, queue: Queue, lane: Lane) -> Run | None:
        """Like `Lane.peek_undelivered`, if the key of that run is known."""
        run = lane.peek_undelivered()
        return None if run and self.rekeying and awaits_backfill(queue, run) else run

    def _next_free_parked_position(self) -> int:
        """The position of the oldest parked message whose key is not busy. -1: there is none."""
        free = self._free_key_heap
        while free:
            listed_at, key = free[0]
            position = self.parked.by_key.first_of(key)
            if position < 0 or key in self.busy:
                self._keys_in_heap.remove(heappop(free)[1])
            elif position != listed_at:
                heapreplace(free, (position, key))
            else:
                return position
        return -1

    def _list(self, key: int) -> None:
        if key not in self._keys_in_heap and (position := self.parked.by_key.first_of(key)) >= 0:
            self._keys_in_heap.add(key)
            heappush(self._free_key_heap, (position, key))

    @property
    def memory_bytes(self) -> int:
        """Without `parked`."""
        numbers = len(self._keys_in_heap) + len(self._released_keys)
        tables_bytes = shallow_bytes(self) + items_bytes(self.busy) + items_bytes(self.since)
        return tables_bytes + NUMBER_BYTES * numbers + PAIR_BYTES * len(self._free_key_heap)

    # --- turns, which only `FairOrder` has ---

    def begin_serving(
        self, queue: Queue, park_max: int, unpark_max: int, *, is_replaying: bool
    ) -> int | None:
        """Returns how many messages it has parked. None: all can go, so there is nothing to choose."""
        return 0

    def lane_to_park(self, queue: Queue) -> Lane | None:
        """The lane of the next message that has no turn yet, if that can get one."""

    def take_round_robin(self, queue: Queue, count_max: int, now: int, expired: list[Run]) -> list[Run]:
        """Take the messages of `Source.TURNS`, and count them. Expired ones go to `expired`, which is empty."""
        raise NotImplementedError

    def next_refill_ns(self, queue: Queue) -> int:
        """When the next key with ready messages gets a token. 0: none waits for one."""
        return 0

    @property
    def cursors(self) -> dict[int, int]:
        """By messages in work, the key that was served last."""
        return {}

    def restore_cursors(self, cursors: dict[int, int]) -> None:
        """Call this before `reindex`."""


def awaits_backfill(queue: Queue, run: Run) -> bool:
    return queue.backfill_pending[0] <= run[LOG_INDEX] <= queue.backfill_pending[1]

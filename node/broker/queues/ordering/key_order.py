"""What a queue knows of its keys. A key that is not busy and has no parked message takes no memory."""

from collections.abc import Iterable
from enum import IntEnum
from heapq import heappop, heappush, heapreplace

from node.broker.queues.state.parked import ParkedRuns
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import COUNT, RETURNS, Run, key_of
from node.sizes import NUMBER_BYTES, PAIR_BYTES, shallow_bytes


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
        since: when the present message of a key was first delivered. It stays while that message is ready again.
        is_counting: the queue has keys, and knows those of all messages that are out. If not, it counts none.
    """

    __slots__ = (
        "_free_key_heap", "_keys_in_heap", "_released_keys", "busy", "is_counting", "is_ordered", "parked",
        "rekeying", "since",
    )  # fmt: skip

    def __init__(self, *, is_ordered: bool) -> None:
        self.parked = ParkedRuns()
        self.busy: dict[int, int] = {}
        self.since: dict[int, int] = {}
        self.is_ordered, self.is_counting, self.rekeying = is_ordered, False, KeyBackfill.DONE
        self._free_key_heap: list[tuple[int, int]] = []  # a heap of (position, key)
        self._keys_in_heap: set[int] = set()  # its keys
        self._released_keys: dict[int, None] = {}  # keys whose message has left; empty between commands

    @property
    def is_rekeying(self) -> bool:
        return self.rekeying is not KeyBackfill.DONE

    def index(self, queue: Queue) -> None:
        """Begin to count, and build what is not stored."""
        self.is_counting = True
        for run in queue.outstanding_runs(with_retries=self.is_ordered):
            self.lock(run)
        for key in self.parked.by_key:
            if key not in self.busy:
                self._list(key)

    def delivered(self, run: Run, now: int) -> None:
        """Call this only while it `is_counting`."""
        key = key_of(run)
        self.busy[key] = self.busy.get(key, 0) + run[COUNT]
        if not run[RETURNS] or key not in self.since:
            self.since[key] = now

    def begin_replay(self, now: int) -> None:
        """Make `since` tell the deliveries of a replay from earlier ones, even of the same millisecond."""
        self.since.update({key: now - 1 for key, ts in self.since.items() if ts >= now})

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
        if len(self.since) > 2 * (len(self.busy) + sum([len(lane.returned) for lane in lanes])):
            returned = {key_of(run) for lane in lanes for run in lane.returned}
            self.since = {key: ts for key, ts in self.since.items() if key in self.busy or key in returned}

    def next_free_parked_position(self) -> int:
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
        numbers = 2 * (len(self.busy) + len(self.since)) + len(self._keys_in_heap) + len(self._released_keys)
        return shallow_bytes(self) + NUMBER_BYTES * numbers + PAIR_BYTES * len(self._free_key_heap)

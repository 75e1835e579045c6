"""The timers of a replicated state: they fire by the time of the log, in the order of their times and keys."""

from collections.abc import Callable
from heapq import heappop, heappush

from node.broker.queues.state.queue import TIME_MAX

STALE_TIMERS_MAX = 10_000
"""Timers that nobody needs any more stay in the heap. Beyond this many, the heap is rebuilt."""
STALE_KEY_BYTES_MAX = 1 << 20
"""The same in bytes: a key may have 64 KiB, and each stale timer keeps its own copy."""


class TimerHeap[K: (int, tuple[int, str])]:
    """Invariant: if `due_of(key)` is not 0, the heap has that time with the key.

    All other items are stale. Replicas differ in those, so they never count as due.

    Attributes:
        next_ts: when the next timer fires. It may be too early. `TIME_MAX`: none is set.
    """

    __slots__ = ("_added_key_bytes", "_due_of", "_heap", "next_ts")

    def __init__(self, due_of: Callable[[K], int]) -> None:
        self._due_of: Callable[[K], int] = due_of
        self._heap: list[tuple[int, K]] = []
        self._added_key_bytes = 0  # of the keys that were added since the last trim
        self.next_ts = TIME_MAX

    def add(self, due_ts: int, key: K, size: int = 0) -> None:
        """`size` is that of a key that may be long."""
        self._added_key_bytes += size
        heappush(self._heap, (due_ts, key))
        self.next_ts = self._heap[0][0]

    def has_due(self, now: int) -> bool:
        heap = self._heap
        while heap and heap[0][0] <= now:
            if self._due_of(heap[0][1]) == heap[0][0]:
                return True
            self._pop()
        return False

    def pop_due(self, now: int) -> K | None:
        """Return the next key that is due. The caller must end its timer, or set a later one."""
        while self._heap and self.next_ts <= now:
            due_ts, key = heappop(self._heap)
            self.next_ts = self._heap[0][0] if self._heap else TIME_MAX
            if self._due_of(key) == due_ts:
                return key
        return None

    def trim(self, live_count: int, live_size: int = 0) -> None:
        """Drop the stale items if they may be the majority. At most `live_count` keys of `live_size` have a timer."""
        if (
            len(self._heap) > 2 * live_count + STALE_TIMERS_MAX
            or self._added_key_bytes > live_size + STALE_KEY_BYTES_MAX
        ):
            self._added_key_bytes = 0
            self._heap = sorted({item for item in self._heap if self._due_of(item[1]) == item[0]})
            self.next_ts = self._heap[0][0] if self._heap else TIME_MAX

    def _pop(self) -> K:
        key = heappop(self._heap)[1]
        self.next_ts = self._heap[0][0] if self._heap else TIME_MAX
        return key

"""The timers of all queues in a group: for expiry, delays and consumer timeouts."""

from collections.abc import Iterator, Mapping
from heapq import heapify, heappop, heappush

from node.broker.queues.state.queue import Queue

STALE_TIMERS_MAX = 10_000
"""Timers that no queue needs any more stay in the heap. Beyond this many, the heap is rebuilt."""


class TimerHeap:
    """Invariant between entries: if `next_due()` is not 0, then `0 < due_ts <= next_due()`, and `heap` has it.

    In a busy queue the next deadline moves later all the time. The queue keeps its old timer, which then fires early
    and finds no work. So replicas may differ in their timers, and a timer alone must change nothing.

    Attributes:
        heap: (when, uid). An item is stale unless the queue's `due_ts` equals `when`.
        changed: the timed queues that this entry has changed.
    """

    __slots__ = ("_queues", "changed", "heap")

    def __init__(self, queues: Mapping[int, Queue]) -> None:
        self._queues = queues
        self.changed: dict[int, None] = {}
        self.heap: list[tuple[int, int]] = []
        for queue in queues.values():
            queue.due_ts = queue.next_due() if queue.is_timed else 0
        self._rebuild()

    def pop_due(self, now: int) -> Iterator[Queue]:
        """Yield the queues whose timers fire."""
        while self.heap and self.heap[0][0] <= now:
            due, uid = heappop(self.heap)
            queue = self._queues.get(uid)
            if queue is not None and queue.due_ts == due:
                queue.due_ts = 0
                self.changed[uid] = None
                yield queue

    def rearm(self) -> None:
        """Restore the invariant for the queues in `changed`."""
        for uid in self.changed:
            queue = self._queues.get(uid)
            if queue is not None and (due := queue.next_due()) and not 0 < queue.due_ts <= due:
                queue.due_ts = due
                heappush(self.heap, (due, uid))
                if len(self.heap) > 2 * len(self._queues) + STALE_TIMERS_MAX:
                    self._rebuild()
        self.changed = {}

    def _rebuild(self) -> None:
        self.heap = [(queue.due_ts, queue.uid) for queue in self._queues.values() if queue.due_ts]
        heapify(self.heap)

"""Frees the deduplication ids whose time is over, also in idle queues (`Behaviour.RELEASE_1_1`)."""

from collections.abc import Callable, Mapping

from cluster.replication.steps import Steps
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.timer_heap import TimerHeap

FREED_CHUNKS_MAX = 64
"""In one `apply`, for all queues together. The rest waits for the next entry."""


class DedupIdTimers(TimerHeap[int]):
    """Unlike `Engine.timers`, they are exact, and so the same on all replicas. Therefore they can share a budget.

    Attributes:
        queues_evicting_early: the queues whose present x-dedup-max has evicted an id before its window ended.
    """

    __slots__ = ("_queues", "queues_evicting_early")

    def __init__(self, queues: Mapping[int, Queue]) -> None:
        super().__init__(lambda uid: queues[uid].dedup_window.due_ts if uid in queues else 0)
        self._queues = queues
        self.queues_evicting_early: dict[int, None] = {}

    def rearm(self, queue: Queue) -> None:
        """Call this after each change to the ids of a queue that has `IdLimits`."""
        window = queue.dedup_window
        if window.limits is not None and window.limits.evicted_ms:
            self.queues_evicting_early[queue.uid] = None
        elif queue.uid in self.queues_evicting_early:
            del self.queues_evicting_early[queue.uid]
        if (due_ts := window.next_due()) != window.due_ts:
            window.due_ts = due_ts
            if due_ts:
                self.add(due_ts, queue.uid)
                self.trim(len(self._queues))

    def fire(self, now: int, touch: Callable[[int], None]) -> Steps[None]:
        for _ in range(FREED_CHUNKS_MAX):
            if (uid := self.pop_due(now)) is None:
                return
            window = self._queues[uid].dedup_window
            window.due_ts = 0
            window.expire(now)
            window.free_chunks(1)
            self.rearm(self._queues[uid])
            touch(uid)
            yield

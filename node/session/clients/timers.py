"""A timer wheel for the sessions: a target waits in a bucket until it is due.

A tick opens only the buckets that are due. So an idle connection costs nothing until its next heartbeat, however
many connections there are.
"""

from collections.abc import Callable
from heapq import heappop, heappush
from itertools import islice
from typing import Final, Protocol

from cluster.cluster_time import TICK_MS
from node.limits import NEVER_MS
from node.session.clients import closes
from node.session.faults import Owner
from node.session.interfaces import NodeInterface

BUCKET_MS: Final = TICK_MS
"""The time of a timer is rounded up to a multiple of this, because a node does not tick more often."""
EMPTY_BUCKETS_MAX: Final = 1_000
FIRED_PER_TICK_MAX: Final = 1_000
"""In one tick. Clients that have connected together are due together, and each heartbeat is a write to a socket."""


class TimerTarget(Protocol):
    """An object with one timer.

    Attributes:
        timer_due_ms: when it fires. It is `NEVER_MS` at first, and only `Timers` sets it.
    """

    timer_due_ms: int

    def on_timer(self, now_ms: int) -> None:
        """The timer has fired. To be called again, the target must set it again."""


class Timer:
    """A `TimerTarget` that calls a function."""

    __slots__ = ("_callback", "timer_due_ms")

    def __init__(self, fire: Callable[[], object]) -> None:
        self._callback = fire
        self.timer_due_ms = NEVER_MS

    def on_timer(self, _now_ms: int) -> None:
        self._callback()


class Timers:
    """`has_unread` tells whether input of a connection waits for the node. Then the client is not late."""

    __slots__ = (
        "_bucket_time_heap",
        "_buckets",
        "_closes",
        "_dropped_count",
        "_node",
        "faults",
        "has_unread",
    )

    def __init__(self, node: NodeInterface, paced: closes.ClosePacer) -> None:
        self._closes = paced
        self._node = node
        self.faults = paced.faults
        self.has_unread: Callable[[int], bool] = lambda _: False
        self._buckets: dict[int, dict[TimerTarget, Owner | None]] = {}  # by the time of each bucket
        self._bucket_time_heap: list[int] = []  # a heap of the same times
        self._dropped_count = 0  # timers since the empty buckets were dropped

    def at(self, due_ms: int, target: TimerTarget, owner: Owner | None = None) -> None:
        """Fire the target's timer at `due_ms`, unless it is set to fire earlier. A bug in it ends `owner`."""
        timer_due_ms = -(-due_ms // BUCKET_MS) * BUCKET_MS
        if due_ms >= NEVER_MS or timer_due_ms >= target.timer_due_ms:
            return
        self.drop(target)
        target.timer_due_ms = timer_due_ms
        bucket = self._buckets.get(timer_due_ms)
        if bucket is None:
            bucket = self._buckets[timer_due_ms] = {}
            heappush(self._bucket_time_heap, timer_due_ms)
        bucket[target] = owner

    def after(self, delay_ms: int, target: TimerTarget, owner: Owner | None = None) -> None:
        """Fire the target's timer after `delay_ms`, unless it is set to fire earlier."""
        self.at(self._node.now_ms() + delay_ms, target, owner)

    def drop(self, target: TimerTarget) -> None:
        if target.timer_due_ms != NEVER_MS:
            del self._buckets[target.timer_due_ms][target]
            target.timer_due_ms = NEVER_MS
            self._dropped_count += 1
            if self._dropped_count > len(self._buckets) // 2 + EMPTY_BUCKETS_MAX:
                self._drop_empty_buckets()

    def _drop_empty_buckets(self) -> None:
        """A keep alive may last 18 hours, and each client that has left would hold its bucket for as long."""
        self._buckets = {due_ms: bucket for due_ms, bucket in self._buckets.items() if bucket}
        self._bucket_time_heap[:], self._dropped_count = sorted(self._buckets), 0

    @property
    def due_ms(self) -> int:
        """When `tick` has work. It may be too early."""
        return self._bucket_time_heap[0] if self._bucket_time_heap else NEVER_MS

    def tick(self) -> None:
        now_ms, times = self._node.now_ms(), self._bucket_time_heap
        due: dict[TimerTarget, Owner | None] = {}
        while times and times[0] <= now_ms and len(due) < FIRED_PER_TICK_MAX:
            bucket = self._buckets[times[0]]
            if len(due) + len(bucket) <= FIRED_PER_TICK_MAX:
                due |= self._buckets.pop(heappop(times))
            else:
                due |= {
                    target: bucket.pop(target)
                    for target in list(islice(bucket, FIRED_PER_TICK_MAX - len(due)))
                }
        for target in due:
            target.timer_due_ms = NEVER_MS
        # After a network failure, all clients time out at once.
        work_max = self._closes.work + closes.TURN_WORK_MAX
        for target, owner in due.items():
            if self._closes.work < work_max:
                self.faults.guard(owner, target.on_timer, now_ms)
            else:
                self.at(now_ms, target, owner)

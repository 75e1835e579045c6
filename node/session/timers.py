"""Timers: an object that has to look at the clock waits in a bucket until its time comes.

A tick opens only the buckets whose time has come. So an idle connection costs nothing until its next heartbeat is due,
however many connections there are.
"""

from heapq import heappop, heappush
from typing import TYPE_CHECKING, Final, Protocol

from node.limits import NEVER_MS

if TYPE_CHECKING:
    from node.session.ports import NodePort

BUCKET_MS: Final = 50
"""The time of a timer is rounded up to a multiple of this, because a node does not tick more often."""


class TimerTarget(Protocol):
    """An object that looks at the clock from time to time.

    Attributes:
        timer_due_ms: when the object looks next. It is `NEVER_MS` at first, and only `Timers` sets it.
    """

    timer_due_ms: int

    def on_timer(self, now_ms: int) -> None:
        """Do what is due. To be called again, the object must set its timer again."""


class Timers:
    """The timers of one node."""

    __slots__ = ("_buckets", "_node", "_times")

    def __init__(self, node: "NodePort") -> None:
        self._node = node
        self._buckets: dict[int, dict[TimerTarget, None]] = {}  # by the time of each bucket
        self._times: list[int] = []  # a heap of the same times

    def at(self, due_ms: int, timed: TimerTarget) -> None:
        """Let `timed` look at the clock at `due_ms`. If it looks earlier anyway, nothing changes."""
        timer_due_ms = -(-due_ms // BUCKET_MS) * BUCKET_MS
        if due_ms >= NEVER_MS or timer_due_ms >= timed.timer_due_ms:
            return
        self.drop(timed)
        timed.timer_due_ms = timer_due_ms
        bucket = self._buckets.get(timer_due_ms)
        if bucket is None:
            bucket = self._buckets[timer_due_ms] = {}
            heappush(self._times, timer_due_ms)
        bucket[timed] = None

    def after(self, delay_ms: int, timed: TimerTarget) -> None:
        """Let `timed` look at the clock after `delay_ms`. If it looks earlier anyway, nothing changes."""
        self.at(self._node.now_ms() + delay_ms, timed)

    def drop(self, timed: TimerTarget) -> None:
        """Remove the timer of `timed`."""
        if timed.timer_due_ms != NEVER_MS:
            del self._buckets[timed.timer_due_ms][timed]
            timed.timer_due_ms = NEVER_MS

    def tick(self) -> None:
        """Let all objects look at the clock whose time has come."""
        now_ms, times = self._node.now_ms(), self._times
        due: list[TimerTarget] = []
        while times and times[0] <= now_ms:
            due += self._buckets.pop(heappop(times))
        for timed in due:
            timed.timer_due_ms = NEVER_MS
        for timed in due:
            timed.on_timer(now_ms)

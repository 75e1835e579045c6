"""How long messages wait in a queue, and how long its consumers hold them: two histograms in one list of numbers.

Each half has the count of each bucket, and then the sum of all times. So the lists of queues, of nodes and of moments
can be added and subtracted number by number.
"""

from bisect import bisect_left
from collections.abc import Sequence
from operator import sub
from typing import Final

from cluster.replication.histogram import LATENCIES_MS

BOUNDS_MS: Final = (
    *LATENCIES_MS,
    30_000,
    *[minutes * 60_000 for minutes in (1, 2, 5, 10, 30, 60, 3 * 60, 6 * 60, 24 * 60, 7 * 24 * 60)],
)
SUM: Final = len(BOUNDS_MS) + 1
"""The position of the sum within a half."""
IN_QUEUE: Final = 0
AT_CONSUMER: Final = SUM + 1
"""Where each half begins."""
NOTHING: Final = (0,) * (2 * AT_CONSUMER)
PERIOD_MS: Final = 150_000
"""What is recent was counted in this period or the one before. They begin at the same times on all nodes."""


class Latencies:
    """Of one queue or vhost, at this node.

    Args:
        whole: counts the same times.

    Attributes:
        numbers: since the process began.
        job_ms: see `Progress.job_ms`; of the consumer that has changed its own last.
    """

    __slots__ = ("_newer", "_older", "_period_end_ms", "job_ms", "numbers", "whole")

    def __init__(self, whole: "Latencies | None" = None) -> None:
        self.whole = whole
        self.numbers = list(NOTHING)
        self.job_ms = 0
        self._older = self._newer = NOTHING  # `numbers` when the two periods began
        self._period_end_ms = 0

    def add(self, half: int, duration_ms: int, count: int, now_ms: int) -> None:
        """A negative duration counts as 0: clocks differ."""
        if now_ms >= self._period_end_ms:
            self._begin_period(now_ms)
        if duration_ms < 0:  # noqa: PLR1730 - `max` is a call
            duration_ms = 0
        bucket, total_ms = half + bisect_left(BOUNDS_MS, duration_ms), duration_ms * count
        numbers = self.numbers
        numbers[bucket] += count
        numbers[half + SUM] += total_ms
        if self.whole is not None:
            numbers = self.whole.numbers
            numbers[bucket] += count
            numbers[half + SUM] += total_ms

    def recent(self, now_ms: int) -> Sequence[int] | None:
        """None: nothing was counted."""
        self._begin_period(now_ms)
        recent = list(map(sub, self.numbers, self._older))
        return recent if any(recent) else None

    def mean_wait_ms(self, now_ms: int) -> float:
        """The recent mean time in the queue. It takes much less time than `recent`."""
        self._begin_period(now_ms)
        total_ms = self.numbers[SUM] - self._older[SUM]
        return total_ms and total_ms / (sum(self.numbers[:SUM]) - sum(self._older[:SUM]))

    def _begin_period(self, now_ms: int) -> None:
        """If one is due. Nothing was added since the last one ended, so this needs no timer."""
        if now_ms < self._period_end_ms:
            return
        before, self._newer = self._newer, tuple(self.numbers) if self._period_end_ms else NOTHING
        self._older = before if now_ms < self._period_end_ms + PERIOD_MS else self._newer
        self._period_end_ms = (now_ms // PERIOD_MS + 1) * PERIOD_MS
        if self.whole is not None:
            self.whole._begin_period(now_ms)

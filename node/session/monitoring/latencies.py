"""How long messages wait in a queue, and how long its consumers hold them: two histograms in one list of numbers.

Each half has the count of each bucket, and then the sum of all times. So the lists of queues, of nodes and of moments
can be added and subtracted number by number.

A node may have them for 100,000 queues. So it keeps each list as the fields of one integer, with the short times
lowest. That takes no memory for the buckets of long times, and none for a copy.
"""

import struct
from bisect import bisect_left
from collections.abc import Sequence
from functools import lru_cache
from typing import Final

from cluster.replication.histogram import LATENCY_BUCKETS_MS

BOUNDS_MS: Final = (
    *LATENCY_BUCKETS_MS,
    30_000,
    *[minutes * 60_000 for minutes in (1, 2, 5, 10, 30, 60, 3 * 60, 6 * 60, 24 * 60, 7 * 24 * 60)],
)
SUM_INDEX: Final = len(BOUNDS_MS) + 1
"""The position of the sum within a half."""
IN_QUEUE: Final = 0
AT_CONSUMER: Final = SUM_INDEX + 1
"""Where each half begins."""
EMPTY_HISTOGRAMS: Final = (0,) * (2 * AT_CONSUMER)
PERIOD_MS: Final = 150_000
"""What is recent was counted in this period or the one before. They begin at the same times on all nodes."""

_SUM_BITS: Final = 128
_SUM_MASK: Final = (1 << _SUM_BITS) - 1
_BUCKET_COUNTS_STRUCT: Final = struct.Struct(f"<{2 * SUM_INDEX}Q")
_PACKED_INCREMENTS: Final = tuple(
    1 << (half * _SUM_BITS if at == SUM_INDEX else 2 * _SUM_BITS + 64 * (2 * at + half))
    for half in (0, 1)
    for at in range(AT_CONSUMER)
)
"""What adds 1 to each number of the list."""


@lru_cache(1024)
def pack_times(half: int, duration_ms: int, count: int) -> int:
    """What so many equal times add to `Latencies.packed`. A negative one counts as 0: clocks differ."""
    if duration_ms <= 0:
        return _PACKED_INCREMENTS[half] * count
    return (
        _PACKED_INCREMENTS[half + bisect_left(BOUNDS_MS, duration_ms)]
        + _PACKED_INCREMENTS[half + SUM_INDEX] * duration_ms
    ) * count


def _unpack(packed: int) -> list[int]:
    counts = _BUCKET_COUNTS_STRUCT.unpack(
        (packed >> 2 * _SUM_BITS).to_bytes(_BUCKET_COUNTS_STRUCT.size, "little")
    )
    return [*counts[::2], packed & _SUM_MASK, *counts[1::2], packed >> _SUM_BITS & _SUM_MASK]


class Latencies:
    """Of one queue or vhost, at this node.

    Args:
        whole: counts the same times.

    Attributes:
        packed: the numbers since the process began.
        job_ms: see `AckProgress.job_ms`; of the consumer that has changed its own last.
    """

    __slots__ = ("_newer_baseline", "_older_baseline", "_period_end_ms", "job_ms", "packed", "whole")

    def __init__(self, whole: Latencies | None = None) -> None:
        self.whole = whole
        self.packed = self.job_ms = 0
        self._older_baseline = self._newer_baseline = 0  # `packed` when the two periods began
        self._period_end_ms = 0

    @property
    def numbers(self) -> list[int]:
        return _unpack(self.packed)

    def add(self, times: int, now_ms: int) -> None:
        """Add a result of `pack_times`, or a sum of such."""
        if now_ms >= self._period_end_ms:
            self._begin_period(now_ms)
        self.packed += times
        if self.whole is not None:
            self.whole.packed += times

    def recent(self, now_ms: int) -> Sequence[int] | None:
        """None: nothing was counted."""
        self._begin_period(now_ms)
        return _unpack(self.packed - self._older_baseline) if self.packed != self._older_baseline else None

    def mean_wait_ms(self, now_ms: int) -> float:
        """The recent mean time in the queue."""
        recent = self.recent(now_ms)
        return recent[SUM_INDEX] / sum(recent[:SUM_INDEX]) if recent and recent[SUM_INDEX] else 0

    def _begin_period(self, now_ms: int) -> None:
        """If one is due. Nothing was added since the last one ended, so this needs no timer."""
        if now_ms < self._period_end_ms:
            return
        before, self._newer_baseline = self._newer_baseline, self.packed if self._period_end_ms else 0
        self._older_baseline = before if now_ms < self._period_end_ms + PERIOD_MS else self._newer_baseline
        self._period_end_ms = (now_ms // PERIOD_MS + 1) * PERIOD_MS
        if self.whole is not None:
            self.whole._begin_period(now_ms)

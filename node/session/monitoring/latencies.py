"""How long messages wait in a queue, and how long its consumers hold them: a histogram for each of these two phases.

Times are counted in **fine** buckets, which are narrow enough for percentiles. Such a histogram is a list with the sum
of the times, and then the count of each bucket up to the last one in use. Only the recent times are kept so.

The metrics have **coarse** buckets, each of which is a row of fine ones. One list has a half for each phase, with the
count of each bucket and then the sum.

A node may have them for 100,000 queues. So it keeps each list as the fields of one integer, with the short times
lowest, which takes no memory for the buckets of long times.
"""

import struct
from bisect import bisect_left
from collections.abc import Iterator, Sequence
from functools import lru_cache
from itertools import pairwise
from typing import Final

from cluster.replication.histogram import LATENCY_BUCKETS_MS

BOUNDS_MS: Final = (
    *LATENCY_BUCKETS_MS,
    30_000,
    *[minutes * 60_000 for minutes in (1, 2, 5, 10, 30, 60, 3 * 60, 6 * 60, 24 * 60, 7 * 24 * 60)],
)
"""Of the coarse buckets. One more has all longer times."""
SUM_INDEX: Final = len(BOUNDS_MS) + 1
"""The position of the sum within a half."""
IN_QUEUE: Final = 0
AT_CONSUMER: Final = SUM_INDEX + 1
"""Where each half begins."""
EMPTY_HISTOGRAMS: Final = (0,) * (2 * AT_CONSUMER)
PERIOD_MS: Final = 150_000
"""What is recent was counted in this period or the one before. They begin at the same times on all nodes."""
FINE_WIDTH_PER_MILLE: Final = 75
"""The longest time of a fine bucket exceeds its shortest by at most so much."""
FINE_MS_MAX: Final = 10 * 365 * 86_400_000
"""The last fine bucket has all longer times too. A stream can hold very old messages."""


def _fine_bounds() -> Iterator[int]:
    """Nodes send each other counts by position, so other bounds need another query."""
    bound_ms = -1
    for coarse_ms in (*BOUNDS_MS, FINE_MS_MAX):
        while bound_ms < coarse_ms:
            bound_ms = min((bound_ms + 1) * (1000 + FINE_WIDTH_PER_MILLE) // 1000, coarse_ms)
            yield bound_ms


FINE_BOUNDS_MS: Final = tuple(_fine_bounds())
"""The longest time of each fine bucket."""
FINE_RANGES: Final = tuple(
    pairwise([0, *[FINE_BOUNDS_MS.index(each) + 1 for each in BOUNDS_MS], len(FINE_BOUNDS_MS)])
)
"""For each coarse bucket, its first fine one and that of the next."""

Recent = tuple[Sequence[int], Sequence[int]]
"""The fine histograms of the times in the queue and at the consumer."""

_SUM_BITS: Final = 96
_SUM_MASK: Final = (1 << _SUM_BITS) - 1
_FINE_BITS: Final = 32
"""Enough for the messages of two periods."""
_COARSE_BITS: Final = 64
_COARSE_STRUCT: Final = struct.Struct(f"<{2 * SUM_INDEX}Q")
_LAST_FINE: Final = len(FINE_BOUNDS_MS) - 1


@lru_cache(1024)
def pack_times(duration_ms: int, count: int) -> int:
    """So many equal times, for `Latencies` to add. A negative one counts as 0: clocks differ."""
    if duration_ms <= 0:
        return count << _SUM_BITS
    bucket = bisect_left(FINE_BOUNDS_MS, duration_ms, 0, _LAST_FINE)
    return count << _SUM_BITS + _FINE_BITS * bucket | duration_ms * count


def _unpack_fine(packed: int) -> tuple[int, ...]:
    counts = packed >> _SUM_BITS
    buckets = -(-counts.bit_length() // _FINE_BITS)
    data = counts.to_bytes(buckets * _FINE_BITS // 8, "little")
    return packed & _SUM_MASK, *struct.unpack(f"<{buckets}I", data)


def _pack_coarse(recent: Recent) -> int:
    packed = 0
    for phase, fine in enumerate(recent):
        packed |= fine[0] << _SUM_BITS * phase
        for bucket, (first, end) in enumerate(FINE_RANGES):
            if 1 + first >= len(fine):
                break
            if count := sum(fine[1 + first : 1 + end]):
                packed |= count << 2 * _SUM_BITS + _COARSE_BITS * (2 * bucket + phase)
    return packed


def _unpack_coarse(packed: int) -> list[int]:
    counts = _COARSE_STRUCT.unpack((packed >> 2 * _SUM_BITS).to_bytes(_COARSE_STRUCT.size, "little"))
    return [*counts[::2], packed & _SUM_MASK, *counts[1::2], packed >> _SUM_BITS & _SUM_MASK]


class Latencies:
    """Of one queue or vhost, at this node.

    Args:
        whole: counts the same times.

    Attributes:
        job_ms: see `AckProgress.job_ms`; of the consumer that has changed its own last.
    """

    __slots__ = (
        "_earlier", "_holds", "_last_holds", "_last_waits", "_period_end_ms", "_waits", "job_ms", "whole",
    )  # fmt: skip

    def __init__(self, whole: Latencies | None = None) -> None:
        self.whole = whole
        self.job_ms = 0
        self._waits = self._holds = 0  # fine, of this period
        self._last_waits = self._last_holds = 0  # fine, of the one before
        self._earlier = 0  # coarse, of all before this period
        self._period_end_ms = 0

    @property
    def numbers(self) -> list[int]:
        """The coarse ones, since the process began."""
        return _unpack_coarse(self._total())

    def add_waits(self, times: int, now_ms: int) -> None:
        """Add times in the queue: a result of `pack_times`, or a sum of such."""
        if now_ms >= self._period_end_ms:
            self._begin_period(now_ms)
        self._waits += times
        if self.whole is not None:
            self.whole._waits += times

    def add_holds(self, times: int, now_ms: int) -> None:
        """Add times at the consumer."""
        if now_ms >= self._period_end_ms:
            self._begin_period(now_ms)
        self._holds += times
        if self.whole is not None:
            self.whole._holds += times

    def absorb(self, other: Latencies) -> None:
        """Add all its times, as ones that are not recent."""
        self._earlier += other._total()

    def recent(self, now_ms: int) -> Recent | None:
        """None: nothing was counted."""
        self._begin_period(now_ms)
        waits, holds = self._waits + self._last_waits, self._holds + self._last_holds
        return (_unpack_fine(waits), _unpack_fine(holds)) if waits or holds else None

    def mean_wait_ms(self, now_ms: int) -> float:
        """The recent mean time in the queue."""
        self._begin_period(now_ms)
        total_ms, *counts = _unpack_fine(self._waits + self._last_waits)
        return total_ms / sum(counts) if total_ms else 0

    def _total(self) -> int:
        if not (self._waits or self._holds):
            return self._earlier
        return self._earlier + _pack_coarse((_unpack_fine(self._waits), _unpack_fine(self._holds)))

    def _begin_period(self, now_ms: int) -> None:
        """If one is due. Nothing was added since the last one ended, so this needs no timer."""
        if now_ms < self._period_end_ms:
            return
        if self._period_end_ms:
            self._earlier = self._total()
            is_next = now_ms < self._period_end_ms + PERIOD_MS
            self._last_waits, self._last_holds = (self._waits, self._holds) if is_next else (0, 0)
            self._waits = self._holds = 0
        self._period_end_ms = (now_ms // PERIOD_MS + 1) * PERIOD_MS
        if self.whole is not None:
            self.whole._begin_period(now_ms)

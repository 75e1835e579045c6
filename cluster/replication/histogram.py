"""A histogram with fixed buckets, for metrics."""

from bisect import bisect_left


class Histogram:
    """`counts[i]` counts the values above the previous bound and up to `bounds[i]`; the last one, those above all.

    `bounds` are ascending. `total` is the sum of all values.
    """

    __slots__ = ("bounds", "counts", "total")

    def __init__(self, bounds: tuple[float, ...]) -> None:
        self.bounds = bounds
        self.counts = [0] * (len(bounds) + 1)
        self.total = 0.0

    def add(self, value: float, count: int = 1) -> None:
        self.counts[bisect_left(self.bounds, value)] += count
        self.total += value * count

    def join(self, other: Histogram) -> None:
        """Add all values of another one with the same bounds."""
        self.counts = [own + more for own, more in zip(self.counts, other.counts, strict=True)]
        self.total += other.total


LATENCY_BUCKETS_MS = (1, 2, 5, 10, 20, 50, 100, 200, 500, 1000, 2000, 5000, 10_000)
"""Bounds for how long something takes, in milliseconds."""

"""Turns the histograms of node/session/monitoring/latencies.py into the percentiles that the API shows."""

from bisect import bisect_left
from collections.abc import Collection, Iterable, Sequence
from itertools import accumulate, zip_longest
from typing import Any, Final

from node.session.monitoring.latencies import FINE_BOUNDS_MS, Recent

LATENCY_PHASES: Final = ("time_in_queue", "time_at_consumer")
PERCENTILES: Final = (50, 90, 99)


def add_latencies(parts: Collection[Recent]) -> Recent:
    return add_numbers([waits for waits, _ in parts]), add_numbers([holds for _, holds in parts])


def add_numbers(histograms: Iterable[Sequence[int]]) -> Sequence[int]:
    return tuple(map(sum, zip_longest((0,), *histograms, fillvalue=0)))


def show_latencies(recent: Recent | None) -> dict[str, Any]:
    """The count, the mean and some percentiles of each phase; None for one that has counted nothing."""
    return {name: recent and _show_phase(*recent[phase]) for phase, name in enumerate(LATENCY_PHASES)}


def _show_phase(total_ms: int, *counts: int) -> dict[str, float] | None:
    """A percentile is the shortest time of its bucket, or the mean if that is in the bucket.

    Neither can exceed the longest time that was counted, and the mean is exact if all times are equal.
    """
    below = list(accumulate(counts, initial=0))
    if not (count := below[-1]):
        return None
    shown = {"count": count, "mean_ms": round(total_ms / count, 1)}
    mean_ms = total_ms // count
    for percent in PERCENTILES:
        bucket = bisect_left(below, count * percent / 100) - 1
        shortest_ms = FINE_BOUNDS_MS[bucket - 1] + 1 if bucket else 0
        shown[f"p{percent}_ms"] = float(
            mean_ms if shortest_ms <= mean_ms <= FINE_BOUNDS_MS[bucket] else shortest_ms
        )
    return shown

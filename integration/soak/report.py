"""The figures of a soak run after each third of it, and which of them have grown."""

import math
import statistics
from collections.abc import Sequence

from bench.tables import Table, number
from integration.soak.curves import PANELS
from integration.soak.samples import Sample

WINDOW = 1 / 9
"""A figure is the median of this part of the run, so ten of ninety minutes."""
GROWTH_MAX = 1.15
"""From the first third to the last. Caches fill in the first."""
FLAT = ("private memory, MiB", "data directory, MiB", "file descriptors")

Points = Sequence[tuple[float, float]]


def table(samples: Sequence[Sample], latencies: Points) -> Table:
    """Args: latencies: when each message arrived, from the start of the run, and how many seconds it took."""
    end_s = samples[-1].time_s
    rows = [["", *(f"{end_s * third / 180:.0f} minutes" for third in (1, 2, 3))]]
    for (title, node), medians in _medians(samples).items():
        rows.append([f"{title} of n{node}", *map(number, medians)])
    for percent in (50, 99):
        cells = [
            statistics.quantiles(each, n=100)[percent - 1] if len(each) > 1 else math.nan
            for each in _windows(latencies, end_s)
        ]
        rows.append([f"latency p{percent}, ms", *(number(1000 * each) for each in cells)])
    return rows


def growth(samples: Sequence[Sample]) -> list[str]:
    """What is not flat. Latency is left to the reader, because it depends on what else the machine does."""
    return [
        f"{title} of n{node}"
        for (title, node), (first, _, last) in _medians(samples).items()
        if title in FLAT and not last <= GROWTH_MAX * first  # also if one is unknown
    ]


def _medians(samples: Sequence[Sample]) -> dict[tuple[str, int], list[float]]:
    return {
        (title, node): [
            statistics.median(window or [math.nan])
            for window in _windows(
                [(s.time_s, value(s)) for s in samples if s.node == node], samples[-1].time_s
            )
        ]
        for title, value in PANELS.items()
        for node in sorted({sample.node for sample in samples})
    }


def _windows(points: Points, end_s: float) -> list[list[float]]:
    ends = [end_s * third / 3 for third in (1, 2, 3)]
    return [[value for at_s, value in points if each - WINDOW * end_s <= at_s <= each] for each in ends]

"""Whether the memory of each node has stopped rising. Caches may fill in the first half of a run."""

import statistics
from collections.abc import Callable, Sequence

from bench.tables import Table, number
from integration.soak.samples import Sample

SAMPLES_MIN = 10
"""Of a node in each quarter."""
Figure = Callable[[Sample], float]
FIGURES: dict[str, tuple[Figure, Figure, float]] = {
    "private memory": (lambda each: each.private_bytes, lambda each: each.private_bytes, 2.0),
    "unexplained memory": (lambda each: each.unexplained_bytes, lambda each: each.private_bytes, 1.0),
    "objects": (lambda each: each.blocks, lambda each: each.blocks, 2.0),
}
"""Each figure, its whole, and by how many percent of that whole it may rise in the second half.

A leak that the node counts is not unexplained, and one of small objects can hide in memory that was freed before.
"""


def objections(samples: Sequence[Sample], surveyed: Sequence[int]) -> list[str]:
    """Args: surveyed: the nodes that must say what holds their memory."""
    found = []
    for node in sorted({*surveyed, *(each.node for each in samples)}):
        quarters = _quarters(samples, node)
        if min(map(len, quarters)) < SAMPLES_MIN:
            found.append(f"n{node} has too few samples")
            continue
        if node in surveyed and len({each.counted_bytes for each in quarters[-1]}) == 1:
            found.append(f"n{node} does not count its memory")
        found += [
            f"{title} of n{node} rose by {rise:.1f} % in the second half, and {rise_max:g} % are allowed"
            for title, (figure, whole, rise_max) in FIGURES.items()
            if (rise := _rise_percent(quarters, figure, whole)) > rise_max
        ]
    return found


def table(samples: Sequence[Sample]) -> Table:
    rows = [["", "unexplained % in each quarter", *(f"rise of {title}, %" for title in FIGURES)]]
    for node in sorted({each.node for each in samples}):
        if all(quarters := _quarters(samples, node)):
            shares = [statistics.median(each.unexplained_percent for each in quarter) for quarter in quarters]
            rises = [_rise_percent(quarters, figure, whole) for figure, whole, _ in FIGURES.values()]
            rows.append([f"n{node}", ", ".join(map(number, shares)), *map(number, rises)])
    return rows


def _quarters(samples: Sequence[Sample], node: int) -> list[list[Sample]]:
    quarters: list[list[Sample]] = [[], [], [], []]
    for each in samples:
        if each.node == node:
            quarters[4 * each.time_s // (samples[-1].time_s + 1)].append(each)
    return quarters


def _rise_percent(quarters: list[list[Sample]], figure: Figure, whole: Figure) -> float:
    """The medians of two quarters lie one quarter apart, so a steady rise is twice as much in the half."""
    third, fourth = (statistics.median(map(figure, quarter)) for quarter in quarters[2:])
    return 100 * 2 * (fourth - third) / max(statistics.median(map(whole, quarters[2])), 1)

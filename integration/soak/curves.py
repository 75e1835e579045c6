"""The samples of a run as curves, one panel for each figure that must not grow."""

from collections.abc import Callable, Sequence

from bench.svg import Panel, curves
from integration.soak.samples import Sample

MIB = 1 << 20
PANELS: dict[str, Callable[[Sample], float]] = {
    "private memory, MiB": lambda sample: sample.private_bytes / MIB,
    "counted memory, MiB": lambda sample: sample.counted_bytes / MIB,
    "unexplained memory, %": lambda sample: sample.unexplained_percent,
    "pieces of memory that objects take, thousands": lambda sample: sample.blocks / 1000,
    "data directory, MiB": lambda sample: sample.disk_bytes / MIB,
    "pages of the store in use, MiB": lambda sample: sample.used_bytes / MIB,
    "rows of the store, thousands": lambda sample: sample.rows / 1000,
    "file descriptors": lambda sample: sample.descriptors,
}


def draw(samples: Sequence[Sample]) -> str:
    """An SVG of all panels, a curve for each node."""
    nodes = sorted({sample.node for sample in samples})
    panels = [
        Panel(
            title,
            {f"n{node}": [(s.time_s / 60, value(s)) for s in samples if s.node == node] for node in nodes},
        )
        for title, value in PANELS.items()
    ]
    minutes = max(sample.time_s for sample in samples) / 60
    return curves(f"three nodes and a standby (n4) under churn for {minutes:.0f} minutes", "minutes", panels)

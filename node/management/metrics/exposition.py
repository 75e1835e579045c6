"""Prometheus's text format: `render` for the metrics of a node, and `series` for those of each queue or link."""

import math
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from functools import partial
from itertools import accumulate
from typing import Final, NamedTuple

from prometheus_client import generate_latest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily
from prometheus_client.metrics_core import Metric as Family
from prometheus_client.utils import floatToGoString

from node.management.interfaces import HistogramMetric, Metric
from node.system.cooperative import map_cooperatively, yield_if_due

Parts = AsyncIterator["bytes | Parts"]
"""Pieces of text, and whole sections, each of which `flatten` reads to its end before it asks for more."""

BATCH_LINES: Final = 100
_NON_UTF8_ESCAPES = {0xDC00 + byte: f"\\\\x{byte:02x}" for byte in range(0x80, 0x100)}
"""A name may have such bytes, and a label may not."""
_ESCAPES: Final = str.maketrans({"\\": r"\\", '"': r"\"", "\n": r"\n"}) | _NON_UTF8_ESCAPES


class Column[T](NamedTuple):
    """A metric with one series for each row. Its `name` lacks the prefix. `read` returns None for no series."""

    name: str
    help: str
    read: Callable[[T], float | None]
    kind: str = "gauge"


async def flatten(parts: Parts) -> AsyncIterator[bytes]:
    async for part in parts:
        if isinstance(part, bytes):
            yield part
        else:
            async for text in flatten(part):
                yield text


async def series[T](prefix: str, columns: Iterable[Column[T]], rows: Sequence[tuple[str, T]]) -> Parts:
    """Each row comes with its labels. prometheus_client would write all 10,000 series of a metric in one step."""
    for column in columns:
        name, read = prefix + column.name, column.read
        yield f"# HELP {name} {column.help}\n# TYPE {name} {column.kind}\n".encode()
        for start in range(0, len(rows), BATCH_LINES):
            batch = [(labels, read(row)) for labels, row in rows[start : start + BATCH_LINES]]
            lines = [f"{name}{{{labels}}} {value}\n" for labels, value in batch if value is not None]
            yield "".join(lines).encode(errors="replace")
            await yield_if_due()


def label(name: str, value: str) -> str:
    """One label of a row. Commas join several."""
    is_plain = value.isprintable() and '"' not in value and "\\" not in value
    return f'{name}="{value if is_plain else value.translate(_ESCAPES)}"'


async def render(prefix: str, metrics: Iterable[Metric | HistogramMetric]) -> Parts:
    yield b"".join(await map_cooperatively(partial(_render, prefix), metrics, at_once=1))


def _render(prefix: str, metric: Metric | HistogramMetric) -> bytes:
    if isinstance(metric, HistogramMetric):
        return generate_latest(_Collector(_histogram(prefix, metric)))
    make = CounterMetricFamily if metric.kind == "counter" else GaugeMetricFamily
    family = make(
        prefix + metric.name, metric.help, labels=list(metric.samples[0][0]) if metric.samples else []
    )
    for labels, value in metric.samples:
        family.add_metric(list(labels.values()), value)
    return generate_latest(_Collector(family))


def _histogram(prefix: str, metric: HistogramMetric) -> Family:
    name, text, observed, scale = metric
    bounds = [
        floatToGoString(bound * scale)  # type: ignore[no-untyped-call]  # the library's own text for values, too
        for bound in (*observed.bounds, math.inf)
    ]
    buckets = list(zip(bounds, accumulate(observed.counts), strict=True))
    return HistogramMetricFamily(prefix + name, text, buckets=buckets, sum_value=observed.total * scale)


class _Collector(NamedTuple):
    family: Family

    def collect(self) -> list[Family]:
        return [self.family]

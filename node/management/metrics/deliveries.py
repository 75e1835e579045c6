"""The metrics of waiting times and of stuck consumers. The node of a consumer exports them, not the queue's leader."""

from collections.abc import Sequence
from itertools import accumulate
from typing import Final, NamedTuple

from cluster.replication.histogram import Histogram
from node.management.interfaces import HistogramMetric, Metric
from node.management.metrics import queues
from node.management.metrics.exposition import Column, Parts, series
from node.management.stats.capacity import read_capacity
from node.management.stats.deliveries import scan_consumers
from node.management.stats.percentiles import add_numbers
from node.management.stats.time_series import Samples
from node.management.view.node import NodeView
from node.session.monitoring.latencies import (
    AT_CONSUMER,
    BOUNDS_MS,
    EMPTY_HISTOGRAMS,
    IN_QUEUE,
    SUM_INDEX,
    Latencies,
)
from node.session.monitoring.stats import STUCK
from node.system.cooperative import map_cooperatively, yield_if_due

_HISTOGRAMS: Final = (
    ("wait_seconds", "Time from the enqueue, or the end of a delay, to the first delivery.", IN_QUEUE),
    ("processing_seconds", "Time from a delivery to its ack, rejection or requeue.", AT_CONSUMER),
)
_BUCKETS: Final = [(at, str(BOUNDS_MS[at] / 1000)) for at in range(0, BOUNDS_MS.index(3 * 3_600_000) + 1, 2)]
"""A single queue has only every second bound, up to three hours: each is a series for each queue."""
LATENCY_FAMILY: Final = "queue_latency_metrics"
"""The family of `/metrics/detailed` that has the buckets."""


class _LatencyRow(NamedTuple):
    labels: str
    uid: int
    latencies: Latencies


class _UnackedStats(NamedTuple):
    stuck: int = 0
    oldest_ms: int = 0


_STUCK_COLUMN: Final = Column[_UnackedStats](
    "consumers_stuck", "Consumers at this node that make no progress.", lambda each: each.stuck
)
_GAUGES: Final[tuple[Column[_UnackedStats], ...]] = (
    _STUCK_COLUMN,
    Column(
        "oldest_unacked_age_seconds",
        "For how long a consumer at this node has held its oldest message, or 0.",
        lambda each: each.oldest_ms / 1000,
    ),
)
_CAPACITY_COLUMNS: Final = [
    Column[tuple[float]](
        name, "Share of the time in which a message could be delivered at once.", lambda each: each[0]
    )
    for name in ("queue_consumer_capacity", "queue_consumer_utilisation")
]


async def totals(view: NodeView) -> list[Metric | HistogramMetric]:
    """They name no queue, because /metrics needs no login. The histograms leave out streams and limited queues."""
    held = (await _unacked_by_queue(view)).values()
    total = _UnackedStats(
        sum([each.stuck for each in held]), max([each.oldest_ms for each in held], default=0)
    )
    metrics: list[Metric | HistogramMetric] = [
        Metric.gauge(f"queues_{each.name}", each.help, each.read(total) or 0) for each in _GAUGES
    ]
    numbers: Sequence[int] = EMPTY_HISTOGRAMS
    for of_vhost in list(view.clients.counters.vhost_latencies.values()):
        numbers = add_numbers([numbers, of_vhost.numbers])
        await yield_if_due()
    for name, text, at in _HISTOGRAMS:
        histogram = Histogram(BOUNDS_MS)
        histogram.counts, histogram.total = list(numbers[at : at + SUM_INDEX]), numbers[at + SUM_INDEX]
        metrics.append(HistogramMetric(f"queues_{name}", text, histogram, 0.001))
    return metrics


async def per_queue_series(view: NodeView, selection: queues.Selection) -> Parts:
    """The series of each queue in `selection` that has had a delivery at this node, without buckets."""
    held, rows = await _unacked_by_queue(view), await _latency_rows(view, selection)
    gauges = await map_cooperatively(lambda row: (row.labels, held.get(row.uid) or _UnackedStats()), rows)
    yield series("warren_queue_", _GAUGES, gauges)
    for name, text, at in _HISTOGRAMS:
        yield _latency_series(f"warren_queue_{name}", text, at, rows, has_buckets=False)


async def stuck_queue_series(view: NodeView, selection: queues.Selection) -> Parts:
    """Lets the alert name a queue. Other queues have no series, so that a scrape hardly grows."""
    stuck = [(uid, held) for uid, held in (await _unacked_by_queue(view)).items() if held.stuck]
    rows = await map_cooperatively(lambda each: (queues.labels_of(view, each[0], selection), each[1]), stuck)
    yield series("warren_queue_", [_STUCK_COLUMN], [(labels, held) for labels, held in rows if labels])


async def histograms(view: NodeView, selection: queues.Selection) -> Parts:
    """The times of the same queues with their buckets, which take most of a scrape and so are asked for by name."""
    rows = await _latency_rows(view, selection)
    for name, text, at in _HISTOGRAMS:
        yield _latency_series(f"warren_detailed_queue_{name}", text, at, rows, has_buckets=True)


def capacities(view: NodeView, samples: Samples, prefix: str, selection: queues.Selection) -> Parts:
    """Under RabbitMQ's names. These two come from the leader."""
    return queues.lines(
        view, prefix, _CAPACITY_COLUMNS, selection, lambda *queue: (read_capacity(samples, *queue) or 0.0,)
    )


async def _latency_rows(view: NodeView, selection: queues.Selection) -> list[_LatencyRow]:
    rows: list[_LatencyRow] = []

    def note(queue: tuple[int, Latencies]) -> None:
        if labels := queues.labels_of(view, queue[0], selection):
            rows.append(_LatencyRow(labels, *queue))

    await map_cooperatively(note, dict(view.clients.counters.queue_latencies).items())
    return rows


async def _latency_series(
    name: str, text: str, at: int, rows: list[_LatencyRow], *, has_buckets: bool
) -> Parts:
    buckets = [*_BUCKETS, (-1, "+Inf")] if has_buckets else []

    def lines_of(row: _LatencyRow) -> str:
        labels, numbers = row.labels, row.latencies.numbers
        below = list(accumulate(numbers[at : at + SUM_INDEX]))
        lines = [f'{name}_bucket{{{labels},le="{bound}"}} {below[bucket]}\n' for bucket, bound in buckets]
        lines.append(f"{name}_count{{{labels}}} {below[-1]}\n")
        return f"{''.join(lines)}{name}_sum{{{labels}}} {numbers[at + SUM_INDEX] / 1000}\n"

    yield f"# HELP {name} {text}\n# TYPE {name} {'histogram' if has_buckets else 'summary'}\n".encode()
    for start in range(0, len(rows), 50):
        yield "".join(await map_cooperatively(lines_of, rows[start : start + 50])).encode(errors="replace")


async def _unacked_by_queue(view: NodeView) -> dict[int, _UnackedStats]:
    held: dict[int, _UnackedStats] = {}
    for batch in scan_consumers(view, with_idle=False):
        now_ms = view.stopwatch_ms()
        for _, consumer, state, _ in batch:
            stuck, oldest_ms = held.get(consumer.uid, (0, 0))
            age_ms = now_ms - (consumer.progress.held_since_ms or now_ms)
            held[consumer.uid] = _UnackedStats(stuck + (state == STUCK), max(oldest_ms, age_ms))
        await yield_if_due()
    return held

"""The metrics of queues that retain acknowledged messages. Other queues have no such series."""

from collections.abc import AsyncIterator, Callable, Collection
from typing import Final

from node.broker.queues.replay.summary import HistorySummary
from node.core import NodeCore
from node.management.metrics.queues import labels_of
from node.management.metrics.streams import gauge
from node.management.stats.totals import led_queues
from node.system.cooperative import map_cooperatively

_GAUGES: Final[tuple[tuple[str, str, Callable[[HistorySummary], float]], ...]] = (
    ("messages_retained", "Acknowledged messages that can be replayed.", lambda each: each.messages),
    (
        "oldest_retained_timestamp_seconds",
        "When the oldest was acknowledged, or 0.",
        lambda each: (each.oldest_ms or 0) / 1000,
    ),
    (
        "messages_replaying",
        "Retained messages that a replay has yet to deliver.",
        lambda each: each.replay.remaining if each.replay and each.replay.state == "running" else 0,
    ),
)


async def lines(core: NodeCore, vhosts: Collection[str] | None) -> AsyncIterator[bytes]:
    """The exposition text for each such queue that this node leads in `vhosts` (None: all)."""
    led = await map_cooperatively(lambda each: (each[1], each[0].history_summary(each[1])), led_queues(core))
    rows = [(labels, each) for uid, each in led if each and (labels := labels_of(core, uid, vhosts))]
    for name, text, read in _GAUGES:
        async for part in gauge(f"warren_queue_{name}", text, rows, read):
            yield part

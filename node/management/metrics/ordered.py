"""The metrics of queues with x-order-by. Clients choose the keys, so none is a label."""

from collections.abc import AsyncIterator, Callable, Collection
from typing import Final

from node.broker.queues.ordering.summary import OrderSummary
from node.core import NodeCore
from node.management.metrics.queues import labels_of
from node.management.metrics.streams import gauge
from node.management.stats.totals import led_queues
from node.system.cooperative import map_cooperatively

_GAUGES: Final[tuple[tuple[str, str, Callable[[OrderSummary], float]], ...]] = (
    (
        "busy_keys",
        "Keys with a message that is unacknowledged or waits for a retry.",
        lambda each: each.busy_keys,
    ),
    (
        "messages_waiting_for_key",
        "Ready messages that were passed over, as their key was busy.",
        lambda each: each.messages_waiting,
    ),
    (
        "oldest_busy_key_timestamp_seconds",
        "Since when the slowest key has been at one message, or 0.",
        lambda each: (each.oldest_since_ms or 0) / 1000,
    ),
)


async def lines(core: NodeCore, vhosts: Collection[str] | None) -> AsyncIterator[bytes]:
    """The exposition text for each such queue that this node leads in `vhosts` (None: all)."""
    led = await map_cooperatively(lambda each: (each[1], each[0].order(each[1])), led_queues(core))
    rows = [(labels, each) for uid, each in led if each and (labels := labels_of(core, uid, vhosts))]
    for name, text, read in _GAUGES:
        async for part in gauge(f"warren_queue_{name}", text, rows, read):
            yield part

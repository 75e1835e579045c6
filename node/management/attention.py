"""What needs attention beside the alarms, for `warren status`. It asks what the overview of the page asks."""

import heapq
from collections.abc import Callable, Collection, Sequence
from itertools import chain
from typing import Any, Final

from node.broker.metadata.records import QueueRecord
from node.management.api.request import ManagedNode
from node.management.api.resources.messages.trace.queries import RecentLosses
from node.management.queries import read_row
from node.management.stats.deliveries import WORST_LISTED_MAX, ConsumerFilter, worst_stuck
from node.management.stats.local import DeliverySummary
from node.management.stats.queue_reader import read_queues
from node.message.ids import MessageIds
from node.session.tracing.notes import TraceNote
from node.system.cooperative import CHEAP_BATCH_SIZE, filter_cooperatively, map_cooperatively

RECENT_MS: Final = 600_000
"""As far as a queue's recent losses go back."""


async def collect_attention(node: ManagedNode, visible: Collection[str] | None) -> dict[str, Any]:
    """The stuck consumers, the queues that lose messages or grow, and the exchanges that lose some.

    `visible`: the virtual hosts of the reader; None: all.
    """
    metadata = node.view.metadata
    vhosts = [name for name in metadata.vhosts.names() if visible is None or name in visible]
    summaries = (await node.queries.ask_all(DeliverySummary(ConsumerFilter(vhosts, None)))).rows
    records = await filter_cooperatively(bool, chain.from_iterable(map(metadata.topology.queues, vhosts)))
    reader = await read_queues(node.stats, records, await node.stats.traffic([]))
    is_notable = await reader.backlog_or_loss_filter()
    records = await filter_cooperatively(is_notable, records, at_once=CHEAP_BATCH_SIZE)
    return {
        "stuck": worst_stuck(summaries),
        "losing": await _worst_queues(records, lambda record: reader.losses(record)[1]),
        "growing": await _worst_queues(records, reader.growth),
        "losing_exchanges": await _count_losing_exchanges(node, vhosts),
    }


async def _worst_queues(
    records: Sequence[QueueRecord], measure: Callable[[QueueRecord], int]
) -> dict[str, Any]:
    """Of those whose measure is above 0: how many they are, the sum of it, and those with the highest."""
    records = await filter_cooperatively(lambda record: measure(record) > 0, records)
    rows = await map_cooperatively(lambda record: (measure(record), record.vhost, record.name), records)
    return {
        "count": len(rows),
        "messages": sum([messages for messages, _, _ in rows]),
        "worst": [
            {"vhost": vhost, "name": name, "messages": messages}
            for messages, vhost, name in heapq.nlargest(WORST_LISTED_MAX, rows)
        ],
    }


async def _count_losing_exchanges(node: ManagedNode, vhosts: list[str]) -> int:
    """They are not named, because that takes the permission to read them."""
    rows = (await node.queries.ask_all(RecentLosses(vhosts, None, 1))).rows
    notes = await map_cooperatively(
        lambda row: read_row(TraceNote, row["note"][1:]), [row for row in rows if "note" in row]
    )
    since_ms = node.view.cluster_ms() - RECENT_MS
    recent = [note for note in notes if not note.queue and note.at_ms > since_ms]
    return len({(note.vhost, read_row(MessageIds, note.ids).exchange) for note in recent})

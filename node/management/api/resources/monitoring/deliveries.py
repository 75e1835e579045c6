"""The part of `/api/overview` about stuck consumers, and about how long messages wait."""

from typing import Any

from node.management.api.request import ApiRequest
from node.management.api.resources.connections import visibility_filter
from node.management.stats.deliveries import LONG_WAIT_MS, WORST_LISTED_MAX, add_latencies, show_latencies
from node.management.stats.local import DeliverySummary


async def show_deliveries(request: ApiRequest) -> dict[str, Any]:
    """Of what the caller may see. A node of an older release counts as one that has not answered."""
    rows = (await request.node.queries.ask_all(DeliverySummary(visibility_filter(request)))).rows
    nodes, counts, worst, recent, uids = zip(*[row[:5] for row in rows], strict=True)
    stuck = sorted([row for each in worst for row in each], key=lambda row: -row["without_progress_ms"])
    return {
        **show_latencies(add_latencies(recent)),
        "longest_waits": await _longest_waits(request, sorted({uid for each in uids for uid in each})),
        "stuck_consumers": {
            "count": sum(counts),
            "worst": stuck[:WORST_LISTED_MAX],
            "unanswered_nodes": sorted(set(request.view.names.values()).difference(nodes)),
        },
    }


async def _longest_waits(request: ApiRequest, uids: list[int]) -> list[dict[str, Any]]:
    """Each node has named its longest. Their consumers may be on other nodes, too."""
    if not uids:
        return []
    traffic, waits = await request.node.stats.traffic(uids), []
    for record in filter(None, map(request.metadata.topology.queue_by_uid, uids)):
        wait = show_latencies(traffic.latencies(record.uid))["time_in_queue"]
        if wait is not None and wait["mean_ms"] >= LONG_WAIT_MS:
            waits.append({"vhost": record.vhost, "name": record.name, "time_in_queue": wait})
    return sorted(waits, key=lambda each: -each["time_in_queue"]["mean_ms"])[:WORST_LISTED_MAX]

"""`/api/nodes`: the nodes of the cluster and their machines."""

import asyncio
from typing import Any

from cluster.roster import node_name_of
from node.management.alarms.privacy import with_visible_alarms
from node.management.api import errors
from node.management.api.parsing.models import takes
from node.management.api.rate_details import SampleRange
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Resource
from node.management.api.responses.pagination import Listing
from node.management.memory_holders import MemoryUse, without_other_vhosts
from node.management.processes import NODE_WIDE_FIELD, by_node, fold_node_row
from node.management.stats.local import NodeInfo
from node.management.stats.process import unreachable_node_row
from node.session.clients.client import Row

MEMORY_PARTS = (
    "allocated_unused", "atom", "binary", "code", "connection_channels", "connection_other", "connection_readers",
    "connection_writers", "metadata_store", "metadata_store_ets", "metrics", "mgmt_db", "mnesia", "msg_index",
    "other_ets", "other_proc", "other_system", "plugins", "queue_procs", "queue_slave_procs", "quorum_ets",
    "quorum_queue_dlx_procs", "quorum_queue_procs", "reserved_unallocated", "stream_queue_coordinator_procs",
    "stream_queue_procs", "stream_queue_replica_reader_procs",
)  # fmt: skip
"""RabbitMQ's memory breakdown. Warren has no such categories, but tools require every key."""
RABBIT_NODE_PREFIX = "rabbit@"
"""Tools such as the Nagios checks prefix node names with this."""
ALARMS = {"memory": "mem_alarm", "disk": "disk_free_alarm"}
TRAILING_COLUMNS = ("cpu_ms", "cpu_ms_details", "loop_busy")
"""They come after all other fields, because scripts count the columns of CSV."""


class AllNodes(Resource, path="nodes", read_tag=Tag.MONITORING):
    """Nodes."""

    @takes(ranges=("node_stats",))
    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List them, including those that are down."""
        return Listing(await _nodes(request))


class OneNode(Resource, path="nodes/{node}", read_tag=Tag.MONITORING):
    """One node."""

    @takes(ranges=("node_stats",))
    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Get its resource usage, limits and alarms."""
        return await _find(request, request["node"])


class NodeMemory(Resource, path="nodes/{node}/memory", read_tag=Tag.MONITORING):
    """The memory of one node."""

    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Get the resident size, and in `processes` what holds it. RabbitMQ's categories are all 0."""
        row, names = await _find(request, request["node"]), request.view.names
        members = [member for member, name in names.items() if node_name_of(name) == row["name"]]
        answers = await asyncio.gather(*[request.node.queries.ask(each, MemoryUse()) for each in members])
        used = row.get("mem_used", 0)
        total = {"rss": used, "allocated": used, "erlang": 0}
        processes = [each for answer in answers for each in answer or ()]
        return {
            "memory": {**dict.fromkeys(MEMORY_PARTS, 0), "strategy": "rss", "total": total},
            "processes": await visible_memory(request, processes),
        }


class NodeCheck(Resource, path="healthchecks/node/{node}", read_tag=Tag.MONITORING):
    """RabbitMQ's legacy health check of a node; prefer `/api/health/checks`."""

    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Report whether the node is running and has no resource alarm. The status is 200 either way."""
        return _health_result(await _find(request, request["node"]))


class OwnCheck(Resource, path="healthchecks/node", read_tag=Tag.MONITORING):
    """RabbitMQ's legacy health check of this node; prefer `/api/health/checks`."""

    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Report whether it has no resource alarm. The status is 200 either way."""
        return _health_result(await _find(request, request.node.status.status().node))


async def visible_memory(request: ApiRequest, rows: list[Row]) -> list[Row]:
    """If the server that decides the caller's permissions does not answer, no queue is named."""
    named = {each["vhost"] for row in rows for each in row["holders"]} - {None}
    try:
        return without_other_vhosts(
            rows, await request.decided(lambda: set(filter(request.may_enter, named)))
        )
    except errors.ApiError:
        return without_other_vhosts(rows, ())


async def visible_alarms(request: ApiRequest, rows: list[Row]) -> list[Row]:
    """As `visible_memory`, for rows with `alarms`."""
    if request.has_tag(Tag.ADMINISTRATOR) or not any(row.get("alarms") for row in rows):
        return [with_visible_alarms(row, None) for row in rows]
    try:
        vhosts = await request.decided(request.accessible_vhosts)
    except errors.ApiError:
        vhosts = []
    return [with_visible_alarms(row, vhosts) for row in rows]


def _health_result(row: Row) -> dict[str, Any]:
    if not row["running"]:
        return {"status": "failed", "reason": f"node {row['name']} does not answer"}
    short = [name for name, alarm in ALARMS.items() if row[alarm]]
    if short:
        return {"status": "failed", "reason": f"node {row['name']} is short of {' and '.join(short)}"}
    return {"status": "ok"}


async def _nodes(request: ApiRequest) -> list[Row]:
    reported = await request.node.queries.ask_all(NodeInfo(has_subjects=True))
    samples = SampleRange(request, "node_stats")
    await samples.load([("node", row["name"]) for row in reported.rows], rows=len(reported.rows))
    rows = []
    for name, processes in by_node(
        (row["name"], row) for row in (*reported.rows, *map(unreachable_node_row, reported.unreachable))
    ).items():
        row, keys = fold_node_row(name, processes), [("node", each["name"]) for each in processes]
        shared = {key: row[key] for key in (NODE_WIDE_FIELD, f"{NODE_WIDE_FIELD}_details") if key in row}
        row = samples.add_to(row, keys) | samples.add_to(shared, keys[:1])
        last = {key: row.pop(key) for key in TRAILING_COLUMNS if key in row}
        rows.append(row | last)
    return await visible_alarms(request, rows)


async def _find(request: ApiRequest, name: str) -> Row:
    for row in await _nodes(request):
        if row["name"] in (name, name.removeprefix(RABBIT_NODE_PREFIX)):
            return row
    raise errors.not_found()

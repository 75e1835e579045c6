"""`/api/nodes`: the processes of the cluster and their machines."""

from typing import Any

from node.management.api import errors
from node.management.api.parsing.models import takes
from node.management.api.rate_details import SampleRange
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Resource
from node.management.api.responses.pagination import Listing
from node.management.stats.process import absent
from node.session.client import Row

MEMORY_PARTS = (
    "allocated_unused", "atom", "binary", "code", "connection_channels", "connection_other", "connection_readers",
    "connection_writers", "metadata_store", "metadata_store_ets", "metrics", "mgmt_db", "mnesia", "msg_index",
    "other_ets", "other_proc", "other_system", "plugins", "queue_procs", "queue_slave_procs", "quorum_ets",
    "quorum_queue_dlx_procs", "quorum_queue_procs", "reserved_unallocated", "stream_queue_coordinator_procs",
    "stream_queue_procs", "stream_queue_replica_reader_procs",
)  # fmt: skip
"""What RabbitMQ tells apart. Warren's memory has no such parts, and tools want them all."""
RABBIT = "rabbit@"
"""Tools such as the checks for Nagios put it before the name of a node, because RabbitMQ's nodes have such names."""
ALARMS = {"memory": "mem_alarm", "disk": "disk_free_alarm"}


class AllNodes(Resource, path="nodes", sees=Tag.MONITORING):
    """All nodes, also those that are down."""

    @takes(ranges=("node_stats",))
    async def get(self, call: ApiRequest) -> Listing[Any]:
        """A list."""
        return Listing(await _nodes(call))


class OneNode(Resource, path="nodes/{node}", sees=Tag.MONITORING):
    """One node."""

    @takes(ranges=("node_stats",))
    async def get(self, call: ApiRequest) -> dict[str, Any]:
        """The same as in the list."""
        return await _one(call, call["node"])


class NodeMemory(Resource, path="nodes/{node}/memory", sees=Tag.MONITORING):
    """The memory of one node."""

    async def get(self, call: ApiRequest) -> dict[str, Any]:
        """What the process takes; its parts are not known."""
        used = (await _one(call, call["node"])).get("mem_used", 0)
        total = {"rss": used, "allocated": used, "erlang": 0}
        return {"memory": {**dict.fromkeys(MEMORY_PARTS, 0), "strategy": "rss", "total": total}}


class NodeCheck(Resource, path="healthchecks/node/{node}", sees=Tag.MONITORING):
    """The only check that old releases of RabbitMQ had. `/api/health/checks` has newer ones."""

    async def get(self, call: ApiRequest) -> dict[str, Any]:
        """Whether the node runs and lets publishers publish. The status is 200 even if it does not."""
        return _check(await _one(call, call["node"]))


class OwnCheck(Resource, path="healthchecks/node", sees=Tag.MONITORING):
    """The same of the node that is asked."""

    async def get(self, call: ApiRequest) -> dict[str, Any]:
        """As above."""
        return _check(await _one(call, call.node.status.status().node))


def _check(row: Row) -> dict[str, Any]:
    if not row["running"]:
        return {"status": "failed", "reason": f"node {row['name']} does not answer"}
    short = [name for name, alarm in ALARMS.items() if row[alarm]]
    if short:
        return {"status": "failed", "reason": f"node {row['name']} is short of {' and '.join(short)}"}
    return {"status": "ok"}


async def _nodes(call: ApiRequest) -> list[Row]:
    answer = await call.node.stats.nodes()
    samples = SampleRange(call, "node_stats")
    await samples.load([("node", row["name"]) for row in answer.rows], rows=len(answer.rows))
    rows = [samples.add_to(row, [("node", row["name"])]) for row in answer.rows]
    return [*rows, *map(absent, answer.silent)]


async def _one(call: ApiRequest, name: str) -> Row:
    for row in await _nodes(call):
        if row["name"] in (name, name.removeprefix(RABBIT)):
            return row
    raise errors.not_found()

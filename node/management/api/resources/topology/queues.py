"""`/api/queues`: queues, their messages and their arguments."""

import math
from collections.abc import Callable, Iterable, Sequence
from functools import cache, partial
from itertools import chain
from operator import itemgetter
from typing import Any

from pydantic import Field

from cluster.roster import node_name_of
from cluster.types import owner_of
from node.broker.metadata.records import QueueRecord
from node.management.api import errors
from node.management.api.parsing.models import Arguments, Flag, Model, Object, takes
from node.management.api.rate_details import SampleRange, show_lengths
from node.management.api.request import ApiRequest, ManagedNode, Tag
from node.management.api.resource import Created, Resource
from node.management.api.resources.config.policies import effective_settings, queue_policy_fields
from node.management.api.resources.connections import consumers_of
from node.management.api.responses.pagination import PAGE_SIZE_MAX, Listing
from node.management.stats.cluster import ClusterTraffic
from node.management.stats.message_stats import counter, message_stats
from node.management.stats.time_series import Key
from node.management.stats.totals import Totals, total
from node.protocols.amqp091.wire.methods import QueueDeclare, QueueDelete, QueuePurge
from node.system.cooperative import map_cooperatively

STATS = "message_stats."
OLDEST = "head_message_timestamp"
COUNTS: dict[str, Callable[[tuple[int, int, int]], int]] = {
    "messages": lambda counts: counts[0] + counts[1],
    "messages_ready": itemgetter(0),
    "messages_unacknowledged": itemgetter(1),
    "consumers": itemgetter(2),
}
"""Reads a column from the result of `counts_of`."""
RATES = {f"{name}_details.rate": f"{name}_details" for name in COUNTS if name != "consumers"}
RANGES = ("lengths", "msg_rates")
PLACEMENT_COLUMNS = ("node", "leader")
"""The sortable columns of `_placement`."""


class QueueBody(Model):
    durable: Flag = False
    auto_delete: Flag = False
    arguments: Arguments = Field({})


class QueuePatchBody(Model):
    arguments: Object


class DeleteParams(Model):
    if_unused: Flag = Field(default=False, alias="if-unused")
    if_empty: Flag = Field(default=False, alias="if-empty")


class AllQueues(Resource, path="queues"):
    """Queues."""

    @takes(ranges=RANGES)
    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List those of all virtual hosts that the caller can access."""
        by_vhost = [request.metadata.topology.queues(vhost) for vhost in request.open_vhosts()]
        return await _list(request, chain.from_iterable(by_vhost))


class DetailedQueues(AllQueues, path="queues/detailed"):
    """Queues, as in `/api/queues`. RabbitMQ omits fields there, so tools use this path."""


class QueuesOfVhost(Resource, path="queues/{vhost}"):
    """The queues of a virtual host."""

    @takes(ranges=RANGES)
    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List them."""
        return await _list(request, request.metadata.topology.queues(request.vhost))


class OneQueue(Resource, path="queues/{vhost}/{queue}"):
    """One queue."""

    @takes(ranges=RANGES)
    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Get its counts, rates and consumers. `settings` gives the source of each effective setting."""
        record = find_queue(request)
        traffic = await request.node.stats.traffic([record.uid])
        shown = _show(request.node, record, traffic, _placement(request.node, record.group))
        await SampleRange(request, "lengths", ends_ahead=True).fill(shown, [_lengths_key(record)])
        await SampleRange(request, "msg_rates").fill(shown["message_stats"], [("queue", record.uid)])
        consumers = await (await consumers_of(request, record)).answer({})
        return {**shown, "consumer_details": consumers, "settings": effective_settings(record)}

    @takes(QueueBody)
    async def put(self, request: ApiRequest) -> Created | None:
        """Declare it."""
        is_new = request.metadata.topology.queue(request.vhost, request["queue"]) is None
        declare = QueueDeclare(queue=request["queue"], **dict(request.body(QueueBody)))
        async with request.amqp(request.vhost) as client:
            await client.request(declare)
        return Created() if is_new else None

    @takes(query=DeleteParams)
    async def delete(self, request: ApiRequest) -> None:
        """Delete it, optionally only `if-empty` or `if-unused`."""
        find_queue(request)
        delete = QueueDelete(queue=request["queue"], **dict(request.params(DeleteParams)))
        async with request.amqp(request.vhost) as client:
            await client.request(delete)

    @takes(QueuePatchBody)
    async def patch(self, request: ApiRequest) -> None:
        """Change arguments of the live queue; the others keep their values. Requires the `administrator` tag."""
        request.require_tag(Tag.ADMINISTRATOR)
        arguments = request.body(QueuePatchBody).arguments
        await request.node.changes.change_queue(request.caller, request["vhost"], request["queue"], arguments)


class ConsumersOfQueue(Resource, path="queues/{vhost}/{queue}/consumers"):
    """The consumers of one queue."""

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List those that the caller may see."""
        return await consumers_of(request, find_queue(request))


class QueueContents(Resource, path="queues/{vhost}/{queue}/contents"):
    """The contents of a queue."""

    async def delete(self, request: ApiRequest) -> None:
        """Purge it."""
        async with request.amqp(request.vhost) as client:
            await client.request(QueuePurge(queue=request["queue"]))


def find_queue(request: ApiRequest) -> QueueRecord:
    """The queue of the path. Raises 404 if there is none."""
    record = request.metadata.topology.queue(request.vhost, request["queue"])
    if record is None:
        raise errors.not_found()
    return record


async def _list(request: ApiRequest, records: Iterable[QueueRecord]) -> Listing[QueueRecord]:
    stats = request.node.stats
    lengths, counters = SampleRange(request, "lengths", ends_ahead=True), SampleRange(request, "msg_rates")
    # All queues of a group share their placement.
    placement = cache(partial(_placement, request.node))
    # The counters of 10,000 queues are expensive: fetch all of them only to show all, or to sort by them.
    traffic = await stats.traffic(None if request.query.get("sort", "").startswith(STATS) else [])

    async def prepare(rows: Sequence[QueueRecord]) -> None:
        nonlocal traffic
        traffic = await stats.traffic([row.uid for row in rows] if len(rows) <= PAGE_SIZE_MAX else None)
        await lengths.load(map(_lengths_key, rows), rows=len(rows))
        await counters.load((("queue", row.uid) for row in rows), rows=len(rows))

    def show(record: QueueRecord) -> dict[str, Any]:
        shown = _show(request.node, record, traffic, placement(record.group))
        counters.add_to(shown["message_stats"], [("queue", record.uid)])
        return lengths.add_to(shown, [_lengths_key(record)])

    # Sorted by the age of their head message, empty queues come last in both directions.
    never_s = -math.inf if request.query.get("sort_reverse") == "true" else math.inf

    def value_in(column: str) -> Callable[[QueueRecord], Any] | None:
        if column == OLDEST:
            return lambda record: _oldest_s(request.node, record) or never_s
        if column in COUNTS:
            read = COUNTS[column]
            return lambda record: read(counts_of(request.node, record, traffic))
        if column in RATES:
            return lambda record: show_lengths(0, 0, [stats.growth(_lengths_key(record), traffic)])[
                RATES[column]
            ]["rate"]
        if column in PLACEMENT_COLUMNS:
            return lambda record: placement(record.group)[column]
        count = counter(column.removeprefix(STATS)) if column.startswith(STATS) else None
        return count and (lambda record: count(traffic.queue(record.uid)))

    return Listing(records, show, lambda record: (record.vhost, record.name), value_in, prepare)


def _show(
    node: ManagedNode, record: QueueRecord, traffic: ClusterTraffic, placement: dict[str, Any]
) -> dict[str, Any]:
    ready, unacked, consumers = counts_of(node, record, traffic)
    return {
        "name": record.name,
        "vhost": record.vhost,
        "type": record.settings.type,
        "durable": record.durable,
        "auto_delete": record.auto_delete,
        "exclusive": record.exclusive,
        "internal": False,
        "arguments": dict(record.arguments),
        **_show_pause(node, record),
        **show_lengths(ready, unacked, [node.stats.growth(_lengths_key(record), traffic)]),
        **_show_bytes(node, record),
        OLDEST: _oldest_s(node, record),
        "consumers": consumers,
        "message_stats": message_stats(traffic.queue(record.uid)),
        **queue_policy_fields(record),
        **placement,
    }


def counts_of(node: ManagedNode, record: QueueRecord, traffic: ClusterTraffic) -> tuple[int, int, int]:
    """Ready messages, unacked messages and consumers."""
    machine = node.core.queues.get(record.group)  # None: a transient queue of another node
    return machine.counts(record.uid) if machine is not None else traffic.held.get(record.uid, (0, 0, 0))


def _show_bytes(node: ManagedNode, record: QueueRecord) -> dict[str, int]:
    """`message_bytes`, if known here: a queue tracks it only under a byte limit."""
    machine = node.core.queues.get(record.group)
    size_bytes = machine.message_bytes(record.uid) if machine is not None else None
    return {} if size_bytes is None else {"message_bytes": size_bytes}


def _oldest_s(node: ManagedNode, record: QueueRecord) -> int | None:
    """Enqueue time of the oldest ready message, in Unix seconds. None if there is none, or the queue is exclusive."""
    machine = node.core.queues.get(record.group)
    index = machine.first_waiting(record.uid) if machine is not None else 0
    return (node.core.host.entry_time(record.group, index) // 1000 or None) if index else None


def _show_pause(node: ManagedNode, record: QueueRecord) -> dict[str, Any]:
    machine = node.core.queues.get(record.group)
    pause = machine.pause(record.uid) if machine is not None else None
    if pause is None:
        return {"state": "running"}
    return {"state": "paused", "pause": {"by": pause.by.decode(errors="replace"), "since_ms": pause.ts}}


def _lengths_key(record: QueueRecord) -> Key:
    return "exclusive queue" if owner_of(record.group) else "replicated queue", record.uid


def lengths_keys(vhosts: Iterable[str]) -> list[Key]:
    """The series that add up to the numbers of messages in these virtual hosts."""
    return [(kind, vhost) for vhost in vhosts for kind in ("replicated vhost", "exclusive vhost")]


async def count_vhost(node: ManagedNode, vhost: str, traffic: ClusterTraffic) -> Totals:
    records = node.core.metadata.topology.queues(vhost)
    return total(await map_cooperatively(lambda record: counts_of(node, record, traffic), records))


def _placement(node: ManagedNode, group: int) -> dict[str, Any]:
    """The leader and the replicas of a group."""
    if owner_of(group):
        # An exclusive queue outlasts the removal of its node for a moment.
        owner = node_name_of(node.names[owner_of(group)])
        return {"node": owner, "leader": owner, "members": [owner], "online": [owner]}
    raft = node.core.host.groups[group].raft
    peers = node.core.host.peers
    members = sorted(raft.configuration.voters)
    online = [
        member for member in members if member == node.core.node_id or (member in peers and peers[member].up)
    ]
    leader = node_name_of(node.names[raft.leader]) if raft.leader in node.names else None
    # While there is no leader, `node` is missing. If it were null, some tools could not read the whole list.
    return {
        **({"node": leader} if leader is not None else {}),
        "leader": leader,
        "members": [node_name_of(node.names[member]) for member in members],
        "online": [node_name_of(node.names[member]) for member in online],
    }

"""`/api/queues`: queues, their messages and their arguments."""

import math
from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import suppress
from functools import cache, partial
from itertools import chain
from operator import itemgetter
from typing import Any, NamedTuple

from pydantic import Field

from cluster.roster import node_name_of
from cluster.types import owner_of, transient_group_of
from node.broker.argument_tables import check_unframed
from node.broker.metadata.declare_checks import changed_online, describe_queue, locked_error
from node.broker.metadata.records import QueueRecord
from node.broker.queues.ordering.summary import OrderSummary
from node.broker.queues.replay.summary import HistorySummary, ReplayProgress
from node.broker.version import NEWEST
from node.errors import AmqpError, NotFound
from node.management.api import errors
from node.management.api.parsing.models import Arguments, Flag, Model, Object, takes
from node.management.api.rate_details import SampleRange, show_lengths
from node.management.api.request import ApiRequest, ManagedNode, Tag
from node.management.api.resource import Created, Resource
from node.management.api.resources.config.policies import effective_settings, queue_policy_fields
from node.management.api.resources.connections import consumers_of
from node.management.api.resources.topology.queue_books import LOST, show_books
from node.management.api.resources.topology.queue_filters import QueueFilterParams, filter_queues, show_marks
from node.management.api.responses.pagination import PAGE_SIZE_MAX, Listing, column_value
from node.management.api.warnings import preview, warning_of
from node.management.consequences import Proposal
from node.management.partial_results import check_shards_reachable
from node.management.queries import read_row
from node.management.stats.cluster import ClusterTraffic
from node.management.stats.deliveries import HALVES, show_latencies
from node.management.stats.message_stats import counter, message_stats
from node.management.stats.queue_reader import (
    Lengths,
    QueueReader,
    add_lengths,
    count_shards,
    lengths_key,
    read_queues,
)
from node.management.stats.replicas import QueueStats, length_rates
from node.management.stats.sole_clients import SoleClients, find_sole_clients
from node.management.stats.streams import StreamStats
from node.management.stats.time_series import Key
from node.session.topology import declare
from node.system.cooperative import map_cooperatively

STATS = "message_stats."
OLDEST = "head_message_timestamp"
COUNTS: dict[str, Callable[[tuple[int, int, int]], int]] = {
    "messages": lambda counts: counts[0] + counts[1],
    "messages_ready": itemgetter(0),
    "messages_unacknowledged": itemgetter(1),
    "consumers": itemgetter(2),
}
"""Reads a column from the result of `QueueReader.counts`."""
RATES = [f"{name}_details.rate" for name in COUNTS if name != "consumers"]
RANGES = ("lengths", "msg_rates")
PLACEMENT_COLUMNS = ("node", "leader", "shard")
"""The sortable columns of `_placement`."""
METADATA_COLUMNS = ("", "name", "vhost", "type", "durable", "policy", *PLACEMENT_COLUMNS)
"""Common columns to sort by that need no replica."""
NO_CLIENTS = SoleClients()


class QueueBody(Model):
    durable: Flag = False
    auto_delete: Flag = False
    arguments: Arguments = Field({})


class QueuePatchBody(Model):
    arguments: Object


class ListParams(QueueFilterParams):
    settings: Flag = Field(
        default=False, description="Add each queue's effective settings, with their sources."
    )


class DeleteParams(Model):
    if_unused: Flag = Field(default=False, alias="if-unused")
    if_empty: Flag = Field(default=False, alias="if-empty")


class AllQueues(Resource, path="queues"):
    """Queues."""

    @takes(query=ListParams, ranges=RANGES)
    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List those of all virtual hosts that the caller can access."""
        by_vhost = [request.metadata.topology.queues(vhost) for vhost in request.open_vhosts()]
        return await _list(request, chain.from_iterable(by_vhost))


class DetailedQueues(AllQueues, path="queues/detailed"):
    """Queues, as in `/api/queues`. RabbitMQ omits fields there, so tools use this path."""


class QueuesOfVhost(Resource, path="queues/{vhost}"):
    """The queues of a virtual host."""

    @takes(query=ListParams, ranges=RANGES)
    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List them."""
        return await _list(request, request.metadata.topology.queues(request.vhost))


class OneQueue(Resource, path="queues/{vhost}/{queue}"):
    """One queue."""

    @takes(ranges=RANGES)
    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Get its counts, rates and consumers. `settings` gives the source of each effective setting."""
        record = find_queue(request)
        await request.node.changes.queue_barrier(record)
        reader = await read_queues(
            request.node.stats, [record], await request.node.stats.traffic([record.uid]), has_books=True
        )
        check_shards_reachable(reader.unreachable, request.headers)
        clients = await find_sole_clients(request.node.queries, reader, [record])
        shown = _show(request, record, reader, _placement(request.node, record.group), clients)
        shown |= _show_order(record, reader.queue_stats(record))
        await SampleRange(request, "lengths", ends_ahead=True).fill(shown, [lengths_key(record)])
        await SampleRange(request, "msg_rates").fill(shown["message_stats"], [("queue", record.uid)])
        consumers = await (await consumers_of(request, record)).answer({})
        return {**shown, "consumer_details": consumers, "settings": effective_settings(record)}

    @takes(QueueBody)
    async def put(self, request: ApiRequest) -> Created | None:
        """Declare it."""
        is_new = request.metadata.topology.queue(request.vhost, request["queue"]) is None
        body = request.body(QueueBody)
        flags = {"durable": body.durable, "auto_delete": body.auto_delete, "exclusive": False}
        async with request.client() as client:
            await client.run(declare.declare_queue, "queue", request["queue"], body.arguments, **flags)
        return Created() if is_new else None

    @takes(query=DeleteParams)
    async def delete(self, request: ApiRequest) -> None:
        """Delete it, optionally only `if-empty` or `if-unused`."""
        find_queue(request)
        flags = dict(request.params(DeleteParams))
        async with request.client() as client:
            await client.run(declare.delete_queue, "queue", request["queue"], **flags)

    @takes(QueuePatchBody)
    async def patch(self, request: ApiRequest) -> None:
        """Change arguments of the live queue; the others keep their values. Requires the `administrator` tag."""
        request.require_tag(Tag.ADMINISTRATOR)
        arguments = request.body(QueuePatchBody).arguments
        proposal = Proposal()
        with suppress(AmqpError):  # the change has the last word: this node may not know the queue yet
            proposal = _propose(request, arguments)
        async with warning_of(request, proposal):
            await request.node.changes.change_queue(
                request.caller, request["vhost"], request["queue"], arguments
            )


class QueueDryRun(
    Resource, path="dry-run/queues/{vhost}/{queue}", write_tag=Tag.ADMINISTRATOR, serves_retired=True
):
    """The `warnings` of a change to a queue's arguments: what it would drop or switch off. Nothing is changed."""

    @takes(QueuePatchBody)
    async def patch(self, request: ApiRequest) -> dict[str, Any]:
        """Preview the change."""
        return await preview(request, _propose(request, request.body(QueuePatchBody).arguments))


def _propose(request: ApiRequest, arguments: dict[str, Any]) -> Proposal:
    """Raises AmqpError as the change would."""
    record = request.metadata.topology.queue(request["vhost"], request["queue"])
    if record is None:
        raise NotFound(f"no {describe_queue(request['vhost'], request['queue'])}")
    if record.exclusive:
        raise locked_error(record)
    check_unframed(arguments)
    return Proposal(online={record: changed_online(record, arguments, NEWEST)})


class ConsumersOfQueue(Resource, path="queues/{vhost}/{queue}/consumers"):
    """The consumers of one queue."""

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List those that the caller may see."""
        return await consumers_of(request, find_queue(request))


class QueueContents(Resource, path="queues/{vhost}/{queue}/contents"):
    """The contents of a queue."""

    async def delete(self, request: ApiRequest) -> None:
        """Purge it."""
        async with request.client() as client:
            await client.run(declare.purge_queue, "queue", request["queue"])


def find_queue(request: ApiRequest) -> QueueRecord:
    """The queue of the path. Raises 404 if there is none."""
    return errors.found(request.metadata.topology.queue(request.vhost, request["queue"]))


def refuse_stream(record: QueueRecord, reason: str) -> None:
    """Raises 400 for a stream."""
    if record.settings.is_stream:
        raise errors.bad_request(f"queue '{record.name}' is a stream: {reason}")


async def _list(request: ApiRequest, records: Iterable[QueueRecord]) -> Listing[QueueRecord]:
    stats = request.node.stats
    lengths, counters = SampleRange(request, "lengths", ends_ahead=True), SampleRange(request, "msg_rates")
    # All queues of a group share their placement.
    placement = cache(partial(_placement, request.node))
    # The counters of 10,000 queues are expensive: fetch all of them only to show all, or to sort by them.
    traffic = await stats.traffic(None if request.query.get("sort", "").startswith((STATS, *HALVES)) else [])
    reader = QueueReader(stats, traffic)
    clients: dict[int, SoleClients] = {}
    has_settings = request.params(ListParams).settings

    async def prepare_sort(rows: Sequence[QueueRecord], column: str) -> None:
        if column not in METADATA_COLUMNS and not column.startswith(STATS):
            await reader.load(rows, has_books=column.startswith("books"))

    async def prepare(rows: Sequence[QueueRecord]) -> None:
        await reader.load(rows, has_books=True)
        check_shards_reachable(reader.unreachable, request.headers)
        clients.update(await find_sole_clients(request.node.queries, reader, rows))
        reader.traffic = await stats.traffic(
            [row.uid for row in rows] if len(rows) <= PAGE_SIZE_MAX else None
        )
        await lengths.load(map(lengths_key, rows), rows=len(rows))
        await counters.load((("queue", row.uid) for row in rows), rows=len(rows))

    def show(record: QueueRecord) -> dict[str, Any]:
        shown = _show(request, record, reader, placement(record.group), clients)
        if has_settings:
            shown["settings"] = effective_settings(record)
        counters.add_to(shown["message_stats"], [("queue", record.uid)])
        return lengths.add_to(shown, [lengths_key(record)])

    # Sorted by the age of their head message, empty queues come last in both directions.
    never_s = -math.inf if request.query.get("sort_reverse") == "true" else math.inf

    def value_in(column: str) -> Callable[[QueueRecord], Any] | None:
        if column == OLDEST:
            return lambda record: reader.oldest_s(record) or never_s
        if column in COUNTS:
            return lambda record: (counts := reader.counts(record)) and COUNTS[column](counts)
        if column in LOST:
            return lambda record: reader.losses(record)[LOST.index(column)]
        if column in RATES:
            return lambda record: column_value(_show_stats(reader.queue_stats(record)), column)
        if column in PLACEMENT_COLUMNS:
            return lambda record: placement(record.group)[column]
        count = counter(column.removeprefix(STATS)) if column.startswith(STATS) else None
        return count and (lambda record: count(traffic.queue(record.uid)))

    return Listing(
        records,
        show,
        lambda record: (record.vhost, record.name),
        value_in,
        prepare,
        prepare_sort=prepare_sort,
        select=partial(filter_queues, request),
    )


def _show(
    request: ApiRequest,
    record: QueueRecord,
    reader: QueueReader,
    placement: dict[str, Any],
    clients: dict[int, SoleClients],
) -> dict[str, Any]:
    """New fields go to the end: scripts count the columns of CSV."""
    queue_stats = reader.queue_stats(record)
    return {
        "name": record.name,
        "vhost": record.vhost,
        "type": record.settings.type,
        "durable": record.durable,
        "auto_delete": record.auto_delete,
        "exclusive": record.exclusive,
        "internal": False,
        "arguments": dict(record.arguments),
        **_show_stats(queue_stats),
        "message_stats": message_stats(reader.traffic.queue(record.uid)),
        **queue_policy_fields(record),
        **placement,
        **({} if queue_stats is None else _show_derived(record, queue_stats)),
        **_show_clients(record, clients.get(record.uid, NO_CLIENTS)),
        **({} if queue_stats is None else _show_waiting(queue_stats)),
        **show_marks(request, record, reader),
        **_show_stream(record, queue_stats),
        **_show_retention(record, queue_stats),
        **show_books(record, queue_stats),
        **show_latencies(reader.traffic.latencies(record.uid)),
    }


def _show_waiting(queue_stats: QueueStats) -> dict[str, int]:
    """Those that `messages` leaves out."""
    return {"messages_delayed": queue_stats.delayed, "messages_dlx": queue_stats.dead_letters}


def _show_stream(record: QueueRecord, queue_stats: QueueStats | None) -> dict[str, Any]:
    if queue_stats is None or not record.settings.is_stream:
        return {}
    stream = read_row(StreamStats, queue_stats.stream)
    is_empty = stream.start == stream.end
    shown = {
        "first_offset": None if is_empty else stream.start,
        "last_offset": None if is_empty else stream.end - 1,
        "next_offset": stream.end,
        "first_at_ms": None if is_empty else stream.first_ms,
        "last_at_ms": None if is_empty else stream.last_ms,
        "named_readers": stream.names,
        "max_lag": stream.lag_max,
        "max_consumer_lag": stream.consumer_lag_max,
    }
    return {"stream": shown}


def _show_retention(record: QueueRecord, queue_stats: QueueStats | None) -> dict[str, Any]:
    if queue_stats is None or record.exclusive or not (record.settings.retain_acked or queue_stats.retained):
        return {}
    return {"retained": show_retained(queue_stats)}


def show_retained(queue_stats: QueueStats) -> dict[str, Any]:
    retained = read_row(HistorySummary, queue_stats.retained)
    return retained._asdict() | {
        "replay": retained.replay and read_row(ReplayProgress, retained.replay)._asdict()
    }


def _show_order(record: QueueRecord, queue_stats: QueueStats | None) -> dict[str, Any]:
    if queue_stats is None or not record.settings.order_by:
        return {}
    summary = read_row(OrderSummary, queue_stats.order)._asdict()
    return {"order": {"by": record.settings.order_by, **summary}}


def _show_derived(record: QueueRecord, queue_stats: QueueStats) -> dict[str, Any]:
    """Only an exclusive queue keeps its messages in memory. A replica of an older release measures no capacity."""
    ready, unacked = queue_stats[:2]
    has_backlog = ready and not record.settings.is_stream
    capacity = float(queue_stats.consumers > 0 and not has_backlog and queue_stats.pause is None)
    capacity = capacity if queue_stats.capacity is None else queue_stats.capacity
    ready_in_ram, unacked_in_ram = (ready, unacked) if record.exclusive else (0, 0)
    return {
        "consumer_capacity": capacity,
        "consumer_utilisation": capacity,
        "messages_persistent": 0 if record.exclusive else ready + unacked,
        "messages_ram": ready_in_ram + unacked_in_ram,
        "messages_ready_ram": ready_in_ram,
        "messages_unacknowledged_ram": unacked_in_ram,
    }


def _show_clients(record: QueueRecord, clients: SoleClients) -> dict[str, Any]:
    is_single_active = record.settings.single_active
    return {
        "exclusive_consumer_tag": None if is_single_active else clients.consumer_tag,
        "single_active_consumer_tag": clients.consumer_tag if is_single_active else None,
        **({} if clients.owner is None else {"owner_pid_details": clients.owner}),
    }


def _show_stats(queue_stats: QueueStats | None) -> dict[str, Any]:
    """As in RabbitMQ, a queue that is out of reach is `down`, and has no numbers."""
    if queue_stats is None:
        return {"state": "down"}
    shown: dict[str, Any] = {"state": "running"}
    if queue_stats.pause is not None:
        shown = {"state": "paused", "pause": {"by": queue_stats.pause[0], "since_ms": queue_stats.pause[1]}}
    shown |= show_lengths(Lengths(*queue_stats[:3], queue_stats.ready_rate, queue_stats.unacked_rate))
    if queue_stats.size_bytes is not None:
        shown["message_bytes"] = queue_stats.size_bytes
    return shown | {OLDEST: queue_stats.oldest_s, "consumers": queue_stats.consumers}


def lengths_keys(vhosts: Iterable[str]) -> list[Key]:
    """The series that add up to the numbers of messages in these virtual hosts."""
    return [(kind, vhost) for vhost in vhosts for kind in ("replicated vhost", "exclusive vhost")]


class VhostTotals(NamedTuple):
    """`unreachable_shards`: those with queues of the vhost whose messages and consumers are missing in `lengths`."""

    lengths: Lengths
    queues: int
    unreachable_shards: set[int]


async def count_vhosts(
    node: ManagedNode, vhosts: Sequence[str], traffic: ClusterTraffic
) -> list[VhostTotals]:
    """It looks only at exclusive queues, and at those that are out of reach."""
    shards, topology = await count_shards(node.stats), node.core.metadata.topology
    reader = QueueReader(node.stats, traffic)
    exclusive: dict[str, list[Lengths]] = {}
    unreachable: dict[str, set[int]] = {}

    def note(uid: int) -> None:
        if (record := topology.queue_by_uid(uid)) is not None and owner_of(record.group):
            held = Lengths(*reader.counts(record) or (0, 0, 0), lost_recently=reader.losses(record)[1])
            exclusive.setdefault(record.vhost, []).append(held)
        elif record is not None:
            unreachable.setdefault(record.vhost, set()).add(record.group)

    def count(vhost: str) -> VhostTotals:
        rates = Lengths(0, 0, 0, *length_rates(traffic.growth(("exclusive vhost", vhost))))
        lengths = add_lengths([rates, *exclusive.get(vhost, ()), shards.by_vhost.get(vhost, Lengths())])
        return VhostTotals(lengths, len(topology.queue_names(vhost)), unreachable.get(vhost, set()))

    for gid in [*map(transient_group_of, node.core.names), *shards.unreachable]:
        await map_cooperatively(note, list(topology.uids_in(gid)))
    return await map_cooperatively(count, vhosts)


def show_unreachable(request: ApiRequest, gids: Collection[int]) -> dict[str, list[int]]:
    """Raises UnansweredError if the caller needs whole totals."""
    check_shards_reachable(gids, request.headers)
    return {"unreachable_shards": sorted(gids)} if gids else {}


def _placement(node: ManagedNode, group: int) -> dict[str, Any]:
    """The shard, the leader and the replicas of a group."""
    leader, names = node.core.placement_of(group)
    if owner_of(group):
        return {"node": leader, "leader": leader, "shard": None, "members": names, "online": names}
    handle = node.core.host.handles[group]
    peers = node.core.host.peers
    members = sorted(handle.configuration.voters)
    online = [
        member for member in members if member == node.core.node_id or (member in peers and peers[member].up)
    ]
    # While there is no leader, `node` is missing. If it were null, some tools could not read the whole list.
    return {
        **({"node": leader} if leader is not None else {}),
        "leader": leader,
        "shard": group,
        "members": names,
        "online": [node_name_of(node.names[member]) for member in online],
    }

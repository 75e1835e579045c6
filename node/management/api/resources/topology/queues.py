"""`/api/queues`: queues, their messages and their arguments."""

import math
from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import chain
from operator import attrgetter, itemgetter
from typing import Annotated, Any, NamedTuple

from pydantic import AfterValidator, Field

from cluster.types import transient_group_of, transient_owner_of
from node.broker.argument_tables import check_fits_frame, encode_table
from node.broker.metadata.changes import strip_name
from node.broker.metadata.conditions import Kind, Subject
from node.broker.metadata.declare_checks import (
    check_limits_have_key,
    check_queue_arguments,
    describe_queue,
    locked_error,
    merge_online_arguments,
)
from node.broker.metadata.records import QueueRecord
from node.broker.quantities import normalize_arguments
from node.broker.queue_arguments import QUEUE_ARGUMENTS
from node.broker.version import NEWEST
from node.errors import AmqpError, NotFound, PreconditionFailed
from node.management.api import errors
from node.management.api.parsing.models import Arguments, Flag, Model, Object, takes
from node.management.api.rate_details import SampleRange
from node.management.api.request import ApiRequest, ManagedNode, Tag
from node.management.api.resource import Created, Resource
from node.management.api.resources.connections import consumers_of
from node.management.api.resources.topology.queue_books import LOSS_FIELDS
from node.management.api.resources.topology.queue_filters import QueueFilterParams, filter_queues
from node.management.api.resources.topology.queue_rows import (
    HEAD_TIMESTAMP_FIELD,
    QueueRows,
    show_order_and_fairness,
    show_stats,
)
from node.management.api.responses.pagination import (
    PAGE_SIZE_MAX,
    Listing,
    column_value,
    fields_needed,
    rows_needed,
    search_text,
)
from node.management.api.warnings import EffectsParams, add_warnings, preview, report_effects
from node.management.effects.names import nearest_argument
from node.management.effects.outcome import outcome_of_declaration
from node.management.effects.proposal import ProposedChanges, proposed_policies, under_policies
from node.management.effects.settings import show_hidden_policies, show_settings
from node.management.partial_results import check_shards_reachable
from node.management.queue_order import first_queues
from node.management.stats.cluster import ClusterTraffic
from node.management.stats.message_stats import counter_getter
from node.management.stats.percentiles import LATENCY_PHASES
from node.management.stats.queue_reader import (
    Lengths,
    QueueStatsReader,
    add_lengths,
    length_series_key,
    read_queues,
    read_shard_totals,
)
from node.management.stats.replicas import length_rates
from node.management.stats.sole_clients import find_sole_clients
from node.management.stats.time_series import Key
from node.session.topology import declare
from node.system.cooperative import filter_cooperatively, map_cooperatively

STATS_COLUMN_PREFIX = "message_stats."
COUNT_GETTERS: dict[str, Callable[[tuple[int, int, int]], int]] = {
    "messages": lambda counts: counts[0] + counts[1],
    "messages_ready": itemgetter(0),
    "messages_unacknowledged": itemgetter(1),
    "consumers": itemgetter(2),
}
"""Reads a column from the result of `QueueStatsReader.counts`."""
RATE_COLUMNS = [f"{name}_details.rate" for name in COUNT_GETTERS if name != "consumers"]
SAMPLE_RANGES = ("lengths", "msg_rates")
PLACEMENT_COLUMNS = ("node", "leader", "shard")
"""The sortable columns of a queue's placement."""
METADATA_COLUMNS = ("", "name", "vhost", "type", "durable", "policy", *PLACEMENT_COLUMNS)
"""Common columns to sort by that need no replica."""


class QueueBody(Model):
    durable: Flag = False
    auto_delete: Flag = False
    arguments: Arguments = Field({})


class QueuePatchBody(Model):
    arguments: Annotated[Object, AfterValidator(normalize_arguments)]


class ListParams(QueueFilterParams):
    settings: Flag = Field(
        default=False, description="Add each queue's effective settings, with their sources."
    )


class RemovalParams(Model):
    count: Flag = Field(default=False, description="Answer with 200 and the number of messages `removed`.")


class DeleteParams(RemovalParams):
    if_unused: Flag = Field(default=False, alias="if-unused")
    if_empty: Flag = Field(default=False, alias="if-empty")


class AllQueues(Resource, path="queues"):
    """Queues."""

    @takes(query=ListParams, ranges=SAMPLE_RANGES)
    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List those of all virtual hosts that the caller can access."""
        return await _list(request, request.accessible_vhosts())


class DetailedQueues(AllQueues, path="queues/detailed"):
    """Queues, as in `/api/queues`. RabbitMQ omits fields there, so tools use this path."""


class QueuesOfVhost(Resource, path="queues/{vhost}"):
    """The queues of a virtual host."""

    @takes(query=ListParams, ranges=SAMPLE_RANGES)
    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List them."""
        return await _list(request, [request.vhost])


class QueuesOfUser(Resource, path="users/{user}/queues"):
    """The queues that a user is known to have declared."""

    @takes(query=ListParams, ranges=SAMPLE_RANGES)
    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List those in the virtual hosts that the caller can access."""
        return await _list(request, request.accessible_vhosts(), maker=request["user"])


class OneQueue(Resource, path="queues/{vhost}/{queue}"):
    """One queue."""

    def subject(self, request: ApiRequest) -> Subject:
        return queue_subject(request)

    @takes(ranges=SAMPLE_RANGES)
    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Get its counts, rates and consumers. `settings` gives the source of each effective setting.

        `ignored_arguments` lists its arguments that have no effect, each with the `reason` and any `suggestion`.
        `hidden_policies` match it, but rank below the one that applies.
        `messages_total` counts the ready, unacked, delayed and outgoing messages.
        """
        record = find_queue(request)
        await request.node.changes.queue_barrier(record)
        reader = await read_queues(
            request.node.stats, [record], await request.node.stats.traffic([record.uid]), has_books=True
        )
        check_shards_reachable(reader.unreachable, request.headers)
        rows = QueueRows(request, reader)
        rows.clients = await find_sole_clients(request.node.queries, reader, [record])
        shown = rows.show(record) | show_order_and_fairness(record, reader.queue_stats(record))
        await SampleRange(request, "lengths", ends_ahead=True).fill(shown, [length_series_key(record)])
        await SampleRange(request, "msg_rates").fill(shown["message_stats"], [("queue", record.uid)])
        consumers = await (await consumers_of(request, record)).answer({})
        hidden = {"hidden_policies": show_hidden_policies(record)}
        return {**shown, "consumer_details": consumers, **show_settings(record), **hidden}

    @takes(QueueBody)
    async def put(self, request: ApiRequest) -> Created | None:
        """Declare it. A `Warren-Warning` header names each argument that is not in force."""
        is_new = request.metadata.topology.queue(request.vhost, request["queue"]) is None
        body = request.body(QueueBody)
        flags = {"durable": body.durable, "auto_delete": body.auto_delete, "exclusive": False}
        async with request.client() as client:
            await client.run(
                declare.declare_queue,
                "queue",
                request["queue"],
                body.arguments,
                **flags,
                condition=request.condition,
            )
        if body.arguments and (record := request.metadata.topology.queue(request.vhost, request["queue"])):
            add_warnings(request, outcome_of_declaration(request.metadata, record))
        return Created() if is_new else None

    @takes(query=DeleteParams)
    async def delete(self, request: ApiRequest) -> dict[str, Any] | None:
        """Delete it, optionally only `if-unused`, or `if-empty`: if its `messages_total` is 0."""
        record, params = find_queue(request), request.params(DeleteParams)
        uid = record.uid if request.is_conditional else None
        flags = {"if_unused": params.if_unused, "if_empty": params.if_empty, "counts_all": True}
        async with request.client() as client:
            removal = await client.run(declare.delete_queue, "queue", request["queue"], **flags, uid=uid)
        return {"removed": removal.total} if params.count else None

    @takes(QueuePatchBody, query=EffectsParams)
    async def patch(self, request: ApiRequest) -> dict[str, Any] | None:
        """Change arguments of the live queue; the others keep their values. Requires the `administrator` tag."""
        request.require_tag(Tag.ADMINISTRATOR)
        arguments = _arguments_to_change(request)
        proposal = ProposedChanges()
        with suppress(AmqpError):  # the change has the last word: this node may not know the queue yet
            proposal = _build_proposal(request, arguments)
        _check_key_limits(proposal, arguments)
        async with report_effects(request, proposal) as effects:
            await request.node.changes.change_queue(
                request.caller, request["vhost"], request["queue"], arguments, request.condition
            )
        return effects


class QueueDryRun(Resource, path="dry-run/queues/{vhost}/{queue}", serves_retired=True):
    """The effects of a queue's arguments, as for a policy. Nothing is changed."""

    @takes(QueueBody)
    async def put(self, request: ApiRequest) -> dict[str, Any]:
        """Preview the arguments of a new queue."""
        vhost, name, body = request.vhost, request["queue"], request.body(QueueBody)
        await request.require_access("configure", "queue", name)
        check_fits_frame(body.arguments)
        arguments = normalize_arguments(body.arguments)
        check_queue_arguments(vhost, name, arguments, durable=body.durable, exclusive=False)
        await request.node.changes.read_barrier()
        record = QueueRecord(0, vhost, name, 0, body.durable, body.auto_delete, encode_table(arguments))
        policies = proposed_policies(request.metadata, vhost, {})
        return outcome_of_declaration(request.metadata, under_policies(record, policies)).show()

    def subject(self, request: ApiRequest) -> Subject:
        return queue_subject(request)

    @takes(QueuePatchBody)
    async def patch(self, request: ApiRequest) -> dict[str, Any]:
        """Preview a change. Requires the `administrator` tag."""
        request.require_tag(Tag.ADMINISTRATOR)
        arguments = _arguments_to_change(request)
        proposal = _build_proposal(request, arguments)
        _check_key_limits(proposal, arguments)
        return await preview(request, proposal)


def _arguments_to_change(request: ApiRequest) -> dict[str, Any]:
    """Raises 400 for a misspelled one. The change itself would only say that it cannot change."""
    # In the order of the log, so that a dry run refuses the same one of several.
    arguments = dict(sorted(request.body(QueuePatchBody).arguments.items()))
    unknown = next((name for name in arguments if name not in QUEUE_ARGUMENTS), "")
    if meant := nearest_argument(unknown):
        subject = describe_queue(request["vhost"], request["queue"])
        raise PreconditionFailed(f"invalid arg '{unknown}' for {subject}: did you mean {meant}?")
    return arguments


def _check_key_limits(proposal: ProposedChanges, arguments: dict[str, Any]) -> None:
    for record, online in proposal.online.items():
        check_limits_have_key(replace(record, online=encode_table(online)), arguments)


def _build_proposal(request: ApiRequest, arguments: dict[str, Any]) -> ProposedChanges:
    """Raises AmqpError as the change would."""
    record = request.metadata.topology.queue(request["vhost"], request["queue"])
    if record is None:
        raise NotFound(f"no {describe_queue(request['vhost'], request['queue'])}")
    if record.exclusive:
        raise locked_error(record)
    check_fits_frame(arguments)
    return ProposedChanges(
        online={record: merge_online_arguments(record, arguments, NEWEST)}, updates=arguments
    )


class ConsumersOfQueue(Resource, path="queues/{vhost}/{queue}/consumers"):
    """The consumers of one queue."""

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List those that the caller may see."""
        return await consumers_of(request, find_queue(request))


def queue_subject(request: ApiRequest) -> Subject:
    return Subject(Kind.QUEUE, request.vhost, strip_name(request["queue"]))


def find_queue(request: ApiRequest) -> QueueRecord:
    """The queue of the path. Raises 404 if there is none."""
    return errors.found_or_404(request.metadata.topology.queue(request.vhost, request["queue"]))


async def find_queue_after_cutover(request: ApiRequest) -> QueueRecord:
    """`find_queue`, once the queue is in no cutover."""
    return errors.found_or_404(await request.node.changes.queue_after_cutover(find_queue(request).uid))


def refuse_stream(record: QueueRecord, reason: str) -> None:
    """Raises 400 for a stream."""
    if record.settings.is_stream:
        raise errors.bad_request(f"queue '{record.name}' is a stream: {reason}")


async def _list(request: ApiRequest, vhosts: Sequence[str], maker: str | None = None) -> Listing[QueueRecord]:
    topology, query = request.metadata.topology, request.query
    records: Iterable[QueueRecord] = chain.from_iterable(map(topology.queues, vhosts))
    omitted, details = 0, _ListDetails(request)
    if maker is not None:
        maker_of = request.metadata.audit.maker_of
        records = await filter_cooperatively(lambda record: maker_of(record.uid) == maker, records)
    elif (count := rows_needed(query)) and not (query.get("name") or query.get("only") or search_text(query)):
        records, omitted = await first_queues(request.metadata, vhosts, count)
    return Listing(
        records,
        details.show,
        attrgetter("vhost", "name"),
        details.value_in,
        details.prepare,
        load=details.load,
        encode=details.rows.encode if details.is_plain else None,
        prepare_sort=details.prepare_sort,
        select=partial(filter_queues, request),
        omitted=(omitted, 0),
    )


class _ListDetails:
    """Fetches what the rows of one list need, and no more than its columns. The methods are those of `Listing`."""

    def __init__(self, request: ApiRequest) -> None:
        self._request, self._stats = request, request.node.stats
        self._length_samples = SampleRange(request, "lengths", ends_ahead=True)
        self._rate_samples = SampleRange(request, "msg_rates")
        self._shows_settings = request.params(ListParams).settings
        self._is_notable: Callable[[QueueRecord], bool] = bool
        self._row_count = 0
        fields = fields_needed(request.query)
        self.rows = QueueRows(request, QueueStatsReader(self._stats), fields)
        self.is_plain = fields is None and not (
            self._shows_settings or self._length_samples.is_wanted or self._rate_samples.is_wanted
        )

    async def prepare_sort(self, records: Sequence[QueueRecord], column: str) -> None:
        reader = self.rows.reader
        if column in METADATA_COLUMNS:
            return
        reader.traffic = await self._stats.traffic(
            None if column.startswith((STATS_COLUMN_PREFIX, *LATENCY_PHASES)) else []
        )
        if not column.startswith(STATS_COLUMN_PREFIX):
            await reader.load(records, has_books=column.startswith("books"))
        if (
            column in (HEAD_TIMESTAMP_FIELD, *LOSS_FIELDS, *COUNT_GETTERS)
            and column != "consumers"
            and len(records) > PAGE_SIZE_MAX
        ):
            self._is_notable = await reader.backlog_or_loss_filter()

    def value_in(self, column: str) -> Callable[[QueueRecord], Any] | None:
        reader, is_notable = self.rows.reader, self._is_notable
        if column == HEAD_TIMESTAMP_FIELD:  # empty queues come last in both directions
            never_s = -math.inf if self._request.query.get("sort_reverse") == "true" else math.inf
            return lambda record: (is_notable(record) and reader.oldest_s(record)) or never_s
        if column in COUNT_GETTERS:
            return lambda record: (
                ((counts := reader.counts(record)) and COUNT_GETTERS[column](counts))
                if is_notable(record)
                else 0
            )
        if column in LOSS_FIELDS:
            return lambda record: (
                reader.losses(record)[LOSS_FIELDS.index(column)] if is_notable(record) else 0
            )
        if column in RATE_COLUMNS:
            return lambda record: column_value(show_stats(reader.queue_stats(record)), column)
        if column in PLACEMENT_COLUMNS:
            return lambda record: self.rows.placement(record.group).get(column)
        count = (
            counter_getter(column.removeprefix(STATS_COLUMN_PREFIX))
            if column.startswith(STATS_COLUMN_PREFIX)
            else None
        )
        return count and (lambda record: count(reader.traffic.queue(record.uid)))

    async def prepare(self, records: Sequence[QueueRecord]) -> None:
        """A long list tries each shard first, while it can still answer with 503."""
        self._row_count = len(records)
        if len(records) > PAGE_SIZE_MAX:
            await self.rows.reader.load({record.group: record for record in records}.values())

    async def load(self, records: Sequence[QueueRecord]) -> None:
        rows, reader = self.rows, QueueStatsReader(self._stats)
        reader.unreachable, rows.reader = rows.reader.unreachable, reader
        await reader.load(records, has_books=rows.has_books)
        check_shards_reachable(reader.unreachable, self._request.headers)
        if rows.has_clients:
            rows.clients = await find_sole_clients(self._request.node.queries, reader, records)
        if uids := [record.uid for record in records if rows.needs_traffic or record.owner is not None]:
            reader.traffic = await self._stats.traffic(uids)
        await self._length_samples.load(map(length_series_key, records), rows=self._row_count)
        await self._rate_samples.load((("queue", record.uid) for record in records), rows=self._row_count)

    def show(self, record: QueueRecord) -> dict[str, Any]:
        shown = self.rows.show(record)
        if self._shows_settings:
            shown |= show_settings(record)
        if self._rate_samples.is_wanted:
            self._rate_samples.add_to(shown["message_stats"], [("queue", record.uid)])
        return (
            self._length_samples.add_to(shown, [length_series_key(record)])
            if self._length_samples.is_wanted
            else shown
        )


def length_series_keys(vhosts: Iterable[str]) -> list[Key]:
    """The series that add up to the numbers of messages in these virtual hosts."""
    return [(kind, vhost) for vhost in vhosts for kind in ("replicated vhost", "exclusive vhost")]


class VhostTotals(NamedTuple):
    """`unreachable_shards`: those with queues of the vhost whose messages and consumers are missing in `lengths`."""

    lengths: Lengths
    queues: int
    unreachable_shards: set[int]


async def totals_per_vhost(
    node: ManagedNode, vhosts: Sequence[str], traffic: ClusterTraffic
) -> list[VhostTotals]:
    """It looks only at exclusive queues, and at those that are out of reach."""
    shards, topology = await read_shard_totals(node.stats), node.view.metadata.topology
    reader = QueueStatsReader(node.stats, traffic)
    exclusive: dict[str, list[Lengths]] = {}
    unreachable: dict[str, set[int]] = {}

    def note(uid: int) -> None:
        if (record := topology.queue_by_uid(uid)) is not None and transient_owner_of(record.group):
            held = Lengths(
                *reader.counts(record) or (0, 0, 0),
                lost_recently=reader.losses(record)[1],
                delayed_or_outgoing=reader.delayed_or_outgoing(record),
            )
            exclusive.setdefault(record.vhost, []).append(held)
        elif record is not None:
            unreachable.setdefault(record.vhost, set()).add(record.group)

    def count(vhost: str) -> VhostTotals:
        rates = Lengths(0, 0, 0, *length_rates(traffic.growth(("exclusive vhost", vhost))))
        lengths = add_lengths([rates, *exclusive.get(vhost, ()), shards.by_vhost.get(vhost, Lengths())])
        return VhostTotals(lengths, len(topology.queue_names(vhost)), unreachable.get(vhost, set()))

    for gid in [*map(transient_group_of, node.view.names), *shards.unreachable]:
        await map_cooperatively(note, list(topology.uids_in(gid)))
    return await map_cooperatively(count, vhosts)


def show_unreachable_shards(request: ApiRequest, gids: Collection[int]) -> dict[str, list[int]]:
    """Raises UnansweredError if the caller needs whole totals."""
    check_shards_reachable(gids, request.headers)
    return {"unreachable_shards": sorted(gids)} if gids else {}

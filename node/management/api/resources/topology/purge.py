"""`.../contents`: purge a queue, either of all that it has, or of what a dry run has counted."""

from typing import Any

from pydantic import Field

from node.broker.metadata.conditions import Subject
from node.broker.metadata.declare_checks import locked_error
from node.broker.metadata.records import QueueRecord
from node.broker.queues.commands import PurgeBound
from node.management.api import errors
from node.management.api.parsing.models import is_number, takes
from node.management.api.request import ApiRequest
from node.management.api.resource import Resource
from node.management.api.resources.messages.bounds import Bound
from node.management.api.resources.messages.search import NUMBER_DIGITS_MAX, UINT64_LIMIT
from node.management.api.resources.topology.queues import (
    RemovalParams,
    find_queue,
    find_queue_after_cutover,
    queue_subject,
)
from node.management.interfaces import UnansweredError
from node.management.queries import read_row
from node.management.stats.queue_reader import read_queues
from node.management.waiting_letters import WaitingStats
from node.session.topology import declare


class PurgeParams(RemovalParams):
    bound: str | None = Field(None, description="That of a dry run: only the messages that it has counted.")


class QueueContents(Resource, path="queues/{vhost}/{queue}/contents"):
    """The contents of a queue."""

    def subject(self, request: ApiRequest) -> Subject:
        return queue_subject(request)

    @takes(query=PurgeParams)
    async def delete(self, request: ApiRequest) -> dict[str, Any] | None:
        """Purge its ready messages, and its dead letters that wait. Delayed and unacked messages stay.

        With a `bound`, 412 means that the queue has been declared anew, or has moved to another shard.
        """
        params = request.params(PurgeParams)
        uid = find_queue(request).uid if request.is_conditional else None
        bound = None
        if params.bound is not None:
            uid, bound = await _read_bound(request, params.bound)
        async with request.client() as client:
            removal = await client.run(declare.purge_queue, "queue", request["queue"], uid=uid, bound=bound)
        return {"removed": removal.total} if params.count else None


class QueueContentsDryRun(Resource, path="dry-run/queues/{vhost}/{queue}/contents", serves_retired=True):
    """What a purge would take."""

    async def delete(self, request: ApiRequest) -> dict[str, Any]:
        """Count it as `removed`, and change nothing. It also gives a `bound` for the purge."""
        record = await _purgeable_queue(request)
        await request.node.changes.queue_barrier(record)
        stats = (await read_queues(request.node.stats, [record])).queue_stats(record)
        if stats is None:
            raise UnansweredError(f"no replica of queue {record.name!r} responds")
        removed = stats.ready
        if stats.waiting_letters:
            removed += read_row(WaitingStats, stats.waiting_letters).messages
        # The end is read after the count, so it covers all that were counted.
        generation, end = await _end_of(request, record)
        bound = PurgeBound(generation, end, stats.ready)
        return {"removed": removed, "bound": ".".join(map(str, (record.uid, *bound)))}


async def _read_bound(request: ApiRequest, text: str) -> tuple[int, PurgeBound]:
    """The uid of the queue, and the bound. Raises 400, or 412 if they no longer apply."""
    numbers = [int(part) if is_number(part, NUMBER_DIGITS_MAX) else UINT64_LIMIT for part in text.split(".")]
    if len(numbers) != 1 + len(PurgeBound._fields) or max(numbers) >= UINT64_LIMIT:
        raise errors.bad_request("bound must be that of a dry run")
    uid, bound = numbers[0], PurgeBound._make(numbers[1:])
    record = await _purgeable_queue(request)
    generation, _ = await _end_of(request, record)
    if (record.uid, generation) != (uid, bound.generation):
        reason = f"queue {record.name!r} has been declared anew or has moved since the dry run: repeat that"
        raise errors.ApiError(412, "precondition_failed", reason)
    return uid, bound


async def _purgeable_queue(request: ApiRequest) -> QueueRecord:
    known = request.metadata.topology.queue(request.vhost, request["queue"])
    await request.require_access(declare.purge_permission(known), "queue", request["queue"])
    record = await find_queue_after_cutover(request)
    if record.exclusive:
        raise locked_error(record)
    return record


async def _end_of(request: ApiRequest, record: QueueRecord) -> tuple[int, int]:
    """The `generation` and the `end` of a bound that covers all its messages."""
    end = (await Bound.present(request.node.stats, record, is_retained=record.settings.is_stream)).end
    return end.generation, end.log_index

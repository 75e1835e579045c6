"""`.../replay` and `.../retained`: deliver again, or drop, the acknowledged messages that a queue has retained."""

from functools import partial
from hashlib import blake2b
from typing import Any

from pydantic import Field

from node.broker.effects import Rejection
from node.broker.metadata.records import QueueRecord
from node.broker.queues.replay.commands import Period, cancel_replay, drop_history, start_replay
from node.management.api import errors
from node.management.api.parsing.models import ExactModel, Flag, LongCount, Model, check_unicode, takes
from node.management.api.request import ApiRequest
from node.management.api.resource import Resource
from node.management.api.resources.messages.browse import authorized_queue, change_messages
from node.management.api.resources.topology.queue_rows import show_retained
from node.management.api.resources.topology.queues import refuse_stream
from node.management.api.responses.times import format_utc_time
from node.management.interfaces import UnansweredError
from node.management.stats.queue_reader import read_queues
from node.session.publishing.directives import DELIVER_AT_MS_MAX


class ReplayBody(ExactModel):
    since_ms: LongCount
    until_ms: LongCount | None = None
    dry_run: Flag = False
    id: str = ""


class DropParams(Model):
    until_ms: LongCount | None = Field(
        None, description="Only those acknowledged before this time, in ms since 1970."
    )


class QueueReplay(Resource, path="queues/{vhost}/{queue}/replay"):
    """The acknowledged messages that a queue keeps for `x-retain-acked`."""

    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Their number, the time of the oldest, and the progress of the last replay."""
        record = await authorized_queue(request)
        queue_stats = (await read_queues(request.node.stats, [record])).queue_stats(record)
        if queue_stats is None:
            raise UnansweredError("no replica of the queue is in reach")
        return show_retained(queue_stats)

    @takes(ReplayBody)
    async def post(self, request: ApiRequest) -> dict[str, Any]:
        """Deliver those again that were acknowledged from `since_ms` to `until_ms`. `dry_run` only counts them.

        409 while another replay runs. A request with the `id` of the last replay starts no new one.
        """
        body = request.body(ReplayBody)
        record, period = await _open(request, is_change=not body.dry_run), _period(body)
        if not (record.settings.retain_acked or await _history_count(request, record)):
            raise errors.bad_request(
                f"queue '{record.name}' keeps no acknowledged messages: it needs x-retain-acked, or a policy with"
                " retain-acked, before they are consumed"
            )
        command = partial(start_replay, uid=record.uid, period=period)
        if body.dry_run:
            return await _dry_run(request, record, period)
        until = "now" if body.until_ms is None else format_utc_time(body.until_ms)
        text = f"replay what was acknowledged from {format_utc_time(body.since_ms)} to {until}"
        command = partial(command, token=_idempotency_token(body.id), by=request.caller.name)
        return _answer(await change_messages(request, record, text, command, action="replayed", count=int))

    async def delete(self, request: ApiRequest) -> None:
        """Cancel the replay, if one runs. What it has not delivered stays retained."""
        record = await _open(request, is_change=True)
        await change_messages(
            request,
            record,
            "cancel the replay",
            partial(cancel_replay, uid=record.uid),
            action="replay_cancelled",
        )


class QueueRetained(Resource, path="queues/{vhost}/{queue}/retained"):
    """The acknowledged messages that a queue keeps for `x-retain-acked`. A purge leaves them."""

    @takes(query=DropParams)
    async def delete(self, request: ApiRequest) -> dict[str, Any]:
        """Drop them, and cancel a replay of any of them. Returns how many they were."""
        until_ms = request.params(DropParams).until_ms
        record = await authorized_queue(request, action="configure")
        refuse_stream(record, "truncate it")
        period = _period(ReplayBody(since_ms=0, until_ms=until_ms))
        until = "now" if until_ms is None else format_utc_time(until_ms)
        command = partial(drop_history, uid=record.uid, period=period)
        reply = await change_messages(
            request,
            record,
            f"drop what was retained until {until}",
            command,
            action="history_dropped",
            count=int,
        )
        return {"deleted": _answer(reply)["messages"]}


async def _history_count(request: ApiRequest, record: QueueRecord) -> int:
    """The history outlives its setting."""
    return int((await _dry_run(request, record, Period()))["messages"])


async def _dry_run(request: ApiRequest, record: QueueRecord, period: Period) -> dict[str, Any]:
    request.node.changes.check_not_moved(record)
    command = partial(start_replay, uid=record.uid, period=period, is_dry_run=True)
    return _answer(await request.node.changes.read(record.group, command))


async def _open(request: ApiRequest, *, is_change: bool) -> QueueRecord:
    """A replay both reveals messages and puts them into the queue, so it needs both permissions."""
    if is_change:
        await request.require_access("write", "queue", request["queue"])
    record = await authorized_queue(request)
    refuse_stream(record, "its readers choose where they begin")
    return record


def _period(body: ReplayBody) -> Period:
    if max(body.since_ms, body.until_ms or 0) >= DELIVER_AT_MS_MAX:
        raise errors.bad_request("that is after the year 9999")
    if body.until_ms is None:
        return Period(body.since_ms)
    if body.until_ms <= body.since_ms:
        raise errors.bad_request("the period must end after it begins")
    return Period(body.since_ms, body.until_ms)


def _idempotency_token(request_id: str) -> int:
    return (
        int.from_bytes(blake2b(check_unicode("id", request_id), digest_size=8).digest()) if request_id else 0
    )


def _answer(reply: object) -> dict[str, Any]:
    if reply is Rejection.IN_USE:
        raise errors.ApiError(409, "conflict", "a replay of this queue is running: wait for it, or cancel it")
    return {"messages": 0 if isinstance(reply, Rejection) else reply}  # its shard has no such queue yet

"""`.../messages/delete`, `move`, `redrive` and `reschedule`: operations on individual messages.

The body selects messages by `ids` or by search criteria. A request is one queue command, or one per target queue, so
it is atomic even if a node dies.
"""

from contextlib import aclosing
from functools import partial
from typing import Annotated, Any

from pydantic import BeforeValidator

from node.broker.effects import Rejection
from node.broker.metadata.records import QueueRecord
from node.broker.queues.browse import MessageState
from node.broker.queues.commands import MessageAction, MessageRange, message_op
from node.broker.queues.death_headers import route_before_death
from node.broker.version import Capability
from node.management.api import errors
from node.management.api.parsing.models import Count, Flag, Milliseconds, takes
from node.management.api.request import ApiRequest
from node.management.api.resource import Resource
from node.management.api.resources.messages.arrivals import Arrivals
from node.management.api.resources.messages.browse import (
    authorized_queue,
    change_messages,
    continuation,
    cursor_text,
    search_in,
)
from node.management.api.resources.messages.search import FoundMessage, SearchParams
from node.management.api.resources.topology.queues import refuse_stream
from node.management.interfaces import QueueMovedError
from node.session.publishing.directives import DELIVER_AT_MS_MAX

SELECTED_MAX = 10_000
"""Messages that one request changes."""


class Selection(SearchParams):
    """Which messages an operation applies to."""

    may_be_empty = False
    all: Annotated[Flag, BeforeValidator(lambda value: value in (True, "true"))] = False
    limit: Count = SELECTED_MAX


class MoveBody(Selection):
    to: str


class RescheduleBody(Selection):
    delay_ms: Milliseconds = 0
    deliver_at_ms: Count = 0


class DeleteMessages(Resource, path="queues/{vhost}/{queue}/messages/delete"):
    """Ready and delayed messages, selected by `ids`, by search criteria or by `all`."""

    @takes(Selection)
    async def post(self, request: ApiRequest) -> dict[str, Any]:
        """Delete them."""
        record = await authorized_queue(request)
        matches, rest, _ = await _select(
            request, request.body(Selection), record, MessageState.READY, MessageState.DELAYED
        )
        deleted = await _submit(request, record, MessageAction.DELETE, 0, matches)
        return {"deleted": deleted, **rest}


class MoveMessages(Resource, path="queues/{vhost}/{queue}/messages/move"):
    """Ready messages, selected by `ids`, by search criteria or by `all`."""

    @takes(MoveBody)
    async def post(self, request: ApiRequest) -> dict[str, Any]:
        """Move them `to` a queue of the same virtual host.

        If that is unique, `duplicates` counts those that it has dropped, and `pending` those that have not arrived yet.
        """
        body = request.body(MoveBody)
        record = await authorized_queue(request)
        target = await authorized_queue(request, action="write", name=body.to)
        if target.uid == record.uid:
            raise errors.bad_request("the messages are in this queue")
        matches, rest, _ = await _select(request, body, record, MessageState.READY)
        arrivals, to = Arrivals(request, record), f" to queue {body.to!r}"
        await arrivals.follow(
            target, partial(_submit, request, record, MessageAction.MOVE, target.uid, matches, to=to)
        )
        return {"moved": arrivals.stored, **arrivals.fields, **rest}


class RedriveMessages(Resource, path="queues/{vhost}/{queue}/messages/redrive"):
    """Dead letters, selected by `ids`, by search criteria or by `all`."""

    @takes(Selection)
    async def post(self, request: ApiRequest) -> dict[str, Any]:
        """Send each back to the queue that dead-lettered it. `left` counts those that cannot be sent back.

        `duplicates` and `pending` are as for a move.
        """
        record = await authorized_queue(request)
        matches, rest, generation = await _select(
            request, request.body(Selection), record, MessageState.READY
        )
        by_origin: dict[str, list[FoundMessage]] = {}
        for each in matches:
            origin = route_before_death(each.record.properties, record.name) if each.is_dead_letter else None
            by_origin.setdefault(origin[0] if origin is not None else "", []).append(each)
        targets: list[tuple[QueueRecord, list[FoundMessage]]] = []
        for name, dead_letters in by_origin.items():
            target = request.metadata.topology.queue(record.vhost, name)
            if target is not None and not target.exclusive:
                # All permissions are checked before anything is sent.
                targets.append((await authorized_queue(request, action="write", name=name), dead_letters))
        arrivals = Arrivals(request, record)
        for target, dead_letters in targets:
            to = f" back to queue {target.name!r}"
            send = partial(_submit, request, record, MessageAction.REDRIVE, target.uid, dead_letters, to=to)
            try:
                await arrivals.follow(target, send)
            except QueueMovedError:
                if not arrivals.taken:
                    raise
                # The caller learns what is done, and that there is more.
                rest["next"] = cursor_text(matches[0].cursor, generation, matches[0].provenance)
                break
        left = len(matches) - sum([len(dead_letters) for _, dead_letters in targets])
        return {"redriven": arrivals.stored, "left": left, **arrivals.fields, **rest}


class RescheduleMessages(Resource, path="queues/{vhost}/{queue}/messages/reschedule"):
    """Delayed messages, or ready ones if `ids` or `state` selects them."""

    @takes(RescheduleBody)
    async def post(self, request: ApiRequest) -> dict[str, Any]:
        """Make them ready after `delay_ms`, or at `deliver_at_ms`."""
        # It is a move within one queue: messages are taken out, and put back with another time.
        await authorized_queue(request)
        record = await authorized_queue(request, action="write")
        body = request.body(RescheduleBody)
        given = body.model_fields_set
        if ("delay_ms" in given) == ("deliver_at_ms" in given):
            raise errors.bad_request("give either delay_ms, or deliver_at_ms in milliseconds since the epoch")
        now_ms = request.view.log_time(record.group)
        due = now_ms + body.delay_ms if "delay_ms" in given else body.deliver_at_ms
        if due > DELIVER_AT_MS_MAX:
            raise errors.bad_request("that is after the year 9999")
        states = (
            (MessageState.DELAYED, MessageState.READY)
            if given & {"ids", "state"}
            else (MessageState.DELAYED,)
        )
        matches, rest, _ = await _select(request, body, record, *states)
        changed = await _submit(request, record, MessageAction.DELAY, due, matches)
        return {"rescheduled": changed, **rest}


async def _select(
    request: ApiRequest, body: Selection, record: QueueRecord, *states: MessageState
) -> tuple[list[FoundMessage], dict[str, Any], int]:
    """The selected messages that are in one of `states`, the `continuation`, and the generation of the queue.

    Raises 400 if there is no criterion or another state.
    """
    refuse_stream(record, "single messages cannot be changed, but the oldest can be truncated")
    await request.require(Capability.QUEUE_OPERATIONS)
    limit = min(body.limit, SELECTED_MAX)
    search = await search_in(request, record, body, states, count=limit, body_bytes_max=0)
    if not (search.filters.has_criteria or body.all):
        raise errors.bad_request("select the messages with ids, search criteria or all")
    matches: list[FoundMessage] = []
    async with aclosing(search.results()) as messages:
        async for each in messages:
            if len(matches) == limit:
                search.cursor = each.cursor
                break
            matches.append(each)
    return matches, await continuation(request, record, search), search.generation


async def _submit(
    request: ApiRequest,
    record: QueueRecord,
    action: MessageAction,
    value: int,
    matches: list[FoundMessage],
    *,
    to: str = "",
) -> int:
    """Submit the operation. Returns how many of the messages were still in the queue."""
    if not matches:
        return 0
    ranges = _ranges(matches)
    text = f"{action.name.lower()} {len(matches)} messages{to}"
    reply: Any = await change_messages(
        request,
        record,
        text,
        lambda request_id: message_op(request_id, record.uid, action, value, ranges),
        action=f"{action.name.lower()}_messages",
        count=int,
    )
    return 0 if isinstance(reply, Rejection) else reply  # refused: the queue has just been deleted


def _ranges(matches: list[FoundMessage]) -> list[MessageRange]:
    """Merge adjacent messages into the ranges that the command takes."""
    ranges: list[MessageRange] = []
    for each in matches:
        due = each.cursor.position[0] if each.run.state == MessageState.DELAYED else 0
        index, command_offset, record = each.cursor.position[3:]
        last = ranges[-1] if ranges else None
        if last is not None and last == (index, command_offset, record - last.messages, last.messages, due):
            ranges[-1] = last._replace(messages=last.messages + 1)
        else:
            ranges.append(MessageRange(index, command_offset, record, 1, due))
    return ranges

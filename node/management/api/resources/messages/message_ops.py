"""`.../messages/delete`, `move`, `redrive` and `reschedule`: operations on individual messages.

The body selects messages by `ids` or by search criteria. A request is one queue command, or one per target queue, so
it is atomic even if a node dies. The same request below `/api/dry-run` only counts.
"""

from functools import partial
from http import HTTPStatus
from typing import Any

from node.broker.effects import MessagesSent, Rejection
from node.broker.metadata.records import QueueRecord
from node.broker.queues.browse import LETTER_STATES, MessageState
from node.broker.queues.commands import MessageAction, MessageRange, message_op
from node.broker.queues.commands.admin import WAITING_LETTERS
from node.broker.queues.death_headers import route_before_death
from node.broker.queues.move_room import has_length_limit
from node.management.api import errors
from node.management.api.parsing.models import Count, Milliseconds, takes
from node.management.api.request import ApiRequest
from node.management.api.resource import Resource
from node.management.api.resources.messages.arrivals import FILLED, Arrivals, split_loads
from node.management.api.resources.messages.browse import authorized_queue, change_messages
from node.management.api.resources.messages.search import FoundMessage
from node.management.api.resources.messages.selection import (
    QUEUED,
    Order,
    SelectedPage,
    Selection,
    count_escaped,
    select,
)
from node.management.interfaces import QueueMovedError, UnansweredError
from node.session.publishing.directives import DELIVER_AT_MS_MAX
from node.system.cooperative import yield_if_due


class MoveBody(Selection):
    to: str


class RescheduleBody(Selection):
    delay_ms: Milliseconds = 0
    deliver_at_ms: Count = 0


class DeleteMessages(Resource, path="queues/{vhost}/{queue}/messages/delete"):
    """Ready and delayed messages and waiting dead letters, selected by `ids`, by search criteria or by `all`."""

    @takes(Selection)
    async def post(self, request: ApiRequest) -> dict[str, Any]:
        """Delete them. Repeat the request `from` its `next`. `unacked` counts those that stay with a consumer.

        `leaving` counts the dead letters that stay because they are being forwarded.
        """
        return await _delete(request, is_dry_run=False)


class MoveMessages(Resource, path="queues/{vhost}/{queue}/messages/move"):
    """Ready and delayed messages and waiting dead letters, selected by `ids`, by search criteria or by `all`."""

    @takes(MoveBody)
    async def post(self, request: ApiRequest) -> dict[str, Any]:
        """Move them `to` a queue of the same virtual host.

        What that cannot store stays, and is counted as `no_room`, `duplicates`, `would_expire` or `target_gone`.
        `pending` counts those that have left, and for which it has not answered yet.
        """
        return await _move(request, is_dry_run=False)


class RedriveMessages(Resource, path="queues/{vhost}/{queue}/messages/redrive"):
    """Dead letters, selected by `ids`, by search criteria or by `all`."""

    @takes(Selection)
    async def post(self, request: ApiRequest) -> dict[str, Any]:
        """Send each back to the queue that dead-lettered it. `left` counts those that cannot be sent back.

        A waiting one returns to this queue. The other numbers are as for a move.
        """
        return await _redrive(request, is_dry_run=False)


class RescheduleMessages(Resource, path="queues/{vhost}/{queue}/messages/reschedule"):
    """Delayed messages, or ready ones if `ids` or `state` selects them."""

    @takes(RescheduleBody)
    async def post(self, request: ApiRequest) -> dict[str, Any]:
        """Make them ready at `deliver_at_ms`, or `delay_ms` after the selection began.

        `no_room` counts those that keep their later time, because they would push others out of the queue.
        """
        return await _reschedule(request, is_dry_run=False)


class DeleteMessagesDryRun(
    Resource, path="dry-run/queues/{vhost}/{queue}/messages/delete", serves_retired=True
):
    """What a deletion of messages would do."""

    @takes(Selection)
    async def post(self, request: ApiRequest) -> dict[str, Any]:
        """Count them, and change nothing."""
        return await _delete(request, is_dry_run=True)


class MoveMessagesDryRun(Resource, path="dry-run/queues/{vhost}/{queue}/messages/move", serves_retired=True):
    """What a move of messages would do."""

    @takes(MoveBody)
    async def post(self, request: ApiRequest) -> dict[str, Any]:
        """Count them, and change nothing."""
        return await _move(request, is_dry_run=True)


class RedriveMessagesDryRun(
    Resource, path="dry-run/queues/{vhost}/{queue}/messages/redrive", serves_retired=True
):
    """What a redrive would do."""

    @takes(Selection)
    async def post(self, request: ApiRequest) -> dict[str, Any]:
        """Count the dead letters, and change nothing."""
        return await _redrive(request, is_dry_run=True)


class RescheduleMessagesDryRun(
    Resource, path="dry-run/queues/{vhost}/{queue}/messages/reschedule", serves_retired=True
):
    """What rescheduling messages would do."""

    @takes(RescheduleBody)
    async def post(self, request: ApiRequest) -> dict[str, Any]:
        """Count them, and change nothing."""
        return await _reschedule(request, is_dry_run=True)


async def _delete(request: ApiRequest, *, is_dry_run: bool) -> dict[str, Any]:
    record = await authorized_queue(request)
    page = await select(request, request.body(Selection), record, order="log" if is_dry_run else "complete")
    if is_dry_run:
        return {"deleted": len(page.matches), **page.rest}
    deleted = await _submit(request, record, page, page.matches, action=MessageAction.DELETE)
    return {"deleted": _count_in(deleted), **page.rest}


async def _move(request: ApiRequest, *, is_dry_run: bool) -> dict[str, Any]:
    body, loads = split_loads(request.body(MoveBody))
    record = await authorized_queue(request)
    target = await _target_of(request, body.to)
    if target is None:
        raise errors.ApiError(404, "Object Not Found", f"there is no queue {body.to!r} to move them to")
    if target.uid == record.uid:
        raise errors.bad_request("the messages are in this queue")
    if loads.get(target.uid) == FILLED:  # the rest is only counted, so a low limit would only cost requests
        body = body.model_copy(update={"limit": Selection.model_fields["limit"].default})
    order = _dry_run_order(target) if is_dry_run else "complete"
    page = await select(request, body, record, order=order)
    arrivals = Arrivals(request, record, page, loads)
    if is_dry_run:
        await arrivals.count(target, page.matches)
    else:
        to = f" to queue {body.to!r}"
        send = partial(_submit, request, record, page, action=MessageAction.MOVE, value=target.uid, to=to)
        await arrivals.move(target, page.matches, send)
    return {"moved": arrivals.stored, **arrivals.fields()}


async def _redrive(request: ApiRequest, *, is_dry_run: bool) -> dict[str, Any]:
    record = await authorized_queue(request)
    body, loads = split_loads(request.body(Selection))
    order: Order = "queue" if is_dry_run else "complete"  # any of the targets may have a length limit
    page = await select(request, body, record, order=order)
    by_origin: dict[str, list[FoundMessage]] = {}
    for each in page.matches:
        by_origin.setdefault(_origin_of(each, record), []).append(each)
        await yield_if_due()
    targets: list[tuple[QueueRecord, list[FoundMessage]]] = []
    for name, dead_letters in by_origin.items():
        known = request.metadata.topology.queue(record.vhost, name)
        # All permissions are checked before anything is sent.
        if known is not None and not known.exclusive and (target := await _target_of(request, name)):
            targets.append((target, dead_letters))
        else:
            page.add_left("left", page.count_final(dead_letters))
    arrivals = Arrivals(request, record, page, loads)
    for target, dead_letters in targets:
        to = f" back to queue {target.name!r}"
        send = partial(_submit, request, record, page, action=MessageAction.REDRIVE, value=target.uid, to=to)
        try:
            await (
                arrivals.count(target, dead_letters)
                if is_dry_run
                else arrivals.move(target, dead_letters, send)
            )
        except QueueMovedError:
            if not (arrivals.stored or arrivals.pending) or is_dry_run:
                raise
            page.repeat()  # the caller learns what is done, and that there is more
            break
    return {"redriven": arrivals.stored, "left": 0, **arrivals.fields()}


def _origin_of(found: FoundMessage, record: QueueRecord) -> str:
    """The name of the queue that has dead-lettered a message. Empty: there is none."""
    if found.run.state == MessageState.WAITING:
        return record.name
    # A publisher's own x-death would send its message to any queue, with the rights of the caller.
    origin = route_before_death(found.record.properties, record.name) if found.is_dead_letter else None
    return "" if origin is None else origin[0]


def _dry_run_order(target: QueueRecord) -> Order:
    """Where room is limited, the order decides which messages get it. Elsewhere the log's order is cheaper."""
    return "queue" if has_length_limit(target.settings) else "log"


async def _target_of(request: ApiRequest, name: str) -> QueueRecord | None:
    """None: there is no such queue. Raises AccessRefused unless the caller may write to it."""
    try:
        return await authorized_queue(request, action="write", name=name)
    except errors.ApiError as error:
        if error.status != HTTPStatus.NOT_FOUND:
            raise
        return None


async def _reschedule(request: ApiRequest, *, is_dry_run: bool) -> dict[str, Any]:
    # It is a move within one queue: messages are taken out, and put back with another time.
    await authorized_queue(request)
    record = await authorized_queue(request, action="write")
    body, loads = split_loads(request.body(RescheduleBody))
    given = body.model_fields_set
    if ("delay_ms" in given) == ("deliver_at_ms" in given):
        raise errors.bad_request("give either delay_ms, or deliver_at_ms in milliseconds since the epoch")
    delay_ms = body.delay_ms if "delay_ms" in given else None
    takes_ready = body.state == "ready" or ("ids" in given and body.state is None)
    page = await select(
        request,
        body,
        record,
        states=(MessageState.HELD, *QUEUED, *LETTER_STATES) if takes_ready else (MessageState.DELAYED,),
        changeable=QUEUED,
        order="log" if takes_ready else _dry_run_order(record) if is_dry_run else "complete",
        delay_ms=delay_ms,
        due_ms=body.deliver_at_ms,
    )
    due = body.deliver_at_ms if delay_ms is None else page.began_ms + delay_ms
    if due > DELIVER_AT_MS_MAX:
        raise errors.bad_request("that is after the year 9999")
    arrivals = Arrivals(request, record, page, loads)
    are_ready_at_once = due <= request.view.log_time(record.group) and not is_dry_run
    admitted = await arrivals.admit_earlier(page.matches, due, are_ready_at_once=are_ready_at_once)
    if is_dry_run:
        return {"rescheduled": len(admitted), **arrivals.fields()}
    changed = await _submit(request, record, page, admitted, action=MessageAction.DELAY, value=due)
    return {"rescheduled": _count_in(changed), **arrivals.fields()}


async def _submit(
    request: ApiRequest,
    record: QueueRecord,
    page: SelectedPage,
    matches: list[FoundMessage],
    *,
    action: MessageAction,
    value: int = 0,
    to: str = "",
) -> int | MessagesSent:
    """Submit the operation for some messages of a page. The reply counts those that still waited in the queue."""
    if not matches:
        return 0
    ranges = _ranges(matches)
    text = f"{action.name.lower()} {len(matches)} messages{to}"
    reply = await change_messages(
        request,
        record,
        text,
        lambda request_id: message_op(request_id, record.uid, action, value, ranges),
        action=f"{action.name.lower()}_messages",
        count=_count_in,
    )
    if isinstance(reply, Rejection):  # the queue has just been deleted
        return 0
    assert isinstance(reply, int | MessagesSent)
    done = _count_in(reply)
    if done < len(matches):
        staying = (MessageState.HELD,) if action == MessageAction.DELAY else (MessageState.HELD, *QUEUED)
        try:
            await count_escaped(request, record, page, matches, staying)
        except UnansweredError:  # the command is applied, so the request has not failed
            page.add_left("unacked", min(len(matches) - done, page.count_final(matches)))
    return reply


def _count_in(reply: int | MessagesSent) -> int:
    return reply.messages if isinstance(reply, MessagesSent) else reply


def _ranges(matches: list[FoundMessage]) -> list[MessageRange]:
    """Merge adjacent messages into the ranges that the command takes."""
    ranges: list[MessageRange] = []
    for each in matches:
        due = each.cursor.position[0] if each.run.state == MessageState.DELAYED else 0
        if each.run.state == MessageState.WAITING:
            due = WAITING_LETTERS
        index, command_offset, record = each.cursor.position[3:]
        last = ranges[-1] if ranges else None
        if last is not None and last == (index, command_offset, record - last.messages, last.messages, due):
            ranges[-1] = last._replace(messages=last.messages + 1)
        else:
            ranges.append(MessageRange(index, command_offset, record, 1, due))
    return ranges

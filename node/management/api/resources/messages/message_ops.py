"""`.../messages/delete`, `move`, `redrive` and `reschedule`: put right what went wrong with single messages.

The body names messages by their `ids`, or says which are meant, in the words of a search. Each request is one command
for the queue, or one for each queue that messages go to. So it is done as a whole or not at all, also if a node dies.
"""

from contextlib import aclosing
from typing import Annotated, Any

from pydantic import BeforeValidator

from node.broker.effects import Rejection
from node.broker.metadata.records import QueueRecord
from node.broker.queues.browse import MessageState
from node.broker.queues.commands import MessageAction, MessageRange, message_op
from node.broker.queues.death_headers import origin_of
from node.broker.version import Behaviour
from node.management.api import errors
from node.management.api.parsing.models import Count, Flag, takes
from node.management.api.request import ApiRequest
from node.management.api.resource import Resource
from node.management.api.resources.messages.browse import end_of, open_queue, search_in
from node.management.api.resources.messages.search import FoundMessage, Search, SearchParams
from node.session.publishing.directives import DELIVER_AT_MS_MAX

PICKED_MAX = 10_000
"""Messages that one request changes."""


class Selection(SearchParams):
    """Which messages an operation applies to."""

    may_be_empty = False
    all: Annotated[Flag, BeforeValidator(lambda value: value in (True, "true"))] = False
    limit: Count = PICKED_MAX


class MoveBody(Selection):
    to: str


class RescheduleBody(Selection):
    delay_ms: Count = 0
    deliver_at_ms: Count = 0


class DeleteMessages(Resource, path="queues/{vhost}/{queue}/messages/delete"):
    """Messages that nobody needs, or that must not be delivered any more."""

    @takes(Selection)
    async def post(self, call: ApiRequest) -> dict[str, Any]:
        """Delete them."""
        record = await open_queue(call)
        search, found = await _select(
            call, call.body(Selection), record, MessageState.READY, MessageState.DELAYED
        )
        return {"deleted": await _carry_out(call, record, MessageAction.DELETE, 0, found), **end_of(search)}


class MoveMessages(Resource, path="queues/{vhost}/{queue}/messages/move"):
    """Messages that belong into another queue."""

    @takes(MoveBody)
    async def post(self, call: ApiRequest) -> dict[str, Any]:
        """Move them `to` a queue of the same virtual host."""
        body = call.body(MoveBody)
        record = await open_queue(call)
        target = await open_queue(call, action="write", name=body.to)
        if target.uid == record.uid:
            raise errors.bad_request("the messages are in this queue")
        search, found = await _select(call, body, record, MessageState.READY)
        moved = await _carry_out(
            call, record, MessageAction.MOVE, target.uid, found, to=f" to queue {body.to!r}"
        )
        return {"moved": moved, **end_of(search)}


class RedriveMessages(Resource, path="queues/{vhost}/{queue}/messages/redrive"):
    """Dead letters whose consumers can handle them now."""

    @takes(Selection)
    async def post(self, call: ApiRequest) -> dict[str, Any]:
        """Send each back to the queue from which it came. `left` is the number of those that cannot go back."""
        record = await open_queue(call)
        search, found = await _select(call, call.body(Selection), record, MessageState.READY)
        by_origin: dict[str, list[FoundMessage]] = {}
        for each in found:
            origin = origin_of(each.record.properties, record.name) if each.is_dead_letter else None
            by_origin.setdefault(origin[0] if origin is not None else "", []).append(each)
        metadata = call.node.core.metadata
        ways: list[tuple[QueueRecord, list[FoundMessage]]] = []
        for name, letters in by_origin.items():
            target = metadata.topology.queue(record.vhost, name)
            if target is not None and not target.exclusive:
                # All permissions are checked before anything is sent.
                ways.append((await open_queue(call, action="write", name=name), letters))
        redriven = 0
        for target, letters in ways:
            to = f" back to queue {target.name!r}"
            redriven += await _carry_out(call, record, MessageAction.REDRIVE, target.uid, letters, to=to)
        left = len(found) - sum([len(letters) for _, letters in ways])
        return {"redriven": redriven, "left": left, **end_of(search)}


class RescheduleMessages(Resource, path="queues/{vhost}/{queue}/messages/reschedule"):
    """Delayed messages that should come at another time. Ready messages can be delayed, too."""

    @takes(RescheduleBody)
    async def post(self, call: ApiRequest) -> dict[str, Any]:
        """Let them be ready after `delay_ms`, or at the time `deliver_at_ms`."""
        # It is a move within one queue: messages are taken out, and put back with another time.
        await open_queue(call)
        record = await open_queue(call, action="write")
        body = call.body(RescheduleBody)
        given = body.model_fields_set
        if ("delay_ms" in given) == ("deliver_at_ms" in given):
            raise errors.bad_request("give either delay_ms, or deliver_at_ms in milliseconds since the epoch")
        now_ms = call.node.core.host.log_time(record.group)
        due = now_ms + body.delay_ms if "delay_ms" in given else body.deliver_at_ms
        if due > DELIVER_AT_MS_MAX:
            raise errors.bad_request("that is after the year 9999")
        states = (
            (MessageState.DELAYED, MessageState.READY)
            if given & {"ids", "state"}
            else (MessageState.DELAYED,)
        )
        search, found = await _select(call, body, record, *states)
        changed = await _carry_out(call, record, MessageAction.DELAY, due, found)
        return {"rescheduled": changed, **end_of(search)}


async def _select(
    call: ApiRequest, body: Selection, record: QueueRecord, *states: MessageState
) -> tuple[Search, list[FoundMessage]]:
    """Find the messages that the body names, as far as they are in one of these states.

    Raises:
        RequestRefused: 400, the body does not say which messages, or means those of consumers.
    """
    await call.require(Behaviour.RELEASE_0_3)
    search = search_in(call, record, body, states)
    if not (search.filters.is_bounded or body.all):
        raise errors.bad_request("say which messages: with ids, with words of a search, or with all")
    limit = min(body.limit, PICKED_MAX)
    found: list[FoundMessage] = []
    async with aclosing(search.found()) as messages:
        async for each in messages:
            if len(found) == limit:
                search.place = each.place
                break
            found.append(each)
    return search, found


async def _carry_out(
    call: ApiRequest,
    record: QueueRecord,
    deed: MessageAction,
    value: int,
    found: list[FoundMessage],
    *,
    to: str = "",
) -> int:
    """Have the queue do something with messages. Returns how many of them it still had."""
    if not found:
        return 0
    picks = _picks(found)
    text = f"queue {record.name!r} in vhost {record.vhost!r}: {deed.name.lower()} {len(found)} messages{to}"
    reply: Any = await call.node.changes.submit(
        call.caller,
        text,
        record.group,
        lambda request_id: message_op(request_id, record.uid, deed, value, picks),
    )
    return 0 if isinstance(reply, Rejection) else reply  # refused: the queue has just been deleted


def _picks(found: list[FoundMessage]) -> list[MessageRange]:
    """Name messages in the words of the command. Neighbours are one pick."""
    picks: list[MessageRange] = []
    for each in found:
        due = each.place.spot[0] if each.seen.state == MessageState.DELAYED else 0
        index, command_offset, record = each.place.spot[3:]
        last = picks[-1] if picks else None
        if last is not None and last == (index, command_offset, record - last.messages, last.messages, due):
            picks[-1] = last._replace(messages=last.messages + 1)
        else:
            picks.append(MessageRange(index, command_offset, record, 1, due))
    return picks

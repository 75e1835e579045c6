"""`.../messages`: browse a queue without consuming messages or marking them redelivered."""

import sys
from collections.abc import Callable
from contextlib import aclosing
from dataclasses import fields, replace
from typing import Any, Literal, NamedTuple

from pydantic import Field

from cluster.roster import node_name_of
from node.broker.metadata.audit.commands import Detail
from node.broker.metadata.records import QueueRecord
from node.broker.queues.browse import LETTER_STATES, MessageState
from node.broker.queues.commands.provenance import NO_PROVENANCE, Provenance
from node.broker.version import Capability
from node.errors import PreconditionFailed, ResourceLocked
from node.management.api import errors
from node.management.api.parsing.models import Count, Size, is_number, takes
from node.management.api.request import ApiRequest
from node.management.api.resource import LARGE_MESSAGE_BYTES, Payload, Resource
from node.management.api.resources.connections import visible_consumers
from node.management.api.resources.messages.amqp10 import show_amqp10
from node.management.api.resources.messages.bounds import Bound
from node.management.api.resources.messages.demand import Demand
from node.management.api.resources.messages.history_search import local_search
from node.management.api.resources.messages.moved_ids import translate
from node.management.api.resources.messages.payloads import show_payload
from node.management.api.resources.messages.remote_search import RemoteSearch
from node.management.api.resources.messages.search import (
    NUMBER_DIGITS_MAX,
    UINT64_LIMIT,
    Cursor,
    Filters,
    FoundMessage,
    Search,
    SearchParams,
    provenance_in,
    records_by_command,
)
from node.management.interfaces import Command, UnansweredError
from node.management.stats.queue_reader import read_queues
from node.message.field_types import shown
from node.message.properties import BasicProperties
from node.system.cooperative import yield_if_due

COUNT_DEFAULT = 50
COUNT_MAX = 500
PAGE_BYTES_MAX = 1 << 20
"""Message bytes in one response. A longer payload is truncated."""
CURSOR_GENERATION_SEPARATOR = "_"
"""In a cursor of a queue that has moved, its generation and the provenance of the next message follow this."""
CURSOR_BOUND_SEPARATOR = "~"
"""A cursor ends with this and the `Bound` of its selection."""


class BrowseParams(SearchParams):
    count: Count = COUNT_DEFAULT
    truncate: Size = Field(PAGE_BYTES_MAX, description="Bytes of each payload to return.")
    order: Literal["queue", "log", "complete"] = Field(
        "queue",
        description="`queue`: as consumers will get them, which may miss a message that changes its state meanwhile."
        " `log`: as they came, each exactly once. `complete`: as `queue`, but it misses none, and may repeat ids.",
    )


class OpenSearch(NamedTuple):
    search: Search
    bound: Bound


class QueueMessages(Resource, path="queues/{vhost}/{queue}/messages"):
    """The messages of a queue or a stream, and the dead letters that wait in a queue."""

    message_bytes = PAGE_BYTES_MAX

    @takes(query=BrowseParams)
    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Browse or search them without consuming. Returns one page, and the cursor `next`.

        Later pages leave out the messages that have come since the first. So does any request that passes `until` on.
        """
        record = await authorized_queue(request)
        params = browse_params(request)
        count, truncate = min(params.count, COUNT_MAX), params.truncate
        search, bound = await search_in(
            request,
            record,
            params,
            ordered_states={"queue": None, "log": (), "complete": tuple(MessageState)}[params.order],
            count=count,
            body_bytes_max=min(truncate, PAGE_BYTES_MAX),
            page_bytes_max=PAGE_BYTES_MAX,
        )
        now_ms = request.view.log_time(record.group)
        messages: list[dict[str, Any]] = []
        left_bytes, ids = PAGE_BYTES_MAX, set[str]()
        async with aclosing(search.results()) as matches:
            async for each in matches:
                if (browse_id := each.browse_id()) in ids:
                    continue
                ids.add(browse_id)
                size_bytes = len(each.record.header) + min(each.size_bytes, truncate)
                if len(messages) == count or (messages and size_bytes > left_bytes):
                    search.cursor = each.cursor
                    break
                messages.append({"id": browse_id, **_show(each, now_ms, min(truncate, left_bytes))})
                left_bytes -= size_bytes
                await yield_if_due()
        rest = await continuation(request, record, search, bound)
        rest["until"] = str(bound)
        await add_consumer_details(request, messages)
        return {"messages": messages, **rest}


class MessagePayload(Resource, path="queues/{vhost}/{queue}/messages/{id}/payload", is_long=True):
    """The payload of one message."""

    message_bytes = LARGE_MESSAGE_BYTES

    async def get(self, request: ApiRequest) -> Payload:
        """Download it in full, as raw bytes. `id` comes from `.../messages`."""
        record = await authorized_queue(request)
        params = SearchParams.parse(
            {"ids": request["id"], "state": _search_state_for_id(request["id"], record)}
        )
        search, _ = await search_in(request, record, params, count=0, body_bytes_max=sys.maxsize)
        async with aclosing(search.results()) as matches:
            async for each in matches:
                return Payload(each.record.body)
        request.node.changes.check_not_moved(record)
        raise errors.not_found()


def browse_params(request: ApiRequest) -> BrowseParams:
    """Only `header` may be repeated. Raises 400."""
    given: dict[str, Any] = {}
    for name, value in request.query.items():
        if name == "header":
            given.setdefault(name, []).extend([value] if value else [])
        elif name in given:
            raise errors.bad_request(f"the parameter {name} is given twice")
        else:
            given[name] = value
    return BrowseParams.parse(given)


def _search_state_for_id(message_id: str, record: QueueRecord) -> str:
    """The `state` in which a search finds a message."""
    if record.settings.is_stream:
        return "retained" if message_id.isdigit() else "delayed"
    return "retained" if message_id.isdigit() and record.settings.retention_ms else ""


async def authorized_queue(
    request: ApiRequest, *, action: str = "read", name: str | None = None
) -> QueueRecord:
    """The queue of the path, or `name` in its vhost, after checking the caller's permission for `action`.

    On return, the replica that this node reads has applied all earlier operations on the queue.

    Raises:
        AccessRefused: the caller has no such permission.
        ResourceLocked: the queue is exclusive. Only the node of its client has its messages.
    """
    vhost, metadata = request.vhost, request.metadata
    name = request["queue"] if name is None else name
    await request.require_access(action, "queue", name)
    record = metadata.topology.queue(vhost, name)
    if record is None:
        await request.node.changes.catch_up()
        record = errors.found_or_404(metadata.topology.queue(vhost, name))
    if record.exclusive:
        raise ResourceLocked(f"queue '{name}' is exclusive: only its own connection can use its messages")
    record = errors.found_or_404(await request.node.changes.queue_after_cutover(record.uid))
    await request.node.changes.query_queue(record)
    return record


async def change_messages(
    request: ApiRequest,
    record: QueueRecord,
    text: str,
    command: Command,
    *,
    action: str,
    count: Callable[[Any], int] | None = None,
) -> object:
    """Commit a command in the shard of a queue that `authorized_queue` has returned. See `Administration.submit`."""
    text = f"queue {record.name!r} in vhost {record.vhost!r}: {text}"
    subject = Detail("queue", action, record.vhost, record.name)
    return await request.node.changes.submit(
        request.caller, text, record.group, command, subject=subject, count=count, queue=record
    )


async def search_in(
    request: ApiRequest,
    record: QueueRecord,
    params: SearchParams,
    states: tuple[MessageState, ...] = tuple(MessageState),
    *,
    ordered_states: tuple[MessageState, ...] | None = None,
    count: int,
    body_bytes_max: int,
    page_bytes_max: int = sys.maxsize,
) -> OpenSearch:
    """The requested search, restricted to `states`. Raises 400.

    The caller takes at most `count` matches and looks at one more. It needs `body_bytes_max` of each body, and stops
    at `page_bytes_max`. For `ordered_states` see `Filters`.
    """
    filters = filters_in(record, params, states)
    if MessageState.WAITING in filters.states and not await _can_select_letters(request, record, params):
        filters = filters_in(record, params, tuple([each for each in states if each not in LETTER_STATES]))
    is_retained = MessageState.RETAINED in filters.states
    position, _, until = (params.cursor or "").partition(CURSOR_BOUND_SEPARATOR)
    cursor, made_in, provenance = _read_cursor(position) if params.cursor else (None, 0, NO_PROVENANCE)
    bound = await _bound_of(request, record, params, until, is_retained=is_retained)
    if cursor is not None and (cursor.state == MessageState.RETAINED) != is_retained:
        raise errors.bad_request("from must be the next of an earlier response")
    stats, generation = request.node.stats, 0
    if not is_retained:  # an offset is the same in each shard
        generation, places = await translate(stats, record, list(map(provenance_in, params.ids)))
        if generation and places:
            filters = replace(filters, names=records_by_command(places.values()), ids=sorted(params.ids))
        if cursor is not None and made_in != generation:
            _, places = await translate(stats, record, [provenance])
            cursor = cursor._replace(position=(*cursor.position[:3], *places[provenance].place))
        bound = await bound.in_generation(stats, record, generation)
        # A rank among the ready messages exists only in the queue's order.
        if ordered_states is not None and filters.position <= 1:
            ordered = tuple([state for state in filters.states if state in ordered_states])
            filters = replace(filters, ordered_states=ordered)
    if cursor is not None and cursor.is_by_place and filters.ordered_states is None:
        raise errors.bad_request("from must be the next of an earlier response, with the same parameters")
    filters = replace(filters, end=bound.place.place, now_ms=bound.began_ms)
    if record.group in request.view.shards:
        local = local_search(request.view, record.group, record.uid, filters, cursor)
        local.demand = Demand(count + 1, page_bytes_max, body_bytes_max)
        return OpenSearch(local, bound)
    search = RemoteSearch(
        stats, record, filters, cursor, matches_max=count + 1, body_bytes_max=body_bytes_max
    )
    search.generation = generation
    return OpenSearch(search, bound)


def filters_in(
    record: QueueRecord, params: SearchParams, states: tuple[MessageState, ...] = tuple(MessageState)
) -> Filters:
    """What a request searches for in this queue or stream, restricted to `states`. Raises 400."""
    if record.settings.is_stream and params.state != "delayed":
        if params.state in ("unacked", "held", "waiting"):
            raise errors.bad_request(
                f"queue '{record.name}' is a stream: its messages are retained or delayed"
            )
        params = params.model_copy(update={"state": "retained"})
    filters = Filters.of(params)
    filters = replace(filters, states=tuple([state for state in filters.states if state in states]))
    if not filters.states:
        raise errors.bad_request("the operation does not apply to messages in this state")
    return replace(filters, queue_name=record.name) if MessageState.WAITING in filters.states else filters


async def _can_select_letters(request: ApiRequest, record: QueueRecord, params: SearchParams) -> bool:
    """Whether all nodes can select waiting dead letters. If not, it raises rather than leave some out.

    Raises:
        PreconditionFailed: they cannot, and the request would cover such letters.
    """
    if request.view.has_version(record.group, Capability.SELECTED_LETTERS):
        return True
    if params.state is None:
        if "ids" in params.model_fields_set:  # no browse has shown the id of one
            return False
        stats = (await read_queues(request.node.stats, [record])).queue_stats(record)
        if stats is None:
            raise UnansweredError(f"no replica of queue {record.name!r} responds")
        if not stats.waiting_letters:
            return False
    try:
        await request.require(Capability.SELECTED_LETTERS)
    except PreconditionFailed as error:
        raise PreconditionFailed(
            f"the waiting dead letters of queue {record.name!r} cannot be selected yet: {error.text};"
            " to leave them out, select the state ready, unacked or delayed"
        ) from None
    return True


async def _bound_of(
    request: ApiRequest, record: QueueRecord, params: SearchParams, in_cursor: str, *, is_retained: bool
) -> Bound:
    if in_cursor:
        return Bound.parse(in_cursor, "from")
    if params.until:
        return Bound.parse(params.until, "until")
    return await Bound.present(request.node.stats, record, is_retained=is_retained)


def _read_cursor(text: str) -> tuple[Cursor, int, Provenance]:
    """Read what `cursor_text` wrote. Raises 400."""
    place, separator, rest = text.partition(CURSOR_GENERATION_SEPARATOR)
    cursor, parts = Cursor.parse(place), rest.split(".")
    if not separator:
        return cursor, 0, Provenance(0, *cursor.position[3:])
    numbers = [int(part) if is_number(part, NUMBER_DIGITS_MAX) else UINT64_LIMIT for part in parts]
    if len(numbers) != 1 + len(Provenance._fields) or max(numbers) >= UINT64_LIMIT:
        raise errors.bad_request("from must be the next of an earlier response")
    return cursor, numbers[0], Provenance._make(numbers[1:])


def cursor_text(cursor: Cursor, generation: int, provenance: Provenance, bound: Bound) -> str:
    text = str(cursor)
    if generation:
        text += CURSOR_GENERATION_SEPARATOR + ".".join(map(str, (generation, *provenance)))
    return f"{text}{CURSOR_BOUND_SEPARATOR}{bound}"


async def continuation(
    request: ApiRequest, record: QueueRecord, search: Search, bound: Bound
) -> dict[str, Any]:
    """End a search with `check_not_moved`. Returns the response fields needed to resume it, also after moves."""
    cursor = search.cursor
    text = None if cursor is None else cursor_text(cursor, 0, NO_PROVENANCE, bound)
    if cursor is not None and search.generation and cursor.state != MessageState.RETAINED:
        place = Provenance(search.generation, *cursor.position[3:])
        _, provenances = await translate(request.node.stats, record, [place], is_reverse=True)
        text = cursor_text(cursor, search.generation, provenances[place], bound)
    request.node.changes.check_not_moved(record)
    return {"next": text, "unreadable": search.unreadable}


def _show(matches: FoundMessage, now_ms: int, size_max: int) -> dict[str, Any]:
    run, message = matches.run, matches.record
    properties, body = message.properties, message.body[:size_max]
    shown_message: dict[str, Any] = {
        "state": run.state.name.lower(),
        "age_ms": max(now_ms - matches.ts, 0),
        "redelivered": run.returns > 0,
        "exchange": message.exchange,
        "routing_key": shown(message.routing_key),
        "properties": shown(shown_properties(properties)),
        "payload_bytes": matches.size_bytes,
        **show_payload(body, is_whole=size_max >= matches.size_bytes),
        **show_amqp10(properties, body),
    }
    if run.state == MessageState.READY and matches.cursor.number:
        shown_message["position"] = matches.cursor.number
    if run.state == MessageState.RETAINED:
        shown_message |= {"offset": matches.cursor.position[2], "retained_at_ms": matches.ts}
    if run.state == MessageState.DELAYED:
        shown_message["deliver_at_ms"] = matches.cursor.position[0]
    if run.expires_ms:
        shown_message["expires_at_ms"] = run.expires_ms
    if run.state <= MessageState.AHEAD:
        shown_message["holder"] = matches.cursor.position[:2]
        shown_message["held_since_ms"] = run.since_ms or None
    return shown_message


def shown_properties(properties: BasicProperties) -> dict[str, Any]:
    """The properties that are set, by name. The headers are not copied: they may be large."""
    values = {each.name: getattr(properties, each.name) for each in fields(properties)}
    return {name: value for name, value in values.items() if value is not None}


async def add_consumer_details(request: ApiRequest, messages: list[dict[str, Any]]) -> None:
    """Add the consumer of each unacked message, where the caller may see it."""
    held = [message for message in messages if "holder" in message]
    consumers = await visible_consumers(request) if held else {}
    for message in held:
        origin, number = message["holder"]
        node = request.view.names.get(origin, "")
        message["holder"] = {"node": node_name_of(node), **consumers.get((node, number), {})}

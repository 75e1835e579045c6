"""`.../messages`: what is in a queue, for people who look for a message. Nothing is taken, and nothing is marked."""

from base64 import b64encode
from contextlib import aclosing
from dataclasses import fields, replace
from typing import Any

from pydantic import Field

from node.broker.metadata.records import QueueRecord
from node.broker.queues.browse import MessageState
from node.errors import ResourceLocked
from node.management.api import errors
from node.management.api.parsing.models import Count, takes
from node.management.api.request import ApiRequest
from node.management.api.resource import Payload, Resource
from node.management.api.resources.messages.search import Cursor, Filters, FoundMessage, Search, SearchParams
from node.management.api.resources.monitoring.connections import consumers_seen
from node.message.properties import BasicProperties
from node.protocols.amqp091.session.stats import shown
from node.session.access_control import access_error
from node.session.token_scopes import Identity

COUNT_USUAL = 50
COUNT_MAX = 500
PAGE_BYTES_MAX = 1 << 20
"""Bytes of all messages that one answer shows. A longer payload is cut."""


class BrowseParams(SearchParams):
    count: Count = COUNT_USUAL
    truncate: Count = Field(PAGE_BYTES_MAX, description="Bytes of each payload to return.")


class QueueMessages(Resource, path="queues/{vhost}/{queue}/messages"):
    """The messages of a queue, wherever they are: ready, delayed, or with a consumer."""

    @takes(query=BrowseParams)
    async def get(self, call: ApiRequest) -> dict[str, Any]:
        """A page of messages, and where the next one begins."""
        record = await open_queue(call)
        params = call.params(BrowseParams)
        search = search_in(call, record, params)
        count, truncate = min(params.count, COUNT_MAX), params.truncate
        now_ms = call.node.core.host.log_time(record.group)
        messages: list[dict[str, Any]] = []
        left_bytes = PAGE_BYTES_MAX
        async with aclosing(search.found()) as found:
            async for each in found:
                size_bytes = len(each.record.header) + min(len(each.record.body), truncate)
                if len(messages) == count or (messages and size_bytes > left_bytes):
                    search.place = each.place
                    break
                messages.append(_show(each, now_ms, min(truncate, left_bytes)))
                left_bytes -= size_bytes
        await _name_holders(call, messages)
        return {"messages": messages, **end_of(search)}


class MessagePayload(Resource, path="queues/{vhost}/{queue}/messages/{id}/payload", is_long=True):
    """The bytes of one message, however many they are."""

    async def get(self, call: ApiRequest) -> Payload:
        """All of them. The id is that of the lists."""
        record = await open_queue(call)
        async with aclosing(
            search_in(call, record, SearchParams.parse({"ids": call["id"]})).found()
        ) as found:
            async for each in found:
                return Payload(each.record.body)
        raise errors.not_found()


async def open_queue(call: ApiRequest, *, action: str = "read", name: str | None = None) -> QueueRecord:
    """The queue of the path, or another one of its virtual host, if the caller may do that with it.

    This node then knows what was done with the queue so far.

    Raises:
        AccessRefused: the caller has no such permission.
        ResourceLocked: the queue is exclusive. Only the node of its client has its messages.
    """
    vhost, metadata = call.vhost, call.node.core.metadata
    name = call["queue"] if name is None else name
    who = Identity(call.caller.name, call.caller.grant)
    error = access_error(call.node.core, who, vhost, action, kind="queue", name=name)
    if error is not None:
        raise error
    record = metadata.topology.queue(vhost, name)
    if record is None:
        await call.node.changes.catch_up()
        record = metadata.topology.queue(vhost, name)
    if record is None:
        raise errors.not_found()
    if record.exclusive:
        raise ResourceLocked(f"queue '{name}' is exclusive: only its own connection can use its messages")
    await call.node.changes.query_queue(record)
    return record


def search_in(
    call: ApiRequest,
    record: QueueRecord,
    params: SearchParams,
    states: tuple[MessageState, ...] = tuple(MessageState),
) -> Search:
    """The search that somebody asks for, among messages in some states. Raises 400."""
    filters = Filters.of(params)
    filters = replace(filters, states=tuple([state for state in filters.states if state in states]))
    if not filters.states:
        raise errors.bad_request("this cannot be done with messages in this state")
    return Search(call.node.core, record, filters, Cursor.parse(params.cursor) if params.cursor else None)


def end_of(search: Search) -> dict[str, Any]:
    """What an answer says of the end of a search."""
    return {"next": search.place and str(search.place), "unreadable": search.unreadable}


def _show(found: FoundMessage, now_ms: int, size_max: int) -> dict[str, Any]:
    seen, message = found.seen, found.record
    shown_message: dict[str, Any] = {
        "id": found.id,
        "state": seen.state.name.lower(),
        "age_ms": max(now_ms - found.ts, 0),
        "redelivered": seen.returns > 0,
        "exchange": message.exchange,
        "routing_key": message.routing_key,
        "properties": shown(shown_properties(message.properties)),
        "payload_bytes": len(message.body),
        **_payload(message.body, size_max),
    }
    if seen.state == MessageState.READY:
        shown_message["position"] = found.place.number
    if seen.state == MessageState.DELAYED:
        shown_message["deliver_at_ms"] = found.place.spot[0]
    if seen.expires_ms:
        shown_message["expires_at_ms"] = seen.expires_ms
    if seen.state <= MessageState.AHEAD:
        shown_message["holder"] = found.place.spot[:2]
        shown_message["held_since_ms"] = seen.since_ms or None
    return shown_message


def shown_properties(properties: BasicProperties) -> dict[str, Any]:
    """The properties that are set, by name. The headers are not copied: they may be large."""
    values = {each.name: getattr(properties, each.name) for each in fields(properties)}
    return {name: value for name, value in values.items() if value is not None}


def _payload(body: bytes, size_max: int) -> dict[str, str]:
    """Show the first `size_max` bytes of a body: as text if they are UTF-8, and otherwise in base64."""
    payload = body[:size_max]
    try:
        text = payload.decode()
    except UnicodeDecodeError as error:
        if size_max >= len(body) or error.end < len(payload):
            return {"payload": b64encode(payload).decode(), "payload_encoding": "base64"}
        text = payload[: error.start].decode()  # the last character was cut
    return {"payload": text, "payload_encoding": "string"}


async def _name_holders(call: ApiRequest, messages: list[dict[str, Any]]) -> None:
    """Say which consumer has a message, as far as the caller may know."""
    held = [message for message in messages if "holder" in message]
    consumers = await consumers_seen(call) if held else {}
    for message in held:
        origin, number = message["holder"]
        node = call.node.names.get(origin, "")
        message["holder"] = {"node": node, **consumers.get((node, number), {})}

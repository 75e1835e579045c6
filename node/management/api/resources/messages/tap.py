"""`.../tap`: a live view of what is published to an exchange. The caller polls it, as long as it watches."""

from base64 import b64decode
from collections.abc import Callable
from functools import partial
from operator import attrgetter
from typing import Any, Final

from pydantic import Field

from cluster.roster import node_name_of
from node.broker.events import is_event_exchange
from node.broker.exchanges.topic_trie import split_words
from node.errors import ResourceError
from node.limits import NAME_BYTES_MAX
from node.management.api import errors
from node.management.api.parsing.models import Count, Model, Size, check_unicode, takes
from node.management.api.request import ApiRequest
from node.management.api.resource import Resource
from node.management.api.resources.messages.amqp10 import show_amqp10
from node.management.api.resources.messages.browse import shown_properties
from node.management.api.resources.messages.payloads import show_payload
from node.management.api.resources.topology.exchanges import find_exchange
from node.management.tap_queries import ReadTap
from node.message.field_types import shown
from node.message.records import Record, stored_form
from node.protocols.mqtt.records import unpack_records
from node.session.access.access_control import (
    Principal,
    access_error,
    permission_error,
    topic_error,
    topic_permissions,
)
from node.session.access.remote_grant import RemoteGrant
from node.session.access.token_scopes import Identity
from node.session.clients.client import Row
from node.session.monitoring.taps import BODY_BYTES_DEFAULT, BODY_BYTES_MAX, COPIES_DEFAULT, COPIES_MAX, Copy
from node.session.publishing.topic_routes import TOPIC_EXCHANGE
from node.session.topology.declare import SERVER_NAME_PREFIX
from node.system.cooperative import map_cooperatively, yield_if_due

ID_SIZE_MAX: Final = 64
PATTERN_WORDS_MAX: Final = 16
"""Of a pattern. Publishers pay for matching it."""
FULL_TAPS_PER_ANSWER_MAX: Final = 2
"""An answer has at most the copies of so many full taps, however many nodes there are."""
TEMPORARY_QUEUE: Final = f"{SERVER_NAME_PREFIX}live-view"


class TapBody(Model):
    id: str = Field(description="Chosen by the caller, and the same in each poll.")
    count: Count = Field(
        COPIES_DEFAULT, description=f"Messages that a node keeps until the next poll, up to {COPIES_MAX}."
    )
    truncate: Size = Field(BODY_BYTES_DEFAULT, description=f"Bytes of each payload, up to {BODY_BYTES_MAX}.")
    last: bool = Field(False, description="End the view with this poll. The next one needs a new `id`.")

    def query(self, user: str, vhost: str, exchange: str, pattern: str, *, is_topic: bool) -> ReadTap:
        room = min(self.count, COPIES_MAX), min(self.truncate, BODY_BYTES_MAX)
        return ReadTap(user, self.id, vhost, exchange, pattern, is_topic, *room, self.last)


class ExchangeTapBody(TapBody):
    routing_key: str = Field("#", description="A pattern, as in a binding to a topic exchange.")


class ExchangeTap(Resource, path="exchanges/{vhost}/{exchange}/tap", serves_retired=True):
    """A live view of an exchange. It changes no route, and takes no message from anyone."""

    @takes(ExchangeTapBody)
    async def post(self, request: ApiRequest) -> dict[str, Any]:
        """Get copies of the messages that were published since the last call with this `id`.

        `routed` is false for a message that no queue or subscriber takes.
        `skipped` counts those above the limits. `started` names the nodes that watch only from now on, and
        `unreachable` those that do not. The view ends 10 seconds after its last call, or with `last`.
        """
        vhost, caller = request.vhost, request.caller
        exchange, body = find_exchange(request).name, request.body(ExchangeTapBody)
        if not exchange or is_event_exchange(vhost, exchange):
            raise errors.bad_request("this exchange has no live view: browse its queues")
        pattern = body.routing_key
        if (
            len(check_unicode("routing_key", pattern)) > NAME_BYTES_MAX
            or len(split_words(pattern)) > PATTERN_WORDS_MAX
        ):
            raise errors.bad_request(
                f"routing_key may have {NAME_BYTES_MAX} bytes and {PATTERN_WORDS_MAX} words"
            )
        reader = request.principal_in(vhost)
        await request.require_access("read", "exchange", exchange)
        if error := await request.decided(lambda: topic_error(reader, "read", exchange, [pattern])):
            raise error
        await require_consumer_rights(request)
        is_by_pattern = isinstance(caller.grant, RemoteGrant)  # a server decides it as it would a binding

        def show(copy: Copy) -> Row | None:
            is_forbidden = topic_error(reader, "read", exchange, [copy.record.routing_key])
            is_shown = is_by_pattern or not (is_forbidden or _has_forbidden_topic(reader, exchange, copy))
            return _show(copy) if is_shown else None

        return await read_tap(
            request, body.query(caller.name, vhost, exchange, pattern, is_topic=False), show
        )


async def require_consumer_rights(request: ApiRequest, subscription: str = "") -> None:
    """Raise 401 unless the caller could consume: by a temporary queue, as a `subscription`, or by a queue that exists.

    The permission to read an exchange shows no message by itself. A server is not asked about every queue.
    """
    view, vhost, identity = request.view, request.vhost, request.identity

    def may(check: Callable[..., object], name: str, *actions: str) -> bool:
        return not any(check(view, identity, vhost, action, kind="queue", name=name) for action in actions)

    for name in filter(None, (subscription, TEMPORARY_QUEUE)):
        if await request.decided(partial(may, permission_error, name, "configure", "write", "read")):
            return
    for record in (
        [] if isinstance(identity.grant, RemoteGrant) else list(view.metadata.topology.queues(vhost))
    ):
        if may(access_error, record.name, "write", "read"):
            return
        await yield_if_due()
    raise errors.not_allowed(
        "a live view needs the rights of a consumer: declare a queue that you may bind and read"
    )


async def read_tap(request: ApiRequest, query: ReadTap, show: Callable[[Copy], Row | None]) -> dict[str, Any]:
    """The answer of a live view. `show` returns None for a message that the caller may not read. Raises 400 or 503."""
    if not 0 < len(query.tap_id) <= ID_SIZE_MAX:
        raise errors.bad_request(f"id must have 1 to {ID_SIZE_MAX} characters")
    rows = (await request.node.queries.ask_all(query)).rows
    nodes = [row for row in rows if isinstance(row, dict)]
    if refusal := next((node["refused"] for node in nodes if "refused" in node), None):
        raise ResourceError(refusal)
    copies = await map_cooperatively(
        lambda row: _decode(query.exchange, row), [row for row in rows if isinstance(row, list)]
    )
    copies.sort(key=attrgetter("at_ms"))
    messages = await map_cooperatively(show, copies[: FULL_TAPS_PER_ANSWER_MAX * query.copies])
    silent = set(request.view.names.values()) - {node["node"] for node in nodes}
    return {
        "messages": [message for message in messages if message is not None],
        "skipped": sum([node["skipped"] for node in nodes]) + len(copies) - len(messages),
        "started": sorted({node_name_of(node["node"]) for node in nodes if node["is_new"]}),
        "unreachable": sorted(set(map(node_name_of, silent))),
    }


def _decode(exchange: str, row: list[Any]) -> Copy:
    at_ms, routing_key, header, body, body_bytes, is_routed = row
    record = Record(exchange, routing_key, b64decode(header), b64decode(body))
    return Copy(at_ms, record, body_bytes, is_routed)


def _has_forbidden_topic(reader: Principal, exchange: str, copy: Copy) -> bool:
    """Several MQTT topics have one routing key, and a topic permission tells them apart."""
    if exchange != TOPIC_EXCHANGE:
        return False
    permissions = topic_permissions(
        reader.node, Identity(reader.user, reader.grant), reader.vhost, "read", None
    )
    if permissions is None:
        return False
    [(header, _)] = unpack_records(stored_form(copy.record), 0, 1)
    return not permissions.allows(header.topic)


def _show(copy: Copy) -> Row:
    decoded = copy.record.properties
    if decoded.headers is not None:
        decoded.headers.pop("BCC", None)  # no consumer gets it
    properties = shown(shown_properties(decoded))
    return {
        "routing_key": copy.record.routing_key,
        "properties": properties,
        **show_copy(copy),
        **show_amqp10(decoded, copy.record.body),
    }


def show_copy(copy: Copy) -> Row:
    """Its time and payload. `truncated`: the payload is only the beginning."""
    is_whole = len(copy.record.body) == copy.body_bytes
    return {
        "published_at_ms": copy.at_ms,
        "payload_bytes": copy.body_bytes,
        "truncated": not is_whole,
        "routed": copy.is_routed,
        **show_payload(copy.record.body, is_whole=is_whole),
    }

"""`.../get` and `.../publish`: RabbitMQ's endpoints for getting and publishing messages by hand."""

import sys
from base64 import b64decode
from collections.abc import Sequence
from contextlib import aclosing
from typing import Any, Literal

from node.broker.metadata.records import QueueRecord
from node.errors import AccessRefused, SoftError
from node.management.api import errors
from node.management.api.parsing.models import Count, Model, Properties, Size, takes
from node.management.api.queue_client import FetchedMessage
from node.management.api.request import ApiRequest
from node.management.api.resource import LargeRows, Resource
from node.management.api.resources.messages.browse import (
    authorized_queue,
    continuation,
    search_in,
    shown_properties,
)
from node.management.api.resources.messages.payloads import show_base64, show_payload
from node.management.api.resources.messages.search import SearchParams
from node.management.api.resources.topology.exchanges import exchange_name
from node.management.api.resources.topology.queues import find_queue, refuse_stream
from node.management.api.resources.topology.route import BINDINGS_MAX, Route
from node.management.api.warnings import warn
from node.management.effects.routing import warn_of_message
from node.management.stats.queue_reader import read_queues
from node.message.channel_events import Disposition
from node.message.field_types import shown_text
from node.session.publishing.directives import check_expiration
from node.system.cooperative import drain

GET_BYTES_MAX = 16 << 20
"""No further message is fetched beyond this: all of them stay in memory until the response is sent."""
FETCHED_BYTES = 2 << 10
"""What a fetched message may take beside its bytes, here and in its queue. Many small ones must fit into memory too."""
OUTCOME_BY_ACKMODE = {
    "ack_requeue_false": Disposition.ACK,
    "reject_requeue_false": Disposition.REJECT,
    "reject_requeue_true": Disposition.REQUEUE,
}
"""By `ackmode`."""
NOT_DELIVERED = (0, 0, 0)
NAMED_QUEUES_MAX = 10
OTHERS_UNKNOWN_TEXT = "other queues on its route may have it"


class GetBody(Model):
    count: Count
    ackmode: Literal["ack_requeue_true", "ack_requeue_false", "reject_requeue_true", "reject_requeue_false"]
    encoding: Literal["auto", "base64"]
    truncate: Size | None = None


class PublishBody(Model):
    properties: Properties
    routing_key: str
    payload: str
    payload_encoding: Literal["string", "base64"]


class QueueGet(Resource, path="queues/{vhost}/{queue}/get", is_long=True):
    """Messages from the head of a queue."""

    message_bytes = GET_BYTES_MAX

    @takes(GetBody)
    async def post(self, request: ApiRequest) -> LargeRows:
        """Fetch up to `count` with basic.get, then ack, reject or requeue them according to `ackmode`.

        `ack_requeue_true` only reads the first ready messages, and so changes nothing.
        """
        body = request.body(GetBody)
        refuse_get_of_stream(request)
        count = min(body.count, max(request.view.free_memory_bytes(), GET_BYTES_MAX) // FETCHED_BYTES)
        if body.ackmode == "ack_requeue_true":
            messages = await _peek(request, count)
        else:
            async with request.client() as client:
                messages = await client.get_many(request["queue"], count, GET_BYTES_MAX)
                client.settle([each.delivery for each in messages], OUTCOME_BY_ACKMODE[body.ackmode])
        return LargeRows(show_fetched(each, body.encoding, body.truncate) for each in drain(messages))


class ExchangePublish(Resource, path="exchanges/{vhost}/{exchange}/publish"):
    """Publishing to an exchange."""

    @takes(PublishBody)
    async def post(self, request: ApiRequest) -> dict[str, Any]:
        """Publish one message. The response names the queues that it reached, unless routing was random.

        `queue_count` is present if that list is cut, and `mqtt_nodes` if clean MQTT sessions at these nodes got it.
        If a queue rejects the message, the status is 400, and the reason says which are full and which have it.
        """
        body = request.body(PublishBody)
        routing_key, properties = body.routing_key, body.properties
        payload = read_payload(body.payload, body.payload_encoding)
        if properties.expiration is not None:
            check_expiration(properties.expiration)  # a publish would keep only the text of the error
        try:
            async with request.client() as client:
                route = Route(request, routing_key, properties)
                if not route.queues:  # then a publish also waits for bindings that were made elsewhere
                    await request.node.changes.read_barrier()
                    route = Route(request, routing_key, properties)
                published = await client.publish(exchange_name(request), routing_key, properties, payload)
                if not published.is_accepted:
                    raise errors.bad_request(_describe_rejection(request, route, published.full_queues))
        except AccessRefused:
            raise
        except SoftError as error:
            raise errors.bad_request(f"{error.reply_code} {error.reply_text}") from None
        except ValueError as error:
            raise errors.bad_request(str(error)) from None
        warn(request, warn_of_message(properties, [queue.settings for queue in route.queues]))
        answer: dict[str, Any] = {"routed": published.is_routed}
        if not route.is_random:
            answer["queues"] = [queue.name for queue in route.queues[:BINDINGS_MAX]]
            if len(route.queues) > BINDINGS_MAX:
                answer["queue_count"] = len(route.queues)
            if route.mqtt_nodes:
                answer["mqtt_nodes"] = route.mqtt_nodes
        return answer


def _describe_rejection(request: ApiRequest, route: Route, full_uids: Sequence[int]) -> str:
    """Which queues are full, and which have the message, as far as that is known."""
    full = list(filter(None, map(request.metadata.topology.queue_by_uid, full_uids)))
    if not full:
        return f"a queue is full or moving, and rejected the message; {OTHERS_UNKNOWN_TEXT}"
    cause = f"{_name_queues(full)} {'is' if len(full) == 1 else 'are'} full and rejected the message"
    rejecting = set(full_uids)
    takers = [f"the MQTT clients at {', '.join(route.mqtt_nodes)}"] if route.mqtt_nodes else []
    if others := [queue for queue in route.queues if queue.uid not in rejecting]:
        takers.insert(0, _name_queues(others))
    if route.is_random:
        return f"{cause}; {OTHERS_UNKNOWN_TEXT}"
    if not takers:
        return f"{cause}; no queue has it"
    return f"{cause}; it has reached {' and '.join(takers)}, where a retry would double it"


def _name_queues(queues: Sequence[QueueRecord]) -> str:
    names = ", ".join([repr(queue.name) for queue in queues[:NAMED_QUEUES_MAX]])
    more = f" and {len(queues) - NAMED_QUEUES_MAX:,} more" if len(queues) > NAMED_QUEUES_MAX else ""
    return f"{'queue' if len(queues) == 1 else 'queues'} {names}{more}"


def refuse_get_of_stream(request: ApiRequest) -> None:
    """Raises 400 for a stream, and 404 if there is no such queue."""
    refuse_stream(find_queue(request), "it does not support basic.get, so browse its messages")


async def _peek(request: ApiRequest, count: int) -> list[FetchedMessage]:
    """Even a requeue that counts as no failure would start a retry delay, and use up a rate limit or a key's turn."""
    record = await authorized_queue(request)
    counts = (await read_queues(request.node.stats, [record])).counts(record)
    ready = 0 if counts is None else counts[0]
    messages: list[FetchedMessage] = []
    left_bytes, cursor = GET_BYTES_MAX, None
    while len(messages) < count:
        params = SearchParams.parse({"state": "ready", "from": cursor})
        search, bound = await search_in(
            request, record, params, count=count - len(messages), body_bytes_max=sys.maxsize
        )
        async with aclosing(search.results()) as matches:
            async for each in matches:
                remaining = max(ready - len(messages) - 1, 0)
                messages.append(FetchedMessage(each.record, each.run.returns > 0, remaining, NOT_DELIVERED))
                left_bytes -= len(each.record.header) + len(each.record.body)
                if len(messages) == count or left_bytes <= 0:
                    return messages
        if (cursor := (await continuation(request, record, search, bound))["next"]) is None:
            break
    return messages


def show_fetched(
    delivery: FetchedMessage, encoding: str = "auto", truncate: int | None = None
) -> dict[str, Any]:
    record = delivery.record
    payload = record.body[:truncate]
    return {
        "payload_bytes": len(record.body),
        "redelivered": delivery.is_redelivered,
        "exchange": record.exchange,
        "routing_key": shown_text(record.routing_key),
        "message_count": delivery.remaining,
        "properties": shown_properties(record.properties),
        **(show_payload(payload, is_whole=True) if encoding == "auto" else show_base64(payload)),
    }


def read_payload(payload: str, encoding: str) -> bytes:
    if encoding == "string":
        return payload.encode(errors="surrogatepass")
    try:
        return b64decode(payload, validate=True)
    except ValueError:  # also for non-ASCII characters
        raise errors.bad_request("payload is not in base64") from None

"""`.../get` and `.../publish`: single messages over HTTP, for people who want to look or to try something out."""

from base64 import b64decode, b64encode
from typing import Any, Literal

from node.errors import AccessRefused, SoftError
from node.management.api import errors
from node.management.api.internal_client import Received
from node.management.api.parsing.models import Count, Model, Properties, takes
from node.management.api.request import ApiRequest
from node.management.api.resource import LargeRows, Resource
from node.management.api.resources.messages.browse import shown_properties
from node.management.api.resources.topology.exchanges import exchange_name
from node.management.api.resources.topology.queues import find_queue
from node.management.api.resources.topology.route_trace import BINDINGS_MAX, trace_route
from node.management.api.responses.json_writer import taken
from node.message.properties import decode_header
from node.protocols.amqp091.wire.methods import (
    BasicAck,
    BasicGet,
    BasicNack,
    BasicPublish,
    BasicReturn,
    ConfirmSelect,
)

GET_BYTES_MAX = 16 << 20
"""After so many bytes no further message is taken: they all wait in memory until the answer has gone."""


class GetBody(Model):
    count: Count
    ackmode: Literal["ack_requeue_true", "ack_requeue_false", "reject_requeue_true", "reject_requeue_false"]
    encoding: Literal["auto", "base64"]
    truncate: Count | None = None


class PublishBody(Model):
    properties: Properties
    routing_key: str
    payload: str
    payload_encoding: Literal["string", "base64"]


class QueueGet(Resource, path="queues/{vhost}/{queue}/get", is_long=True):
    """Messages from the head of a queue."""

    @takes(GetBody)
    async def post(self, call: ApiRequest) -> LargeRows:
        """Take messages, and give them back to the queue unless `ackmode` says otherwise."""
        body = call.body(GetBody)
        find_queue(call)
        got: list[Received] = []
        size_bytes = 0
        async with call.amqp(call.vhost) as client:
            while len(got) < body.count and size_bytes < GET_BYTES_MAX:
                told = await client.request(BasicGet(queue=call["queue"]))
                if not told.header:
                    break
                got.append(told)
                size_bytes += len(told.header) + len(told.body)
            if got:
                last = got[-1].method.delivery_tag
                is_kept = body.ackmode.endswith("true")
                is_acked = body.ackmode == "ack_requeue_false"
                client.send(BasicAck(last, True) if is_acked else BasicNack(last, True, is_kept))
        return LargeRows(_show(told, body.encoding, body.truncate) for told in taken(got))


class ExchangePublish(Resource, path="exchanges/{vhost}/{exchange}/publish"):
    """An exchange as a way to queues."""

    @takes(PublishBody)
    async def post(self, call: ApiRequest) -> dict[str, Any]:
        """Publish a message, and say which queues it has reached. Those that were chosen by chance are not named."""
        body = call.body(PublishBody)
        routing_key, properties = body.routing_key, body.properties
        payload = _read_payload(body.payload, body.payload_encoding)
        publish = BasicPublish(exchange=exchange_name(call), routing_key=routing_key, mandatory=True)
        try:
            async with call.amqp(call.vhost) as client:
                await client.request(ConfirmSelect())
                # Nothing can change between these two lines.
                way, is_by_chance = trace_route(call, routing_key, properties)
                client.publish(publish, properties, payload)
                told = await client.receive()
                is_routed = not isinstance(told.method, BasicReturn)
                if not is_routed:
                    told = await client.receive()
                if isinstance(told.method, BasicNack):
                    raise errors.bad_request("a queue is full and refuses the message")
        except AccessRefused:
            raise
        except SoftError as error:
            raise errors.bad_request(f"{error.reply_code} {error.reply_text}") from None
        except ValueError as error:
            raise errors.bad_request(str(error)) from None
        if way is None or is_by_chance:
            return {"routed": is_routed}
        return {"routed": is_routed, "queues": [queue.name for queue in way.queues[:BINDINGS_MAX]]}


def _show(told: Received, encoding: str, truncate: int | None) -> dict[str, Any]:
    payload = told.body[:truncate]
    text = _as_text(payload) if encoding == "auto" else None
    return {
        "payload_bytes": len(told.body),
        "redelivered": told.method.redelivered,
        "exchange": told.method.exchange,
        "routing_key": told.method.routing_key,
        "message_count": told.method.message_count,
        "properties": shown_properties(decode_header(told.header)[1]),
        "payload": b64encode(payload).decode() if text is None else text,
        "payload_encoding": "base64" if text is None else "string",
    }


def _as_text(payload: bytes) -> str | None:
    try:
        return payload.decode()
    except UnicodeDecodeError:
        return None


def _read_payload(payload: str, encoding: str) -> bytes:
    if encoding == "string":
        return payload.encode(errors="surrogatepass")
    try:
        return b64decode(payload, validate=True)
    except ValueError:  # also letters that are not in ASCII
        raise errors.bad_request("payload is not in base64") from None

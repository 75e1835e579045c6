"""`.../deliveries`: messages that leave their queue only when the caller has stored them.

The node holds them, as for any consumer, while the response is open. So they go back at once if the caller dies.
"""

import asyncio
from collections.abc import AsyncGenerator
from typing import Final

from pydantic import Field

from node.management.api import errors
from node.management.api.parsing.models import Count, ExactModel, is_number, takes
from node.management.api.queue_client import FetchedMessage, QueueClient
from node.management.api.request import CLIENT_TIMEOUT_S, ApiRequest
from node.management.api.resource import LARGE_MESSAGE_BYTES, Resource
from node.management.api.resources.messages.get_publish import refuse_get_of_stream, show_fetched
from node.management.api.responses.byte_stream import ByteStream
from node.management.api.responses.json_writer import dump, stream_json
from node.management.held_deliveries import AckDelivery
from node.message.channel_events import Disposition
from node.system.cooperative import drain

COUNT_MAX: Final = 1000
BYTES_MAX: Final = 1 << 20
"""No further message joins a delivery beyond this."""
HEARTBEAT_S: Final = 0.25
"""Only a write shows that the caller has gone."""
STALLED_S_MAX: Final = 60.0


class DeliveryBody(ExactModel):
    count: Count = Field(description=f"How many messages at most, up to {COUNT_MAX}.")


class AckBody(ExactModel):
    count: Count = Field(description="How many of its messages to remove, from the first one on.")
    more: Count = Field(0, description="How many messages a further delivery in the same response may have.")


class QueueDeliveries(Resource, path="queues/{vhost}/{queue}/deliveries"):
    """Messages from the head of a queue, which stay in it until they are acknowledged."""

    message_bytes = LARGE_MESSAGE_BYTES

    @takes(DeliveryBody)
    async def post(self, request: ApiRequest) -> ByteStream:
        """Take up to `count`. The first line of the response is JSON with `messages`, and an `id` if there are any.

        Blank lines follow until the acknowledgement, and then a line with the number of messages that were `acked`.
        The others go back to the queue as if they had never been delivered, also if the caller closes the response.
        """
        count = min(request.body(DeliveryBody).count, COUNT_MAX)
        refuse_get_of_stream(request)
        chunks = _deliver(request, count)
        return ByteStream(await anext(chunks), chunks, STALLED_S_MAX)


class DeliveryAck(Resource, path="queues/{vhost}/{queue}/deliveries/{id}"):
    """A delivery whose response is still open, on any node."""

    @takes(AckBody)
    async def post(self, request: ApiRequest) -> None:
        """Acknowledge its first `count` messages, which ends it.

        With `more`, the line of a further delivery may come in place of the last one. It confirms the ack too.
        """
        body = request.body(AckBody)
        node, _, token = request["id"].partition("-")
        if not is_number(node) or int(node) not in request.view.names:
            raise errors.not_found()
        ack = AckDelivery(request.caller.name, token, body.count, body.more)
        if not await request.node.queries.ask(int(node), ack):
            raise errors.not_found()


async def _deliver(request: ApiRequest, count: int) -> AsyncGenerator[bytes]:
    """A queue that gives few messages at a time would otherwise cost a login and a logout for each few."""
    async with request.lasting_client() as client:
        messages = await _fetch(client, request, count)
        if not messages:
            yield dump({"messages": []}) + b"\n"
            return
        acked = 0
        try:
            while messages:
                held = [message.delivery for message in messages]
                # Nothing is read ahead then, so the next get follows the ack through the log, and confirms it.
                has_run_dry = len(held) < count and sum([each.size_bytes for each in messages]) < BYTES_MAX
                with request.node.held_deliveries.hold(request.caller.name) as (token, ack):
                    try:
                        yield b'{"id":"%d-%s","messages":' % (request.view.node_id, token.encode())
                        async for chunk in stream_json(map(show_fetched, drain(messages))):
                            yield chunk
                        yield b"}\n"
                        while not (await asyncio.wait([ack], timeout=HEARTBEAT_S))[0]:
                            yield b"\n"
                    finally:
                        acked = min(ack.result().count, len(held)) if ack.done() else 0
                        client.settle(held[:acked], Disposition.ACK)
                        client.settle(held[acked:], Disposition.UNSENT)
                count = min(ack.result().more, COUNT_MAX) if has_run_dry else 0
                messages = await _fetch(client, request, count)
        finally:
            async with asyncio.timeout(CLIENT_TIMEOUT_S):
                await client.log_out()
        yield dump({"acked": acked}) + b"\n"


async def _fetch(client: QueueClient, request: ApiRequest, count: int) -> list[FetchedMessage]:
    async with asyncio.timeout(CLIENT_TIMEOUT_S):
        return await client.get_many(request["queue"], count, BYTES_MAX)

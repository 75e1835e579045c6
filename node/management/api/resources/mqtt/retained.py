"""`/api/mqtt/retained` and `/api/mqtt/topics`: the retained messages of a vhost, by filter and as a tree."""

import sys
from base64 import b64encode
from contextlib import aclosing
from functools import partial
from typing import Any, Final

from pydantic import Field

from node.broker.metadata.audit.commands import Detail
from node.broker.queues.mqtt import commands as mqtt_commands
from node.broker.queues.mqtt.pages import decode_retained_page, decode_topics
from node.broker.topics.names import SHARE_PREFIX, has_wildcards, is_valid_filter
from node.errors import AccessRefused
from node.management.api import errors
from node.management.api.parsing.models import Model, Size, takes
from node.management.api.request import ApiRequest
from node.management.api.resource import LARGE_MESSAGE_BYTES, Resource
from node.management.api.resources.messages.payloads import show_payload
from node.management.api.resources.mqtt.paging import PageParams, Rows, check_text, page_of, read_page
from node.message import codec
from node.protocols.mqtt.message import Header
from node.protocols.mqtt.records import EXCHANGE, unpack_stored
from node.protocols.mqtt.session.retained import store_command
from node.protocols.mqtt.wire import properties
from node.session.access.access_control import topic_permissions
from node.session.clients.client import Row
from node.system.cooperative import yield_if_due

TRUNCATE_BYTES_DEFAULT: Final = 4096
LEVELS_PER_READ_MAX: Final = 500
"""That one command reads."""


class RetainedParams(PageParams):
    filter: str = Field(
        "#", description="A topic filter. As in MQTT, `#` leaves out topics that begin with `$`."
    )
    truncate: Size = Field(TRUNCATE_BYTES_DEFAULT, description="Bytes of each payload to return.")


class OneParams(Model):
    truncate: Size | None = Field(None, description="Bytes of the payload to return; by default all.")


class TreeParams(PageParams):
    prefix: str = Field("", description="The levels above, each with its slash, such as `home/kitchen/`.")


class RetainedMessages(Resource, path="mqtt/retained/{vhost}"):
    """The retained MQTT messages of a virtual host."""

    @takes(query=RetainedParams)
    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """List those that match `filter` and that the caller may read. Returns `items`, and the cursor `next`."""
        topics = await topic_access_of(request, "read")
        params = request.params(RetainedParams)
        if not is_valid_filter(check_text("filter", params.filter)) or params.filter.startswith(SHARE_PREFIX):
            raise errors.bad_request("filter must be a topic filter, such as home/+/temperature or home/#")
        if topics.is_by_filter and (error := await topics.error_for(params.filter)):
            raise error
        return await page_of(_messages(topics, params.filter, params.cursor, params.truncate), params)


class RetainedMessage(Resource, path="mqtt/retained/{vhost}/{topic}", is_long=True):
    """The retained MQTT message of one topic."""

    message_bytes = LARGE_MESSAGE_BYTES

    @takes(query=OneParams)
    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Get its payload and properties."""
        topics = await topic_access_of(request, "read")
        truncate = request.params(OneParams).truncate
        return await _find(topics, sys.maxsize if truncate is None else truncate)

    async def delete(self, request: ApiRequest) -> None:
        """Delete it, with the permission to publish to the topic. Subscribers are sent nothing."""
        topics = await topic_access_of(request, "write")
        await _find(topics, 0)
        vhost, topic, service = topics.vhost, request["topic"], request.node.actions.mqtt_service()
        await request.node.changes.submit(
            request.caller,
            f"delete the retained message of topic {topic!r} in vhost {vhost!r}",
            topics.shard,
            lambda request_id: store_command(service, request_id, vhost, [(Header(topic), b"")]),
            subject=Detail("retained_message", "deleted", vhost, topic),
        )


class RetainedTopics(Resource, path="mqtt/topics/{vhost}"):
    """The tree of the MQTT topics that have retained messages."""

    @takes(query=TreeParams)
    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """List the levels right below `prefix` that the caller may read. Returns `items`, and the cursor `next`."""
        topics = await topic_access_of(request, "read")
        params = request.params(TreeParams)
        if check_text("prefix", params.prefix) and not params.prefix.endswith("/"):
            raise errors.bad_request("prefix must be empty or end with a slash")
        return await page_of(_child_level_rows(topics, params.prefix, params.cursor), params)


async def topic_access_of(request: ApiRequest, action: str) -> TopicAccess:
    """Raises 401 or 404."""
    await request.require_access(action, "exchange", EXCHANGE)
    return TopicAccess(request, action)


class TopicAccess:
    """The topics of the path's vhost, for a caller who may `read` or `write` at `amq.topic`.

    Attributes:
        shard: has their retained messages; 0: the cluster has never had an MQTT client.
    """

    def __init__(self, request: ApiRequest, action: str) -> None:
        self.request, self.vhost = request, request.vhost
        self.uid = request.metadata.vhosts.uid_of(self.vhost)
        self.shard = request.view.mqtt.shard_of(self.vhost) if request.metadata.subscribers.shard_count else 0
        self._permissions = topic_permissions(request.view, request.identity, self.vhost, action, None)
        self.is_by_filter = self._permissions is not None and self._permissions.is_by_filter

    def is_visible(self, topic: str) -> bool:
        """Whether the caller sees a message. If it `is_by_filter`, the filter must have passed `error_for`."""
        return self._permissions is None or self.is_by_filter or self._permissions.allows_filter_text(topic)

    async def error_for(self, topic_filter: str) -> AccessRefused | None:
        """By the topic permissions."""
        permissions = self._permissions
        if permissions is None or await self.request.decided(
            partial(permissions.allows_filter_text, topic_filter)
        ):
            return None
        return permissions.refusal(topic_filter)


async def _find(topics: TopicAccess, truncate: int) -> Row:
    """The message of the path. Raises 400, 401 or 404."""
    topic = check_text("topic", topics.request["topic"])
    if not topic or has_wildcards(topic):
        raise errors.bad_request("the topic must not be empty, nor have the wildcards + and #")
    if error := await topics.error_for(topic):
        raise error
    async with aclosing(_messages(topics, topic, "", truncate)) as rows:
        async for _, row in rows:
            return row
    raise errors.not_found()


async def _messages(topics: TopicAccess, topic_filter: str, after: str, truncate: int) -> Rows:
    position: mqtt_commands.RetainedCursor | None = (0, after)
    while topics.shard and position is not None:
        command = partial(
            mqtt_commands.read_retained, vhost=topics.uid, filters=[topic_filter], position=position
        )
        page = await read_page(topics.request, topics.shard, command)
        matches, position = decode_retained_page(page)
        for _, count, records in matches:
            offset = 0
            for _ in range(count):
                [(header, [payload])] = unpack_stored(records, offset, 1)
                offset = codec.skip(records, offset, 1)
                if topics.is_visible(header.topic):
                    yield header.topic, _show(header, payload, truncate)
                await yield_if_due()


def _show(header: Header, payload: bytes, truncate: int) -> Row:
    return {
        "topic": header.topic,
        "qos": header.qos,
        "expires_at_ms": header.published_ms + header.expiry_s * 1000 if header.expiry_s >= 0 else None,
        "properties": show_properties(header),
        "payload_bytes": len(payload),
        **show_payload(payload[:truncate], is_whole=truncate >= len(payload)),
    }


def show_properties(header: Header) -> Row:
    values, user_properties, _ = properties.decode_properties(header.properties, properties.FORWARDED, "it")
    correlation = values.get(properties.CORRELATION_DATA)
    shown = {
        "payload_format_indicator": values.get(properties.PAYLOAD_FORMAT),
        "content_type": values.get(properties.CONTENT_TYPE),
        "response_topic": values.get(properties.RESPONSE_TOPIC),
        "correlation_data": correlation and b64encode(correlation).decode(),
        "user_properties": [list(pair) for pair in user_properties],
    }
    return {name: value for name, value in shown.items() if value}


async def _child_level_rows(topics: TopicAccess, prefix: str, after: str) -> Rows:
    """Of each level, only what the caller may read: its own topic, or all below it."""
    above = prefix[:-1] if prefix else None
    while topics.shard:
        command = partial(
            mqtt_commands.list_topics, vhost=topics.uid, prefix=above, after=after, count=LEVELS_PER_READ_MAX
        )
        levels = decode_topics(await read_page(topics.request, topics.shard, command))
        for level in levels:
            topic = prefix + level.level
            is_retained = level.record_bytes > 0 and not await topics.error_for(topic)
            below = (
                level.topics_below if level.topics_below and not await topics.error_for(f"{topic}/#") else 0
            )
            if is_retained or below:
                yield (
                    level.level,
                    {"level": level.level, "topic": topic, "retained": is_retained, "topics_below": below},
                )
            await yield_if_due()
        if not (after := levels[-1].level if levels else ""):
            return

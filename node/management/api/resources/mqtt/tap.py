"""`/api/mqtt/tap`: a live view of the messages whose topics match a filter."""

from functools import partial
from typing import Any, Final

from pydantic import Field

from node.broker.topics.names import SHARE_PREFIX, is_valid_filter
from node.broker.topics.subscriptions import session_queue_name
from node.management.api import errors
from node.management.api.parsing.models import takes
from node.management.api.request import ApiRequest
from node.management.api.resource import Resource
from node.management.api.resources.messages.tap import TapBody, read_tap, require_consumer_rights, show_copy
from node.management.api.resources.mqtt.paging import check_text
from node.management.api.resources.mqtt.retained import TopicAccess, show_properties, topic_access_of
from node.message.records import stored_form
from node.protocols.mqtt.records import EXCHANGE, unpack_records
from node.session.clients.client import Row
from node.session.monitoring.taps import Copy

FILTER_SIZE_MAX: Final = 1024
"""Publishers pay for matching it."""
SUBSCRIPTION_QUEUE: Final = session_queue_name("live-view")


class TopicTapBody(TapBody):
    filter: str = Field("#", description="A topic filter.")


class MqttTap(Resource, path="mqtt/tap/{vhost}", serves_retired=True):
    """A live view of MQTT topics. It is no subscription: publishers and subscribers notice nothing."""

    @takes(TopicTapBody)
    async def post(self, request: ApiRequest) -> dict[str, Any]:
        """Get copies of the messages that were published since the last call with this `id`, as for an exchange."""
        topics, body = await topic_access_of(request, "read"), request.body(TopicTapBody)
        wanted = check_text("filter", body.filter)
        if len(wanted) > FILTER_SIZE_MAX or not is_valid_filter(wanted) or wanted.startswith(SHARE_PREFIX):
            raise errors.bad_request(
                f"filter must be a topic filter of at most {FILTER_SIZE_MAX} characters, such as home/+/lamp or home/#"
            )
        if error := await topics.error_for(wanted):
            raise error
        await require_consumer_rights(request, SUBSCRIPTION_QUEUE)
        query = body.query(request.caller.name, topics.vhost, EXCHANGE, wanted, is_topic=True)
        return await read_tap(request, query, partial(_show, topics))


def _show(topics: TopicAccess, copy: Copy) -> Row | None:
    [(header, _)] = unpack_records(stored_form(copy.record), 0, 1)
    if not topics.is_visible(header.topic):
        return None
    details = {"qos": header.qos, "retain": header.retain, "properties": show_properties(header)}
    return {"topic": header.topic, **details, **show_copy(copy)}

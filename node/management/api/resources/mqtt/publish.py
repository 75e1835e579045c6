"""`/api/mqtt/publish`: publish to a topic as an MQTT client does."""

from typing import Any, Final, Literal

from pydantic import Field

from node.broker.version import Behaviour
from node.management.api import errors
from node.management.api.parsing.models import Count, Flag, Model, takes
from node.management.api.request import ApiRequest
from node.management.api.resource import Resource
from node.management.api.resources.messages.get_publish import read_payload
from node.management.api.resources.mqtt.internal_client import connected
from node.management.api.resources.mqtt.paging import check_text
from node.protocols.mqtt.message import Header
from node.protocols.mqtt.wire.fields import STRING_BYTES_MAX, check_topic, decode_name
from node.protocols.mqtt.wire.reasons import PacketError

QOS_MAX: Final = 2
EXPIRY_S_MAX: Final = 0xFFFFFFFF


class MqttPublishBody(Model):
    topic: str
    payload: str
    payload_encoding: Literal["string", "base64"] = "string"
    qos: Count = Field(1, description="0, 1 or 2.")
    retain: Flag = False
    message_expiry_s: Count | None = None


class MqttPublish(Resource, path="mqtt/publish/{vhost}"):
    """Publishing to an MQTT topic."""

    @takes(MqttPublishBody)
    async def post(self, request: ApiRequest) -> dict[str, Any]:
        """Publish one message. `routed` says whether a subscriber or a queue has matched; it is null at QoS 0."""
        vhost, body = request.vhost, request.body(MqttPublishBody)
        header, payload = _header(body), read_payload(body.payload, body.payload_encoding)
        await request.require(Behaviour.RELEASE_0_4)
        async with connected(request, vhost) as client:
            return {"routed": await client.publish(header, payload)}


def _header(body: MqttPublishBody) -> Header:
    """Raises 400."""
    encoded = check_text("topic", body.topic).encode()
    if len(encoded) > STRING_BYTES_MAX:
        raise errors.bad_request(f"the topic has more than {STRING_BYTES_MAX} bytes")
    try:
        check_topic(decode_name(encoded, "the topic"), "the topic")
    except PacketError as error:
        raise errors.bad_request(error.text) from None
    if body.qos > QOS_MAX:
        raise errors.bad_request("qos must be 0, 1 or 2")
    expiry_s = -1 if body.message_expiry_s is None else body.message_expiry_s
    if expiry_s > EXPIRY_S_MAX:
        raise errors.bad_request(f"message_expiry_s must be at most {EXPIRY_S_MAX}")
    return Header(body.topic, body.qos, body.retain, expiry_s=expiry_s)

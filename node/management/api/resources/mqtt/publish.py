"""`/api/mqtt/publish`: publish to a topic as an MQTT client does. The node needs no port for MQTT."""

from functools import partial
from typing import Any, Final, Literal
from urllib.parse import quote

from pydantic import Field

from node.errors import AccessRefused, AmqpError, ConnectionForced, PreconditionFailed, ResourceError
from node.management.api import errors
from node.management.api.internal_client import InProcessConnection, InternalClient
from node.management.api.parsing.models import Count, Flag, Model, Seconds, takes
from node.management.api.request import CLIENT_TIMEOUT_S, ApiRequest, logged_in
from node.management.api.resource import Resource
from node.management.api.resources.messages.get_publish import read_payload
from node.management.api.resources.mqtt.paging import check_text
from node.protocols.mqtt.connection.connection import Connection
from node.protocols.mqtt.connection.events import Connect, Publish, Unsubscribe
from node.protocols.mqtt.message import Header
from node.protocols.mqtt.session.refusal import Refusal
from node.protocols.mqtt.session.session import MqttSession
from node.protocols.mqtt.wire.fields import STRING_BYTES_MAX, check_topic, decode_name, encode_varint
from node.protocols.mqtt.wire.reasons import PacketError, Reason

QOS_MAX: Final = 2
EXPIRY_S_MAX: Final = 0xFFFFFFFF
_ERRORS: Final[dict[int, type[AmqpError]]] = {
    Reason.BAD_USER_NAME_OR_PASSWORD: AccessRefused,
    Reason.NOT_AUTHORIZED: AccessRefused,
    Reason.SERVER_BUSY: ResourceError,
    Reason.SERVER_UNAVAILABLE: ConnectionForced,
    Reason.SERVER_SHUTTING_DOWN: ConnectionForced,
    Reason.ADMINISTRATIVE_ACTION: ConnectionForced,
}
_REFUSAL_TEXTS: Final[dict[int, str]] = {
    Reason.IMPLEMENTATION_SPECIFIC_ERROR: "a queue is full and rejected the message, or a node is out of reach",
    Reason.QUOTA_EXCEEDED: "the virtual host has as many retained messages as it may: delete some",
}
"""Of the refusals that come without a text."""


class MqttPublishBody(Model):
    topic: str
    payload: str
    payload_encoding: Literal["string", "base64"] = "string"
    qos: Count = Field(1, description="0, 1 or 2.")
    retain: Flag = False
    message_expiry_s: Seconds | None = None


class MqttPublish(Resource, path="mqtt/publish/{vhost}"):
    """Publishing to an MQTT topic."""

    @takes(MqttPublishBody)
    async def post(self, request: ApiRequest) -> dict[str, Any]:
        """Publish one message. `routed` says whether a subscriber or a queue has matched; it is null at QoS 0."""
        vhost, body = request.vhost, request.body(MqttPublishBody)
        header, payload = _header(body), read_payload(body.payload, body.payload_encoding)
        service = request.node.actions.mqtt_service()
        core = _Connection(service.options, request.view.now_ms())
        peer = request.node.accept(partial(_Session, service=service, core=core))
        client = InternalClient(peer, request.host, core)
        async with logged_in(client, _connect(request, vhost), CLIENT_TIMEOUT_S):
            _check_size(header, payload, service.options.packet_bytes_max)
            if header.expiry_s >= 0:
                header = header._replace(published_ms=request.view.cluster_ms())
            if header.qos:
                reason = await client.ask(Publish(header, [payload], [1]))
                return {"routed": reason != Reason.NO_MATCHING_SUBSCRIBERS}
            # Requests are served in order, so the second is answered after the message is routed or refused.
            await client.ask(Publish(header, [payload], []), Unsubscribe(1, ["#"]))
            return {"routed": None}


class _Session(MqttSession):
    def refusal_for(self, error: AmqpError) -> Refusal:
        """A shortage is no fault of the request, but MQTT's own code for it is also that of a full queue."""
        if isinstance(error, ResourceError):
            return Refusal(Reason.SERVER_BUSY, error.text)
        return super().refusal_for(error)


class _Connection(InProcessConnection, Connection):
    """It stands for a client of MQTT 5, which is told why a request is refused."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.version = 5

    def send_acks(self, _kind: object, _packet_ids: object, reason: int = Reason.SUCCESS) -> None:
        self.answer(reason if reason < Reason.UNSPECIFIED_ERROR else _error(reason, ""))

    def send_unsuback(self, _packet_id: int, _reasons: object) -> None:
        self.answer(None)

    def _error_for_caller(self, error: AmqpError) -> AmqpError:
        assert isinstance(error, PacketError), error
        return _error(error.reason, error.text)


def _error(reason: int, text: str) -> AmqpError:
    return _ERRORS.get(reason, PreconditionFailed)(text or _REFUSAL_TEXTS.get(reason, Reason(reason).name))


def _connect(request: ApiRequest, vhost: str) -> Connect:
    """The node assigns the client id. It expects vhost and user name percent-encoded from an internal client."""
    name = ":".join(quote(each, safe="", errors="surrogateescape") for each in (vhost, request.caller.name))
    return Connect("", True, 0, name, request.password.encode(errors="surrogateescape"), None)


def _check_size(header: Header, payload: bytes, bytes_max: int) -> None:
    """The bound is that of a PUBLISH, which also has the topic's length, the packet id and the properties."""
    length = len(header.topic.encode()) + len(payload) + 3 + 2 * (header.qos > 0) + 5 * (header.expiry_s >= 0)
    if (size_bytes := 1 + len(encode_varint(length)) + length) > bytes_max:
        raise errors.bad_request(f"PUBLISH has {size_bytes} bytes; the limit is {bytes_max}")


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

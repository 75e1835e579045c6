"""An in-process client of MQTT 5, through which the HTTP API publishes. It logs in like any other client."""

import asyncio
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from functools import partial
from typing import Any, Final
from urllib.parse import quote

from node.errors import AccessRefused, AmqpError, ConnectionForced, PreconditionFailed
from node.management.api.request import ApiRequest, in_time
from node.net.internal_transport import InternalTransport
from node.protocols.mqtt.message import Header
from node.protocols.mqtt.session.service import MqttService
from node.protocols.mqtt.session.session import MqttSession
from node.protocols.mqtt.wire import properties
from node.protocols.mqtt.wire.fields import Reader, encode_binary, encode_varint, read_varint
from node.protocols.mqtt.wire.packets import FIRST_BYTES, PacketType
from node.protocols.mqtt.wire.reasons import Reason
from node.session.interfaces import HTTP_API

_CONNECT: Final = b"\x00\x04MQTT\x05\xc2\x00\x00" + bytes((2, properties.REQUEST_PROBLEM_INFORMATION, 1))
"""A user name, a password and a clean session; no keep alive; reason strings are wanted."""
_PACKET_ID: Final = b"\x00\x01"
_REASON_OFFSETS: Final[dict[int, int]] = {PacketType.DISCONNECT: 0, PacketType.CONNACK: 1}
_ERRORS: Final[dict[int, type[AmqpError]]] = {
    Reason.BAD_USER_NAME_OR_PASSWORD: AccessRefused,
    Reason.NOT_AUTHORIZED: AccessRefused,
    Reason.SERVER_UNAVAILABLE: ConnectionForced,
    Reason.SERVER_SHUTTING_DOWN: ConnectionForced,
    Reason.ADMINISTRATIVE_ACTION: ConnectionForced,
}
_TEXTS: Final[dict[int, str]] = {
    Reason.IMPLEMENTATION_SPECIFIC_ERROR: "a queue is full and rejected the message, or a node is out of reach",
    Reason.QUOTA_EXCEEDED: "the virtual host has as many retained messages as it may: delete some",
}
"""Of the refusals that come without a reason string."""


class InternalMqttClient(InternalTransport):
    """Its methods raise AmqpError for what the node refuses."""

    def __init__(self, peer: asyncio.Protocol, host: str) -> None:
        self._inbox: asyncio.Queue[tuple[int, bytes] | None] = asyncio.Queue()
        self._buffer = b""
        super().__init__(peer, host, HTTP_API)

    async def open(self, user: str, password: str, vhost: str) -> None:
        """The node assigns the client id. It expects vhost and user name percent-encoded from this client."""
        name = ":".join(quote(each, safe="", errors="surrogateescape") for each in (vhost, user))
        fields = (b"", name.encode(), password.encode(errors="surrogateescape"))
        self._send_packet(FIRST_BYTES[PacketType.CONNECT], _CONNECT, *map(encode_binary, fields))
        await self._receive()

    async def publish(self, header: Header, payload: bytes) -> bool | None:
        """Returns whether a subscriber or a queue has matched. None at QoS 0, which does not tell."""
        encoded = header.properties
        if header.expiry_s >= 0:
            encoded += properties.MESSAGE_EXPIRY.to_bytes() + header.expiry_s.to_bytes(4)
        self._send_packet(
            FIRST_BYTES[PacketType.PUBLISH] | header.qos << 1 | header.retain,
            encode_binary(header.topic.encode()),
            _PACKET_ID if header.qos else b"",
            encode_varint(len(encoded)) + encoded,
            payload,
        )
        if header.qos:
            return await self._receive() != Reason.NO_MATCHING_SUBSCRIBERS
        # Requests are served in order, so this one is answered after the message is routed or refused.
        self._send_packet(FIRST_BYTES[PacketType.UNSUBSCRIBE], _PACKET_ID, b"\0", encode_binary(b"#"))
        await self._receive()
        return None

    def _send_packet(self, first: int, *fields: bytes) -> None:
        self._send(first.to_bytes(), encode_varint(sum(map(len, fields))), *fields)

    async def _receive(self) -> int:
        """The reason code of the next packet, if that is no refusal."""
        packet = await self._inbox.get()
        if packet is None:
            raise ConnectionForced("the node has ended the connection")
        kind, body = packet
        reader = Reader(body, _REASON_OFFSETS.get(kind, len(_PACKET_ID)), len(body))
        reason = reader.byte("the reason") if reader.has_more and kind != PacketType.UNSUBACK else 0
        if reason < Reason.UNSPECIFIED_ERROR:
            return reason
        values = properties.read_properties(reader, properties.OF_ACK, "it").values if reader.has_more else {}
        text = values.get(properties.REASON_STRING) or _TEXTS.get(reason, Reason(reason).name)
        raise _ERRORS.get(reason, PreconditionFailed)(text)

    # The transport that the node uses

    def writelines(self, list_of_data: Iterable[Any]) -> None:
        self._buffer += b"".join(list_of_data)
        while True:
            size_bytes, start = read_varint(self._buffer, 1, len(self._buffer))
            if size_bytes < 0 or start + size_bytes > len(self._buffer):
                return
            self._inbox.put_nowait((self._buffer[0] >> 4, self._buffer[start : start + size_bytes]))
            self._buffer = self._buffer[start + size_bytes :]

    def _on_abort(self) -> None:
        self._inbox.put_nowait(None)


@asynccontextmanager
async def connected(request: ApiRequest, vhost: str) -> AsyncIterator[InternalMqttClient]:
    """Like `ApiRequest.amqp`, for MQTT. It needs no listener."""
    client = InternalMqttClient(
        request.node.accept(partial(MqttSession, service=request.node.core.service(MqttService))),
        request.host,
    )
    async with in_time(client):
        await client.open(request.caller.name, request.password, vhost)
        yield client

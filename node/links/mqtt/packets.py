"""The packets that only a client sends, and those that only a client reads."""

import struct
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from node.protocols.mqtt.wire import properties
from node.protocols.mqtt.wire.fields import Reader, encode_binary, encode_varint
from node.protocols.mqtt.wire.packets import FIRST_BYTES, OPEN_IDS_PROPERTY, PacketType, packet, with_length
from node.protocols.mqtt.wire.reasons import Reason

V3_1_1: Final = 4
V5: Final = 5
DISCONNECT: Final = b"\xe0\x00"

_BRIDGE_FLAG: Final = 0x80
_CLEAN, _PASSWORD, _USER = 0x02, 0x40, 0x80
_NO_LOCAL, _RETAIN_AS_PUBLISHED, _RETAINED_IF_NEW = 0x04, 0x08, 0x10
_RETURN_CODES: Final = {
    0: Reason.SUCCESS,
    1: Reason.UNSUPPORTED_PROTOCOL_VERSION,
    2: Reason.CLIENT_IDENTIFIER_NOT_VALID,
    3: Reason.SERVER_UNAVAILABLE,
    4: Reason.BAD_USER_NAME_OR_PASSWORD,
    5: Reason.NOT_AUTHORIZED,
}
"""A broker that lacks version 5 answers with one of these, too."""
_REASON_TEXTS: Final = {each.value: each.name.lower().replace("_", " ") for each in Reason}


@dataclass(slots=True, frozen=True)
class Connect:
    """With an `expiry_s` of 0 the session is clean. `is_private`: in 3.1.1, it sets Mosquitto's flag for bridges."""

    client_id: str
    version: int
    expiry_s: int
    keep_alive_s: int
    receive_max: int
    is_private: bool = False
    user: str | None = None
    password: str | None = field(default=None, repr=False)

    def encode(self) -> bytes:
        level = self.version | _BRIDGE_FLAG * (self.is_private and self.version != V5)
        flags = _USER * (self.user is not None) | _PASSWORD * (self.password is not None)
        start = b"\0\4MQTT" + struct.pack(
            ">BBH", level, flags | _CLEAN * (not self.expiry_s), self.keep_alive_s
        )
        if self.version == V5:
            start += with_length(
                struct.pack(">BI", properties.SESSION_EXPIRY, self.expiry_s)
                + struct.pack(">BH", properties.RECEIVE_MAXIMUM, self.receive_max)
                + bytes((properties.REQUEST_PROBLEM_INFORMATION, 1))
            )
        texts = [each for each in (self.client_id, self.user, self.password) if each is not None]
        fields = [encode_binary(each.encode()) for each in texts]
        return packet(FIRST_BYTES[PacketType.CONNECT], b"".join([start, *fields]))


def subscribe(
    version: int,
    packet_id: int,
    topic_filter: str,
    qos: int,
    *,
    identifier: int,
    wants_retained: bool = False,
) -> bytes:
    """`wants_retained`: the retained messages come even if the session has the filter. In 3.1.1 they always do."""
    options = (
        _NO_LOCAL | _RETAIN_AS_PUBLISHED | _RETAINED_IF_NEW * (not wants_retained) if version == V5 else 0
    )
    encoded = bytes((properties.SUBSCRIPTION_ID,)) + encode_varint(identifier) if identifier else b""
    fields = _request(version, packet_id, topic_filter, encoded) + bytes((options | qos,))
    return packet(FIRST_BYTES[PacketType.SUBSCRIBE], fields)


def unsubscribe(version: int, packet_id: int, topic_filter: str) -> bytes:
    return packet(FIRST_BYTES[PacketType.UNSUBSCRIBE], _request(version, packet_id, topic_filter))


def _request(version: int, packet_id: int, topic_filter: str, encoded_properties: bytes = b"") -> bytes:
    return (
        packet_id.to_bytes(2)
        + with_length(encoded_properties) * (version == V5)
        + encode_binary(topic_filter.encode())
    )


class Answer(NamedTuple):
    """Any packet of a broker but PUBLISH. `values` are its properties. The last two are of a CONNACK."""

    kind: PacketType
    packet_id: int
    reason: int
    values: dict[int, Any]
    is_present: bool = False
    open_ids: int | None = None

    @property
    def is_refusal(self) -> bool:
        return self.reason >= Reason.UNSPECIFIED_ERROR

    @property
    def text(self) -> str:
        words = _REASON_TEXTS.get(self.reason, f"reason code 0x{self.reason:02X}")
        details = self.values.get(properties.REASON_STRING)
        return f"{words} ({details[:300]})" if details else words


def read_answer(kind: PacketType, reader: Reader, version: int, *, is_local: bool) -> Answer:
    """It takes any reason code and property: brokers use more of them than the specification allows."""
    if kind is PacketType.CONNACK:
        flags, code = reader.take(2, "CONNACK")
        reason = _RETURN_CODES.get(code, max(code, Reason.UNSPECIFIED_ERROR))
        announced, pairs, _ = _properties(reader, version)
        open_ids = int(dict(pairs).get(OPEN_IDS_PROPERTY, "0"), 16) if is_local and version == V5 else None
        return Answer(kind, 0, reason, announced, bool(flags & 1), open_ids)
    packet_id = reader.packet_id() if kind <= PacketType.UNSUBACK else 0
    values = _properties(reader, version).values if kind in (PacketType.SUBACK, PacketType.UNSUBACK) else {}
    reason = reader.byte("the reason code") if reader.has_more else 0
    return Answer(kind, packet_id, reason, values or _properties(reader, version).values)


def _properties(reader: Reader, version: int) -> properties.Properties:
    if version != V5 or not reader.has_more:
        return properties.NO_PROPERTIES
    return properties.read_properties(reader, properties.KNOWN, "an answer")

"""The types of packets (2.1.2), and the bytes of those that a server sends, except PUBLISH."""

import struct
from collections.abc import Sequence
from enum import IntEnum
from typing import Final

from node.limits import MQTT_RECEIVE_MAX, MQTT_TOPIC_ALIASES_MAX
from node.protocols.mqtt.wire import properties
from node.protocols.mqtt.wire.fields import VARINT_MAX, encode_binary, encode_varint
from node.protocols.mqtt.wire.reasons import CONNACK_REASONS, DISCONNECT_REASONS, Reason


class PacketType(IntEnum):
    RESERVED = 0
    CONNECT = 1
    CONNACK = 2
    PUBLISH = 3
    PUBACK = 4
    PUBREC = 5
    PUBREL = 6
    PUBCOMP = 7
    SUBSCRIBE = 8
    SUBACK = 9
    UNSUBSCRIBE = 10
    UNSUBACK = 11
    PINGREQ = 12
    PINGRESP = 13
    DISCONNECT = 14
    AUTH = 15


FIRST_BYTES: Final = tuple(kind << 4 | (2 if kind in (6, 8, 10) else 0) for kind in range(16))
"""By type: PUBREL, SUBSCRIBE and UNSUBSCRIBE have a flag set (2.1.3)."""
PACKET_BYTES_MAX: Final = 5 + VARINT_MAX
OPEN_IDS_PROPERTY: Final = "open-packet-ids"
"""A user property of the CONNACK for the cluster's own bridges: in hex, a bit for each id that waits for PUBREL."""
CONNACK_BYTES_MIN: Final = 16
"""Of one that accepts a client of version 5."""
PINGREQ: Final = b"\xc0\x00"
PINGRESP: Final = b"\xd0\x00"
REASON_STRING_SIZE_MAX: Final = 1000

_RETURN_CODES: Final = {
    Reason.UNSUPPORTED_PROTOCOL_VERSION: 1,
    Reason.CLIENT_IDENTIFIER_NOT_VALID: 2,
    Reason.BAD_USER_NAME_OR_PASSWORD: 4,
    Reason.NOT_AUTHORIZED: 5,
    Reason.BANNED: 5,
    Reason.BAD_AUTHENTICATION_METHOD: 5,
    Reason.TOPIC_NAME_INVALID: 5,
}
"""Of a CONNACK in 3.x. Any other reason is 3, server unavailable."""
_SHORT_ACK = struct.Struct(">BBH").pack
_ACK_WITH_REASON = struct.Struct(">BBHB").pack


def connack(
    version: int,
    *,
    is_present: bool,
    assigned_id: str,
    session_expiry_s: int | None,
    packet_bytes_max: int,
    offers_subscription_ids: bool,
    open_ids: Sequence[int] = (),
) -> bytes:
    """The CONNACK that accepts a client."""
    if version < 5:
        return bytes((0x20, 2, is_present and version == 4, 0))  # 3.1 has no Session Present
    announced = struct.pack(">BH", properties.TOPIC_ALIAS_MAXIMUM, MQTT_TOPIC_ALIASES_MAX)
    if assigned_id:
        announced += bytes((properties.ASSIGNED_CLIENT_ID,)) + encode_binary(assigned_id.encode())
    if session_expiry_s is not None:
        announced += struct.pack(">BI", properties.SESSION_EXPIRY, session_expiry_s)
    announced += struct.pack(">BI", properties.MAXIMUM_PACKET_SIZE, min(packet_bytes_max, PACKET_BYTES_MAX))
    announced += struct.pack(">BH", properties.RECEIVE_MAXIMUM, MQTT_RECEIVE_MAX)
    if not offers_subscription_ids:
        announced += bytes((properties.SUBSCRIPTION_ID_AVAILABLE, 0))
    if open_ids:
        pair = (OPEN_IDS_PROPERTY.encode(), b"%x" % sum(1 << each for each in open_ids))
        announced += bytes((properties.USER_PROPERTY,)) + b"".join(map(encode_binary, pair))
    return packet(0x20, bytes((is_present, 0)) + with_length(announced))


def refusing_connack(version: int, reason: Reason, text: str) -> bytes:
    """The CONNACK that refuses a client."""
    if version < 5:
        return bytes((0x20, 2, 0, _RETURN_CODES.get(reason, 3)))
    if reason not in CONNACK_REASONS:
        is_leaving = reason is Reason.SERVER_SHUTTING_DOWN
        reason = Reason.SERVER_UNAVAILABLE if is_leaving else Reason.UNSPECIFIED_ERROR
    return packet(0x20, bytes((0, reason)) + (_reason_string(text) if text else b"\0"))


def disconnect(reason: Reason, text: str) -> bytes:
    """A DISCONNECT of version 5."""
    if reason not in DISCONNECT_REASONS:
        is_login = reason in (Reason.BAD_USER_NAME_OR_PASSWORD, Reason.BANNED)
        reason = Reason.NOT_AUTHORIZED if is_login else Reason.UNSPECIFIED_ERROR
    return packet(0xE0, bytes((reason,)) + (_reason_string(text) if text else b""))


def acks(kind: PacketType, packet_ids: Sequence[int], reason: int) -> bytes:
    """A PUBACK, PUBREC, PUBREL or PUBCOMP for each id, in the shortest form."""
    first = FIRST_BYTES[kind]
    if reason:
        return b"".join([_ACK_WITH_REASON(first, 3, packet_id, reason) for packet_id in packet_ids])
    if len(packet_ids) == 1:
        return _SHORT_ACK(first, 2, packet_ids[0])
    return b"".join([_SHORT_ACK(first, 2, packet_id) for packet_id in packet_ids])


def suback(version: int, packet_id: int, reasons: Sequence[int]) -> bytes:
    if version < 5:
        return packet(0x90, packet_id.to_bytes(2) + bytes(min(reason, 0x80) for reason in reasons))
    return packet(0x90, packet_id.to_bytes(2) + b"\0" + bytes(reasons))


def unsuback(version: int, packet_id: int, reasons: Sequence[int]) -> bytes:
    return packet(0xB0, packet_id.to_bytes(2) + (b"\0" + bytes(reasons) if version == 5 else b""))


def _reason_string(text: str) -> bytes:
    """Properties with nothing but this text."""
    printable = "".join(char if char.isprintable() else "?" for char in text[:REASON_STRING_SIZE_MAX])
    return with_length(bytes((properties.REASON_STRING,)) + encode_binary(printable.encode()))


def packet(first: int, body: bytes) -> bytes:
    return bytes((first,)) + with_length(body)


def with_length(data: bytes) -> bytes:
    return encode_varint(len(data)) + data

"""The properties of version 5 (2.2.2): their types, their values, and which packet of a client may have which."""

import re
from collections.abc import Callable
from typing import Any, Final, NamedTuple

from node.limits import MQTT_PROPERTIES_BYTES_MAX
from node.protocols.mqtt.wire.fields import Reader, encode_binary, escape_string
from node.protocols.mqtt.wire.reasons import PacketError, Reason, malformed, protocol_error

PAYLOAD_FORMAT: Final = 0x01
MESSAGE_EXPIRY: Final = 0x02
CONTENT_TYPE: Final = 0x03
RESPONSE_TOPIC: Final = 0x08
CORRELATION_DATA: Final = 0x09
SUBSCRIPTION_ID: Final = 0x0B
SESSION_EXPIRY: Final = 0x11
ASSIGNED_CLIENT_ID: Final = 0x12
SERVER_KEEP_ALIVE: Final = 0x13
AUTHENTICATION_METHOD: Final = 0x15
AUTHENTICATION_DATA: Final = 0x16
REQUEST_PROBLEM_INFORMATION: Final = 0x17
WILL_DELAY: Final = 0x18
REQUEST_RESPONSE_INFORMATION: Final = 0x19
SERVER_REFERENCE: Final = 0x1C
REASON_STRING: Final = 0x1F
RECEIVE_MAXIMUM: Final = 0x21
TOPIC_ALIAS_MAXIMUM: Final = 0x22
TOPIC_ALIAS: Final = 0x23
MAXIMUM_QOS: Final = 0x24
RETAIN_AVAILABLE: Final = 0x25
USER_PROPERTY: Final = 0x26
MAXIMUM_PACKET_SIZE: Final = 0x27
SUBSCRIPTION_ID_AVAILABLE: Final = 0x29

FORWARDED: Final = frozenset((PAYLOAD_FORMAT, CONTENT_TYPE, RESPONSE_TOPIC, CORRELATION_DATA, USER_PROPERTY))
"""What subscribers get as it was published, but for `escape_forwarded`."""
ALLOWED_IN_PUBLISH: Final = FORWARDED | {MESSAGE_EXPIRY, TOPIC_ALIAS}
ALLOWED_IN_WILL: Final = FORWARDED | {MESSAGE_EXPIRY, WILL_DELAY}
ALLOWED_IN_CONNECT: Final = frozenset((
    SESSION_EXPIRY, AUTHENTICATION_METHOD, AUTHENTICATION_DATA, REQUEST_PROBLEM_INFORMATION, RECEIVE_MAXIMUM,
    REQUEST_RESPONSE_INFORMATION, TOPIC_ALIAS_MAXIMUM, USER_PROPERTY, MAXIMUM_PACKET_SIZE,
))  # fmt: skip
ALLOWED_IN_ACK: Final = frozenset((REASON_STRING, USER_PROPERTY))
ALLOWED_IN_SUBSCRIBE: Final = frozenset((SUBSCRIPTION_ID, USER_PROPERTY))
ALLOWED_IN_UNSUBSCRIBE: Final = frozenset((USER_PROPERTY,))
ALLOWED_IN_DISCONNECT: Final = frozenset((SESSION_EXPIRY, SERVER_REFERENCE, REASON_STRING, USER_PROPERTY))


class _PropertySpec(NamedTuple):
    name: str
    read: Callable[[Reader, str], Any]
    is_valid: Callable[[Any], bool] | None = None


def _is_flag(value: int) -> bool:
    return value <= 1


def _is_topic_name(topic: str) -> bool:
    return bool(topic) and "+" not in topic and "#" not in topic


_KINDS: Final = {
    PAYLOAD_FORMAT: _PropertySpec("Payload Format Indicator", Reader.byte, _is_flag),
    MESSAGE_EXPIRY: _PropertySpec("Message Expiry Interval", Reader.four_bytes),
    CONTENT_TYPE: _PropertySpec("Content Type", Reader.string),
    RESPONSE_TOPIC: _PropertySpec("Response Topic", Reader.string, _is_topic_name),
    CORRELATION_DATA: _PropertySpec("Correlation Data", Reader.binary),
    SUBSCRIPTION_ID: _PropertySpec("Subscription Identifier", Reader.varint, bool),
    SESSION_EXPIRY: _PropertySpec("Session Expiry Interval", Reader.four_bytes),
    ASSIGNED_CLIENT_ID: _PropertySpec("Assigned Client Identifier", Reader.string),
    SERVER_KEEP_ALIVE: _PropertySpec("Server Keep Alive", Reader.two_bytes),
    AUTHENTICATION_METHOD: _PropertySpec("Authentication Method", Reader.string),
    AUTHENTICATION_DATA: _PropertySpec("Authentication Data", Reader.binary),
    REQUEST_PROBLEM_INFORMATION: _PropertySpec("Request Problem Information", Reader.byte, _is_flag),
    WILL_DELAY: _PropertySpec("Will Delay Interval", Reader.four_bytes),
    REQUEST_RESPONSE_INFORMATION: _PropertySpec("Request Response Information", Reader.byte, _is_flag),
    0x1A: _PropertySpec("Response Information", Reader.string),
    SERVER_REFERENCE: _PropertySpec("Server Reference", Reader.string),
    REASON_STRING: _PropertySpec("Reason String", Reader.string),
    RECEIVE_MAXIMUM: _PropertySpec("Receive Maximum", Reader.two_bytes, bool),
    TOPIC_ALIAS_MAXIMUM: _PropertySpec("Topic Alias Maximum", Reader.two_bytes),
    TOPIC_ALIAS: _PropertySpec("Topic Alias", Reader.two_bytes),
    MAXIMUM_QOS: _PropertySpec("Maximum QoS", Reader.byte),
    RETAIN_AVAILABLE: _PropertySpec("Retain Available", Reader.byte),
    USER_PROPERTY: _PropertySpec("User Property", Reader.pair),
    MAXIMUM_PACKET_SIZE: _PropertySpec("Maximum Packet Size", Reader.four_bytes, bool),
    0x28: _PropertySpec("Wildcard Subscription Available", Reader.byte),
    SUBSCRIPTION_ID_AVAILABLE: _PropertySpec("Subscription Identifier Available", Reader.byte),
    0x2A: _PropertySpec("Shared Subscription Available", Reader.byte),
}
KNOWN: Final = frozenset(_KINDS)


class Properties(NamedTuple):
    """Decoded properties.

    Args:
        values: by identifier, except the user properties.
        forwarded: the bytes of those in FORWARDED, in their order.
    """

    values: dict[int, Any]
    user_properties: list[tuple[str, str]]
    forwarded: bytes


NO_PROPERTIES: Final = Properties({}, [], b"")
_NOT_PRINTABLE_ASCII: Final = re.compile(rb"[^ -~]")


def read_properties(reader: Reader, allowed: frozenset[int], packet: str) -> Properties:
    """Read properties with their length."""
    encoded = reader.take(reader.varint("the property length"), "the list of properties")
    if len(encoded) > MQTT_PROPERTIES_BYTES_MAX:
        text = f"{packet} has {len(encoded)} bytes of properties; the limit is {MQTT_PROPERTIES_BYTES_MAX}"
        raise PacketError(Reason.PACKET_TOO_LARGE, text)
    return decode_properties(encoded, allowed, packet) if encoded else NO_PROPERTIES


def split_subscription_ids(encoded: bytes) -> tuple[tuple[int, ...], bytes]:
    """Take the subscription identifiers out of the properties of a broker's PUBLISH, which are without their length."""
    reader, found, others = Reader(encoded, 0, len(encoded)), [], []
    while (start := reader.offset) < reader.end and (kind := _KINDS.get(reader.byte("a property"))):
        value = kind.read(reader, kind.name)
        if encoded[start] == SUBSCRIPTION_ID:
            found.append(value)
        else:
            others.append(encoded[start : reader.offset])
    return tuple(found), b"".join([*others, encoded[start:]])


def escape_forwarded(forwarded: bytes) -> tuple[bytes, int]:
    """Valid properties of FORWARDED, with `escape_string` applied to their strings.

    A client that refuses a string would get the same message after each reconnect, and never a later one.
    Also returns where a Payload Format Indicator of 1 has its value in them; 0: there is none.
    """
    escaped, copied, at, text_flag_at = b"", 0, 0, 0
    size_bytes = len(forwarded)
    while at < size_bytes:
        identifier = forwarded[at]
        at += 1
        if identifier == PAYLOAD_FORMAT:
            if forwarded[at]:
                text_flag_at = len(escaped) + at - copied
            at += 1
            continue
        for _ in range(2 if identifier == USER_PROPERTY else 1):
            start, at = at, at + 2 + (forwarded[at] << 8 | forwarded[at + 1])
            if identifier != CORRELATION_DATA and _NOT_PRINTABLE_ASCII.search(forwarded, start + 2, at):
                escaped += forwarded[copied:start] + encode_binary(escape_string(forwarded[start + 2 : at]))
                copied = at
    return escaped + forwarded[copied:], text_flag_at


def decode_properties(encoded: bytes, allowed: frozenset[int], packet: str) -> Properties:
    """Decode properties without their length."""
    reader = Reader(encoded, 0, len(encoded))
    values: dict[int, Any] = {}
    user_properties = []
    forwarded = []
    while (start := reader.offset) < reader.end:
        identifier = reader.byte("a property")
        kind = _KINDS.get(identifier)
        if kind is None:
            raise malformed(f"{packet} has the unknown property 0x{identifier:02X}")
        value = kind.read(reader, kind.name)
        if identifier not in allowed:
            # PUBLISH has subscription identifiers, but only toward the client (3.3.4).
            error = protocol_error if (packet, identifier) == ("PUBLISH", SUBSCRIPTION_ID) else malformed
            raise error(f"{packet} must not have the property {kind.name}")
        if identifier in values:
            raise protocol_error(f"{packet} has the property {kind.name} twice")
        if kind.is_valid is not None and not kind.is_valid(value):
            raise protocol_error(f"{kind.name} must not be {value!r:.100}")
        if identifier == USER_PROPERTY:
            user_properties.append(value)
        else:
            values[identifier] = value
        if identifier in FORWARDED:
            forwarded.append(encoded[start : reader.offset])
    return Properties(values, user_properties, b"".join(forwarded))

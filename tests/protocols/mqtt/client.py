"""A client's side of MQTT's bytes, for tests. It shares no code with the product, and does no IO.

The functions return packets. A `Decoder` turns the server's bytes into `Packet`s, and asserts that they are
well-formed, also where a client may choose not to check. Properties are a mapping or a sequence of pairs, by the names
in PROPERTIES; bytes are taken as they are.
"""

import io
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

KINDS = (
    "RESERVED", "CONNECT", "CONNACK", "PUBLISH", "PUBACK", "PUBREC", "PUBREL", "PUBCOMP", "SUBSCRIBE", "SUBACK",
    "UNSUBSCRIBE", "UNSUBACK", "PINGREQ", "PINGRESP", "DISCONNECT", "AUTH",
)  # fmt: skip
PROPERTIES: dict[str, tuple[int, int | str]] = {
    "payload_format": (1, 1),
    "message_expiry": (2, 4),
    "content_type": (3, "string"),
    "response_topic": (8, "string"),
    "correlation_data": (9, "binary"),
    "subscription_id": (11, "varint"),
    "session_expiry": (17, 4),
    "assigned_client_id": (18, "string"),
    "server_keep_alive": (19, 2),
    "authentication_method": (21, "string"),
    "authentication_data": (22, "binary"),
    "request_problem_information": (23, 1),
    "will_delay": (24, 4),
    "request_response_information": (25, 1),
    "response_information": (26, "string"),
    "server_reference": (28, "string"),
    "reason_string": (31, "string"),
    "receive_maximum": (33, 2),
    "topic_alias_maximum": (34, 2),
    "topic_alias": (35, 2),
    "maximum_qos": (36, 1),
    "retain_available": (37, 1),
    "user_property": (38, "pair"),
    "maximum_packet_size": (39, 4),
    "wildcard_subscription_available": (40, 1),
    "subscription_id_available": (41, 1),
    "shared_subscription_available": (42, 1),
}
"""The identifier of each, and its type or its size in bytes."""
_BY_IDENTIFIER = {identifier: (name, form) for name, (identifier, form) in PROPERTIES.items()}

Properties = Mapping[str, Any] | Sequence[tuple[str, Any]] | bytes

PINGREQ = b"\xc0\x00"
NO_LOCAL, RETAIN_AS_PUBLISHED, RETAINED_IF_NEW, NO_RETAINED = 4, 8, 16, 32
"""Subscription options, to be added to the QoS."""


@dataclass(frozen=True)
class Will:
    topic: str | bytes
    payload: bytes = b""
    qos: int = 0
    retain: bool = False
    properties: Properties = ()


def connect(
    client_id: str | bytes = "c",
    *,
    version: int = 5,
    clean: bool = True,
    keep_alive_s: int = 0,
    user: str | bytes | None = None,
    password: str | bytes | None = None,
    will: Will | None = None,
    properties: Properties = (),
    is_bridge: bool = False,
) -> bytes:
    flags = 2 * clean + 128 * (user is not None) + 64 * (password is not None)
    payload = string(client_id)
    if will is not None:
        flags += 4 + 8 * will.qos + 32 * will.retain
        payload += _section(version, will.properties) + string(will.topic) + string(will.payload)
    payload += b"".join(string(each) for each in (user, password) if each is not None)
    level = version + 128 * is_bridge
    start = string("MQIsdp" if version == 3 else "MQTT") + bytes((level, flags)) + keep_alive_s.to_bytes(2)
    return packet(0x10, start + _section(version, properties) + payload)


def publish(
    topic: str | bytes,
    payload: bytes = b"",
    *,
    version: int = 5,
    qos: int = 0,
    packet_id: int = 1,
    retain: bool = False,
    dup: bool = False,
    properties: Properties = (),
) -> bytes:
    fields = string(topic) + (packet_id.to_bytes(2) if qos else b"") + _section(version, properties)
    return packet(0x30 + 8 * dup + 2 * qos + retain, fields + payload)


def ack(kind: str, packet_id: int, reason: int | None = None, properties: Properties | None = None) -> bytes:
    """`kind`: PUBACK, PUBREC, PUBREL or PUBCOMP."""
    first = 16 * KINDS.index(kind) + 2 * (kind == "PUBREL")
    return packet(first, packet_id.to_bytes(2) + _ending(reason, properties))


def subscribe(
    packet_id: int, *filters: tuple[str | bytes, int], version: int = 5, properties: Properties = ()
) -> bytes:
    """Each filter comes with its QoS and options."""
    payload = b"".join(string(each) + bytes((options,)) for each, options in filters)
    return packet(0x82, packet_id.to_bytes(2) + _section(version, properties) + payload)


def unsubscribe(
    packet_id: int, *filters: str | bytes, version: int = 5, properties: Properties = ()
) -> bytes:
    return packet(
        0xA2, packet_id.to_bytes(2) + _section(version, properties) + b"".join(map(string, filters))
    )


def disconnect(reason: int | None = None, properties: Properties | None = None) -> bytes:
    return packet(0xE0, _ending(reason, properties))


def packet(first: int, body: bytes = b"") -> bytes:
    return bytes((first,)) + varint(len(body)) + body


def string(value: str | bytes) -> bytes:
    data = value.encode() if isinstance(value, str) else value
    return len(data).to_bytes(2) + data


def varint(value: int) -> bytes:
    rest, digit = divmod(value, 128)
    return bytes((digit + 128,)) + varint(rest) if rest else bytes((digit,))


def encode_properties(properties: Properties) -> bytes:
    """Without their length."""
    if isinstance(properties, bytes):
        return properties
    encoded = bytearray()
    for name, value in properties.items() if isinstance(properties, Mapping) else properties:
        identifier, form = PROPERTIES[name]
        encoded.append(identifier)
        if isinstance(form, int):
            encoded += value.to_bytes(form)
        elif form == "pair":
            encoded += string(value[0]) + string(value[1])
        else:
            encoded += varint(value) if form == "varint" else string(value)
    return bytes(encoded)


def _section(version: int, properties: Properties) -> bytes:
    encoded = encode_properties(properties)
    return varint(len(encoded)) + encoded if version == 5 else b""


def _ending(reason: int | None, properties: Properties | None) -> bytes:
    if properties is not None:
        return bytes((reason or 0,)) + _section(5, properties)
    return b"" if reason is None else bytes((reason,))


@dataclass
class Packet:
    """A packet of the server. `reason` is also the return code of 3.x; `reasons` are those of SUBACK and UNSUBACK."""

    kind: str
    packet_id: int = 0
    reason: int = 0
    reasons: list[int] = field(default_factory=list)
    is_present: bool = False
    topic: str = ""
    payload: bytes = b""
    qos: int = 0
    retain: bool = False
    dup: bool = False
    properties: list[tuple[str, Any]] = field(default_factory=list)

    def get(self, name: str) -> Any:
        """The value of a property; None if it is absent."""
        return dict(self.properties).get(name)

    def get_all(self, name: str) -> list[Any]:
        return [value for each, value in self.properties if each == name]


class Decoder:
    """Decodes the bytes of one connection, however they are split. It resolves topic aliases."""

    def __init__(self, version: int = 5) -> None:
        self.version = version
        self.pending = bytearray()
        self._topics: dict[int, str] = {}

    def feed(self, data: bytes) -> list[Packet]:
        self.pending += data
        packets = []
        while ends := [at for at, byte in enumerate(self.pending[1:5], 2) if byte < 128]:
            start = ends[0]
            end = start + _FieldReader(self.pending[1:start]).varint()
            if end > len(self.pending):
                break
            packets.append(self._decode(self.pending[0], _FieldReader(self.pending[start:end])))
            del self.pending[:end]
        assert ends or len(self.pending) < 5, "the remaining length has more than four bytes"
        return packets

    def _decode(self, first: int, fields: _FieldReader) -> Packet:
        found = Packet(KINDS[first // 16])
        is_5 = self.version == 5
        assert found.kind == "PUBLISH" or first % 16 == 2 * (found.kind == "PUBREL"), "wrong flags"
        if found.kind == "PUBLISH":
            self._decode_publish(found, first, fields)
        elif found.kind == "CONNACK":
            flags, found.reason = fields.number(1), fields.number(1)
            assert flags <= (found.reason == 0), "wrong flags"
            found.is_present = bool(flags)
            found.properties = fields.properties() if is_5 else []
        elif found.kind in ("SUBACK", "UNSUBACK"):
            found.packet_id = fields.packet_id()
            found.properties = fields.properties() if is_5 else []
            found.reasons = list(fields.read()) if is_5 or found.kind == "SUBACK" else []
        elif found.kind != "PINGRESP":
            assert found.kind in KINDS[4:8] or (is_5 and found.kind == "DISCONNECT"), (
                f"a server sent {found.kind}"
            )
            found.packet_id = 0 if found.kind == "DISCONNECT" else fields.packet_id()
            found.reason = fields.number(1) if is_5 and fields.has_more() else 0
            found.properties = fields.properties() if is_5 and fields.has_more() else []
        assert not fields.has_more(), f"{found.kind} is too long"
        return found

    def _decode_publish(self, found: Packet, first: int, fields: _FieldReader) -> None:
        found.dup, found.qos, found.retain = bool(first & 8), first % 8 // 2, bool(first & 1)
        assert found.qos in ((1, 2) if found.dup else (0, 1, 2)), "wrong flags"
        found.topic = fields.string()
        found.packet_id = fields.packet_id() if found.qos else 0
        found.properties = fields.properties() if self.version == 5 else []
        found.payload = fields.read()
        if found.get("payload_format"):
            found.payload.decode()
        assert found.topic.count("/") <= 200, "the topic is too deep for Mosquitto"
        assert 0 not in found.get_all("subscription_id"), "a subscription identifier is 0"
        alias = found.get("topic_alias")
        if alias is not None:
            assert alias, "the alias is 0"
            found.topic = self._topics[alias] = found.topic or self._topics[alias]
        for topic in (found.topic, *found.get_all("response_topic")):
            assert topic, "a topic is empty"
            assert not {"+", "#"} & set(topic), "a topic has a wildcard"


class _FieldReader(io.BytesIO):
    def has_more(self) -> bool:
        return self.tell() < len(self.getvalue())

    def exactly(self, count: int) -> bytes:
        data = self.read(count)
        assert len(data) == count, "a field is cut off"
        return data

    def number(self, size: int) -> int:
        return int.from_bytes(self.exactly(size))

    def packet_id(self) -> int:
        packet_id = self.number(2)
        assert packet_id, "the packet id is 0"
        return packet_id

    def varint(self) -> int:
        digits = [self.number(1)]
        while digits[-1] >= 128:
            digits.append(self.number(1))
        value = sum(digit % 128 * 128**place for place, digit in enumerate(digits))
        assert len(digits) == len(varint(value)) <= 4, "a varint is too long"
        return int(value)

    def binary(self) -> bytes:
        return self.exactly(self.number(2))

    def string(self) -> str:
        text = self.binary().decode()
        for code in map(ord, set(text)):
            is_control = code < 0x20 or 0x7F <= code < 0xA0
            is_noncharacter = 0xFDD0 <= code < 0xFDF0 or code % 0x10000 >= 0xFFFE
            assert not (is_control or is_noncharacter), f"a string has U+{code:04X}"
        return text

    def pair(self) -> tuple[str, str]:
        return self.string(), self.string()

    def properties(self) -> list[tuple[str, Any]]:
        section = _FieldReader(self.exactly(self.varint()))
        found = []
        while section.has_more():
            name, form = _BY_IDENTIFIER[section.varint()]
            found.append((name, section.number(form) if isinstance(form, int) else getattr(section, form)()))
        single = [name for name, _ in found if name not in ("user_property", "subscription_id")]
        assert len(single) == len(set(single)), "a property is there twice"
        return found

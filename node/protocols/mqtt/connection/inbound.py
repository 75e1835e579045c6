"""Decodes the packets that come by the thousand: PUBLISH (3.3), and acknowledgements in their short form.

A PUBLISH whose topic and properties have the bytes of the one before it joins its event, and is not decoded.
"""

from functools import lru_cache
from typing import Final

from node.limits import MQTT_TOPIC_ALIASES_MAX
from node.protocols.mqtt.connection.events import Acks, Events, Publish
from node.protocols.mqtt.message import Header
from node.protocols.mqtt.wire.fields import Reader, check_topic, decode_name, encode_varint, read_varint
from node.protocols.mqtt.wire.packets import FIRST_BYTES, PacketType
from node.protocols.mqtt.wire.properties import (
    ALLOWED_IN_PUBLISH,
    MESSAGE_EXPIRY,
    TOPIC_ALIAS,
    read_properties,
)
from node.protocols.mqtt.wire.reasons import PacketError, Reason, malformed, protocol_error

CACHED_HEADERS_MAX: Final = 4096
"""Decoded headers that all connections share. Most clients repeat a few."""
CACHED_HEADER_BYTES_MAX: Final = 512
"""The topic and properties of the longest of them."""

ACK_TYPES: Final = {
    FIRST_BYTES[kind]: PacketType(kind) for kind in range(PacketType.PUBACK, PacketType.SUBSCRIBE)
}
"""By their first byte."""

LAYOUT_HEAD_BYTES_MAX: Final = 256
"""A PUBLISH with more before its payload gets no layout, because each connection may keep one."""

type PublishLayout = tuple[int, bytes, int, int, bytes, int]
"""Recognizes a PUBLISH without decoding it: its size, its bytes up to the end of its topic, the offsets of its packet
id and of its properties, these properties, and the offset of its payload."""


def read_short_acks(data: bytes, offset: int, events: Events) -> int:
    """Read the packets of four bytes that begin as the one at `offset` does. Returns the offset after them."""
    first, last_offset = data[offset], len(data) - 4
    kind = ACK_TYPES[first]
    packet_ids: list[int] = []
    while offset <= last_offset and data[offset] == first and data[offset + 1] == 2:
        packet_id = data[offset + 2] << 8 | data[offset + 3]
        if not packet_id:
            if packet_ids:
                break
            raise protocol_error("the packet id is 0")
        packet_ids.append(packet_id)
        offset += 4
    add_acks(Acks(kind, packet_ids, 0), events)
    return offset


def add_acks(acks: Acks, events: Events) -> None:
    last = events[-1] if events else None
    if type(last) is Acks and last.kind is acks.kind and last.reason == acks.reason:
        last.packet_ids.extend(acks.packet_ids)
    else:
        events.append(acks)


def read_publish_header(
    data: bytes, first: int, start: int, end: int, version: int
) -> tuple[bytes, bytes, Header, int]:
    """Decode the PUBLISH whose fields lie between `start` and `end`.

    Returns its topic and its properties as they are encoded, its header, and its topic alias or 0.
    """
    if start + 2 > end:
        raise malformed("the topic is cut off")
    topic_end = start + 2 + (data[start] << 8 | data[start + 1])
    properties_at = properties_end = topic_end + 2 if first & 6 else topic_end
    if version == 5:
        if properties_at < end and not data[properties_at]:
            properties_end += 1
        else:
            length, properties_end = read_varint(data, properties_at, end)
            properties_end = properties_end + length if length >= 0 else end + 1
    if properties_end > end:
        raise malformed("PUBLISH ends before its payload")
    topic, properties = data[start:topic_end], data[properties_at:properties_end]
    decode = _decode_header_cached if properties_end - start <= CACHED_HEADER_BYTES_MAX else _decode_header
    header, alias = decode(first, topic, properties)
    return topic, properties, header, alias


def resolve_alias(header: Header, alias: int, topics: dict[int, str]) -> Header:
    """Remember the topic of an alias in `topics`, or take it from there."""
    if header.topic:
        topics[alias] = header.topic
        return header
    if alias not in topics:
        raise protocol_error(f"the topic alias {alias} has not been set on this connection")
    return Header(topics[alias], *header[1:])


def read_same_header_publishes(
    data: bytes, first: int, offset: int, *, topic: bytes, properties: bytes, event: Publish, bytes_max: int
) -> int:
    """Add the packets from `offset` on to `event`, while they differ from its last only in packet id and payload.

    Returns the offset after them. What is unusual about the next packet is left to the caller.
    """
    _, payloads, packet_ids = event
    size, id_at = len(data), len(topic)
    properties_at = id_at + 2 if first & 6 else id_at
    payload_at = properties_at + len(properties)
    while True:
        if offset + 3 > size or data[offset] != first:
            return offset
        length, start = data[offset + 1], offset + 2
        if length > 0x7F:
            if not 0 < data[start] < 0x80:
                return offset
            length += (data[start] << 7) - 0x80
            start += 1
        end = start + length
        if (
            end > size
            or length < payload_at
            or end - offset > bytes_max
            or data[start : start + id_at] != topic
        ):
            return offset
        if properties and data[start + properties_at : start + payload_at] != properties:
            return offset
        if first & 6:
            if not (packet_id := data[start + id_at] << 8 | data[start + id_at + 1]):
                return offset
            packet_ids.append(packet_id)
        payloads.append(data[start + payload_at : end])
        offset = end


def layout_of(data: bytes, payload_bytes: int) -> PublishLayout | None:
    """Of valid packets, among them a PUBLISH with such a payload. None: there are others, or its head is too long."""
    size = len(data)
    length, start = read_varint(data, 1, size)
    if start + length != size or size - payload_bytes > LAYOUT_HEAD_BYTES_MAX:
        return None
    id_at, payload_at = start + 2 + (data[start] << 8 | data[start + 1]), size - payload_bytes
    properties_at = id_at + 2 if data[0] & 6 else id_at
    return size, data[:id_at], id_at, properties_at, data[properties_at:payload_at], payload_at


def resize_publish(layout: PublishLayout, size: int, bytes_max: int) -> PublishLayout | None:
    """The layout of the same PUBLISH with another payload, so that it has `size` bytes.

    None: there is no such packet with a length of one or two bytes.
    """
    _, start, id_at, properties_at, properties, payload_at = layout
    old_at = read_varint(start, 1, id_at)[1]
    new_at = 2 if size < 2 + 0x80 else 3
    length, shift = encode_varint(max(size - new_at, 0)), new_at - old_at
    if 1 + len(length) != new_at or not payload_at + shift <= size <= bytes_max:
        return None
    start = start[:1] + length + start[old_at:]
    return size, start, id_at + shift, properties_at + shift, properties, payload_at + shift


def _decode_header(first: int, topic_field: bytes, properties: bytes) -> tuple[Header, int]:
    qos = first >> 1 & 3
    if qos == 3:
        raise malformed("PUBLISH has QoS 3")
    if first & 8 and not qos and properties:  # before version 5, there is firmware that sets it
        raise malformed("PUBLISH has DUP at QoS 0")
    topic = decode_name(topic_field[2:], "the topic")
    if len(properties) <= 1:
        check_topic(topic, "the topic")
        return Header(topic, qos, bool(first & 1)), 0
    values, _, forwarded = read_properties(
        Reader(properties, 0, len(properties)), ALLOWED_IN_PUBLISH, "PUBLISH"
    )
    alias = values.get(TOPIC_ALIAS)
    if alias is not None and not 1 <= alias <= MQTT_TOPIC_ALIASES_MAX:
        text = f"the topic alias {alias} is not between 1 and {MQTT_TOPIC_ALIASES_MAX}"
        raise PacketError(Reason.TOPIC_ALIAS_INVALID, text)
    if topic or alias is None:
        check_topic(topic, "the topic")
    return Header(topic, qos, bool(first & 1), forwarded, values.get(MESSAGE_EXPIRY, -1)), alias or 0


_decode_header_cached = lru_cache(CACHED_HEADERS_MAX)(_decode_header)

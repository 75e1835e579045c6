"""The bytes of the PUBLISH packets that a server sends (3.3).

Messages go to many subscribers in a row. So they are encoded once for each variant, with gaps for the packet ids.
"""

import struct
from collections.abc import Sequence
from itertools import repeat
from typing import Final

from node.protocols.mqtt.message import Header
from node.protocols.mqtt.wire.fields import encode_varint
from node.protocols.mqtt.wire.properties import MESSAGE_EXPIRY, SUBSCRIPTION_ID, TOPIC_ALIAS, escape_forwarded

CACHED_VARIANTS_MAX: Final = 16
"""Of the same messages, that are kept for the next subscriber."""

type Variant = tuple[int, int, bool, bool, tuple[int, ...], int]
"""What differs between subscribers: version, QoS, retain, DUP, subscription identifiers, and the expiry or -1."""
type Template = tuple[list[bytes], int, int]
"""Packets as the pieces around their packet ids, their size in bytes, and the size of the largest."""

_EXPIRY, _SUBSCRIPTION_ID, _ALIAS = (
    bytes((each,)) for each in (MESSAGE_EXPIRY, SUBSCRIPTION_ID, TOPIC_ALIAS)
)
_PACKET_ID: Final = struct.Struct(">H").pack
_SHORT_START: Final = struct.Struct(">BBH").pack

_template_cache: list[tuple[object, object, dict[Variant, Template]]] = [(None, None, {})]
"""The payloads and the header of the latest call of `cached_template`, with their templates."""


def cached_template(
    header: Header, payloads: Sequence[bytes], topics: Sequence[str], variant: Variant
) -> Template:
    """The same as `template`, but encoded only once while the calls name the same `payloads` object."""
    latest_payloads, latest_header, templates = _template_cache[0]
    if latest_payloads is payloads and (latest_header is header or latest_header == header):
        found = templates.get(variant)
        if found is None:
            found = template(header, payloads, variant, 0, topics)
            if len(templates) < CACHED_VARIANTS_MAX:
                templates[variant] = found
        return found
    found = template(header, payloads, variant, 0, topics)
    _template_cache[0] = (payloads, header, {variant: found})
    return found


def template(
    header: Header, payloads: Sequence[bytes], variant: Variant, alias: int = 0, topics: Sequence[str] = ()
) -> Template:
    version, qos, retain, is_dup, subscription_ids, expiry_s = variant
    properties, untyped = (
        _encode_properties(header, subscription_ids, expiry_s, alias) if version == 5 else (b"", b"")
    )
    if untyped and _is_utf8(b" ".join(payloads)):
        untyped = b""
    first = (0x38 if is_dup and qos else 0x30) | qos << 1 | retain
    behind_topic_bytes = len(properties) + (2 if qos else 0)
    pieces = []
    before = after = b""
    topic, payload_bytes = "", -1
    total_bytes = packet_bytes = largest_bytes = 0
    for payload, its_topic in zip(payloads, topics or repeat(header.topic)):  # noqa: B905 - `repeat` is endless
        if its_topic is not topic or len(payload) != payload_bytes:
            topic, payload_bytes = its_topic, len(payload)
            name = topic.encode()
            length = 2 + len(name) + behind_topic_bytes + payload_bytes
            if length < 0x80:
                before = _SHORT_START(first, length, len(name)) + name
            else:
                before = first.to_bytes() + encode_varint(length) + len(name).to_bytes(2) + name
            packet_bytes = len(before) + behind_topic_bytes + payload_bytes
            if packet_bytes > largest_bytes:  # noqa: PLR1730 (a call costs more)
                largest_bytes = packet_bytes
        pieces.append(after + before)
        after = (untyped if untyped and not _is_utf8(payload) else properties) + payload
        total_bytes += packet_bytes
    pieces.append(after)
    return (pieces if qos else [b"".join(pieces)]), total_bytes, largest_bytes


def with_packet_ids(pieces: list[bytes], packet_ids: Sequence[int]) -> bytes:
    """The packets of a template at QoS 1 or 2."""
    parts = [b""] * (2 * len(pieces) - 1)
    parts[::2] = pieces
    parts[1::2] = map(_PACKET_ID, packet_ids)
    return b"".join(parts)


def _encode_properties(
    header: Header, subscription_ids: tuple[int, ...], expiry_s: int, alias: int
) -> tuple[bytes, bytes]:
    """With their length. If they call the payload UTF-8, also the same without that claim; else b"".

    A subscriber may check the claim, and refuse the packet (3.3.2.3.2).
    """
    encoded, text_flag_at = escape_forwarded(header.properties) if header.properties else (b"", 0)
    for subscription_id in subscription_ids:
        encoded += _SUBSCRIPTION_ID + encode_varint(subscription_id)
    if expiry_s >= 0:
        encoded += _EXPIRY + expiry_s.to_bytes(4)
    if alias:
        encoded += _ALIAS + alias.to_bytes(2)
    length = encode_varint(len(encoded)) if encoded else b"\0"
    untyped = length + encoded[:text_flag_at] + b"\0" + encoded[text_flag_at + 1 :] if text_flag_at else b""
    return length + encoded, untyped


def _is_utf8(payload: bytes) -> bool:
    try:
        payload.decode()
    except UnicodeDecodeError:
        return False
    return True

"""The properties of a message (AMQP 1.8.1, 4.2.6.1), decoded from its content header.

Most messages keep their header as bytes, and nobody decodes it. This module is for those who need properties: headers
exchanges, special messages, dead letters and administration. Text that is not UTF-8 keeps its bytes when it is decoded
and encoded again.
"""

from collections.abc import Callable, Collection
from dataclasses import dataclass
from typing import Final, NamedTuple

from node.message import field_types
from node.message.codec import check_header, read_table, write_table
from node.message.content_header import ORIGINAL
from node.message.field_types import Reader, Table

AMQP10_ORIGINAL_HEADER: Final = ORIGINAL.decode()
"""Has the original bytes around the body of an AMQP 1.0 message. All other publishers lose this header: it would be
a stale copy, or a way to forge a user id."""

_HEADER_BYTES_MIN: Final = 14
_HEADERS_FLAG: Final = 0x2000


@dataclass(slots=True)
class BasicProperties:
    """The properties, with the names of the specification. None: the publisher has not set the property."""

    content_type: str | None = None
    content_encoding: str | None = None
    headers: Table | None = None
    delivery_mode: int | None = None
    """2: the message is persistent."""
    priority: int | None = None
    correlation_id: str | None = None
    reply_to: str | None = None
    expiration: str | None = None
    """Milliseconds, as text."""
    message_id: str | None = None
    timestamp: int | None = None
    """Seconds since 1970."""
    type: str | None = None
    user_id: str | None = None
    app_id: str | None = None
    cluster_id: str | None = None


_Decoder = Callable[[Reader], object]
_Encoder = Callable[..., bytes]

_KINDS: Final[dict[str, tuple[_Decoder, _Encoder]]] = {
    "headers": (Reader.table, write_table),
    "delivery_mode": (Reader.octet, field_types.encode_octet),
    "priority": (Reader.octet, field_types.encode_octet),
    "timestamp": (Reader.longlong, field_types.encode_longlong),
}
_TEXT_CODEC: Final[tuple[_Decoder, _Encoder]] = (Reader.shortstr, field_types.encode_shortstr)

_PROPERTIES: Final[tuple[tuple[int, str, _Decoder, _Encoder], ...]] = tuple(
    (0x8000 >> number, name, *_KINDS.get(name, _TEXT_CODEC))
    for number, name in enumerate(BasicProperties.__dataclass_fields__)
)
"""Flag, name, decoder and encoder of each property, in the order in which they are encoded."""


def flags_of(names: Collection[str]) -> int:
    """The bits of these properties in the flags of a content header."""
    return sum([flag for flag, name, _, _ in _PROPERTIES if name in names])


def decode_header(payload: bytes) -> tuple[int, BasicProperties]:
    """The body size and the properties of a content header. Raises the errors of `check_header`."""
    body_size = check_header(payload)
    flags = int.from_bytes(payload[12:14], "big")
    reader = Reader(payload, _HEADER_BYTES_MIN, text_errors="surrogateescape")
    properties = BasicProperties()
    for flag, name, decode, _ in _PROPERTIES:
        if flags & flag == _HEADERS_FLAG:
            properties.headers, reader.offset = read_table(payload, reader.offset, "surrogateescape")
        elif flags & flag:
            setattr(properties, name, decode(reader))
    return body_size, properties


def decode_only_headers(payload: bytes) -> Table:
    """Return the property `headers` of a content header, {} if it is not set. Raises the errors of `decode_header`."""
    check_header(payload)
    if not payload[12] << 8 & _HEADERS_FLAG:
        return {}
    reader = Reader(payload, _HEADER_BYTES_MIN, text_errors="surrogateescape")
    for flag in (0x8000, 0x4000):  # content_type and content_encoding come first
        if payload[12] << 8 & flag:
            reader.take(reader.octet())
    return read_table(payload, reader.offset, "surrogateescape")[0]


class DirectiveProperties(NamedTuple):
    """The properties that can be directives to the broker; None if unset."""

    headers: Table | None
    priority: int | None
    reply_to: str | None
    expiration: str | None
    user_id: str | None


def decode_directives(properties: bytes) -> DirectiveProperties:
    """Decode only the directives of a valid content header, given from its flags on."""
    flags = properties[0] << 8 | properties[1]
    pos = 2
    if flags & 0x8000:  # content_type
        pos += 1 + properties[pos]
    if flags & 0x4000:  # content_encoding
        pos += 1 + properties[pos]
    headers, pos = read_table(properties, pos, "surrogateescape") if flags & _HEADERS_FLAG else (None, pos)
    pos += bool(flags & 0x1000)  # delivery_mode
    priority = properties[pos] if flags & 0x0800 else None
    pos += bool(flags & 0x0800)
    if flags & 0x0400:  # correlation_id
        pos += 1 + properties[pos]
    reply_to, pos = _read_shortstr(properties, pos) if flags & 0x0200 else (None, pos)
    expiration, pos = _read_shortstr(properties, pos) if flags & 0x0100 else (None, pos)
    if not flags & 0x0010:  # user_id
        return DirectiveProperties(headers, priority, reply_to, expiration, None)
    if flags & 0x0080:  # message_id
        pos += 1 + properties[pos]
    pos += 8 * bool(flags & 0x0040)  # timestamp
    if flags & 0x0020:  # type
        pos += 1 + properties[pos]
    return DirectiveProperties(headers, priority, reply_to, expiration, _read_shortstr(properties, pos)[0])


def _read_shortstr(data: bytes, pos: int) -> tuple[str, int]:
    end = pos + 1 + data[pos]
    return data[pos + 1 : end].decode("utf-8", "surrogateescape"), end


def encode_header(body_size: int, properties: BasicProperties) -> bytes:
    """Encode the payload of a content header. Raises ValueError if a value does not fit its field."""
    flags = 0
    parts: list[bytes] = []
    for flag, name, _, encode in _PROPERTIES:
        value = getattr(properties, name)
        if value is not None:
            flags |= flag
            parts.append(encode(value))
    head = b"\x00\x3c\x00\x00" + field_types.encode_longlong(body_size) + field_types.encode_short(flags)
    return head + b"".join(parts)

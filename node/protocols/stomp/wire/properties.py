"""The headers of a frame as the properties of a stored message, and back."""

import struct
from functools import lru_cache
from typing import Final

from node.limits import NAME_BYTES_MAX
from node.message.codec import read_table
from node.message.field_types import FieldValue, LongstrBytes
from node.message.properties import AMQP10_ORIGINAL_HEADER
from node.protocols.stomp.wire.errors import FrameRefused, quoted
from node.protocols.stomp.wire.frames import Headers, flag_in, number_in

REPLY_QUEUE: Final = b"/reply-queue/"
TEMP_QUEUE: Final = b"/temp-queue/"

_HEADERS_TABLE_KEY: Final = b""
_PROPERTY_HEADERS: Final = (
    b"content-type", b"content-encoding", _HEADERS_TABLE_KEY, b"persistent", b"priority",
    b"correlation-id", b"reply-to",
    b"expiration", b"amqp-message-id", b"timestamp", b"type", b"user-id", b"app-id",
)  # fmt: skip
_FLAGS: Final = {name: 0x8000 >> position for position, name in enumerate(_PROPERTY_HEADERS)}
"""The header of each property, in the order of their encoding. `_HEADERS_TABLE_KEY` stands for all other headers."""
_POSITIONS: Final = {name: position for position, name in enumerate(_PROPERTY_HEADERS)}
_BYTE_BY_VALUE: Final = tuple([number.to_bytes(1) for number in range(256)])
_NUMBER_BYTES: Final = {b"persistent": 1, b"priority": 1, b"timestamp": 8}
_PERSISTENT: Final = 2
_UNSTORED_HEADERS: Final = frozenset((b"destination", b"content-length", b"receipt", b"transaction"))
_UNDELIVERED_HEADERS: Final = frozenset((
    *map(bytes.decode, _UNSTORED_HEADERS), "", "subscription", "message-id", "ack", "redelivered",
    "user-id", AMQP10_ORIGINAL_HEADER,
))  # fmt: skip
"""A publisher's own headers must not pass for those that the broker sets or has checked. Nor may they with white space
around their names, which stomp.js trims. To JavaScript, U+FEFF is white space too."""
_DESTINATION_PREFIXES: Final = (b"/exchange", b"/topic", b"/queue", b"/amq/queue", REPLY_QUEUE)
_LENGTH: Final = struct.Struct(">I")


def encode_properties(headers: Headers) -> bytes:
    """The properties of a SEND, from their flags on. Raises FrameRefused."""
    flags, values = 0, [b""] * len(_PROPERTY_HEADERS)
    fields: list[bytes] = []
    for name, value in headers.items():
        if name in _UNSTORED_HEADERS:
            continue
        position = _POSITIONS.get(name)
        if position is None:
            if name == b"message-id":
                raise FrameRefused("Invalid header", "'message-id' is not allowed on 'SEND'.\n")
            if len(name) > NAME_BYTES_MAX:
                raise _too_long_error(name)
            fields += _BYTE_BY_VALUE[len(name)], name, b"S", _LENGTH.pack(len(value)), value
            continue
        if name in _NUMBER_BYTES:
            values[position] = _encode_number(headers, name)
        elif len(value) <= NAME_BYTES_MAX:
            values[position] = _BYTE_BY_VALUE[len(value)] + value
        else:
            raise _too_long_error(name)
        if values[position]:
            flags |= _FLAGS[name]
    if table := b"".join(fields):
        values[_POSITIONS[_HEADERS_TABLE_KEY]] = _LENGTH.pack(len(table)) + table
        flags |= _FLAGS[_HEADERS_TABLE_KEY]
    return flags.to_bytes(2) + b"".join(values)


def _encode_number(headers: Headers, name: bytes) -> bytes:
    if name == b"persistent":
        return _BYTE_BY_VALUE[_PERSISTENT] if flag_in(headers, name) else b""
    if name == b"priority":
        return _BYTE_BY_VALUE[number_in(headers, name, 255)]
    return number_in(headers, name).to_bytes(8)


def _too_long_error(name: bytes) -> FrameRefused:
    return FrameRefused("Invalid header", f"'{quoted(name)}' has more than {NAME_BYTES_MAX} bytes.\n")


def decode_properties(properties: bytes) -> Headers:
    """The headers of a MESSAGE. A property wins over a header of its name."""
    at = 2
    headers: Headers = {}
    for name in _names_in_flags(properties[:at]):
        if name == _HEADERS_TABLE_KEY:
            table, at = read_table(properties, at, "surrogateescape")
            for key, value in table.items():
                trimmed = key.replace("\ufeff", "").strip()
                if trimmed not in _UNDELIVERED_HEADERS and (text := _as_text(value)) is not None:
                    headers.setdefault(key.encode("utf-8", "surrogateescape"), text)
        elif name not in _NUMBER_BYTES:
            start = at + 1
            at = start + properties[at]
            headers[name] = properties[start:at]
        elif name == b"persistent":
            if properties[at] == _PERSISTENT:
                headers[name] = b"true"
            at += 1
        else:
            start, at = at, at + _NUMBER_BYTES[name]
            headers[name] = b"%d" % int.from_bytes(properties[start:at])
    if b"reply-to" in headers and not headers[b"reply-to"].startswith(_DESTINATION_PREFIXES):
        headers[b"reply-to"] = REPLY_QUEUE + headers[b"reply-to"]
    return headers


@lru_cache
def _names_in_flags(flags: bytes) -> tuple[bytes, ...]:
    return tuple([name for name, flag in _FLAGS.items() if int.from_bytes(flags) & flag])


def _as_text(value: FieldValue) -> bytes | None:
    """Only strings and integers reach a client."""
    if isinstance(value, str):
        return value.encode(errors="surrogateescape")
    if isinstance(value, int) and not isinstance(value, bool):
        return b"%d" % value
    return bytes(value) if isinstance(value, LongstrBytes) else None

"""The headers of a frame as the properties of a stored message, and back."""

import struct
from typing import Final

from node.limits import NAME_BYTES_MAX
from node.message.codec import read_table
from node.message.field_types import FieldValue, LongstrBytes
from node.message.properties import ORIGINAL_HEADER
from node.protocols.stomp.wire.errors import FrameRefused, quoted
from node.protocols.stomp.wire.frames import Headers, flag_in, number_in

REPLY_QUEUE: Final = b"/reply-queue/"
TEMP_QUEUE: Final = b"/temp-queue/"

_TABLE: Final = b""
_NAMES: Final = (
    b"content-type", b"content-encoding", _TABLE, b"persistent", b"priority", b"correlation-id", b"reply-to",
    b"expiration", b"amqp-message-id", b"timestamp", b"type", b"user-id", b"app-id",
)  # fmt: skip
_FLAGS: Final = {name: 0x8000 >> position for position, name in enumerate(_NAMES)}
"""The header of each property, in the order of their encoding. `_TABLE` stands for all other headers."""
_NUMBER_BYTES: Final = {b"persistent": 1, b"priority": 1, b"timestamp": 8}
_PERSISTENT: Final = 2
_NOT_STORED: Final = frozenset((b"destination", b"content-length", b"receipt", b"transaction"))
_NOT_DELIVERED: Final = _NOT_STORED | {
    b"", b"subscription", b"message-id", b"ack", b"redelivered", b"user-id", ORIGINAL_HEADER.encode(),
}  # fmt: skip
"""A publisher's own headers must not pass for those that the broker sets or has checked."""
_DESTINATIONS: Final = (b"/exchange", b"/topic", b"/queue", b"/amq/queue", REPLY_QUEUE)
_LENGTH: Final = struct.Struct(">I")


def encode_properties(headers: Headers) -> bytes:
    """The properties of a SEND, from their flags on. Raises FrameRefused."""
    values: dict[int, bytes] = {}  # by flag
    fields = []
    for name, value in headers.items():
        if name in _FLAGS:
            if encoded := _encode_property(headers, name):
                values[_FLAGS[name]] = encoded
        elif name == b"message-id":
            raise FrameRefused("Invalid header", "'message-id' is not allowed on 'SEND'.\n")
        elif name not in _NOT_STORED:
            fields.append(b"%bS%b%b" % (_short(name, name), _LENGTH.pack(len(value)), value))
    if table := b"".join(fields):
        values[_FLAGS[_TABLE]] = _LENGTH.pack(len(table)) + table
    return sum(values).to_bytes(2) + b"".join([values[flag] for flag in sorted(values, reverse=True)])


def _encode_property(headers: Headers, name: bytes) -> bytes:
    match name:
        case b"persistent":
            return _PERSISTENT.to_bytes(1) if flag_in(headers, name) else b""
        case b"priority":
            return number_in(headers, name, 255).to_bytes(1)
        case b"timestamp":
            return number_in(headers, name).to_bytes(8)
    return _short(headers[name], name)


def _short(text: bytes, name: bytes) -> bytes:
    if len(text) > NAME_BYTES_MAX:
        raise FrameRefused("Invalid header", f"'{quoted(name)}' has more than {NAME_BYTES_MAX} bytes.\n")
    return b"%c%b" % (len(text), text)


def decode_properties(properties: bytes) -> Headers:
    """The headers of a MESSAGE. A property wins over a header of its name."""
    flags, at = int.from_bytes(properties[:2]), 2
    headers: Headers = {}
    for name, flag in _FLAGS.items():
        if not flags & flag:
            continue
        if name == _TABLE:
            table, at = read_table(properties, at, "surrogateescape")
            for key, value in table.items():
                encoded = key.encode(errors="surrogateescape")
                if encoded not in _NOT_DELIVERED and (text := _as_text(value)) is not None:
                    headers.setdefault(encoded, text)
        elif name in _NUMBER_BYTES:
            number = int.from_bytes(properties[at : at + _NUMBER_BYTES[name]])
            at += _NUMBER_BYTES[name]
            if name != b"persistent":
                headers[name] = b"%d" % number
            elif number == _PERSISTENT:
                headers[name] = b"true"
        else:
            headers[name] = properties[at + 1 : at + 1 + properties[at]]
            at += 1 + properties[at]
    if b"reply-to" in headers and not headers[b"reply-to"].startswith(_DESTINATIONS):
        headers[b"reply-to"] = REPLY_QUEUE + headers[b"reply-to"]
    return headers


def _as_text(value: FieldValue) -> bytes | None:
    """Only strings and integers reach a client."""
    if isinstance(value, str):
        return value.encode(errors="surrogateescape")
    if isinstance(value, int) and not isinstance(value, bool):
        return b"%d" % value
    return bytes(value) if isinstance(value, LongstrBytes) else None

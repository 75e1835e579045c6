"""Validates a content header (AMQP 4.2.6.1) and detects directives in it, without decoding it.

Part of the reference codec: every message passes here, so it builds no objects. `properties.py` decodes a header.
"""

import re
import struct
from typing import Final

from node.errors import AmqpError, AmqpSyntaxError, FrameError, UnexpectedFrame
from node.message.field_types import TABLE_DEPTH_MAX, Reader, format_erlang_binary

_CLASS_BASIC: Final = 60
_HEADER_PREFIX: Final = struct.Struct(">HHQ")
_HEADER_BYTES_MIN: Final = 14
_SHORTSTR, _TABLE = -1, -2
_PROPERTY_SIZES: Final = (
    *(_SHORTSTR, _SHORTSTR, _TABLE, 1, 1, _SHORTSTR, _SHORTSTR),
    *(_SHORTSTR, _SHORTSTR, 8, _SHORTSTR, _SHORTSTR, _SHORTSTR, _SHORTSTR),
)
"""Bytes of each basic property in the order of its flag, highest bit first (AMQP 1.8.1)."""
_HEADERS_INDEX, _PRIORITY_INDEX, _REPLY_TO_INDEX, _EXPIRATION_INDEX, _USER_ID_INDEX, _APP_ID_INDEX = (
    2,
    4,
    6,
    7,
    11,
    12,
)
"""The positions of the properties that the broker acts on."""
_PLAIN_EXPIRATION: Final = re.compile(rb"[0-9]{1,11}")
"""So few digits are within the limit, and need no check."""
_VALID_EXPIRATION: Final = re.compile(rb"[+-]?0*([0-9]{1,18})")
REPLY_TO: Final = b"amq.rabbitmq.reply-to"
"""The name that a client writes into `reply-to` to get direct replies."""
ORIGINAL: Final = b"x-amqp10"
"""Has the bytes around the body of a message of AMQP 1.0. Or it is just true, and only gives `ORIGINAL_PRIORITY`."""
QUORUM_PRIORITY_MAX: Final = 31
STATED_ZERO: Final = 256
"""Stands for the priority 0 where that differs from none; see node/broker/priorities.py."""
ORIGINAL_PRIORITY: Final = 4
"""A message of AMQP 1.0 that leaves its priority out has this one (3.2.1). It selects a level, and is never stored."""
DELIVERY_TIME_HEADER: Final = b"x-opt-delivery-time"
"""JMS's name for x-deliver-at. It passes between protocols like any header, as it did in release 1.0."""
DEDUP_ID_HEADER: Final = b"x-dedup-id"
STAMP_HEADER: Final = b"x-dedup-stamp"
"""See identity.py. It has a meaning only beside an id, so it is no directive."""
DIRECTIVE_HEADERS: Final = frozenset(
    (b"CC", b"BCC", b"x-delay", b"x-deliver-at", DELIVERY_TIME_HEADER, DEDUP_ID_HEADER, ORIGINAL)
)

_VALUE_SIZES: Final = {
    **dict.fromkeys(b"tbB", 1),
    **dict.fromkeys(b"su", 2),
    **dict.fromkeys(b"Iif", 4),
    **dict.fromkeys(b"lLdT", 8),
    ord("D"): 5,
    ord("V"): 0,
}


def check_header(payload: bytes) -> int:
    """The body size in bytes that a content header announces.

    Raises:
        FrameError: 501, the header is too short, or its properties are malformed.
        UnexpectedFrame: 505, the class is not basic.
        AmqpSyntaxError: 502, the weight is not 0, or a table nests too deep.
    """
    if not is_valid_header(payload):
        raise header_fault(payload)
    return int.from_bytes(payload[4:12], "big")


def is_special(payload: bytes) -> bool:
    """Whether a valid content header has directives: properties that the broker must check or act on before routing.

    They are `user-id`, an `expiration` that is not just a few digits, a `reply-to` for direct replies, and the headers
    in DIRECTIVE_HEADERS. Such a header does not count if it is inside another header.
    """
    flags = payload[12] << 8 | payload[13]
    if flags & 0x8000 >> _USER_ID_INDEX:
        return True
    if flags & 0x8000 >> _EXPIRATION_INDEX and not _PLAIN_EXPIRATION.fullmatch(_expiration(payload)):
        return True
    if flags & 0x8000 >> _REPLY_TO_INDEX:
        pos = _skip_properties(payload, _REPLY_TO_INDEX)
        if payload.startswith(bytes((len(REPLY_TO),)) + REPLY_TO, pos):
            return True
    return bool(flags & 0x8000 >> _HEADERS_INDEX) and not _header_names(payload).isdisjoint(DIRECTIVE_HEADERS)


def priority_and_ttl(payload: bytes, default_priority: int = 0) -> tuple[int, int]:
    """The priority in a valid content header, and its expiration in ms or -1. A wrong one was refused before."""
    flags = payload[12] << 8 | payload[13]
    has_priority = flags & 0x8000 >> _PRIORITY_INDEX
    priority = payload[_skip_properties(payload, _PRIORITY_INDEX)] if has_priority else default_priority
    match = _VALID_EXPIRATION.fullmatch(_expiration(payload)) if flags & 0x8000 >> _EXPIRATION_INDEX else None
    return priority, int(match[1]) if match else -1


def header_fault(payload: bytes) -> AmqpError:
    if len(payload) < 12:
        return FrameError(f"type 2, {frame_snippet(payload)}: unknown_frame")
    class_id, weight, _ = _HEADER_PREFIX.unpack_from(payload)
    if class_id != _CLASS_BASIC:
        return UnexpectedFrame(f"expected content header for class 60, got one for class {class_id} instead")
    if weight:
        return AmqpSyntaxError("weight of the content header is not 0")
    if len(payload) >= _HEADER_BYTES_MIN and payload[12] & 0x20 and _skip_to_headers(payload) >= 0:
        # Only the table can be wrong in several ways. Its decoder raises the right error.
        try:
            Reader(payload, _skip_to_headers(payload), text_errors="surrogateescape").table()
        except AmqpError as error:
            return error
    return FrameError(f"cannot decode {format_erlang_binary(payload[12:])}")


def frame_fault(frame_type: int, payload: bytes, fault: str) -> str:
    """The text of a 501 for a malformed frame, in RabbitMQ's words."""
    return f"type {frame_type}, {frame_snippet(payload)}: {fault}"


def frame_snippet(payload: bytes) -> str:
    if len(payload) <= 16:
        return f"all octets = {format_erlang_binary(payload)}"
    return f"first 16 octets = {format_erlang_binary(payload[:16])}"


def is_valid_header(payload: bytes) -> bool:
    """Whether a header has the class basic, the weight 0, and exactly the properties that its flags announce."""
    if len(payload) < _HEADER_BYTES_MIN or payload[:4] != b"\x00\x3c\x00\x00" or payload[13] & 3:
        return False
    return _skip_properties(payload, len(_PROPERTY_SIZES)) == len(payload)


def _skip_to_headers(payload: bytes) -> int:
    """The offset of the table in the property `headers`. Negative if the properties before it are malformed."""
    return _skip_properties(payload, 2)


def _skip_properties(payload: bytes, count: int) -> int:
    """The offset after the first `count` properties, whether they are set or not. Negative if they are malformed."""
    flags = payload[12] << 8 | payload[13]
    pos, end = _HEADER_BYTES_MIN, len(payload)
    for number, size in enumerate(_PROPERTY_SIZES[:count]):
        if not flags & 0x8000 >> number:
            continue
        if size == _SHORTSTR:
            pos += 1 + payload[pos] if pos < end else end
        elif size == _TABLE:
            pos = _skip_nested(payload, pos, end, is_table=True, depth=1)
        else:
            pos += size
        if not 0 <= pos <= end:
            return -1
    return pos


def _expiration(payload: bytes) -> bytes:
    pos = _skip_properties(payload, _EXPIRATION_INDEX)
    return payload[pos + 1 : pos + 1 + payload[pos]]


def _header_names(payload: bytes) -> set[bytes]:
    return {name for name, _ in header_fields(payload)}


def header_fields(payload: bytes) -> list[tuple[bytes, bytes]]:
    """The name and the tagged value of each header in a valid content header."""
    pos, end = _skip_to_headers(payload) + 4, _skip_properties(payload, _HEADERS_INDEX + 1)
    fields = []
    while pos < end:
        name, value = pos + 1, pos + 1 + payload[pos]
        pos = skip_value(payload, value, end, 1)
        fields.append((payload[name:value], payload[value:pos]))
    return fields


def select_properties(payload: bytes, selected_flags: int) -> bytes:
    """Some properties of a valid content header, encoded behind their flags as if it had no others."""
    flags = payload[12] << 8 | payload[13]
    rest, pos = flags, _HEADER_BYTES_MIN
    selected = (flags & selected_flags).to_bytes(2)
    while rest & selected_flags:
        bits = rest.bit_length()
        flag, size = 1 << bits - 1, _PROPERTY_SIZES[16 - bits]
        if size == _SHORTSTR:
            size = 1 + payload[pos]
        elif size == _TABLE:
            size = 4 + int.from_bytes(payload[pos : pos + 4])
        if flag & selected_flags:
            selected += payload[pos : pos + size]
        rest, pos = rest ^ flag, pos + size
    return selected


def find_app_id(payload: bytes) -> bytes:
    """That property of a valid content header. Empty: none."""
    if not payload[13] & 0x8000 >> _APP_ID_INDEX:
        return b""
    pos = _skip_properties(payload, _APP_ID_INDEX)
    return payload[pos + 1 : pos + 1 + payload[pos]]


def find_header(payload: bytes, name: bytes) -> bytes:
    """The tagged value of a header in a valid content header; of two, the last one, as clients read it. Empty: none."""
    if not payload[12] & 0x80 >> _HEADERS_INDEX:
        return b""
    pos = _skip_to_headers(payload) + 4
    end, found = pos + int.from_bytes(payload[pos - 4 : pos], "big"), b""
    while pos < end:
        start, value = pos + 1, pos + 1 + payload[pos]
        pos = skip_value(payload, value, end, 1)
        if payload[start:value] == name:
            found = payload[value:pos]
    return found


def with_header_fields(payload: bytes, fields: list[tuple[bytes, bytes]]) -> bytes:
    """A valid content header with other headers, in the form of `header_fields`."""
    table = b"".join([bytes((len(name),)) + name + value for name, value in fields])
    front = (
        payload[:12]
        + bytes((payload[12] | 0x80 >> _HEADERS_INDEX,))
        + payload[13 : _skip_to_headers(payload)]
    )
    return (
        front
        + len(table).to_bytes(4, "big")
        + table
        + payload[_skip_properties(payload, _HEADERS_INDEX + 1) :]
    )


def without_amqp10_original(payload: bytes) -> bytes:
    """Any content header without `ORIGINAL`."""
    fields = header_fields(payload) if ORIGINAL in payload and is_valid_header(payload) else []
    others = [field for field in fields if field[0] != ORIGINAL]
    return payload if others == fields else with_header_fields(payload, others)


def _skip_nested(data: bytes, pos: int, end: int, *, is_table: bool, depth: int) -> int:
    """The offset after the table or array at `pos`. Negative if it is malformed, or if it does not end before `end`."""
    if depth > TABLE_DEPTH_MAX or end - pos < 4:
        return -1
    inner_end = pos + 4 + int.from_bytes(data[pos : pos + 4], "big")
    if inner_end > end:
        return -1
    pos += 4
    while pos < inner_end:
        if is_table:
            pos += 1 + data[pos]
        pos = skip_value(data, pos, inner_end, depth)
        if pos < 0:
            return -1
    return pos


def skip_value(data: bytes, pos: int, end: int, depth: int) -> int:
    """The offset after the value at `pos`, which begins with its tag. Negative as for `_skip_nested`."""
    if pos >= end:
        return -1
    tag = data[pos]
    pos += 1
    if tag in b"FA":
        return _skip_nested(data, pos, end, is_table=tag == ord("F"), depth=depth + 1)
    if tag in b"Sx":
        if end - pos < 4:
            return -1
        pos += 4 + int.from_bytes(data[pos : pos + 4], "big")
    elif tag in _VALUE_SIZES:
        pos += _VALUE_SIZES[tag]
    else:
        return -1
    return pos if pos <= end else -1

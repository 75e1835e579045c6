"""Converts between the encoded values of AMQP 1.0 and the tagged values in the headers of a record.

A value that the other side has no type for, or on which its clients would fail, converts to None, and is left out.
"""

import math
import struct
from typing import Final

from node.limits import NAME_BYTES_MAX
from node.message.content_header import skip_value
from node.message.field_types import TABLE_DEPTH_MAX, encode_longstr
from node.protocols.amqp10.wire import encoded
from node.protocols.amqp10.wire.encoded import BINARY, STRING, SYMBOL

TIME_MS_MAX: Final = 253_402_300_799_999
"""The end of the year 9999, beyond which clients of AMQP 0-9-1 fail to make a date."""

CODES_BY_TAG: Final = dict(
    zip(b"VBbusiILlfd", b"\x40\x50\x51\x60\x61\x70\x71\x81\x81\x72\x82", strict=True),
)
"""The types whose bytes are the same on both sides."""
TAGS_BY_CODE: Final = {code: tag for tag, code in CODES_BY_TAG.items()}
_FLOAT_STRUCTS: Final = {0x72: struct.Struct(">f"), 0x82: struct.Struct(">d")}
_SMALL_SIGNED: Final = {0x54: (b"I", 4), 0x55: (b"l", 8)}


def to_field(value: bytes, depth: int = 1) -> bytes | None:
    """The tagged value for a checked value of AMQP 1.0. It will be inside `depth` tables and arrays."""
    code = value[0]
    if code in encoded.TEXT_CODES + encoded.BINARY_CODES:
        return b"S" + encode_longstr(encoded.content(value))
    if code in encoded.LIST_CODES + encoded.ARRAY_CODES + encoded.MAP_CODES:
        return _to_nested(value, depth + 1) if depth < TABLE_DEPTH_MAX else None
    if code == encoded.UUID:
        return b"S" + encode_longstr(uuid_urn_of(value))
    if code == encoded.TIMESTAMP:
        seconds = seconds_of(value)
        return seconds and b"T" + seconds
    if value in encoded.BOOLEANS:
        return b"t" + encoded.BOOLEANS[value].to_bytes()
    return _to_number(value)


def _to_number(value: bytes) -> bytes | None:
    code = value[0]
    if code in _FLOAT_STRUCTS and not math.isfinite(_FLOAT_STRUCTS[code].unpack(value[1:])[0]):
        return None
    if code in encoded.UINT_CODES:
        return b"i" + encoded.unsigned(value).to_bytes(4)
    if code in encoded.ULONG_CODES:
        number = encoded.unsigned(value)
        return b"l" + number.to_bytes(8) if number < 1 << 63 else b"S" + encode_longstr(b"%d" % number)
    if code in _SMALL_SIGNED:
        tag, width = _SMALL_SIGNED[code]
        return tag + encoded.signed(value).to_bytes(width, signed=True)
    return TAGS_BY_CODE[code].to_bytes() + value[1:] if code in TAGS_BY_CODE else None


def _to_nested(value: bytes, depth: int) -> bytes:
    if value[0] in encoded.MAP_CODES:
        return b"F" + table_of(to_fields(value, depth))
    return b"A" + encode_longstr(b"".join([to_field(each, depth) or b"" for each in encoded.elements(value)]))


def to_fields(value: bytes, depth: int = 1) -> dict[bytes, bytes]:
    """The entries of a map that a table can have, by name."""
    found = {}
    for key, each in encoded.pairs(value):
        name = encoded.text_of(key)
        if name == b"x-deliver-at" and depth == 1 and each[0] == encoded.TIMESTAMP:
            found[name] = b"l" + each[1:]  # cut to seconds, the message would come early
        elif name is not None and len(name) <= NAME_BYTES_MAX and (tagged := to_field(each, depth)):
            found[name] = tagged
    return found


def table_of(fields: dict[bytes, bytes]) -> bytes:
    return encode_longstr(b"".join([len(name).to_bytes() + name + tagged for name, tagged in fields.items()]))


def uuid_urn_of(value: bytes) -> bytes:
    return f"urn:uuid:{value[1:5].hex()}-{value[5:11].hex('-', 2)}-{value[11:].hex()}".encode()


def seconds_of(value: bytes) -> bytes | None:
    if value[0] != encoded.TIMESTAMP or encoded.unsigned(value) > TIME_MS_MAX:
        return None
    return (encoded.unsigned(value) // 1000).to_bytes(8)


def from_field(tagged: bytes) -> bytes | None:
    """The value of AMQP 1.0 for a valid tagged value."""
    tag, rest = tagged[:1], tagged[1:]
    if tag in b"Sx":
        return string_or_binary(rest[4:]) if tag == b"S" else encoded.encode_sized(BINARY, rest[4:])
    if tag in b"AF":
        return _from_nested(tagged)
    if tag == b"t":
        return encoded.TRUE if rest[0] else encoded.FALSE
    if tag == b"T":
        return timestamp_of(int.from_bytes(rest))
    if tag == b"D":
        return b"\x82" + struct.pack(">d", int.from_bytes(rest[1:], signed=True) / 10 ** rest[0])
    return CODES_BY_TAG[tagged[0]].to_bytes() + rest


def _from_nested(tagged: bytes) -> bytes:
    is_table = tagged.startswith(b"F")
    pos, entries = 5, []
    while pos < len(tagged):
        value_at = pos + 1 + tagged[pos] if is_table else pos
        name, pos = tagged[pos + 1 : value_at], _field_end(tagged, value_at)
        if value := from_field(tagged[value_at:pos]):
            entries.append((name, value))
    if is_table:
        return encoded.map_of(
            (symbol_of(name) or string_or_binary(name), value) for name, value in dict(entries).items()
        )
    return encoded.list_of([value for _, value in entries])


def _field_end(data: bytes, pos: int) -> int:
    """`skip_value` would check a nested value again at each level."""
    if data[pos] in b"AF":
        return pos + 5 + int.from_bytes(data[pos + 1 : pos + 5])
    return skip_value(data, pos, len(data), 1)


def string_or_binary(data: bytes) -> bytes:
    return encoded.encode_sized(STRING if b"\0" not in data and encoded.is_utf8(data) else BINARY, data)


def symbol_of(name: bytes | None) -> bytes | None:
    return encoded.encode_sized(SYMBOL, name) if name is not None and name.isascii() else None


def string_of(text: bytes | None) -> bytes | None:
    return encoded.encode_sized(STRING, text) if text is not None and encoded.is_utf8(text) else None


def timestamp_of(seconds: int | None) -> bytes | None:
    return b"\x83" + (seconds * 1000).to_bytes(8) if seconds is not None and seconds < 1 << 53 else None

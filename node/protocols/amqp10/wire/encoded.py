"""Checks, takes apart and builds values (AMQP 1.0, part 1) without decoding them, so that their bytes can be kept.

A value here is its bytes, from its format code on. `checked_end` trusts nothing; all other readers need checked values.
"""

from collections.abc import Iterable, Sequence
from typing import Final

DEPTH_MAX: Final = 100
"""Of the values in a message. A body may be a document, so it nests deeper than a performative."""
EMPTY_ELEMENTS_MAX: Final = 255
"""In an array whose elements have no width. Else ten bytes could make a consumer build billions of values."""

NULL: Final = b"\x40"
TRUE: Final = b"\x41"
FALSE: Final = b"\x42"
DESCRIBED: Final = 0x00
UBYTE: Final = 0x50
TIMESTAMP: Final = 0x83
UUID: Final = 0x98
BINARY: Final = 0xA0
STRING: Final = 0xA1
SYMBOL: Final = 0xA3

UINT_CODES: Final = b"\x43\x52\x70"
ULONG_CODES: Final = b"\x44\x53\x80"
BINARY_CODES: Final = b"\xa0\xb0"
TEXT_CODES: Final = b"\xa1\xb1\xa3\xb3"
LIST_CODES: Final = b"\x45\xc0\xd0"
MAP_CODES: Final = b"\xc1\xd1"
ARRAY_CODES: Final = b"\xe0\xf0"
BOOLEANS: Final = {TRUE: True, b"\x56\x01": True, FALSE: False, b"\x56\x00": False}
NULLABLE_BOOLEANS: Final = {NULL: False, **BOOLEANS}
"""The values of a boolean field that is false by default."""

WIDTHS: Final = {
    **dict.fromkeys(range(0x40, 0x46), 0),
    **dict.fromkeys(range(0x50, 0x57), 1),
    **dict.fromkeys((0x60, 0x61), 2),
    **dict.fromkeys(range(0x70, 0x75), 4),
    **dict.fromkeys(range(0x80, 0x85), 8),
    **dict.fromkeys((0x94, UUID), 16),
    **dict.fromkeys(b"\xa0\xa1\xa3\xc0\xc1\xe0", 1),
    **dict.fromkeys(b"\xb0\xb1\xb3\xd0\xd1\xf0", 4),
}
"""By format code: the bytes of the value, or from BINARY on those of its size."""


def checked_end(data: bytes, pos: int, end: int, depth: int = 0) -> int:
    """The offset after the value at `pos`. Raises ValueError if it is malformed, or does not end before `end`."""
    pos = _code_offset(data, pos, end, depth)
    return _content_end(data, data[pos], pos + 1, end, depth)


def _code_offset(data: bytes, pos: int, end: int, depth: int) -> int:
    """Skip the descriptors of a constructor."""
    while depth <= DEPTH_MAX and pos < end and data[pos] == DESCRIBED:
        depth += 1
        pos = checked_end(data, pos + 1, end, depth)
    if depth > DEPTH_MAX or pos >= end or data[pos] not in WIDTHS:
        raise ValueError("no format code")
    return pos


def _content_end(data: bytes, code: int, pos: int, end: int, depth: int) -> int:
    start = pos + WIDTHS[code]
    after = _unchecked_end(data, code, pos)
    if after > end or (code == 0x56 and data[pos] > 1):
        raise ValueError("a value is cut off, or no boolean")
    if code in TEXT_CODES:
        data[start:after].decode()
    elif code >= 0xC0 and _elements_end(data, code, start, after, depth + 1) != after:
        raise ValueError("the elements do not fill their size")
    return after


def _elements_end(data: bytes, code: int, start: int, end: int, depth: int) -> int:
    pos = start + WIDTHS[code]
    count = int.from_bytes(data[start:pos])
    if pos > end or (code in MAP_CODES and count % 2):
        raise ValueError("a wrong count")
    if code not in ARRAY_CODES or pos == end:  # some clients leave the constructor out of an empty array
        for _ in range(count):
            pos = checked_end(data, pos, end, depth)
        return pos
    pos = _code_offset(data, pos, end, depth) + 1
    code = data[pos - 1]
    if not WIDTHS[code]:
        return pos if count <= EMPTY_ELEMENTS_MAX else -1
    for _ in range(count):
        pos = _content_end(data, code, pos, end, depth)
    return pos


def _unchecked_end(data: bytes, code: int, pos: int) -> int:
    start = pos + WIDTHS[code]
    return start + int.from_bytes(data[pos:start]) if code >= BINARY else start


def value_end(data: bytes, pos: int) -> int:
    while data[pos] == DESCRIBED:
        pos = value_end(data, pos + 1)
    return _unchecked_end(data, data[pos], pos + 1)


def content(value: bytes) -> bytes:
    """The bytes in a binary, string or symbol. Null has none."""
    return value[1 + WIDTHS[value[0]] :]


def text_of(value: bytes) -> bytes | None:
    return content(value) if value[0] in TEXT_CODES else None


def unsigned(value: bytes) -> int:
    return int.from_bytes(value[1:])


def signed(value: bytes) -> int:
    return int.from_bytes(value[1:], signed=True)


def elements(value: bytes) -> list[bytes]:
    """Those of a list, map or array. None for null, and for an array of described values or ones without width."""
    pos, found = 1 + 2 * WIDTHS[value[0]], []
    code = value[pos : pos + 1] if value[0] in ARRAY_CODES else b""
    if code and not WIDTHS.get(code[0]):
        return []
    pos += len(code)
    while pos < len(value):
        start, pos = pos, _unchecked_end(value, code[0], pos) if code else value_end(value, pos)
        found.append(code + value[start:pos])
    return found


def fields(value: bytes, count: int) -> list[bytes]:
    """The first `count` elements of a list, with null for those that it lacks."""
    pos, found = 1 + 2 * WIDTHS[value[0]], []
    for _ in range(count):
        start, pos = pos, value_end(value, pos) if pos < len(value) else pos
        found.append(value[start:pos] or NULL)
    return found


def pairs(value: bytes) -> list[tuple[bytes, bytes]]:
    found = elements(value)
    return list(zip(found[::2], found[1::2], strict=True))


def is_utf8(data: bytes) -> bool:
    try:
        data.decode()
    except UnicodeDecodeError:
        return False
    return True


def sized_head(code: int, size: int) -> bytes:
    """The shortest beginning of a BINARY, STRING or SYMBOL of `size` bytes."""
    return bytes((code, size)) if size <= 0xFF else bytes((code | 0x10,)) + size.to_bytes(4)


def encode_sized(code: int, data: bytes) -> bytes:
    return sized_head(code, len(data)) + data


def uint(number: int) -> bytes:
    return b"\x70" + number.to_bytes(4)


def list_of(values: Sequence[bytes]) -> bytes:
    return _encode_compound(b"\xd0", len(values), b"".join(values))


def short_list_of(values: Sequence[bytes]) -> bytes:
    joined = b"".join(values)
    return bytes((0xC0, len(joined) + 1, len(values))) + joined


def map_of(entries: Iterable[tuple[bytes, bytes]]) -> bytes:
    joined = [key + value for key, value in entries]
    return _encode_compound(b"\xd1", 2 * len(joined), b"".join(joined))


def array_of(code: bytes, contents: Sequence[bytes]) -> bytes:
    return _encode_compound(b"\xf0", len(contents), code + b"".join(contents))


def described(descriptor: int, value: bytes) -> bytes:
    return bytes((DESCRIBED, 0x53, descriptor)) + value


def _encode_compound(code: bytes, count: int, joined: bytes) -> bytes:
    return code + (len(joined) + 4).to_bytes(4) + count.to_bytes(4) + joined

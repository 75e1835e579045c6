"""The type system of AMQP 1.0 (part 1 of the specification).

`None`, `bool`, `int`, `float`, `bytes`, `str`, `list` and `dict` are null, boolean, long, double, binary, string, list
and map. Each other type is a subclass of one of them, so a value compares as a plain one and keeps its type when it is
encoded again. `decode` reads every encoding, and `encode` writes the shortest.
"""

import struct
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from types import NoneType
from typing import Any

from node.protocols.amqp10.wire.errors import DecodeError

DEPTH_MAX = 32
"""Levels of lists, maps, arrays and descriptors in one value."""
ZERO_WIDTH_ELEMENTS_MAX = 1024
"""Elements without bytes, such as null, in all arrays of one value. Ten bytes can announce billions of them."""


class Symbol(str):
    __slots__ = ()


class Char(str):
    __slots__ = ()


class Ubyte(int):
    __slots__ = ()


class Ushort(int):
    __slots__ = ()


class Uint(int):
    __slots__ = ()


class Ulong(int):
    __slots__ = ()


class Byte(int):
    __slots__ = ()


class Short(int):
    __slots__ = ()


class Int(int):
    __slots__ = ()


class Timestamp(int):
    __slots__ = ()


class Float(float):
    __slots__ = ()


class Uuid(bytes):
    __slots__ = ()


class Decimal32(bytes):
    __slots__ = ()


class Decimal64(bytes):
    __slots__ = ()


class Decimal128(bytes):
    __slots__ = ()


@dataclass(frozen=True, slots=True)
class Described:
    descriptor: Any
    value: Any


class Array(list[Any]):
    """Values of the type `kind`. If they are described, they share `descriptors`, of which the outermost is first."""

    __slots__ = ("descriptors", "kind")

    def __init__(self, kind: type, elements: Iterable[Any] = (), descriptors: tuple[Any, ...] = ()) -> None:
        super().__init__(elements)
        self.kind = kind
        self.descriptors = descriptors


_DESCRIBED, _EMPTY_LIST, _WIDE_SIZE_BIT = 0x00, 0x45, 0x10
_CONSTANTS_BY_CODE: dict[int, Any] = {0x40: None, 0x41: True, 0x42: False, 0x43: Uint(0), 0x44: Ulong(0)}
_FIXED_WIDTH_TYPES: dict[int, tuple[type, struct.Struct]] = {
    code: (kind, struct.Struct(">" + layout))
    for code, kind, layout in (
        (0x50, Ubyte, "B"), (0x51, Byte, "b"), (0x52, Uint, "B"), (0x53, Ulong, "B"), (0x54, Int, "b"),
        (0x55, int, "b"), (0x56, bool, "B"), (0x60, Ushort, "H"), (0x61, Short, "h"), (0x70, Uint, "I"),
        (0x71, Int, "i"), (0x72, Float, "f"), (0x73, Char, "4s"), (0x74, Decimal32, "4s"), (0x80, Ulong, "Q"),
        (0x81, int, "q"), (0x82, float, "d"), (0x83, Timestamp, "q"), (0x84, Decimal64, "8s"),
        (0x94, Decimal128, "16s"), (0x98, Uuid, "16s"),
    )
}  # fmt: skip
_NARROW_SIZE_CODES: dict[type, int] = {
    bytes: 0xA0,
    str: 0xA1,
    Symbol: 0xA3,
    list: 0xC0,
    dict: 0xC1,
    Array: 0xE0,
}
"""The codes with a size of one byte. With `_WIDE_SIZE_BIT`, the size has four."""
_VARIABLE_WIDTH_TYPES = {
    code | wide: kind for kind, code in _NARROW_SIZE_CODES.items() for wide in (0, _WIDE_SIZE_BIT)
}
_KINDS: dict[int, type] = {
    **{code: type(value) for code, value in _CONSTANTS_BY_CODE.items()},
    _EMPTY_LIST: list,
    **{code: kind for code, (kind, _) in _FIXED_WIDTH_TYPES.items()},
    **_VARIABLE_WIDTH_TYPES,
}
_WIDEST_CODE_BY_TYPE = {kind: code for code, kind in sorted(_KINDS.items())}
_SMALL_INT_ENCODINGS: dict[type, tuple[int, range]] = {
    Uint: (0x52, range(256)),
    Ulong: (0x53, range(256)),
    Int: (0x54, range(-128, 128)),
    int: (0x55, range(-128, 128)),
}
_TRUNCATED_TEXT = "a value is longer than what contains it"


# Decoding


def decode(data: bytes, offset: int = 0, end: int | None = None) -> tuple[Any, int]:
    """Return the value at `offset`, and the offset behind it. Raises DecodeError."""
    reader = _Reader(data, offset)
    return reader.value(len(data) if end is None else end, DEPTH_MAX), reader.offset


class _Reader:
    """In each method, `end` is where the enclosing value ends, and `levels` is how many more may be nested."""

    __slots__ = ("_data", "_zero_width_count", "offset")

    def __init__(self, data: bytes, offset: int) -> None:
        self._data = data
        self.offset = offset
        self._zero_width_count = 0

    def value(self, end: int, levels: int) -> Any:
        code = self._read_byte(end)
        if code != _DESCRIBED:
            return self._read_content(code, end, levels)
        levels = _descend_level(levels)
        return Described(self.value(end, levels), self.value(end, levels))

    def _read_byte(self, end: int) -> int:
        offset = self.offset
        if offset >= end:
            raise DecodeError(_TRUNCATED_TEXT)
        self.offset = offset + 1
        return self._data[offset]

    def _take(self, size: int, end: int) -> bytes:
        start = self.offset
        self.offset = stop = start + size
        if stop > end:
            raise DecodeError(_TRUNCATED_TEXT)
        return self._data[start:stop]

    def _read_size(self, code: int, end: int) -> int:
        return int.from_bytes(self._take(4, end)) if code & _WIDE_SIZE_BIT else self._read_byte(end)

    def _read_content(self, code: int, end: int, levels: int) -> Any:
        if code in _CONSTANTS_BY_CODE:
            return _CONSTANTS_BY_CODE[code]
        if code in _FIXED_WIDTH_TYPES:
            kind, layout = _FIXED_WIDTH_TYPES[code]
            (raw,) = layout.unpack(self._take(layout.size, end))
            if kind is bool and raw > 1:
                raise DecodeError(f"{raw} is no boolean")
            return Char(_text(raw, "utf-32-be")) if kind is Char else kind(raw)
        if code == _EMPTY_LIST:
            return []
        kind = _type_of_code(code)
        size = self._read_size(code, end)
        if kind is bytes:
            return self._take(size, end)
        if kind is str or kind is Symbol:  # clients also put other characters than ASCII into symbols
            return kind(_text(self._take(size, end), "utf-8"))
        if self.offset + size > end:
            raise DecodeError(_TRUNCATED_TEXT)
        return self._compound(code, self.offset + size, _descend_level(levels))

    def _compound(self, code: int, end: int, levels: int) -> Any:
        kind, count = _VARIABLE_WIDTH_TYPES[code], self._read_size(code, end)
        elements = (
            self._array(count, end, levels)
            if kind is Array
            else [self.value(end, levels) for _ in range(count)]
        )
        if self.offset != end:
            raise DecodeError("a list, map or array has bytes behind its last element")
        return _map(elements) if kind is dict else elements

    def _array(self, count: int, end: int, levels: int) -> Array:
        if not count and self.offset == end:  # some clients leave out the constructor of no elements
            return Array(NoneType)
        descriptors = []
        while (code := self._read_byte(end)) == _DESCRIBED:
            levels = _descend_level(levels)
            descriptors.append(self.value(end, levels))
        kind = _type_of_code(code)
        if code <= _EMPTY_LIST:
            self._zero_width_count += count
            if self._zero_width_count > ZERO_WIDTH_ELEMENTS_MAX:
                raise DecodeError(f"arrays have more than {ZERO_WIDTH_ELEMENTS_MAX} elements without width")
        return Array(kind, [self._read_content(code, end, levels) for _ in range(count)], tuple(descriptors))


def _type_of_code(code: int) -> type:
    if code not in _KINDS:
        raise DecodeError(f"no type has the code {code:#04x}")
    return _KINDS[code]


def _descend_level(levels: int) -> int:
    if not levels:
        raise DecodeError(f"a value has more than {DEPTH_MAX} levels")
    return levels - 1


def _text(raw: bytes, encoding: str) -> str:
    try:
        return raw.decode(encoding)
    except UnicodeDecodeError:
        raise DecodeError(f"text is not valid {encoding}") from None


def _map(elements: list[Any]) -> dict[Any, Any]:
    if len(elements) % 2:
        raise DecodeError("a map has a key without a value")
    try:
        entries = dict(zip(elements[::2], elements[1::2], strict=True))
    except TypeError:
        raise DecodeError("the key of a map is a list, map or array") from None
    if 2 * len(entries) != len(elements):
        raise DecodeError("a map has the same key twice")
    return entries


# Encoding


def encode(value: Any) -> bytes:
    """`value` and all in it must have exactly one of the types of this module, and be in its range."""
    kind = type(value)
    if value is None:
        return b"\x40"
    if kind is bool:
        return b"\x41" if value else b"\x42"
    if kind is Described:
        return b"\x00" + encode(value.descriptor) + encode(value.value)
    if kind in _SMALL_INT_ENCODINGS:
        if not value and (kind is Uint or kind is Ulong):
            return b"\x43" if kind is Uint else b"\x44"
        code, small = _SMALL_INT_ENCODINGS[kind]
        if small.start <= value < small.stop:
            return bytes((code, value & 0xFF))
    if kind not in _NARROW_SIZE_CODES:
        return bytes((_WIDEST_CODE_BY_TYPE[kind],)) + _encode_widest(kind, value)
    if kind is list and not value:
        return b"\x45"
    count, content = _CONTENT_ENCODERS[kind](value)
    head = (len(content),) if count is None else (len(content) + 1, count)
    if max(head) <= 0xFF:
        return bytes((_NARROW_SIZE_CODES[kind], *head)) + content
    return bytes((_WIDEST_CODE_BY_TYPE[kind],)) + _with_wide_size(count, content)


def _encode_widest(kind: type, value: Any) -> bytes:
    """A value without its constructor, in the encoding that holds every value of the type."""
    if kind is NoneType:
        return b""
    if kind in _NARROW_SIZE_CODES:
        return _with_wide_size(*_CONTENT_ENCODERS[kind](value))
    return _FIXED_WIDTH_TYPES[_WIDEST_CODE_BY_TYPE[kind]][1].pack(
        value.encode("utf-32-be") if kind is Char else value
    )


def _with_wide_size(count: int | None, content: bytes) -> bytes:
    if count is None:
        return len(content).to_bytes(4) + content
    return (len(content) + 4).to_bytes(4) + count.to_bytes(4) + content


def _text_content(text: str) -> tuple[None, bytes]:
    return None, text.encode("utf-8", "replace")  # names from other protocols need not be UTF-8


def _array_content(array: Array) -> tuple[int, bytes]:
    parts = [b"\x00" + encode(descriptor) for descriptor in array.descriptors]
    parts.append(bytes((_WIDEST_CODE_BY_TYPE[array.kind],)))
    return len(array), b"".join(parts + [_encode_widest(array.kind, element) for element in array])


_CONTENT_ENCODERS: dict[type, Callable[[Any], tuple[int | None, bytes]]] = {
    bytes: lambda value: (None, value),
    str: _text_content,
    Symbol: _text_content,
    list: lambda value: (len(value), b"".join(map(encode, value))),
    dict: lambda value: (
        2 * len(value),
        b"".join([encode(key) + encode(item) for key, item in value.items()]),
    ),
    Array: _array_content,
}
"""The count, if the type has one, and what follows it."""

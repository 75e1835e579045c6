"""The values of headers as plain JSON, and the types that JSON cannot tell apart.

A value is shown together with its *type*, which is None where the JSON implies it. The type of a table or an array
holds those of its members. A type only advises: a value that it cannot hold has been edited, and gets the type that its
JSON implies.

jq reads each number as a double. So a number that would not survive that is shown as text.
"""

import math
import re
import struct
from base64 import b64decode, b64encode
from contextlib import suppress
from decimal import Decimal
from typing import Any, Final

from node.limits import NAME_BYTES_MAX
from node.message.field_types import TABLE_DEPTH_MAX, encode_longstr

EXACT_INTEGER_MAX: Final = 1 << 53

_INTEGERS: Final = {
    "int8": (b"b", struct.Struct(">b")),
    "uint8": (b"B", struct.Struct(">B")),
    "int16": (b"s", struct.Struct(">h")),
    "uint16": (b"u", struct.Struct(">H")),
    "int32": (b"I", struct.Struct(">i")),
    "uint32": (b"i", struct.Struct(">I")),
    "int64": (b"l", struct.Struct(">q")),
    "int64-L": (b"L", struct.Struct(">q")),
    "timestamp": (b"T", struct.Struct(">Q")),
}
_FLOATS: Final = {"float": (b"f", struct.Struct(">f")), "double": (b"d", struct.Struct(">d"))}
_NUMBERS_BY_TAG: Final = {tag[0]: (name, packing) for name, (tag, packing) in (_INTEGERS | _FLOATS).items()}
_FLOATS_AS_TEXT: Final = ("nan", "inf", "-inf", "-0.0")
_DECIMAL: Final = struct.Struct(">Bi")
_DECIMAL_TYPE: Final = re.compile(r"decimal-([0-9]{1,3})")
_LONG_INTEGER: Final = re.compile(r"-?[0-9]{16,20}")


class BadValue(ValueError):
    """JSON that stands for no message. The text says why."""


def show_table(data: bytes, start: int, end: int) -> tuple[dict[str, Any], dict[str, Any]]:
    """The values and the types of the fields in `data[start:end]`, which are valid."""
    values, types = {}, {}
    while start < end:
        value_at = start + 1 + data[start]
        name = show_name(data[start + 1 : value_at])
        values[name], kind, start = show_value(data, value_at)
        if kind is not None:
            types[name] = kind
    return values, types


def show_name(name: bytes) -> str:
    return name.decode(errors="backslashreplace")


def show_value(data: bytes, at: int) -> tuple[Any, Any, int]:
    """The tagged value at an offset, its type, and the offset after it."""
    tag, at = data[at], at + 1
    if tag in _NUMBERS_BY_TAG:
        name, packing = _NUMBERS_BY_TAG[tag]
        return *_show_number(packing.unpack_from(data, at)[0], name), at + packing.size
    if tag in b"SxFA":
        start = at + 4
        end = start + int.from_bytes(data[at:start])
        return *_show_sized(tag, data, start, end), end
    if tag == ord("D"):
        scale, digits = _DECIMAL.unpack_from(data, at)
        return digits / 10**scale, f"decimal-{scale}", at + _DECIMAL.size
    if tag == ord("t"):
        return data[at] != 0, None, at + 1
    return None, None, at


def _show_number(number: float, name: str) -> tuple[Any, str | None]:
    if name in _INTEGERS:
        return show_integer(int(number)), None if name == "int32" else name
    if repr(number) in _FLOATS_AS_TEXT:
        return repr(number), name
    if name == "double":
        return number, name if number.is_integer() else None
    short, packing = float(f"{number:.7g}"), _FLOATS[name][1]
    return short if packing.pack(short) == packing.pack(number) else number, name


def show_integer(number: int) -> int | str:
    return number if abs(number) <= EXACT_INTEGER_MAX else str(number)


def _show_sized(tag: int, data: bytes, start: int, end: int) -> tuple[Any, Any]:
    if tag == ord("F"):
        values, types = show_table(data, start, end)
        return values, types or None
    if tag == ord("A"):
        elements, kinds = [], []
        while start < end:
            element, kind, start = show_value(data, start)
            elements.append(element)
            kinds.append(kind)
        return elements, kinds if any(kinds) else None
    text = show_text(data[start:end])
    if tag == ord("x"):
        return text, "bytes"
    return text, None if isinstance(text, str) else "string"


def show_text(data: bytes) -> str | dict[str, str]:
    try:
        return data.decode()
    except UnicodeDecodeError:
        return {"base64": b64encode(data).decode()}


def encode_table(values: dict[str, Any], types: Any, depth: int = 1) -> bytes:
    """The fields of a table, without its length. Raises BadValue."""
    types = types if isinstance(types, dict) else {}
    parts = []
    for name, value in values.items():
        try:
            parts += [encode_short_text(name), encode_value(value, types.get(name), depth)]
        except BadValue as error:
            if depth > 1:
                raise
            raise BadValue(f"the header {name[:NAME_BYTES_MAX]!r} {error}") from None
    return b"".join(parts)


def encode_value(value: Any, kind: Any, depth: int = 1) -> bytes:
    """The tagged value, which is inside `depth` tables and arrays. Raises BadValue."""
    if value is None:
        return b"V"
    if isinstance(value, bool):
        return b"t\x01" if value else b"t\x00"
    if isinstance(kind, str) and (typed := _encode_as(value, kind)):
        return typed
    if isinstance(value, str):
        return b"S" + encode_longstr(encode_text(value))
    if isinstance(value, float):
        return _encode_as(value, "double")
    if isinstance(value, int):
        if typed := _encode_as(value, "int32") or _encode_as(value, "int64"):
            return typed
        raise BadValue("has an integer of more than 64 bits: write it as text")
    return _encode_nested(value, kind, depth + 1)


def _encode_nested(value: list[Any] | dict[str, Any], kind: Any, depth: int) -> bytes:
    if depth > TABLE_DEPTH_MAX:
        raise BadValue(f"nests deeper than {TABLE_DEPTH_MAX} levels")
    if isinstance(value, dict):
        return b"F" + encode_longstr(encode_table(value, kind, depth))
    kinds = kind if isinstance(kind, list) else []
    elements = [
        encode_value(each, kinds[at] if at < len(kinds) else None, depth) for at, each in enumerate(value)
    ]
    return b"A" + encode_longstr(b"".join(elements))


def _encode_as(value: Any, kind: str) -> bytes:
    """Empty: that type cannot hold the value."""
    if kind in ("bytes", "string"):
        if isinstance(value, str) or _is_base64(value):
            return (b"x" if kind == "bytes" else b"S") + encode_longstr(encode_text(value))
        return b""
    is_number = isinstance(value, int | float)
    with suppress(struct.error, OverflowError):
        if kind in _INTEGERS:
            tag, packing = _INTEGERS[kind]
            return tag + packing.pack(read_integer(value))
        if kind in _FLOATS and (is_number or value in _FLOATS_AS_TEXT):
            tag, packing = _FLOATS[kind]
            return tag + packing.pack(float(value))
        if is_number and math.isfinite(value) and (match := _DECIMAL_TYPE.fullmatch(kind)):
            number = Decimal(repr(value)).normalize()
            scale = max(int(match[1]), -int(number.as_tuple().exponent))
            return b"D" + _DECIMAL.pack(scale, int(number.scaleb(scale)))
    return b""


def read_integer(value: Any) -> int | None:
    """The inverse of `show_integer`. None: it is no integer."""
    if isinstance(value, str):
        return int(value) if _LONG_INTEGER.fullmatch(value) and abs(int(value)) > EXACT_INTEGER_MAX else None
    if isinstance(value, float):
        return int(value) if value.is_integer() else None
    return value if type(value) is int else None


def encode_short_text(value: Any) -> bytes:
    """A shortstr with its length. Raises BadValue."""
    data = encode_text(value)
    if len(data) > NAME_BYTES_MAX:
        raise BadValue(f"has {len(data):,} bytes where {NAME_BYTES_MAX} are allowed")
    return len(data).to_bytes() + data


def encode_text(value: Any) -> bytes:
    """The inverse of `show_text`. Raises BadValue."""
    if isinstance(value, str):
        try:
            return value.encode()
        except UnicodeEncodeError:
            raise BadValue("has half of a surrogate pair, which is no character") from None
    if _is_base64(value):
        return decode_base64(value["base64"])
    raise BadValue("must be text in quotes")


def _is_base64(value: Any) -> bool:
    return isinstance(value, dict) and len(value) == 1 and isinstance(value.get("base64"), str)


def decode_base64(text: str) -> bytes:
    """The program `base64` breaks its lines. Raises BadValue."""
    try:
        return b64decode(text.replace("\n", ""), validate=True)
    except ValueError:
        raise BadValue("is not valid base64") from None

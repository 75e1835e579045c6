"""Encodes the fields of commands and rows in plain Python: the specification of `_fields.pyx`, and its fallback."""

import struct
from typing import Any

_LONG = struct.Struct(">Q")
_SIZE = struct.Struct(">I")


def pack_fields(fields: str, values: tuple[Any, ...]) -> bytes:
    """Encode values one after the other. `fields` has a letter for each value; see `changes.FIELD_FORMATS`."""
    parts = []
    for shape, value in zip(fields, values, strict=True):
        if shape == "Q":
            parts.append(_LONG.pack(value))
        elif shape == "B":
            parts.append(b"\x01" if value else b"\x00")
        else:
            raw = value.encode("utf-8", "surrogateescape") if shape == "s" else value
            parts.append(_SIZE.pack(len(raw)) + raw)
    return b"".join(parts)


def unpack_fields(fields: str, data: bytes, offset: int) -> list[Any]:
    """Raises struct.error or IndexError if the data ends within a number. A text is cut there."""
    values: list[Any] = []
    for shape in fields:
        if shape == "Q":
            values.append(_LONG.unpack_from(data, offset)[0])
            offset += 8
        elif shape == "B":
            values.append(data[offset] == 1)
            offset += 1
        else:
            start = offset + 4
            offset = start + _SIZE.unpack_from(data, offset)[0]
            raw = data[start:offset]
            values.append(raw.decode("utf-8", "surrogateescape") if shape == "s" else raw)
    return values

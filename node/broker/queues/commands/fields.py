"""Flags and fields of variable length, in commands, replies and rows. Such a field begins with its length, a u32."""

import struct
from collections.abc import Collection
from typing import Any

from node.broker.queues.commands.framing import MalformedCommand

U32 = struct.Struct(">I")


def pack_flags(*flags: bool) -> int:
    """The first one is the lowest bit."""
    return sum([flag << bit for bit, flag in enumerate(flags)])


def unpack_flags(bits: int, count: int) -> list[bool]:
    return [bool(bits >> bit & 1) for bit in range(count)]


def pack_blob(value: bytes) -> bytes:
    return U32.pack(len(value)) + value


def pack_text(value: str) -> bytes:
    encoded = value.encode("utf-8", "surrogateescape")
    return U32.pack(len(encoded)) + encoded


def pack_numbers(code: str, values: Collection[int]) -> bytes:
    """`code` is their format character of `struct`."""
    return struct.pack(f">I{len(values)}{code}", len(values), *values)


class FieldReader:
    """Reads `data[offset:end]` in order. Each method raises `MalformedCommand` if the bytes do not fit."""

    __slots__ = ("_data", "_end", "offset")

    def __init__(self, data: bytes, offset: int = 0, end: int | None = None) -> None:
        self._data = data
        self.offset = offset
        self._end = len(data) if end is None else end

    @property
    def has_more(self) -> bool:
        return self.offset < self._end

    def fixed(self, layout: struct.Struct) -> tuple[int, ...]:
        start = self.offset
        self.offset += layout.size
        if self.offset > self._end:
            raise MalformedCommand
        return layout.unpack_from(self._data, start)

    def blob(self) -> bytes:
        start = self.offset + U32.size
        self.offset = end = start + int.from_bytes(self._data[self.offset : start])
        if end > self._end:
            raise MalformedCommand
        return self._data[start:end]

    def text(self) -> str:
        return self.blob().decode("utf-8", "surrogateescape")

    def numbers(self, code: str) -> tuple[int, ...]:
        return self.array(code, *U32.unpack_from(self._data, self._skip(U32.size)))

    def array(self, code: str, count: int) -> tuple[int, ...]:
        """Numbers without their count before them."""
        return struct.unpack_from(f">{count}{code}", self._data, self._skip(count * struct.calcsize(code)))

    def finish(self) -> None:
        if self.offset < self._end:
            raise MalformedCommand

    def _skip(self, size: int) -> int:
        start = self.offset
        self.offset += size
        if self.offset > self._end:
            raise MalformedCommand
        return start


def decode_texts(layout: struct.Struct, count: int, data: bytes, body: int, end: int) -> tuple[Any, ...]:
    """Return the fields of a body that ends with `count` texts."""
    reader = FieldReader(data, body, end)
    fields = (*reader.fixed(layout), *[reader.text() for _ in range(count)])
    reader.finish()
    return fields

"""Blocks: records of unsigned integers as immutable bytes, column by column, with frame-of-reference encoding.

Each value is stored as its distance from the lowest value of its column, in 0, 1, 2, 4 or 8 bytes. Runs that came at
about the same time differ little, so a run takes some 3 to 12 bytes. The same bytes serve in memory and as a row of the
store (ADR 49). All numbers are big-endian:

    records u32, columns u8, the width of each column u8, its lowest value u64, its highest value u64, the columns

A block has at least one record.
"""

import struct
from collections.abc import Iterable, Sequence
from functools import cache, lru_cache
from typing import NamedTuple

_HEAD = struct.Struct(">IB")
_VALUE = struct.Struct(">Q")
_CODES = {1: "B", 2: "H", 4: "I", 8: "Q"}
_WIDTHS = (0, 1, 2, 4, 4, 8, 8, 8, 8)  # by the bytes that a distance needs


class _Layout(NamedTuple):
    """Where the parts of a block are.

    Args:
        lows: reads the lowest values, which begin at `lows_at`.
        start: offset of the first column.
        stored: for each column that takes bytes: its width, and the sum of the widths before it.
    """

    lows: struct.Struct
    lows_at: int
    start: int
    stored: dict[int, tuple[int, int]]


def encode(columns: Sequence[Sequence[int]]) -> bytes:
    """Make a block of columns that have the same length."""
    count = len(columns[0])
    lows, highs, widths, parts = [], [], [], []
    for values in columns:
        is_constant = values.count(values[0]) == count
        low, high = (values[0], values[0]) if is_constant else (min(values), max(values))
        width = _WIDTHS[((high - low).bit_length() + 7) >> 3]
        lows.append(low)
        highs.append(high)
        widths.append(width)
        if width:
            parts.append(struct.pack(f">{count}{_CODES[width]}", *[value - low for value in values]))
    limits = struct.pack(f">{2 * len(columns)}Q", *lows, *highs)
    return b"".join([_HEAD.pack(count, len(columns)), bytes(widths), limits, *parts])


def length(block: bytes) -> int:
    return int.from_bytes(block[:4])


def is_valid(block: bytes, columns: int) -> bool:
    """Whether these bytes are a block with so many columns."""
    widths = block[_HEAD.size : _HEAD.size + columns]
    if len(widths) != columns or block[4] != columns or not all(width in _WIDTHS for width in widths):
        return False
    return length(block) > 0 and len(block) == _layout(widths).start + length(block) * sum(widths)


def bounds(block: bytes, field: int) -> tuple[int, int]:
    """Return two values between which all of a column lie. They are exact unless `select` has made the block."""
    return _bounds_layout(block[4], field).unpack_from(block)


@cache
def _bounds_layout(columns: int, field: int) -> struct.Struct:
    return struct.Struct(f">{_HEAD.size + columns + field * _VALUE.size}xQ{(columns - 1) * _VALUE.size}xQ")


def overlapping(blocks: Iterable[bytes], field: int, low: int, high: int) -> list[int]:
    """Return the positions of the blocks whose `bounds` overlap a range. It decodes nothing: they may be many."""
    lowest, highest, at = _VALUE.pack(low), _VALUE.pack(high), _HEAD.size + field * _VALUE.size
    return [
        position
        for position, block in enumerate(blocks)
        if block[(start := at + block[4]) : start + 8] <= highest
        and block[(start := start + 8 * block[4]) : start + 8] >= lowest
    ]


def column(block: bytes, field: int) -> list[int]:
    low, distances = _distances(block, field)
    return [low + distance for distance in distances] if distances else [low] * length(block)


def total(block: bytes, field: int) -> int:
    """Return the sum of a column."""
    low, high = bounds(block, field)
    return low * length(block) + (sum(_distances(block, field)[1]) if low < high else 0)


def _distances(block: bytes, field: int) -> tuple[int, Sequence[int]]:
    """The lowest value of a column, and the distance of each from it. There are none if all values are equal."""
    layout, count = _layout_of(block), length(block)
    (low,) = _VALUE.unpack_from(block, layout.lows_at + field * _VALUE.size)
    if field not in layout.stored:
        return low, ()
    width, before = layout.stored[field]
    return low, struct.unpack_from(f">{count}{_CODES[width]}", block, layout.start + count * before)


def record(block: bytes, position: int) -> list[int]:
    lows, lows_at, start, stored = _layout_of(block)
    values, count = list(lows.unpack_from(block, lows_at)), length(block)
    for field, (width, before) in stored.items():
        at = start + count * before + position * width
        values[field] += int.from_bytes(block[at : at + width])
    return values


def select(block: bytes, ranges: Sequence[tuple[int, int]]) -> bytes:
    """Make a block of the records in some ranges [start, stop), without decoding them. There must be a record."""
    layout, count = _layout_of(block), length(block)
    parts = [sum([stop - start for start, stop in ranges]).to_bytes(4), block[4 : layout.start]]
    for width, before in layout.stored.values():
        at = layout.start + count * before
        parts += [block[at + start * width : at + stop * width] for start, stop in ranges]
    return b"".join(parts)


def extended(block: bytes, values: Sequence[int]) -> bytes:
    """Add columns at the end, each with the same value in all records, without decoding the block."""
    layout = _layout_of(block)
    highs_at = layout.lows_at + layout.lows.size
    limits = struct.pack(f">{len(values)}Q", *values)
    head = _HEAD.pack(length(block), block[4] + len(values))
    widths = block[_HEAD.size : layout.lows_at] + bytes(len(values))
    lows, highs = block[layout.lows_at : highs_at], block[highs_at : layout.start]
    return b"".join([head, widths, lows, limits, highs, limits, block[layout.start :]])


def _layout_of(block: bytes) -> _Layout:
    return _layout(block[_HEAD.size : _HEAD.size + block[4]])


@lru_cache(maxsize=1024)
def _layout(widths: bytes) -> _Layout:
    lows = struct.Struct(f">{len(widths)}Q")
    lows_at = _HEAD.size + len(widths)
    stored = {field: (width, sum(widths[:field])) for field, width in enumerate(widths) if width}
    return _Layout(lows, lows_at, lows_at + 2 * lows.size, stored)

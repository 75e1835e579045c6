"""Blocks: records of unsigned integers as immutable bytes, column by column, with frame-of-reference encoding.

Each value is stored as its distance from the lowest value of its column, in 0, 1, 2, 4 or 8 bytes. Runs that came at
about the same time differ little, so a run takes some 3 to 12 bytes. The same bytes serve in memory and as a row of the
store (ADR 49). All numbers are big-endian:

    records u32, columns u8, the width of each column u8, its lowest value u64, its highest value u64, the columns

A block has at least one record.
"""

import struct
from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Mapping, Sequence
from functools import cache, lru_cache
from operator import mul, sub
from typing import NamedTuple

CHUNK_RECORDS = 4096
"""Of a larger block, only so many values at a time are objects."""
STRETCH_RECORDS = 8
"""About as many as a reader of a stream takes in a turn."""

_HEAD = struct.Struct(">IB")
_VALUE = struct.Struct(">Q")
_STRUCT_CODES = {1: "B", 2: "H", 4: "I", 8: "Q"}
_WIDTHS = (0, 1, 2, 4, 4, 8, 8, 8, 8)  # by the bytes that a distance needs
_ALL_WIDTHS = bytes(_WIDTHS)


class _Layout(NamedTuple):
    """Where the parts of a block are.

    Args:
        minimums_struct: reads the lowest values, which begin at `minimums_offset`.
        start: offset of the first column.
        stored: for each column that takes bytes: its width, and the sum of the widths before it.
    """

    minimums_struct: struct.Struct
    minimums_offset: int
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
        for at in range(0, count, CHUNK_RECORDS) if width else ():
            size = CHUNK_RECORDS if at + CHUNK_RECORDS < count else count - at
            distances = [value - low for value in values[at : at + size]]
            parts.append(struct.pack(f">{size}{_STRUCT_CODES[width]}", *distances))
    limits = struct.pack(f">{2 * len(columns)}Q", *lows, *highs)
    return b"".join([_HEAD.pack(count, len(columns)), bytes(widths), limits, *parts])


def record_count(block: bytes) -> int:
    return int.from_bytes(block[:4])


def column_count(block: bytes) -> int:
    """The number of its columns."""
    return block[4]


def is_valid(block: bytes, columns: int) -> bool:
    """Whether these bytes are a block with so many columns."""
    widths = block[_HEAD.size : _HEAD.size + columns]
    if len(widths) != columns or block[4] != columns or widths.strip(_ALL_WIDTHS):
        return False
    count = record_count(block)
    return count > 0 and len(block) == _layout(widths).start + count * sum(widths)


def bounds(block: bytes, field: int) -> tuple[int, int]:
    """Return two values between which all of a column lie. They are exact unless `select` has made the block."""
    return _bounds_layout(block[4], field).unpack_from(block)


@cache
def _bounds_layout(columns: int, field: int) -> struct.Struct:
    return struct.Struct(f">{_HEAD.size + columns + field * _VALUE.size}xQ{(columns - 1) * _VALUE.size}xQ")


def column(block: bytes, field: int) -> list[int]:
    low, distances = _base_and_deltas(block, field)
    return [low + distance for distance in distances] if distances else [low] * record_count(block)


def decode(block: bytes, field_count: int) -> list[list[int]]:
    """Return the first columns."""
    lows, lows_at, start, stored = _layout_of(block)
    count, found = record_count(block), []
    for field, low in enumerate(lows.unpack_from(block, lows_at)[:field_count]):
        if field in stored:
            width, before = stored[field]
            distances = _column_layout(count, width).unpack_from(block, start + count * before)
            found.append([low + distance for distance in distances])
        else:
            found.append([low] * count)
    return found


def column_sum(block: bytes, field: int) -> int:
    """Return the sum of a column."""
    count, low, high = _summary_layout(block[4], field).unpack_from(block)
    result: int = low * count
    return result + sum(_base_and_deltas(block, field)[1]) if low < high else result


def sum_and_weighted_sum(block: bytes, field: int, factor: int) -> tuple[int, int]:
    """Return the sum of a column, and the sum of its products with the column `factor`."""
    count, low, high = _summary_layout(block[4], field).unpack_from(block)
    distances = _base_and_deltas(block, field)[1] if low < high else ()
    result = low * count + (sum(distances) if distances else 0)
    factor_low, factors = _base_and_deltas(block, factor)
    spread = low * sum(factors) if factors else 0
    if factors and distances:
        spread += sum(map(mul, distances, factors))
    return result, factor_low * result + spread


def positions_within(block: bytes, field: int, first: int, last: int) -> Sequence[int]:
    """Return the positions of the records whose value is in a range."""
    low, high = bounds(block, field)
    if first <= low and high <= last:
        return range(record_count(block))
    first, last = first - low, last - low
    return [at for at, distance in enumerate(_base_and_deltas(block, field)[1]) if first <= distance <= last]


def position_behind(block: bytes, values: Sequence[int]) -> int:
    """Like `bisect_right` for the values of the first columns, by which the block must be sorted."""
    lows, lows_at, first, stored = _layout_of(block)
    start, stop = 0, (count := record_count(block))
    for field, distance in enumerate(map(sub, values, lows.unpack_from(block, lows_at))):
        if field in stored:
            width, before = stored[field]
            at = first + count * before
            distances = (
                block[at : at + count] if width == 1 else _column_layout(count, width).unpack_from(block, at)
            )
            start, stop = (
                bisect_left(distances, distance, start, stop),
                bisect_right(distances, distance, start, stop),
            )
        elif distance:
            return start if distance < 0 else stop
    return stop


def count_up_to(block: bytes, field: int, value: int) -> int:
    """Like `bisect_right` in a column by which the block is sorted."""
    layout, count = _layout_of(block), record_count(block)
    distance = value - bounds(block, field)[0]
    if field not in layout.stored:
        return count if distance >= 0 else 0
    width, before = layout.stored[field]
    first = layout.start + count * before
    places = range(first, first + count * width, width)
    return bisect_right(places, distance, key=lambda at: int.from_bytes(block[at : at + width]))


def lowest_from(block: bytes, field: int, first: int) -> int | None:
    """Return a lower bound of the values from `first` on, which is not below it. None: there is no such value."""
    low, high = bounds(block, field)
    if first <= low or high < first:
        return low if first <= low else None
    first -= low
    later = [distance for distance in _base_and_deltas(block, field)[1] if distance >= first]
    return low + min(later) if later else None


def _base_and_deltas(block: bytes, field: int) -> tuple[int, Sequence[int]]:
    """The lowest value of a column, and the distance of each from it. There are none if all values are equal."""
    count, low, high = _summary_layout(block[4], field).unpack_from(block)
    if low == high:
        return low, ()
    layout = _layout_of(block)
    width, before = layout.stored[field]
    at = layout.start + count * before
    return low, block[at : at + count] if width == 1 else _column_layout(count, width).unpack_from(block, at)


@cache
def _summary_layout(columns: int, field: int) -> struct.Struct:
    """Reads the number of records, and the bounds of a column."""
    return struct.Struct(f">I{1 + columns + field * _VALUE.size}xQ{(columns - 1) * _VALUE.size}xQ")


@lru_cache(maxsize=1024)
def _column_layout(count: int, width: int) -> struct.Struct:
    return struct.Struct(f">{count}{_STRUCT_CODES[width]}")


def record(block: bytes, position: int) -> list[int]:
    lows, lows_at, start, stored = _layout_of(block)
    values, count = list(lows.unpack_from(block, lows_at)), record_count(block)
    for field, (width, before) in stored.items():
        at = start + count * before + position * width
        values[field] += int.from_bytes(block[at : at + width])
    return values


def records_from(block: bytes, position: int) -> Iterator[tuple[int, ...]]:
    """Like `record`, for each position from this one on. They are decoded a few at a time."""
    lows, lows_at, start, stored = _layout_of(block)
    values, count = lows.unpack_from(block, lows_at), record_count(block)
    for first in range(position, count, STRETCH_RECORDS):
        size = min(STRETCH_RECORDS, count - first)
        found: list[Sequence[int]] = [(low,) * size for low in values]
        for field, (width, before) in stored.items():
            distances = _column_layout(size, width).unpack_from(block, start + count * before + first * width)
            found[field] = [values[field] + distance for distance in distances]
        yield from zip(*found, strict=True)


def select(block: bytes, ranges: Sequence[tuple[int, int]]) -> bytes:
    """Make a block of the records in some ranges [start, stop), without decoding them. There must be a record."""
    layout, count = _layout_of(block), record_count(block)
    parts = [sum([stop - start for start, stop in ranges]).to_bytes(4), block[4 : layout.start]]
    for width, before in layout.stored.values():
        at = layout.start + count * before
        parts += [block[at + start * width : at + stop * width] for start, stop in ranges]
    return b"".join(parts)


def with_values(block: bytes, field: int, values: Mapping[int, int]) -> bytes:
    """Give some records, by position, another value in one column. The other columns are not decoded."""
    layout, count, columns = _layout_of(block), record_count(block), block[4]
    low, old = _base_and_deltas(block, field)
    distances = list(old) or [0] * count
    for position, value in values.items():
        distances[position] = value - low
    if shift := min(distances):
        low, distances = low + shift, [distance - shift for distance in distances]
    spread = max(distances)
    width, widths = _WIDTHS[(spread.bit_length() + 7) >> 3], block[_HEAD.size : layout.minimums_offset]
    changed, at = bytearray(block), layout.start + count * sum(widths[:field])
    changed[at : at + count * widths[field]] = _column_layout(count, width).pack(*distances) if width else b""
    changed[_HEAD.size + field] = width
    _VALUE.pack_into(changed, layout.minimums_offset + field * _VALUE.size, low)
    _VALUE.pack_into(changed, layout.minimums_offset + (columns + field) * _VALUE.size, low + spread)
    return bytes(changed)


def with_record(block: bytes, values: Sequence[int], position: int | None = None) -> bytes | None:
    """Add a record, by default as the last, without decoding. None: it does not fit the lowest values and widths."""
    limits, lows_at, start, stored = _layout_of(block)
    count, highs_at = record_count(block), lows_at + limits.size
    distances = list(map(sub, values, limits.unpack_from(block, lows_at)))
    parts: list[bytes] = []
    if len(values) != block[4]:
        return None
    for field, (width, before) in stored.items():
        if distances[field] >> 8 * width:  # also if it is negative
            return None
        at = start + count * before
        cut = at + (count if position is None else position) * width
        parts += (block[at:cut], distances[field].to_bytes(width), block[cut : at + count * width])
        distances[field] = 0
    if any(distances):
        return None
    highs = limits.pack(*map(max, values, limits.unpack_from(block, highs_at)))
    return b"".join([(count + 1).to_bytes(4), block[4:highs_at], highs, *parts])


def with_columns(block: bytes, values: Sequence[int]) -> bytes:
    """Add columns at the end, each with the same value in all records, without decoding the block."""
    columns = block[4]
    lows_at = _HEAD.size + columns
    highs_at = lows_at + columns * _VALUE.size
    start = highs_at + columns * _VALUE.size
    limits = _column_layout(len(values), _VALUE.size).pack(*values)
    head = block[:4], (columns + len(values)).to_bytes(), block[_HEAD.size : lows_at], bytes(len(values))
    return b"".join([*head, block[lows_at:highs_at], limits, block[highs_at:start], limits, block[start:]])


def without_last_column(block: bytes) -> bytes:
    """Remove the last column, without decoding the block."""
    layout, columns = _layout_of(block), block[4]
    lows_at, highs_at = layout.minimums_offset, layout.minimums_offset + columns * _VALUE.size
    head = block[:4], (columns - 1).to_bytes(), block[_HEAD.size : lows_at - 1]
    limits = block[lows_at : highs_at - _VALUE.size], block[highs_at : layout.start - _VALUE.size]
    end = len(block) - record_count(block) * block[lows_at - 1]
    return b"".join([*head, *limits, block[layout.start : end]])


def with_increment(block: bytes, field: int, amount: int) -> bytes:
    """Add an amount to all values of one column, without decoding the block."""
    changed, columns = bytearray(block), block[4]
    for place, limit in zip((field, columns + field), bounds(block, field), strict=True):
        _VALUE.pack_into(changed, _HEAD.size + columns + place * _VALUE.size, limit + amount)
    return bytes(changed)


def _layout_of(block: bytes) -> _Layout:
    return _layout(block[_HEAD.size : _HEAD.size + block[4]])


@lru_cache(maxsize=1024)
def _layout(widths: bytes) -> _Layout:
    lows = struct.Struct(f">{len(widths)}Q")
    lows_at = _HEAD.size + len(widths)
    stored = {field: (width, sum(widths[:field])) for field, width in enumerate(widths) if width}
    return _Layout(lows, lows_at, lows_at + 2 * lows.size, stored)

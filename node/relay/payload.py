"""The bytes of a relay frame or a `RecordsReply`: a list of numbers, and then excerpts of log entries.

count u32, numbers u64 ...
for each excerpt: index u64, command offset u32, first record u32, count u32, bytes u32, its records

An excerpt of index 0 is a blob: the bytes of a reply. If its command offset is `_DUE_TIMES_MARKER`, it follows those,
and has a u64 for each excerpt: when its messages were due. One with `_DEAD_LETTERS_MARKER` has a byte for each: whether
they are dead letters.
"""

import struct
from collections.abc import Iterable, Sequence
from itertools import chain, repeat
from typing import NamedTuple

from node.message import codec

_COUNT = struct.Struct(">I")
_EXCERPT_HEADER = struct.Struct(">QIIII")
_DUE_TIMES_MARKER = 1
_DEAD_LETTERS_MARKER = 2


class Span(NamedTuple):
    """Consecutive messages of one enqueue command; the first four fields of a `Slice`."""

    index: int  # type: ignore[assignment]  # the word of the log; tuple.index is not used
    command_offset: int
    first_record: int
    count: int  # type: ignore[assignment]  # as above


Excerpt = tuple[Span, memoryview, int, bool]
"""The records of a span, when they were due (0: not known), and whether they are dead letters.

Without records it says that its entry is gone.
"""
ReceivedExcerpt = tuple[Span, int, int, bool]
"""In place of the records, it has their offset in the payload. 0: it has none."""


def pack(numbers: Sequence[int], excerpts: Iterable[Excerpt] = (), blobs: Iterable[bytes] = ()) -> bytes:
    parts: list[bytes | memoryview] = [struct.pack(f">I{len(numbers)}Q", len(numbers), *numbers)]
    times: list[int] = []
    marks: list[bool] = []
    for span, records, due_ms, are_dead_letters in excerpts:
        parts += (_EXCERPT_HEADER.pack(*span, len(records)), records)
        times += (due_ms,)
        marks += (are_dead_letters,)
    for blob in blobs:
        parts += (_EXCERPT_HEADER.pack(0, 0, 0, 0, len(blob)), blob)
    if times and any(times):
        count = len(times)
        parts += (
            struct.pack(f"{_EXCERPT_HEADER.format}{count}Q", 0, _DUE_TIMES_MARKER, 0, 0, 8 * count, *times),
        )
    if True in marks:
        parts += (_EXCERPT_HEADER.pack(0, _DEAD_LETTERS_MARKER, 0, 0, len(marks)), bytes(marks))
    return b"".join(parts)


def unpack(payload: bytes) -> tuple[tuple[int, ...], list[ReceivedExcerpt], list[bytes]]:
    """The numbers, the excerpts and the blobs.

    Raises:
        ValueError, struct.error
    """
    (count,) = _COUNT.unpack_from(payload)
    numbers = struct.unpack_from(f">{count}Q", payload, _COUNT.size)
    spans, offsets, blobs = [], list[int](), []
    times: Iterable[int] = ()
    marks: Iterable[bool] = ()
    offset = _COUNT.size + 8 * count
    while offset < len(payload):
        index, command_offset, first, count, size = _EXCERPT_HEADER.unpack_from(payload, offset)
        offset += _EXCERPT_HEADER.size
        if offset + size > len(payload):
            raise ValueError("a truncated excerpt")
        if not index and command_offset == _DUE_TIMES_MARKER:
            times = struct.unpack_from(f">{size // 8}Q", payload, offset)
        elif not index and command_offset == _DEAD_LETTERS_MARKER:
            marks = map(bool, payload[offset : offset + size])
        elif not index:
            blobs.append(payload[offset : offset + size])
        elif size and not codec.are_records(payload, offset, count, offset + size):
            raise ValueError("malformed messages")
        else:
            spans.append(Span(index, command_offset, first, count))
            offsets += (offset if size else 0,)
        offset += size
    excerpts = zip(spans, offsets, chain(times, repeat(0)), chain(marks, repeat(False)), strict=False)
    return numbers, list(excerpts), blobs

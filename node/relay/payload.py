"""The bytes of a relay frame or a `RecordsReply`: a list of numbers, and then excerpts of log entries.

count u32, numbers u64 ...
for each excerpt: index u64, command offset u32, first record u32, count u32, bytes u32, its records

An excerpt of index 0 is a blob: the bytes of a reply.
"""

import struct
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from node.message import codec

_COUNT = struct.Struct(">I")
_EXCERPT = struct.Struct(">QIIII")


class Span(NamedTuple):
    """Consecutive messages of one enqueue command; the first four fields of a `Slice`."""

    index: int  # type: ignore[assignment]  # the word of the log; tuple.index is not used
    command_offset: int
    first_record: int
    count: int  # type: ignore[assignment]  # as above


def pack(
    numbers: Sequence[int], excerpts: Iterable[tuple[Span, memoryview]] = (), blobs: Iterable[bytes] = ()
) -> bytes:
    """An excerpt without records says that its entry is gone."""
    parts: list[bytes | memoryview] = [struct.pack(f">I{len(numbers)}Q", len(numbers), *numbers)]
    for span, records in excerpts:
        parts += (_EXCERPT.pack(*span, len(records)), records)
    for blob in blobs:
        parts += (_EXCERPT.pack(0, 0, 0, 0, len(blob)), blob)
    return b"".join(parts)


def unpack(payload: bytes) -> tuple[tuple[int, ...], list[tuple[Span, int]], list[bytes]]:
    """The numbers; for each excerpt the offset of its records in the payload (0: it has none); and the blobs.

    Raises:
        ValueError, struct.error
    """
    (count,) = _COUNT.unpack_from(payload)
    numbers = struct.unpack_from(f">{count}Q", payload, _COUNT.size)
    excerpts, blobs = [], []
    offset = _COUNT.size + 8 * count
    while offset < len(payload):
        index, command_offset, first, count, size = _EXCERPT.unpack_from(payload, offset)
        offset += _EXCERPT.size
        if offset + size > len(payload):
            raise ValueError("a truncated excerpt")
        if not index:
            blobs.append(payload[offset : offset + size])
        elif size and not codec.are_records(payload, offset, count, offset + size):
            raise ValueError("malformed messages")
        else:
            excerpts.append((Span(index, command_offset, first, count), offset if size else 0))
        offset += size
    return numbers, excerpts, blobs

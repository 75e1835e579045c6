"""The entries of a Publish frame, and the decompression of sub-entries.

An entry has a publishing id, in version 2 a filter value, and then a message behind its length. In a **sub-entry** the
top bit of that length is set, and it holds a **batch**: many such messages, which may be compressed together.
"""

import struct
import zlib
from collections.abc import Iterator
from typing import Final, NamedTuple

import cramjam

from node.errors import ContentTooLarge, FrameError, PreconditionFailed
from node.limits import RUN_BYTES_MAX_DEFAULT, STREAM_FILTER_BYTES_MAX, STREAM_SUB_ENTRY_BYTES_MAX
from node.protocols.stream.wire.frames import ID_BYTES

RUN_BYTES_MAX: Final = 2 * RUN_BYTES_MAX_DEFAULT
"""One read of a socket nearly fills a usual run, and records are larger than their entries. With the usual bound, each
read would leave a small second run: one more entry in the log, and one more chunk for every reader."""
ENTRIES_AT: Final = 13
"""In a Publish frame, behind its head, the publisher's id and a count. As in RabbitMQ, the count is not read."""
_SUB_ENTRY: Final = struct.Struct(">BHII")  # flag and codec, messages, bytes of the batch, bytes that follow
_NO_FILTER: Final = 0xFFFF
_UNCOMPRESSED, _GZIP = 0, 1
_DECOMPRESSORS: Final = {
    2: cramjam.snappy.decompress_into,
    3: cramjam.lz4.decompress_into,
    4: cramjam.zstd.decompress_into,
}


class Entry(NamedTuple):
    """A plain entry is an uncompressed batch of one. `messages` and `batch_bytes` are what the client claims."""

    packed_id: bytes
    filter_value: bytes | None
    is_plain: bool
    codec: int
    messages: int
    batch_bytes: int
    data: bytes


def read_entries(
    frame: bytes, version: int, *, pos: int = ENTRIES_AT, id_bytes: int = ID_BYTES
) -> Iterator[Entry]:
    """Raises FrameError when it comes to a malformed one. The entries of a chunk have no ids."""
    while pos < len(frame):
        packed_id, filter_value = frame[pos : pos + id_bytes], None
        pos += id_bytes
        if version == 2:
            size_bytes = int.from_bytes(frame[pos : pos + 2])
            pos += 2
            if size_bytes != _NO_FILTER:
                filter_value, pos = frame[pos : pos + size_bytes], pos + size_bytes
        if pos + _SUB_ENTRY.size <= len(frame) and frame[pos] & 0x80:
            flags, count, batch_bytes, size_bytes = _SUB_ENTRY.unpack_from(frame, pos)
            pos += _SUB_ENTRY.size
        else:
            flags, count = 0, 1
            batch_bytes = size_bytes = 4 + int.from_bytes(frame[pos : pos + 4])
        start, pos = pos, pos + size_bytes
        if pos > len(frame):
            break
        yield Entry(packed_id, filter_value, not flags, flags >> 4 & 7, count, batch_bytes, frame[start:pos])
    if pos != len(frame):
        raise FrameError("Publish is malformed: it ends within an entry")


def check_entry_header(entry: Entry, batch_bytes_max: int = STREAM_SUB_ENTRY_BYTES_MAX) -> None:
    """Raise the SoftError for an entry that is refused before any memory is taken for it."""
    if len(entry.filter_value or b"") > STREAM_FILTER_BYTES_MAX:
        raise PreconditionFailed(f"a filter value has more than {STREAM_FILTER_BYTES_MAX} bytes")
    if entry.batch_bytes > batch_bytes_max and not entry.is_plain:
        raise ContentTooLarge(f"a sub-entry has more than {batch_bytes_max} bytes uncompressed")
    if not entry.messages:
        raise PreconditionFailed("a sub-entry has no message")
    if entry.codec > _GZIP and entry.codec not in _DECOMPRESSORS:
        raise PreconditionFailed(f"a sub-entry has the unknown codec {entry.codec}")


def decompress_batch(entry: Entry) -> bytes:
    """The messages of an entry that has passed `check_entry_header`. No codec gets room for more than the entry claims.

    Raises:
        PreconditionFailed: the data is damaged, or is more than that.
    """
    try:
        if entry.codec == _UNCOMPRESSED:
            batch, is_whole = entry.data, True
        elif entry.codec == _GZIP:
            inflater = zlib.decompressobj(16 + zlib.MAX_WBITS)
            batch = inflater.decompress(entry.data, entry.batch_bytes + 1)
            is_whole = inflater.eof and not inflater.unused_data
        else:
            room = bytearray(entry.batch_bytes)
            size_bytes = _DECOMPRESSORS[entry.codec](entry.data, room)
            batch, is_whole = bytes(memoryview(room)[:size_bytes]), True
    except (zlib.error, cramjam.DecompressionError) as error:
        raise PreconditionFailed(f"a sub-entry cannot be decompressed: {error}") from None
    if not is_whole or len(batch) > entry.batch_bytes:
        raise PreconditionFailed(f"a sub-entry is cut off, or has more than its {entry.batch_bytes} bytes")
    return batch

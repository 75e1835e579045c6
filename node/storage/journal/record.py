"""Bytes of a record of the journal: the writes of the turns that became durable with one append.

    header   magic 4 s, sequence u64, length of the meta u32, length of the rows u32, checksum u32
    meta     the writes, each with the lengths of its rows in the place of its entries
    rows     the entries, as they stand in the log table but not cut into pieces

The checksum in the header covers the header, the meta and a seed. Each data directory has its own seed. So neither the
journal of another directory nor bytes that a client has published look like a record. Each row has the checksum that it
has in the log table, too. So each byte is checksummed only once, and each row can be read alone.
"""

import struct
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import groupby
from typing import Any, NamedTuple

from cluster.interfaces import GroupWrite
from cluster.packed_rows import PackedRows
from node.storage.checksum import checksum, checksum_of_joined, matches
from node.storage.lmdb import schema

MAGIC = b"wjr1"
RECORD_BYTES_MAX = 1 << 20
"""Turns are joined until they have this many bytes of values. A single turn is never divided."""
READ_CHUNK_BYTES = 16 * schema.PIECE_BYTES_MAX
"""A larger row is read in portions, so that it is not in memory twice. Each is a whole number of LMDB's pieces."""

_HEADER = struct.Struct(">4sQII")
_CHECKSUM = struct.Struct(">I")
HEADER_BYTES = _HEADER.size + _CHECKSUM.size

INSTALL, TRUNCATE, ENTRIES, HARD, CHECKPOINT, COMPACT, TRIMS, LIVE = (1 << bit for bit in range(8))
NO_VALUE = 0xFFFFFFFF
"""In the place of a length: this row of the snapshot is deleted."""
REPLACED_BIT = 1 << 63
"""Marks an index of `GroupWrite.replaced` among the trims. An older release replays the journal before it finds that
it must stop. It has no row of such a number, and so deletes nothing."""
RECEIPT_BIT = 1 << 62
"""Marks the number of a `receipt` among the replaced indexes. No row has such a number either."""
STAGED_KEY = bytes(schema.ROW_KEY_BYTES_MAX + 1)
"""The key of an install's only row, if its value names staged blocks. No table takes so long a key. So the replay of
release 1.2 fails, where it would otherwise install an empty state."""

_WRITE_HEADER = struct.Struct(">IB")  # group, which fields follow
_INDEX = struct.Struct(">Q")
_INDEX_AND_TERM = struct.Struct(">QQ")
_RANGE = struct.Struct(">QQ")  # start, stop
_ENTRIES = struct.Struct(">QI")  # first index, count
_LIVE_ROW = struct.Struct(">QI")  # index, length
_LENGTH = struct.Struct(">I")

SnapshotRow = tuple[bytes, bytes | None]
MetaPart = bytes | memoryview
"""A view is a block of a snapshot's rows. It is never copied."""
EncodeRows = Callable[[Sequence[SnapshotRow], list[MetaPart]], None]
_new = tuple.__new__  # a NamedTuple's own constructor is a call in Python


class RowLocation(NamedTuple):
    """The place of an entry's row in the journal."""

    index: int  # type: ignore[assignment]  # the word of the log; tuple.index is not used
    segment: int
    offset: int
    length: int

    def portions(self, start: int = 0) -> Iterator[RowLocation]:
        """The places of the row's bytes from `start` on, `READ_CHUNK_BYTES` at a time."""
        for at in range(start, self.length, READ_CHUNK_BYTES):
            yield RowLocation(
                self.index, self.segment, self.offset + at, min(self.length - at, READ_CHUNK_BYTES)
            )


@dataclass(slots=True)
class Journaled:
    """A write in the journal, with the locations of its rows. Its entries and live rows may be missing from `write`.

    A write that has bypassed the journal has no locations.
    """

    write: GroupWrite
    entries: list[RowLocation]
    live_rows: list[RowLocation]


@dataclass(slots=True)
class Body:
    """The content of a record, in parts, to be written behind a header. `length` is that of the whole record."""

    meta: list[MetaPart]
    meta_bytes: int
    rows: list[bytes]
    length: int


def write_bytes(write: GroupWrite) -> int:
    """The bytes of its values."""
    size = sum(len(entry.data) for entry in write.entries) + sum(len(entry.data) for entry in write.live_rows)
    size += sum(map(len, write.install_rows.blocks))
    return size + sum(len(value) for _, value in write.checkpoint_rows if value is not None)


def receipt(group: int, commits: int) -> GroupWrite:
    """A write that changes nothing, and says that LMDB has committed so many direct transactions (bypass.py)."""
    return GroupWrite(group, replaced=(RECEIPT_BIT | commits,))


def receipted_commits(writes: Iterable[Journaled]) -> int:
    """The number in the `receipt` among the writes of a record; 0 if there is none."""
    return max([0, *[index - RECEIPT_BIT for each in writes for index in each.write.replaced]])


def encode(writes: Iterable[GroupWrite]) -> Body:
    meta: list[MetaPart] = []
    rows: list[bytes] = []
    rows_bytes = 0
    for write in writes:
        rows_bytes += encode_write(write, meta, rows)
    return body_of(meta, rows, rows_bytes)


def body_of(meta: list[MetaPart], rows: list[bytes], rows_bytes: int) -> Body:
    joined: list[MetaPart] = []
    for kind, parts in groupby(meta, type):
        if kind is memoryview:
            joined += parts
        else:
            joined.append(b"".join(parts))
    meta_bytes = sum(map(len, joined))
    return Body(joined, meta_bytes, rows, HEADER_BYTES + meta_bytes + rows_bytes)


def header(sequence: int, body: Body, seed: bytes) -> bytes:
    head = _HEADER.pack(MAGIC, sequence, body.meta_bytes, body.length - HEADER_BYTES - body.meta_bytes)
    return head + _CHECKSUM.pack(checksum_of_joined(body.meta, after=checksum(seed, head)))


def locate(writes: Iterable[GroupWrite], segment: int, offset: int) -> list[Journaled]:
    """The writes of a record, with the locations of their rows. The rows begin at `offset`."""
    located = []
    for write in writes:
        journaled = Journaled(write, [], [])
        for entries, locations in (
            (write.entries, journaled.entries),
            (write.live_rows, journaled.live_rows),
        ):
            for entry in entries:
                length = schema.ENTRY_HEAD_BYTES + len(entry.data)
                locations.append(_new(RowLocation, (entry.index, segment, offset, length)))
                offset += length
        located.append(journaled)
    return located


def head_bytes(header: bytes) -> int:
    """How much of a record `lengths_at` needs, if its header is intact."""
    return HEADER_BYTES + int(_HEADER.unpack_from(header)[2])


def total_bytes(header: bytes) -> int:
    """How long a record is, if its header is intact."""
    return head_bytes(header) + int(_HEADER.unpack_from(header)[3])


def lengths_at(data: memoryview, at: int, seed: bytes) -> tuple[int, int, int] | None:
    """(sequence, length of the meta, length of the rows) of the record at `at`. None: no valid one stands there."""
    if len(data) - at < HEADER_BYTES or data[at : at + len(MAGIC)] != MAGIC:
        return None
    _, sequence, meta_bytes, rows_bytes = _HEADER.unpack_from(data, at)
    (stored,) = _CHECKSUM.unpack_from(data, at + _HEADER.size)
    meta = data[at + HEADER_BYTES : at + HEADER_BYTES + meta_bytes]
    if len(meta) != meta_bytes or not matches(stored, seed, data[at : at + _HEADER.size], meta):
        return None
    return sequence, meta_bytes, rows_bytes


def other_version_at(data: memoryview, at: int, seed: bytes) -> str | None:
    """The magic of a record of another version that stands at `at`. None: there is none, or only its magic changed."""
    magic = bytes(data[at : at + len(MAGIC)])
    if magic == MAGIC or magic[:-1] != MAGIC[:-1]:
        return None
    as_ours = memoryview(MAGIC + data[at + len(MAGIC) :])
    return magic.decode(errors="replace") if lengths_at(as_ours, 0, seed) is None else None


def decode(
    data: memoryview, at: int, meta_bytes: int, segment: int, *, checks_rows: bool = True
) -> list[Journaled] | None:
    """Read the writes of the record at `at`, which `lengths_at` has checked. None: a row fails its checksum."""
    offset = at + HEADER_BYTES + meta_bytes
    reader = _Reader(data[at + HEADER_BYTES : offset])
    located = []
    while reader.at < meta_bytes:
        journaled = _decode_write(reader, segment, offset)
        for location in (*journaled.entries, *journaled.live_rows):
            row = data[location.offset : location.offset + location.length]
            if checks_rows and not schema.entry_is_intact(journaled.write.group, location.index, row):
                return None
            offset += location.length
        located.append(journaled)
    return located


# -- one write -----------------------------------------------------------------------------------------


def _encode_rows(rows: Sequence[SnapshotRow], meta: list[MetaPart]) -> None:
    meta.append(_LENGTH.pack(len(rows)))
    for key, value in rows:
        meta += (
            (_length_prefixed(key), _LENGTH.pack(NO_VALUE))
            if value is None
            else (_length_prefixed(key), _LENGTH.pack(len(value)), value)
        )


def encode_write(
    write: GroupWrite, meta: list[MetaPart], rows: list[bytes], encode_rows: EncodeRows = _encode_rows
) -> int:
    """Add a write to the parts of a record. Returns the length of the rows that it has added."""
    group, fields, rows_bytes = write.group, 0, 0
    begin = len(meta)
    meta.append(b"")  # replaced below, when the fields are known
    if write.install is not None:
        fields |= INSTALL
        meta += (
            _length_prefixed(schema.encode_snapshot(group, write.install)),
            _INDEX.pack(write.install_applied),
        )
        _encode_installed_rows(write, meta)
    if write.truncate_from is not None:
        fields |= TRUNCATE
        meta.append(_INDEX.pack(write.truncate_from))
    if write.entries:
        fields |= ENTRIES
        meta.append(_ENTRIES.pack(write.entries[0].index, len(write.entries)))
        for entry in write.entries:
            rows += schema.encode_entry(group, entry)
            rows_bytes += (length := schema.ENTRY_HEAD_BYTES + len(entry.data))
            meta.append(_LENGTH.pack(length))
    if write.hard_state is not None:
        fields |= HARD
        meta.append(_length_prefixed(schema.encode_hard_state(group, write.hard_state)))
    if write.checkpoint is not None:
        fields |= CHECKPOINT
        meta.append(_length_prefixed(schema.encode_snapshot(group, write.checkpoint)))
        encode_rows(write.checkpoint_rows, meta)
    if write.compact_to is not None:
        fields |= COMPACT
        meta.append(_INDEX_AND_TERM.pack(write.compact_to, write.compact_term))
    if write.trims or write.replaced:
        fields |= TRIMS
        trims = [*write.trims, *[index | REPLACED_BIT for index in write.replaced]]
        meta.append(_LENGTH.pack(len(trims)))
        meta.append(struct.pack(f">{len(trims)}Q", *trims))
    if write.live_rows:
        fields |= LIVE
        meta.append(_LENGTH.pack(len(write.live_rows)))
        for entry in write.live_rows:
            rows += schema.encode_entry(group, entry)
            rows_bytes += (length := schema.ENTRY_HEAD_BYTES + len(entry.data))
            meta.append(_LIVE_ROW.pack(entry.index, length))
    meta[begin] = _WRITE_HEADER.pack(group, fields)
    return rows_bytes


def _encode_installed_rows(write: GroupWrite, meta: list[MetaPart]) -> None:
    if staged := write.install_staged:
        _encode_rows([(STAGED_KEY, _RANGE.pack(staged.start, staged.stop))], meta)
    else:
        meta.append(_LENGTH.pack(len(write.install_rows)))
        meta += [memoryview(block) for block in write.install_rows.blocks]


def _length_prefixed(data: bytes) -> bytes:
    return _LENGTH.pack(len(data)) + data


class _Reader:
    def __init__(self, meta: memoryview) -> None:
        self.at = 0
        self._meta = meta

    def numbers(self, shape: struct.Struct) -> tuple[Any, ...]:
        self.at += shape.size
        return shape.unpack_from(self._meta, self.at - shape.size)

    def number(self, shape: struct.Struct) -> int:
        return int(self.numbers(shape)[0])

    def blob(self) -> bytes | None:
        length = self.number(_LENGTH)
        if length == NO_VALUE:
            return None
        self.at += length
        return bytes(self._meta[self.at - length : self.at])

    def rows(self) -> list[SnapshotRow]:
        return [(self.blob() or b"", self.blob()) for _ in range(self.number(_LENGTH))]


def _decode_write(reader: _Reader, segment: int, offset: int) -> Journaled:
    group, fields = reader.numbers(_WRITE_HEADER)
    write = GroupWrite(group)
    entries: list[RowLocation] = []
    live_rows: list[RowLocation] = []
    if fields & INSTALL:
        write.install = schema.decode_snapshot(group, reader.blob() or b"")
        write.install_applied = reader.number(_INDEX)
        rows = [(key, value or b"") for key, value in reader.rows()]
        if rows and rows[0][0] == STAGED_KEY:
            write.install_staged = range(*_RANGE.unpack(rows[0][1]))
        else:
            write.install_rows = PackedRows.of(rows)
    if fields & TRUNCATE:
        write.truncate_from = reader.number(_INDEX)
    if fields & ENTRIES:
        first, count = reader.numbers(_ENTRIES)
        for index, length in enumerate(reader.numbers(struct.Struct(f">{count}I")), first):
            entries.append(RowLocation(index, segment, offset, length))
            offset += length
    if fields & HARD:
        write.hard_state = schema.decode_hard_state(group, reader.blob() or b"")
    if fields & CHECKPOINT:
        write.checkpoint = schema.decode_snapshot(group, reader.blob() or b"")
        write.checkpoint_rows = reader.rows()
    if fields & COMPACT:
        write.compact_to, write.compact_term = reader.numbers(_INDEX_AND_TERM)
    if fields & TRIMS:
        trims = reader.numbers(struct.Struct(f">{reader.number(_LENGTH)}Q"))
        write.trims = [index for index in trims if index < REPLACED_BIT]
        write.replaced = tuple([index - REPLACED_BIT for index in trims if index >= REPLACED_BIT])
    if fields & LIVE:
        for _ in range(reader.number(_LENGTH)):
            index, length = reader.numbers(_LIVE_ROW)
            live_rows.append(RowLocation(index, segment, offset, length))
            offset += length
    return Journaled(write, entries, live_rows)

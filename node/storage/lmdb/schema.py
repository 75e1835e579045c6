"""The bytes of every key and value in LMDB. Numbers are big-endian, so that the order of bytes is that of numbers.

    table         key                                    value
    meta          name                                   checksum u32, text; see meta_table.py
    groups        group u32, kind u8                     checksum u32, then by kind
    log.<group>   index u64, piece u16                   piece 0: checksum u32, term u64, kind u8, ts u64,
                                                         length u64, data; pieces 1..: data
    live          group u32, index u64, piece u16        as in log
    rows          group u32, key                         checksum u32, length u32, first piece of the value
    row_pieces    group u32, key length u16, key,        further pieces
                  piece u16

A value is cut into pieces of at most `PIECE_BYTES_MAX`. LMDB puts a large value on contiguous pages, and it easily
finds 16 of them, but not thousands. The checksum covers the key, the head and all pieces. So it also shows that a row
stands in a wrong place (ADR 5).
"""

import struct
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import chain
from typing import NamedTuple

from cluster.interfaces import LentEntry
from cluster.types import Configuration, Entry, HardState, SnapshotMeta
from node.storage.checksum import Buffer, checksum, checksum_of_joined, matches, matches_pieces
from node.storage.errors import CorruptRow

PIECE_BYTES_MAX = 16 * 4096 - 16
"""Fills 16 pages of 4 KiB exactly. LMDB needs 16 bytes at the beginning of such a group of pages."""
ROW_KEY_BYTES_MAX = 480
"""LMDB allows 511 bytes. Beside the key of a snapshot row, group, length and piece number need space."""

HARD = 0
SNAPSHOT = 1
COMPACTED = 2

_LOG_KEY = struct.Struct(">QH")
_LIVE_KEY = struct.Struct(">IQH")
_GROUP_KEY = struct.Struct(">IB")
_GROUP = struct.Struct(">I")
_CHECKSUM = struct.Struct(">I")
_ENTRY_HEAD = struct.Struct(">QBQQ")
ENTRY_HEAD_BYTES = _CHECKSUM.size + _ENTRY_HEAD.size
"""Bytes of an entry's row before its data."""
_ROW_HEAD = struct.Struct(">II")  # checksum, length of the value
ROW_HEAD_BYTES = _ROW_HEAD.size
_HARD_STATE = struct.Struct(">QIQ?")
_LEGACY_HARD_STATE = struct.Struct(">QIQ")  # without `recovering`, as older versions wrote it
_SNAPSHOT = struct.Struct(">QQQI")
_COMPACTED = struct.Struct(">QQ")
_CHECKSUM_SEED = struct.Struct(">IQ")


class EntryHead(NamedTuple):
    term: int
    kind: int
    ts: int
    length: int  # of the data


def log_table(group: int) -> bytes:
    return b"log.%d" % group


def log_key(index: int, piece: int = 0) -> bytes:
    return _LOG_KEY.pack(index, piece)


def live_key(group: int, index: int, piece: int = 0) -> bytes:
    return _LIVE_KEY.pack(group, index, piece)


def split_log_key(key: Buffer) -> tuple[int, int]:
    return _LOG_KEY.unpack(key)


def group_key(group: int, kind: int) -> bytes:
    """Key in the table of groups; kind is HARD, SNAPSHOT or COMPACTED."""
    return _GROUP_KEY.pack(group, kind)


def split_group_key(key: Buffer) -> tuple[int, int]:
    return _GROUP_KEY.unpack(key)


def group_prefix(group: int) -> bytes:
    """The first bytes of all keys of a group in the shared tables."""
    return _GROUP.pack(group)


def group_of(key: Buffer) -> int:
    """The group of a key in the shared tables."""
    return int.from_bytes(key[: _GROUP.size], "big")


def row_key(group: int, key: bytes) -> bytes:
    """Key of a row of the snapshot. Raises ValueError if the machine's key is too long."""
    if len(key) > ROW_KEY_BYTES_MAX:
        raise ValueError(f"a row key of {len(key)} bytes; at most {ROW_KEY_BYTES_MAX} fit")
    return _GROUP.pack(group) + key


def row_piece_key(group: int, key: bytes, piece: int) -> bytes:
    """Key of a further piece of a row of the snapshot."""
    return b"%b%b%b%b" % (
        _GROUP.pack(group),
        len(key).to_bytes(2, "big"),
        key,
        piece.to_bytes(2, "big"),
    )


def piece_count(length: int, head: int) -> int:
    """Number of pieces of a value of `length` bytes whose first piece also holds `head` bytes."""
    rest = length - (PIECE_BYTES_MAX - head)
    return 1 if rest <= 0 else 1 + -(-rest // PIECE_BYTES_MAX)


def row_piece_count(length: int) -> int:
    """Number of pieces of a row of the snapshot with `length` bytes of value."""
    return piece_count(length, _ROW_HEAD.size)


def encode_entry(group: int, entry: Entry) -> tuple[bytes, bytes]:
    """Row of an entry in two parts, which are to be written one behind the other: checksum and head, then the data."""
    data = entry.data
    head = _ENTRY_HEAD.pack(entry.term, entry.kind, entry.ts, len(data))
    return _CHECKSUM.pack(checksum(_CHECKSUM_SEED.pack(group, entry.index), head, data)) + head, data


def entry_pieces(group: int, entry: Entry) -> Iterator[Buffer]:
    """The row of an entry, cut into the pieces for its keys."""
    head, data = encode_entry(group, entry)
    view, first_bytes = memoryview(data), PIECE_BYTES_MAX - len(head)
    yield head + view[:first_bytes]
    yield from split(view[first_bytes:])


def split(data: Buffer) -> Iterator[Buffer]:
    """Cut a value into the pieces for its keys. They are views, so nothing is copied."""
    view = memoryview(data)
    for start in range(0, len(data), PIECE_BYTES_MAX):
        yield view[start : start + PIECE_BYTES_MAX]


def entry_head(group: int, index: int, first: Buffer) -> EntryHead:
    """The head of an entry, from its first piece. The checksum is not checked. Raises CorruptRow."""
    if len(first) < ENTRY_HEAD_BYTES:
        raise CorruptRow(group, index, "log row")
    return EntryHead(*_ENTRY_HEAD.unpack_from(first, _CHECKSUM.size))


def decode_entry(group: int, index: int, pieces: Sequence[Buffer]) -> Entry:
    """An entry from all its pieces. Raises CorruptRow if the checksum is wrong."""
    return checked_entry(group, index, pieces[0], b"".join([pieces[0][ENTRY_HEAD_BYTES:], *pieces[1:]]))


def lent_entry(group: int, index: int, pieces: list[memoryview]) -> LentEntry:
    """Like `decode_entry`, but the data is not copied."""
    first = pieces[0]
    head, data = entry_head(group, index, first), [first[ENTRY_HEAD_BYTES:], *pieces[1:]]
    seed = checksum(_CHECKSUM_SEED.pack(group, index), first[_CHECKSUM.size : ENTRY_HEAD_BYTES])
    (stored_checksum,) = _CHECKSUM.unpack_from(first, 0)
    if sum(map(len, data)) != head.length or checksum_of_joined(data, after=seed) != stored_checksum:
        raise CorruptRow(group, index, "log row")
    return LentEntry(*head, data)


def checked_entry(group: int, index: int, first: Buffer, data: bytes) -> Entry:
    """An entry from the beginning of its row, and its data. Raises CorruptRow if the checksum is wrong."""
    term, kind, ts, length = entry_head(group, index, first)
    (stored_checksum,) = _CHECKSUM.unpack_from(first, 0)
    head = first[_CHECKSUM.size : ENTRY_HEAD_BYTES]
    if len(data) != length or not matches(stored_checksum, _CHECKSUM_SEED.pack(group, index), head, data):
        raise CorruptRow(group, index, "log row")
    return Entry(index, term, kind, ts, data)


def entry_is_intact(group: int, index: int, row: Buffer) -> bool:
    """Whether the checksum of a row is right. The row must be in one piece."""
    if len(row) < ENTRY_HEAD_BYTES:
        return False
    (stored_checksum,) = _CHECKSUM.unpack_from(row, 0)
    head, data = row[_CHECKSUM.size : ENTRY_HEAD_BYTES], row[ENTRY_HEAD_BYTES:]
    return matches(stored_checksum, _CHECKSUM_SEED.pack(group, index), head, data)


def pieces_are_intact(group: int, index: int, first: Buffer, further: Callable[[], Iterable[Buffer]]) -> bool:
    """Like `entry_is_intact`, for a row that is read in pieces."""
    parts = _CHECKSUM_SEED.pack(group, index), first[_CHECKSUM.size : ENTRY_HEAD_BYTES]
    stored_checksum = int.from_bytes(first[: _CHECKSUM.size])
    return matches_pieces(stored_checksum, parts, lambda: chain([first[ENTRY_HEAD_BYTES:]], further()))


def encode_row(group: int, key: bytes, value: bytes) -> tuple[bytes, Iterator[Buffer]]:
    """A row of the snapshot: its first piece, and the further ones."""
    stored_checksum = checksum(row_key(group, key), value)
    first = value[: PIECE_BYTES_MAX - _ROW_HEAD.size]
    return _ROW_HEAD.pack(stored_checksum, len(value)) + first, split(memoryview(value)[len(first) :])


def row_length(group: int, first: Buffer) -> int:
    """How many bytes of value a row has, by its first piece. Raises CorruptRow."""
    if len(first) < _ROW_HEAD.size:
        raise CorruptRow(group, None, "row of the snapshot")
    length: int = _ROW_HEAD.unpack_from(first, 0)[1]
    return length


def decode_short_row(stored_key: bytes, first: Buffer) -> bytes | None:
    """A quick `decode_row`, by the `row_key`. None: the row has further pieces, an old checksum, or damage."""
    value = bytes(first[_ROW_HEAD.size :])
    return (
        value if first[: _ROW_HEAD.size] == _ROW_HEAD.pack(checksum(stored_key, value), len(value)) else None
    )


def decode_row(group: int, key: bytes, pieces: list[Buffer]) -> bytes:
    """Value of a row of the snapshot from all its pieces. Raises CorruptRow."""
    length = row_length(group, pieces[0])
    (stored_checksum, _) = _ROW_HEAD.unpack_from(pieces[0], 0)
    value = b"".join([pieces[0][_ROW_HEAD.size :], *pieces[1:]])
    if len(value) != length or not matches(stored_checksum, row_key(group, key), value):
        raise CorruptRow(group, None, f"row {key.hex()} of the snapshot")
    return value


def encode_hard_state(group: int, state: HardState) -> bytes:
    return _with_checksum(group, HARD, _HARD_STATE.pack(*state))


def decode_hard_state(group: int, row: bytes) -> HardState:
    """Raises CorruptRow."""
    body = _verified(group, HARD, row, "hard state")
    return HardState(*(_HARD_STATE if len(body) == _HARD_STATE.size else _LEGACY_HARD_STATE).unpack(body))


def encode_snapshot(group: int, meta: SnapshotMeta) -> bytes:
    """Row of the position and the configuration of a group's snapshot."""
    c = meta.configuration
    parts = [_SNAPSHOT.pack(meta.index, meta.term, meta.ts, meta.machine_version), bytes([c.auto_leave])]
    sets = (c.voters, c.learners, c.outgoing, c.learners_next)
    parts += [struct.pack(f">H{len(nodes)}I", len(nodes), *nodes) for nodes in sets]
    return _with_checksum(group, SNAPSHOT, b"".join(parts))


def decode_snapshot(group: int, row: bytes) -> SnapshotMeta:
    """Position and configuration from their row. Raises CorruptRow."""
    body = _verified(group, SNAPSHOT, row, "snapshot row")
    index, term, ts, machine_version = _SNAPSHOT.unpack_from(body, 0)
    at = _SNAPSHOT.size
    auto_leave = bool(body[at])
    at += 1
    sets: list[tuple[int, ...]] = []
    for _ in range(4):
        (count,) = struct.unpack_from(">H", body, at)
        sets.append(struct.unpack_from(f">{count}I", body, at + 2))
        at += 2 + 4 * count
    configuration = Configuration(sets[0], sets[1], sets[2], sets[3], auto_leave)
    return SnapshotMeta(index, term, ts, configuration, machine_version)


def encode_compacted(group: int, index: int, term: int) -> bytes:
    return _with_checksum(group, COMPACTED, _COMPACTED.pack(index, term))


def decode_compacted(group: int, row: bytes) -> tuple[int, int]:
    """(index, term) from their row. Raises CorruptRow."""
    return _COMPACTED.unpack(_verified(group, COMPACTED, row, "compaction row"))


def _with_checksum(group: int, kind: int, body: bytes) -> bytes:
    return _CHECKSUM.pack(checksum(group_key(group, kind), body)) + body


def _verified(group: int, kind: int, row: bytes, what: str) -> bytes:
    body = row[_CHECKSUM.size :]
    if len(row) <= _CHECKSUM.size or not matches(
        _CHECKSUM.unpack_from(row, 0)[0], group_key(group, kind), body
    ):
        raise CorruptRow(group, None, what)
    return body

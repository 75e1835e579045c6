"""The stream in which a node sends a backup to its client.

`Header`; then `Rows` and `LiveIndexes` of each group; then `Entries` and `Lost` of each group; then `End` or `Aborted`.
Each record is one frame: its kind, the size and the CRC-32 of its body, and the body. A stream without `End` is
incomplete.

A standby's round has `GroupStart`, `ChangedRows`, `DeadSpans` and `HollowEntries` in the place of `Rows` and
`LiveIndexes`, and `RoundWorkTime` before its end. An answer that begins with `StreamResumed` has the remaining bytes of
a broken one.
"""

import json
import struct
import zlib
from collections.abc import Callable, Iterable, Iterator, Sequence
from enum import IntEnum
from itertools import accumulate, chain, pairwise
from typing import NamedTuple

from cluster.replication.incarnations import Incarnation, incarnation_at
from cluster.replication.state_machine import Row
from cluster.types import Entry

FORMAT_VERSION = 1
BODY_BYTES_MAX = 1 << 30
"""More than any entry has. A larger size in a frame is damage."""

_FRAME_HEADER = struct.Struct(">BII")
_GROUP_ID_LAYOUT = struct.Struct(">I")
_ROW_HEADER = struct.Struct(">II")
_ENTRY_HEADER = struct.Struct(">QQBQI")
_INDEX_LAYOUT = struct.Struct(">Q")
_GROUP_START_LAYOUT = struct.Struct(">IQ?")
_DELETED_ROW_SIZE = 0xFFFFFFFF
"""In the place of the size of a value."""
_DAMAGED_ERROR_TEXT = "the backup was damaged on its way from the node: try again"


class BackupFailed(Exception):
    """The backup cannot begin or go on. The text is the line for the operator."""


class Position(NamedTuple):
    """Where a group was cut.

    Args:
        live: how many entries have live messages.
        entries: how many of them are sent.
        messages: how many messages are live. One that is in two queues counts twice.
        incarnations: those of the group that are known.
    """

    index: int  # type: ignore[assignment]  # the word of the log; tuple.index is not used
    term: int
    ts: int
    version: int
    live: int = 0
    entries: int = 0
    messages: int = 0
    incarnations: Sequence[Incarnation] = ()

    @property
    def incarnation(self) -> int:
        return incarnation_at(self.incarnations, self.index)


class Header(NamedTuple):
    """The first record.

    Args:
        lineage: backups of one lineage have the same entry at the same index.
        time_ms: the cluster's time at the cut. No entry in the cut is later.
        pause_ms: how long the leaders were asked to defer commands for this cut.
        groups: by group id.
        ancestors: the lineage and the metadata's index of each backup from which the cluster descends by restores.
        kept: by group, the index up to which a round leaves out the entries, because the standby has them from a
            broken one; 0: it leaves out none. Empty in a backup.
    """

    lineage: str
    cluster_name: str
    time_ms: int
    pause_ms: int
    is_incremental: bool
    groups: tuple[Position, ...]
    ancestors: Sequence[tuple[str, int]] = ()
    kept: Sequence[int] = ()

    @classmethod
    def of(cls, positions: Iterable[Position]) -> Header:
        return cls("", "", 0, 0, False, tuple(positions))


class Rows(NamedTuple):
    """The next rows of a group's checkpoint, in key order."""

    group: int
    rows: list[tuple[bytes, bytes]]


class LiveIndexes(NamedTuple):
    """The next indexes of a group's live entries, ascending. An increment lists those of earlier backups, too."""

    group: int
    indexes: list[int]


class Entries(NamedTuple):
    """The next live entries of a group, ascending."""

    group: int
    entries: list[Entry]


class Lost(NamedTuple):
    """No replica has an intact copy of this live entry. The cluster has lost its messages, and so has the backup."""

    group: int
    index: int  # type: ignore[assignment]  # the word of the log; tuple.index is not used


class GroupStart(NamedTuple):
    """It begins the state of a group in a round.

    Args:
        cut_id: names this cut of the replica in the next request.
        is_whole: the rows that follow are all that the group has.
    """

    group: int
    cut_id: int
    is_whole: bool


class ChangedRows(NamedTuple):
    """The next rows of a group that the standby must change, in key order."""

    group: int
    rows: Sequence[Row]


Span = tuple[int, int]
"""The first and the last index."""


class DeadSpans(NamedTuple):
    """Entries of a group that the standby may have, and that have no live message at the cut. They ascend."""

    group: int
    spans: Sequence[Span]


class HollowEntries(NamedTuple):
    """Hollow copies of entries that the standby has. They serve the new cut, but perhaps not the old one."""

    group: int
    entries: list[Entry]


class RoundWorkTime(NamedTuple):
    """How long the serving node has worked for a round."""

    work_ms: int


class StreamResumed(NamedTuple):
    """In the place of the header: the answer that the standby has named goes on, perhaps in the middle of a frame."""


class End(NamedTuple):
    """The backup is complete."""


class Aborted(NamedTuple):
    reason: str


Record = Header | Rows | LiveIndexes | Entries | Lost
AnyRecord = Record | GroupStart | ChangedRows | DeadSpans | HollowEntries | RoundWorkTime | StreamResumed


class _Kind(IntEnum):
    HEADER = 1
    ROWS = 2
    LIVE = 3
    ENTRIES = 4
    LOST = 5
    END = 6
    ABORTED = 7
    GROUP_START = 8
    CHANGED_ROWS = 9
    DEAD = 10
    HOLLOWED = 11
    COST = 12
    CONTINUED = 13


def encode(record: AnyRecord | End | Aborted) -> bytes:
    kind, parts = _encode_body(record)
    body = b"".join(parts)
    return _FRAME_HEADER.pack(kind, len(body), zlib.crc32(body, kind)) + body


def _encode_body(record: AnyRecord | End | Aborted) -> tuple[_Kind, list[bytes]]:
    match record:
        case Header():
            return _Kind.HEADER, [json.dumps({"format": FORMAT_VERSION, **record._asdict()}).encode()]
        case Rows(group, rows):
            return _Kind.ROWS, _encode_rows(group, rows)
        case LiveIndexes(group, indexes):
            return _Kind.LIVE, [_GROUP_ID_LAYOUT.pack(group), struct.pack(f">{len(indexes)}Q", *indexes)]
        case Entries(group, entries) | HollowEntries(group, entries):
            parts = [_GROUP_ID_LAYOUT.pack(group)]
            for index, term, kind, ts, data in entries:
                parts += (_ENTRY_HEADER.pack(index, term, kind, ts, len(data)), data)
            return _Kind.ENTRIES if isinstance(record, Entries) else _Kind.HOLLOWED, parts
        case Lost(group, index):
            return _Kind.LOST, [_GROUP_ID_LAYOUT.pack(group), _INDEX_LAYOUT.pack(index)]
        case End():
            return _Kind.END, []
        case Aborted(reason):
            return _Kind.ABORTED, [reason.encode()]
        case _:
            return _encode_round_body(record)


def _encode_round_body(
    record: GroupStart | ChangedRows | DeadSpans | RoundWorkTime | StreamResumed,
) -> tuple[_Kind, list[bytes]]:
    """Entries are not compressed: that would take the primary longer than all the rest of a round."""
    match record:
        case GroupStart():
            return _Kind.GROUP_START, [_GROUP_START_LAYOUT.pack(*record)]
        case ChangedRows(group, rows):
            return _Kind.CHANGED_ROWS, [zlib.compress(b"".join(_encode_rows(group, rows)), 1)]
        case DeadSpans(group, spans):
            steps = [index - before for before, index in pairwise(chain([0], *spans))]
            return _Kind.DEAD, [zlib.compress(struct.pack(f">I{len(steps)}Q", group, *steps), 1)]
        case RoundWorkTime(work_ms):
            return _Kind.COST, [_INDEX_LAYOUT.pack(work_ms)]
        case StreamResumed():
            return _Kind.CONTINUED, []


def _encode_rows(group: int, rows: Sequence[Row]) -> list[bytes]:
    parts = [_GROUP_ID_LAYOUT.pack(group)]
    for key, value in rows:
        parts += (
            _ROW_HEADER.pack(len(key), _DELETED_ROW_SIZE if value is None else len(value)),
            key,
            value or b"",
        )
    return parts


def read_records(read: Callable[[int], bytes]) -> Iterator[Record]:
    """Decode a stream. The iterator ends only if the backup is complete; otherwise it raises BackupFailed.

    Args:
        read: returns at most so many bytes, and none at the end of the stream.
    """
    while True:
        kind, size, checksum = _FRAME_HEADER.unpack(_read_exactly(read, _FRAME_HEADER.size))
        if size > BODY_BYTES_MAX:
            raise BackupFailed(_DAMAGED_ERROR_TEXT)
        if isinstance(record := _decode_frame(kind, checksum, _read_exactly(read, size)), End):
            return
        if not isinstance(record, Record):
            raise BackupFailed(_DAMAGED_ERROR_TEXT)
        yield record


def take_records(unread: bytearray) -> Iterator[AnyRecord | End]:
    """Take the whole frames from the front of a buffer. Raises as `decode`."""
    while len(unread) >= _FRAME_HEADER.size:
        kind, size, _ = _FRAME_HEADER.unpack_from(unread)
        if size > BODY_BYTES_MAX or not 0 < kind <= len(_Kind):
            raise BackupFailed("the answer is no stream of a Warren of this release: check the address")
        if len(unread) < _FRAME_HEADER.size + size:
            return
        frame = bytes(unread[: _FRAME_HEADER.size + size])
        del unread[: len(frame)]
        yield decode(frame)


def decode(frame: bytes) -> AnyRecord | End:
    """Read what `encode` made. Raises BackupFailed, also for `Aborted`."""
    try:
        kind, _, checksum = _FRAME_HEADER.unpack_from(frame)
        return _decode_frame(kind, checksum, frame[_FRAME_HEADER.size :])
    except (struct.error, ValueError, LookupError, TypeError, zlib.error) as error:
        raise BackupFailed(_DAMAGED_ERROR_TEXT) from error


def _decode_frame(kind: int, checksum: int, body: bytes) -> AnyRecord | End:
    if zlib.crc32(body, kind) != checksum:
        raise BackupFailed(_DAMAGED_ERROR_TEXT)
    if kind == _Kind.ABORTED:
        raise BackupFailed(body.decode(errors="replace"))
    return End() if kind == _Kind.END else _decode_body(kind, body)


def _read_exactly(read: Callable[[int], bytes], size: int) -> bytes:
    parts = []
    while size:
        part = read(size)
        if not part:
            raise BackupFailed("the connection to the node ended before the backup was complete: try again")
        parts.append(part)
        size -= len(part)
    return b"".join(parts)


def _decode_body(kind: int, body: bytes) -> AnyRecord:
    match kind:
        case _Kind.HEADER:
            return _decode_header(body)
        case _Kind.ROWS:
            return Rows(
                _GROUP_ID_LAYOUT.unpack_from(body)[0],
                [(key, value or b"") for key, value in _decode_rows(body)],
            )
        case _Kind.LIVE:
            group, *indexes = struct.unpack(
                f">I{(len(body) - _GROUP_ID_LAYOUT.size) // _INDEX_LAYOUT.size}Q", body
            )
            return LiveIndexes(group, indexes)
        case _Kind.ENTRIES:
            return Entries(_GROUP_ID_LAYOUT.unpack_from(body)[0], list(_decode_entries(body)))
        case _Kind.LOST:
            return Lost(
                _GROUP_ID_LAYOUT.unpack_from(body)[0],
                _INDEX_LAYOUT.unpack_from(body, _GROUP_ID_LAYOUT.size)[0],
            )
    return _decode_round_body(kind, body)


def _decode_round_body(kind: int, body: bytes) -> AnyRecord:
    match kind:
        case _Kind.GROUP_START:
            return GroupStart(*_GROUP_START_LAYOUT.unpack(body))
        case _Kind.CHANGED_ROWS:
            body = _decompress(body)
            return ChangedRows(_GROUP_ID_LAYOUT.unpack_from(body)[0], list(_decode_rows(body)))
        case _Kind.DEAD:
            body = _decompress(body)
            group, *steps = struct.unpack(
                f">I{(len(body) - _GROUP_ID_LAYOUT.size) // _INDEX_LAYOUT.size}Q", body
            )
            indexes = list(accumulate(steps))
            return DeadSpans(group, list(zip(indexes[::2], indexes[1::2], strict=True)))
        case _Kind.HOLLOWED:
            return HollowEntries(_GROUP_ID_LAYOUT.unpack_from(body)[0], list(_decode_entries(body)))
        case _Kind.COST:
            return RoundWorkTime(*_INDEX_LAYOUT.unpack(body))
        case _Kind.CONTINUED:
            return StreamResumed()
    raise _newer_node_error()


def _decompress(body: bytes) -> bytes:
    decompressor = zlib.decompressobj()
    data = decompressor.decompress(body, BODY_BYTES_MAX)
    if not decompressor.eof:
        raise BackupFailed(_DAMAGED_ERROR_TEXT)
    return data


def _decode_header(body: bytes) -> Header:
    fields = json.loads(body)
    if fields["format"] != FORMAT_VERSION:
        raise _newer_node_error()
    fields["groups"] = tuple([Position(*each[: len(Position._fields)]) for each in fields["groups"]])
    fields["kept"] = tuple(fields.get("kept", ()))
    return Header(**{name: fields[name] for name in Header._fields if name in fields})


def _decode_rows(body: bytes) -> Iterator[Row]:
    end = _GROUP_ID_LAYOUT.size
    while end < len(body):
        key_size, value_size = _ROW_HEADER.unpack_from(body, end)
        start = end + _ROW_HEADER.size
        is_deleted = value_size == _DELETED_ROW_SIZE
        end = start + key_size + (0 if is_deleted else value_size)
        yield body[start : start + key_size], None if is_deleted else body[start + key_size : end]


def _decode_entries(body: bytes) -> Iterator[Entry]:
    end = _GROUP_ID_LAYOUT.size
    while end < len(body):
        index, term, kind, ts, size = _ENTRY_HEADER.unpack_from(body, end)
        start = end + _ENTRY_HEADER.size
        end = start + size
        yield Entry(index, term, kind, ts, body[start:end])


def _newer_node_error() -> BackupFailed:
    return BackupFailed(
        "the node runs a newer Warren than this command: take the backup with the node's release"
    )

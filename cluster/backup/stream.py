"""The stream in which a node sends a backup to its client.

`Header`; then `Rows` and `Live` of each group; then `Entries` and `Lost` of each group; then `End` or `Aborted`. Each
record is one frame: its kind, the size and the CRC-32 of its body, and the body. A stream without `End` is incomplete.
"""

import json
import struct
import zlib
from collections.abc import Callable, Iterable, Iterator, Sequence
from enum import IntEnum
from typing import NamedTuple

from cluster.replication.incarnations import Incarnation, incarnation_at
from cluster.types import Entry

FORMAT = 1
BODY_BYTES_MAX = 1 << 30
"""More than any entry has. A larger size in a frame is damage."""

_FRAME = struct.Struct(">BII")
_GROUP = struct.Struct(">I")
_ROW = struct.Struct(">II")
_ENTRY = struct.Struct(">QQBQI")
_INDEX = struct.Struct(">Q")
_DAMAGED = "the backup was damaged on its way from the node: try again"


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
    """

    lineage: str
    cluster_name: str
    time_ms: int
    pause_ms: int
    is_incremental: bool
    groups: tuple[Position, ...]
    ancestors: Sequence[tuple[str, int]] = ()

    @classmethod
    def of(cls, positions: Iterable[Position]) -> "Header":
        return cls("", "", 0, 0, False, tuple(positions))


class Rows(NamedTuple):
    """The next rows of a group's checkpoint, in key order."""

    group: int
    rows: list[tuple[bytes, bytes]]


class Live(NamedTuple):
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


class End(NamedTuple):
    """The backup is complete."""


class Aborted(NamedTuple):
    reason: str


Record = Header | Rows | Live | Entries | Lost


class _Kind(IntEnum):
    HEADER = 1
    ROWS = 2
    LIVE = 3
    ENTRIES = 4
    LOST = 5
    END = 6
    ABORTED = 7


def encode(record: Record | End | Aborted) -> bytes:
    kind, parts = _encode_body(record)
    body = b"".join(parts)
    return _FRAME.pack(kind, len(body), zlib.crc32(body, kind)) + body


def _encode_body(record: Record | End | Aborted) -> tuple[_Kind, list[bytes]]:
    match record:
        case Header():
            return _Kind.HEADER, [json.dumps({"format": FORMAT, **record._asdict()}).encode()]
        case Rows(group, rows):
            parts = [_GROUP.pack(group)]
            for key, value in rows:
                parts += (_ROW.pack(len(key), len(value)), key, value)
            return _Kind.ROWS, parts
        case Live(group, indexes):
            return _Kind.LIVE, [_GROUP.pack(group), struct.pack(f">{len(indexes)}Q", *indexes)]
        case Entries(group, entries):
            parts = [_GROUP.pack(group)]
            for index, term, kind, ts, data in entries:
                parts += (_ENTRY.pack(index, term, kind, ts, len(data)), data)
            return _Kind.ENTRIES, parts
        case Lost(group, index):
            return _Kind.LOST, [_GROUP.pack(group), _INDEX.pack(index)]
        case End():
            return _Kind.END, []
        case Aborted(reason):
            return _Kind.ABORTED, [reason.encode()]


def read_records(read: Callable[[int], bytes]) -> Iterator[Record]:
    """Decode a stream. The iterator ends only if the backup is complete; otherwise it raises BackupFailed.

    Args:
        read: returns at most so many bytes, and none at the end of the stream.
    """
    while True:
        kind, size, checksum = _FRAME.unpack(_read_exactly(read, _FRAME.size))
        if size > BODY_BYTES_MAX:
            raise BackupFailed(_DAMAGED)
        if isinstance(record := _decode_frame(kind, checksum, _read_exactly(read, size)), End):
            return
        yield record


def decode(frame: bytes) -> Record | End:
    """Read what `encode` made. Raises BackupFailed, also for `Aborted`."""
    try:
        kind, _, checksum = _FRAME.unpack_from(frame)
        return _decode_frame(kind, checksum, frame[_FRAME.size :])
    except (struct.error, ValueError, LookupError, TypeError) as error:
        raise BackupFailed(_DAMAGED) from error


def _decode_frame(kind: int, checksum: int, body: bytes) -> Record | End:
    if zlib.crc32(body, kind) != checksum:
        raise BackupFailed(_DAMAGED)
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


def _decode_body(kind: int, body: bytes) -> Record:
    match kind:
        case _Kind.HEADER:
            return _decode_header(body)
        case _Kind.ROWS:
            return Rows(_GROUP.unpack_from(body)[0], list(_decode_rows(body)))
        case _Kind.LIVE:
            group, *indexes = struct.unpack(f">I{(len(body) - _GROUP.size) // _INDEX.size}Q", body)
            return Live(group, indexes)
        case _Kind.ENTRIES:
            return Entries(_GROUP.unpack_from(body)[0], list(_decode_entries(body)))
        case _Kind.LOST:
            return Lost(_GROUP.unpack_from(body)[0], _INDEX.unpack_from(body, _GROUP.size)[0])
    raise _newer_node()


def _decode_header(body: bytes) -> Header:
    fields = json.loads(body)
    if fields["format"] != FORMAT:
        raise _newer_node()
    fields["groups"] = tuple([Position(*each[: len(Position._fields)]) for each in fields["groups"]])
    return Header(**{name: fields[name] for name in Header._fields if name in fields})


def _decode_rows(body: bytes) -> Iterator[tuple[bytes, bytes]]:
    end = _GROUP.size
    while end < len(body):
        key_size, value_size = _ROW.unpack_from(body, end)
        start = end + _ROW.size
        end = start + key_size + value_size
        yield body[start : start + key_size], body[start + key_size : end]


def _decode_entries(body: bytes) -> Iterator[Entry]:
    end = _GROUP.size
    while end < len(body):
        index, term, kind, ts, size = _ENTRY.unpack_from(body, end)
        start = end + _ENTRY.size
        end = start + size
        yield Entry(index, term, kind, ts, body[start:end])


def _newer_node() -> BackupFailed:
    return BackupFailed(
        "the node runs a newer Warren than this command: take the backup with the node's release"
    )

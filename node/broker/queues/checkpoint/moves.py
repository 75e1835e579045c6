"""The rows of the marks that moves have left in a shard."""

import struct
from collections.abc import Iterable

from cluster.replication.state_machine import Row
from node.broker.queues.checkpoint.layout import MOVE_KEY
from node.broker.queues.state.moves import MoveMark, MoveMarks, Stage

_PREFIX = b"M"
_HEAD = struct.Struct(">QBQH")  # move, stage, target, number of nodes


def all_rows(marks: MoveMarks) -> list[tuple[bytes, bytes]]:
    return [(MOVE_KEY.pack(_PREFIX, uid), _encode(mark)) for uid, mark in sorted(marks.by_uid.items())]


def take_rows(marks: MoveMarks, *, full: bool) -> list[Row]:
    uids, marks.dirty = sorted(marks.by_uid if full else marks.dirty), set()
    return [
        (MOVE_KEY.pack(_PREFIX, uid), _encode(marks.by_uid[uid]) if uid in marks.by_uid else None)
        for uid in uids
    ]


def split(rows: Iterable[tuple[bytes, bytes]]) -> tuple[list[tuple[bytes, bytes]], MoveMarks]:
    """The other rows of a queue machine, and the marks."""
    others, marks = [], MoveMarks()
    for row in rows:
        if row[0][:1] == _PREFIX and len(row[0]) == MOVE_KEY.size:
            marks.by_uid[MOVE_KEY.unpack(row[0])[1]] = _decode(row[1])
        else:
            others.append(row)
    return others, marks


def _encode(mark: MoveMark) -> bytes:
    head = _HEAD.pack(mark.move, mark.stage, mark.target, len(mark.nodes))
    return head + struct.pack(f">{len(mark.nodes)}H", *mark.nodes) + mark.exported


def _decode(value: bytes) -> MoveMark:
    move, stage, target, count = _HEAD.unpack_from(value)
    nodes = struct.unpack_from(f">{count}H", value, _HEAD.size)
    return MoveMark(move, Stage(stage), nodes, target, value[_HEAD.size + 2 * count :])

"""The commands that copy a queue into the target of its move (`Behaviour.RELEASE_1_1`).

All begin with a request id, the uid of the queue and a token; see `CopyProgress`. The reply to those that carry data
is 1 if they had the right token.
"""

import struct
import zlib
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from cluster.replication.state_machine import Row
from node.broker.queues.checkpoint.layout import QUEUE_KEY
from node.broker.queues.commands.fields import U32, FieldReader, pack_blob
from node.broker.queues.commands.framing import (
    HEAD,
    U64,
    U64_PAIR,
    CommandKind,
    MalformedCommand,
    Parts,
    frame,
)
from node.broker.queues.commands.publishing import (
    ENQUEUE_HEAD,
    KIND_ENQUEUE_COPIED,
    enqueue_layout,
    is_placeholder,
)
from node.broker.queues.moves.places import Place
from node.broker.queues.state import columns

COPY_HEAD: Final = struct.Struct(">QQQ")
TOKEN_LIMIT: Final = 1 << 62
_RESUME: Final = struct.Struct(">QQQQQQQ")
_IS_PRESENT: Final = struct.Struct(">?")
_PLACE_COLUMN_COUNT: Final = 3


class ResumePoint(NamedTuple):
    """The reply to `begin_copy`. The fields in the middle are those of the copy's `CopyProgress`.

    Args:
        move: the last one of the queue that the target knows.
        end: the target has the messages before this place.
    """

    move: int
    as_of: int
    incarnation: int
    size_bytes: int
    end: Place

    def encode(self) -> bytes:
        return _RESUME.pack(*self[:-1], *self.end)

    @classmethod
    def decode(cls, reply: bytes) -> ResumePoint:
        move, as_of, incarnation, size_bytes, index, offset, record = _RESUME.unpack(reply)
        return cls(move, as_of, incarnation, size_bytes, (index, offset, record))


def begin_copy(request_id: int, uid: int, token: int, plan: int) -> Parts:
    """Keep the messages that were copied for this plan. Drop the rows, because each replica cuts its own blocks."""
    return frame(CommandKind.BEGIN_COPY, COPY_HEAD.pack(request_id, uid, token) + U64.pack(plan))


def drop_copy(request_id: int, uid: int, token: int) -> Parts:
    return frame(CommandKind.DROP_COPY, COPY_HEAD.pack(request_id, uid, token))


def copy_messages(
    request_id: int, uid: int, token: int, source: tuple[int, int], copies: Sequence[tuple[Place, Parts]]
) -> Parts:
    """`source` has `as_of` and `incarnation`. `copies` are commands `enqueue_copied`, by their ascending old places."""
    places = columns.encode(list(zip(*[place for place, _ in copies], strict=True)))
    head = COPY_HEAD.pack(request_id, uid, token) + U64_PAIR.pack(*source) + pack_blob(places)
    body = b"".join([part for _, parts in copies for part in parts])
    return HEAD.pack(CommandKind.COPY_MESSAGES, len(head) + len(body)) + head, body


class CopiedMessages(NamedTuple):
    """`places` are the old ones, as three columns. `commands` has the offset and the end of each copy in the entry."""

    as_of: int
    incarnation: int
    places: list[list[int]]
    commands: list[tuple[int, int]]
    counts: list[int]


def decode_messages(data: bytes, body: int, end: int) -> CopiedMessages:
    reader = FieldReader(data, body + COPY_HEAD.size, end)
    (as_of, incarnation), block, commands, counts = reader.fixed(U64_PAIR), reader.blob(), [], []
    at = reader.offset
    while at < end and data[at] == KIND_ENQUEUE_COPIED:
        is_lost = is_placeholder(data, at) and at + ENQUEUE_HEAD.size <= end
        counts.append(ENQUEUE_HEAD.unpack_from(data, at)[3] if is_lost else enqueue_layout(data, at)[1])
        commands.append((at, at := at + HEAD.size + HEAD.unpack_from(data, at)[1]))
    if (
        at != end
        or not columns.is_valid(block, _PLACE_COLUMN_COUNT)
        or columns.record_count(block) != len(commands)
    ):
        raise MalformedCommand
    places = columns.decode(block, _PLACE_COLUMN_COUNT)
    if max(map(max, places)) >= TOKEN_LIMIT or 0 in counts:
        raise MalformedCommand
    return CopiedMessages(as_of, incarnation, places, commands, counts)


def copy_rows(request_id: int, uid: int, token: int, rows: Iterable[Row]) -> Parts:
    """Rows of the queue that have changed, with the places of the source. Their messages must come first."""
    packed = b"".join(
        [
            pack_blob(key) + _IS_PRESENT.pack(value is not None) + pack_blob(value or b"")
            for key, value in rows
        ]
    )
    return frame(
        CommandKind.COPY_ROWS, COPY_HEAD.pack(request_id, uid, token) + U32.pack(zlib.crc32(packed)) + packed
    )


def decode_rows(uid: int, data: bytes, body: int, end: int) -> list[Row]:
    reader, rows = FieldReader(data, body + COPY_HEAD.size, end), list[Row]()
    if reader.fixed(U32) != (zlib.crc32(data[reader.offset : end]),):
        raise MalformedCommand
    while reader.has_more:
        key, (is_present,), value = reader.blob(), reader.fixed(_IS_PRESENT), reader.blob()
        if len(key) < QUEUE_KEY.size or QUEUE_KEY.unpack_from(key)[:2] != (b"Q", uid):
            raise MalformedCommand
        rows.append((key, value if is_present else None))
    return rows

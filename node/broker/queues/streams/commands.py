"""The commands of streams (`Behaviour.RELEASE_0_5`)."""

import struct
from collections.abc import Iterable
from enum import IntEnum
from typing import Final, NamedTuple

from node.broker.queues.commands.framing import HEAD, CommandKind, MalformedCommand, Parts, decode_head, frame
from node.broker.queues.commands.publishing import enqueue

SEEK: Final = struct.Struct(">BQ")
AT_SEEK: Final = struct.Struct(">QQBQ")  # request id, uid, and a `Seek`
REQUEST: Final = struct.Struct(">QQ")  # request id, uid
MERGE: Final = struct.Struct(">QQQQ")

NAME_BYTES_MAX: Final = 255
SEEK_VALUE_MAX: Final = 1 << 61
"""No stream reaches this offset, and its delivery id is still below `ALL_IDS`."""


class Whence(IntEnum):
    NEXT = 0  # the next message to come
    FIRST = 1
    LAST = 2  # the newest message
    OFFSET = 3
    TIME = 4  # the first message stored since then, in ms since 1970
    AGE = 5  # the same, in ms before the command


class Seek(NamedTuple):
    """A place in a stream. `value` is from 0 to `SEEK_VALUE_MAX`."""

    whence: Whence = Whence.NEXT
    value: int = 0


def decode_seek(whence: int, value: int) -> Seek:
    if whence > max(Whence) or value > SEEK_VALUE_MAX:
        raise MalformedCommand
    return Seek(Whence(whence), value)


def attach_reader(attach: Parts, start: Seek, name: bytes = b"") -> Parts:
    """Extend the command `attach`, whose reader would begin at the next message. The reply is the same.

    A reader with a `name` begins at its stored offset, and at `start` only if there is none.
    """
    return frame(CommandKind.ATTACH_READER, b"".join(attach)[HEAD.size :] + SEEK.pack(*start) + name)


def decode_start(start: bytes) -> tuple[Seek, bytes]:
    """Decode what `attach_reader` has added."""
    whence, value, name = decode_head(SEEK, start, 0, len(start))
    if len(name) > NAME_BYTES_MAX:
        raise MalformedCommand
    return decode_seek(whence, value), name


def truncate(request_id: int, uid: int, before: Seek) -> Parts:
    """Drop the messages before a place. The reply is their number or a `Rejection`."""
    return frame(CommandKind.TRUNCATE, AT_SEEK.pack(request_id, uid, *before))


def store_offset(request_id: int, uid: int, name: bytes, place: Seek) -> Parts:
    """Set where a named reader goes on. The reply is the offset or a `Rejection`: IN_USE while it is attached."""
    return frame(CommandKind.STORE_OFFSET, AT_SEEK.pack(request_id, uid, *place) + name)


def delete_offset(request_id: int, uid: int, name: bytes) -> Parts:
    """Forget a named reader. The reply is 1, or 0 for an unknown name, or a `Rejection` as for `store_offset`."""
    return frame(CommandKind.DELETE_OFFSET, REQUEST.pack(request_id, uid) + name)


def merge(uid: int, start: int, stop: int, last_index: int, records: Iterable[bytes]) -> Parts:
    """Replace the messages at the offsets [start, stop) by copies, which follow as an enqueue command without queues.

    `last_index` is the log index from which the last of them was read.
    """
    head = frame(CommandKind.MERGE, MERGE.pack(uid, start, stop, last_index))
    return head + enqueue(0, b"", stop - start, [b"".join(records)])


def skip_merge(uid: int, start: int, stop: int) -> Parts:
    """Leave the messages at the offsets [start, stop) as they are, because they cannot be read."""
    return frame(CommandKind.MERGE, MERGE.pack(uid, start, stop, 0))

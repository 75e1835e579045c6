"""The commands of streams (`Behaviour.RELEASE_0_5`, unless they name a later one)."""

import struct
from collections.abc import Iterable
from enum import IntEnum
from typing import Final, NamedTuple

from node.broker.queues.commands.framing import HEAD, CommandKind, MalformedCommand, Parts, decode_head, frame
from node.broker.queues.commands.publishing import enqueue

SEEK_LAYOUT: Final = struct.Struct(">BQ")
SEEK_REQUEST_LAYOUT: Final = struct.Struct(">QQBQ")  # request id, uid, and a `Seek`
REQUEST_LAYOUT: Final = struct.Struct(">QQ")  # request id, uid
MERGE_LAYOUT: Final = struct.Struct(">QQQQ")
LAST_OFFSET_LAYOUT: Final = struct.Struct(">QQQ")  # request id, uid, offset
ACTIVATION_ANSWER_LAYOUT: Final = struct.Struct(">QBQ")  # consumer, and a `Seek`
_PARTITION_LAYOUT: Final = struct.Struct(">i")
_FACTS_LAYOUT: Final = struct.Struct(">QQ?Q?QQ")
_TIMESTAMPS_FLAG, _GROUP_MEMBER_FLAG = 0x80, 0x40
"""Added to the `Whence` of a reader. The partition of a member follows its `Seek`."""

NAME_BYTES_MAX: Final = 255
PARTITION_MAX: Final = (1 << 31) - 1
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


NEXT: Final = Seek()


def decode_seek(whence: int, value: int) -> Seek:
    if whence > max(Whence) or value > SEEK_VALUE_MAX:
        raise MalformedCommand
    return Seek(Whence(whence), value)


class ReaderOptions(NamedTuple):
    """The arguments of `attach_reader`."""

    seek: Seek = NEXT
    name: bytes = b""
    is_dated: bool = False
    partition: int | None = None


def attach_reader(
    attach: Parts, start: Seek, name: bytes = b"", *, is_dated: bool = False, partition: int | None = None
) -> Parts:
    """Extend the command `attach`, whose reader would begin at the next message. The reply is the same.

    A reader with a `name` begins at its stored offset, and at `start` only if there is none.

    Args:
        is_dated: it gets the effect `DeliveryTimes` (`Behaviour.RELEASE_1_0`).
        partition: it is a member of the group `name`; see `Member` (`Behaviour.RELEASE_1_0`).
    """
    whence = start.whence | is_dated * _TIMESTAMPS_FLAG | (partition is not None) * _GROUP_MEMBER_FLAG
    added = SEEK_LAYOUT.pack(whence, start.value) + (
        b"" if partition is None else _PARTITION_LAYOUT.pack(partition)
    )
    return frame(CommandKind.ATTACH_READER, b"".join(attach)[HEAD.size :] + added + name)


def decode_reader_options(start: bytes) -> ReaderOptions:
    """Decode what `attach_reader` has added."""
    whence, value, name = decode_head(SEEK_LAYOUT, start, 0, len(start))
    partition = None
    if whence & _GROUP_MEMBER_FLAG:
        partition, name = decode_head(_PARTITION_LAYOUT, name, 0, len(name))
    if len(name) > NAME_BYTES_MAX or (partition is not None and not name):
        raise MalformedCommand
    return ReaderOptions(
        decode_seek(whence % _GROUP_MEMBER_FLAG, value), name, bool(whence & _TIMESTAMPS_FLAG), partition
    )


def answer_activation(consumer: int, start: Seek) -> Parts:
    """Answer `ActiveConsumerChanged`. A member that is to begin does so at `start` (`Behaviour.RELEASE_1_0`)."""
    return frame(CommandKind.ANSWER_TURN, ACTIVATION_ANSWER_LAYOUT.pack(consumer, *start))


def truncate(request_id: int, uid: int, before: Seek) -> Parts:
    """Drop the messages before a place. The reply is their number or a `Rejection`."""
    return frame(CommandKind.TRUNCATE, SEEK_REQUEST_LAYOUT.pack(request_id, uid, *before))


def store_offset(request_id: int, uid: int, name: bytes, place: Seek) -> Parts:
    """Set where a named reader goes on. The reply is the offset or a `Rejection`: IN_USE while it is attached."""
    return frame(CommandKind.STORE_OFFSET, SEEK_REQUEST_LAYOUT.pack(request_id, uid, *place) + name)


def store_last_offset(request_id: int, uid: int, name: bytes, offset: int) -> Parts:
    """Let a name go on behind an offset, which is below `SEEK_VALUE_MAX` (`Behaviour.RELEASE_1_0`).

    Unlike `store_offset`, it takes one that the stream has dropped, and a name that has readers.
    The reply is None or a `Rejection`.
    """
    return frame(CommandKind.STORE_LAST_OFFSET, LAST_OFFSET_LAYOUT.pack(request_id, uid, offset) + name)


def declare_publisher(request_id: int, uid: int, name: bytes) -> Parts:
    """Make room for the last id of a publisher. The reply is None or a `Rejection` (`Behaviour.RELEASE_1_0`)."""
    return frame(CommandKind.DECLARE_PUBLISHER, REQUEST_LAYOUT.pack(request_id, uid) + name)


class StreamFacts(NamedTuple):
    """The stream has the offsets [start, end).

    Args:
        last_offset: the one before that at which the readers of the name go on. None: there is none.
        last_id: the highest that the stream has taken from the publishers of the name. None: there is none.
        offset: of the place that the query has named.
        has_reader, has_publisher: the stream keeps the name for one, if only without an offset or an id. They take the
            place of the missing number, which 1.0 leaves at 0 and does not read.
    """

    start: int
    end: int
    last_offset: int | None
    last_id: int | None
    offset: int
    has_reader: bool = False
    has_publisher: bool = False

    def pack(self) -> bytes:
        start, end, stored, publishing_id, offset, has_reader, has_publisher = self
        of_reader = (False, has_reader) if stored is None else (True, stored)
        of_publisher = (False, has_publisher) if publishing_id is None else (True, publishing_id)
        return _FACTS_LAYOUT.pack(start, end, *of_reader, *of_publisher, offset)

    @classmethod
    def unpack(cls, packed: bytes) -> StreamFacts:
        start, end, is_stored, stored, has_publishing_id, publishing_id, offset = _FACTS_LAYOUT.unpack(packed)
        numbers = (stored if is_stored else None, publishing_id if has_publishing_id else None, offset)
        return cls(
            start,
            end,
            *numbers,
            has_reader=is_stored or stored > 0,
            has_publisher=has_publishing_id or publishing_id > 0,
        )


def query_stream(request_id: int, uid: int, name: bytes, place: Seek = NEXT) -> Parts:
    """Change nothing. The reply is packed `StreamFacts` or a `Rejection` (`Behaviour.RELEASE_1_0`)."""
    return frame(CommandKind.QUERY_STREAM, SEEK_REQUEST_LAYOUT.pack(request_id, uid, *place) + name)


def delete_offset(request_id: int, uid: int, name: bytes) -> Parts:
    """Forget a named reader. The reply is 1, or 0 for an unknown name, or a `Rejection` as for `store_offset`."""
    return frame(CommandKind.DELETE_OFFSET, REQUEST_LAYOUT.pack(request_id, uid) + name)


def merge(uid: int, start: int, stop: int, last_index: int, records: Iterable[bytes]) -> Parts:
    """Replace the messages at the offsets [start, stop) by copies, which follow as an enqueue command without queues.

    `last_index` is the log index from which the last of them was read.
    """
    head = frame(CommandKind.MERGE, MERGE_LAYOUT.pack(uid, start, stop, last_index))
    return head + enqueue(0, b"", stop - start, [b"".join(records)])


def skip_merge(uid: int, start: int, stop: int) -> Parts:
    """Leave the messages at the offsets [start, stop) as they are, because they cannot be read."""
    return frame(CommandKind.MERGE, MERGE_LAYOUT.pack(uid, start, stop, 0))

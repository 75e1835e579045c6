"""The frame of a queue command, and the kinds of commands. All integers are big-endian.

    kind u8 | body length u32 | body

A command is identified by the offset of its kind in the entry's data. The machine ignores a malformed body. It halts at
an unknown kind (`UnknownCommand`), because the group must then be at a newer version.
"""

import struct
from enum import IntEnum
from typing import Any

from node.broker.errors import UnknownCommand

Parts = tuple[bytes, ...]
"""A command in pieces. Joined, they are the bytes of the command."""
Range = tuple[int, int]
"""First and last delivery id, both inclusive."""

HEAD = struct.Struct(">BI")
U64 = struct.Struct(">Q")
U64_PAIR = struct.Struct(">QQ")


class CommandKind(IntEnum):
    """The first byte of a command. A number is never reused.

    Number 1 was an enqueue command whose messages all had the same exchange and routing key.
    """

    CREATE_QUEUE = 2
    DELETE_QUEUE = 3
    PURGE = 4
    ATTACH = 5
    DETACH = 6
    SETTLE = 7
    REQUEUE = 8
    DISCARD = 9
    GET = 10
    CLOSE_SESSION = 11
    TICK = 12
    ENQUEUE = 13
    ENQUEUE_WITH = 14
    SYNC_POINT = 15
    DEAD_LETTERS_DONE = 16
    DROP_SOURCE = 17
    RESIZE = 18
    PROBE = 19
    ANSWER = 20
    CHANGE_QUEUE = 21
    BACKFILL = 22
    GET_SOME = 23
    SET_READ_AHEAD = 24
    MESSAGE_OP = 25
    PAUSE = 26
    DROP_ALL_SOURCES = 27
    STOP_PUBLISHING = 28
    SEAL_QUEUE = 29
    KEEP_QUEUE = 30
    IMPORT_QUEUE = 31
    CLAIM_CONSUMERS = 32
    DROP_UNCLAIMED = 33
    TRIM_STATE = 34
    OPEN_SESSION = 35
    ATTACH_SESSION = 36
    END_CONNECTION = 37
    DELETE_SESSION = 38
    LIST_SESSIONS = 39
    RECEIVE_QOS2 = 40
    FORGET_RECEIVED = 41
    RELEASE_QOS2 = 42
    FORGET_RELEASED = 43
    AWAIT_WILL = 44
    WILLS_DONE = 45
    STORE_RETAINED = 46
    READ_RETAINED = 47
    LIST_TOPICS = 48
    DROP_VHOST = 49
    ANNOUNCE = 50
    EXPIRE_QUEUE = 51
    HAND_OVER = 52
    PIN_QOS = 53
    VOUCH = 54
    ENQUEUE_COLUMNS = 55
    ATTACH_LINK = 56
    RELEASE_LINK = 57
    ATTACH_READER = 58
    TRUNCATE = 59
    STORE_OFFSET = 60
    DELETE_OFFSET = 61
    MERGE = 62
    START_REPLAY = 63
    CANCEL_REPLAY = 64
    DROP_HISTORY = 65
    DROP_OUTBOX = 66
    TRACE = 67
    ENQUEUE_NAMED = 68
    DECLARE_PUBLISHER = 69
    STORE_LAST_OFFSET = 70
    QUERY_STREAM = 71
    ANSWER_TURN = 72
    DROP = 73
    FORGET = 74
    FREE_STALE_IDS = 75
    PREPARE = 76
    UNLESS_REFUSED = 77
    NOTE_RETIREMENT = 78
    SETTLE_MANY = 79
    BEGIN_COPY = 80
    DROP_COPY = 81
    COPY_MESSAGES = 82
    COPY_ROWS = 83
    ENQUEUE_COPIED = 84
    SEAL_BACKLOG = 85
    IMPORT_COPY = 86
    LOCATE_HELD = 87
    HAND_OVER_TIMELINES = 88
    AWAIT_IMPORT = 89
    AWAIT_ACKS = 90
    SET_ASIDE_DEAD_LETTERS = 91
    DEAD_LETTERS_RETRIED = 92
    RELEASE_DEAD_LETTERS = 93
    STORE_DATED_RETAINED = 94
    TAKE_EVICTION_TURN = 95
    EVICT = 96
    SKIP_NUMBERS = 97
    REPORT_UNSENT = 98
    DROP_UNROUTABLE_LETTERS = 99
    EVICT_LETTERS = 100


# Read for each command. A constant is faster than an attribute of an enum.
KIND_MIN = int(min(CommandKind))
KIND_MAX = int(max(CommandKind))

_WITHOUT_REPLY = frozenset(
    (
        CommandKind.SETTLE,
        CommandKind.SETTLE_MANY,
        CommandKind.REQUEUE,
        CommandKind.DISCARD,
        CommandKind.DROP,
        CommandKind.AWAIT_ACKS,
        CommandKind.RESIZE,
        CommandKind.TICK,
        CommandKind.DEAD_LETTERS_DONE,
        CommandKind.SET_ASIDE_DEAD_LETTERS,
        CommandKind.DEAD_LETTERS_RETRIED,
        CommandKind.RELEASE_DEAD_LETTERS,
        CommandKind.DROP_UNROUTABLE_LETTERS,
        CommandKind.DROP_OUTBOX,
        CommandKind.DROP_SOURCE,
        CommandKind.DROP_ALL_SOURCES,
        CommandKind.BACKFILL,
        CommandKind.SET_READ_AHEAD,
        CommandKind.REPORT_UNSENT,
        CommandKind.FORGET_RELEASED,
        CommandKind.WILLS_DONE,
        CommandKind.DROP_VHOST,
        CommandKind.EXPIRE_QUEUE,
        CommandKind.HAND_OVER,
        CommandKind.VOUCH,
        CommandKind.RELEASE_LINK,
        CommandKind.SKIP_NUMBERS,
        CommandKind.MERGE,
        CommandKind.TRACE,
        CommandKind.ANSWER_TURN,
        CommandKind.UNLESS_REFUSED,
        CommandKind.ENQUEUE_COPIED,
        CommandKind.HAND_OVER_TIMELINES,
        CommandKind.PROBE,  # these two have a request id, but another group replies to it
        CommandKind.ANSWER,
    )
)


class MalformedCommand(ValueError):
    """The body does not fit the kind of the command. The machine ignores such a command."""


def frame(kind: CommandKind, body: bytes) -> Parts:
    return (HEAD.pack(kind, len(body)) + body,)


def frames(data: bytes, offset: int) -> list[tuple[int, int, int, int]]:
    """Split the data of an entry into commands: (kind, command offset, body offset, end), in order.

    If the last command is cut off, it is left out.

    Raises:
        UnknownCommand: the kind of a command is not in `CommandKind`.
    """
    batch = []
    size = len(data)
    unpack = HEAD.unpack_from
    while offset < size:
        if not KIND_MIN <= data[offset] <= KIND_MAX:
            raise UnknownCommand(f"command kind {data[offset]} at offset {offset}")
        if size - offset < HEAD.size:
            break
        kind, length = unpack(data, offset)
        body = offset + 5
        end = body + length
        if end > size:
            break
        batch.append((kind, offset, body, end))
        offset = end
    return batch


def request_ids(parts: Parts) -> list[int]:
    """Return the request ids of the commands that expect a reply. Each command must begin with a new part."""
    ids = []
    left = 0
    for part in parts:
        if left == 0:
            kind, length = HEAD.unpack_from(part)
            left = HEAD.size + length
            if kind not in _WITHOUT_REPLY and (request_id := U64.unpack_from(part, HEAD.size)[0]):
                ids.append(request_id)
        left -= len(part)
    return ids


def decode_exact(layout: struct.Struct, data: bytes, body: int, end: int) -> tuple[Any, ...]:
    """Return the fields of a body that has nothing else. Commands that come with each message save this call."""
    if end - body != layout.size:
        raise MalformedCommand
    return layout.unpack_from(data, body)


def decode_head(layout: struct.Struct, data: bytes, body: int, end: int) -> tuple[Any, ...]:
    """Return the fields with which a body begins, and then the rest of it."""
    if end - body < layout.size:
        raise MalformedCommand
    return *layout.unpack_from(data, body), data[body + layout.size : end]


def decode_u64(data: bytes, body: int, end: int) -> int:
    """Return the number that is the body of some commands: a request id, a uid or the number of a will."""
    if end - body != U64.size:
        raise MalformedCommand
    (value,) = U64.unpack_from(data, body)
    return int(value)


def decode_u64_pair(data: bytes, body: int, end: int) -> tuple[int, int]:
    """Return the two numbers that are the body of some commands.

    - purge, probe: (request_id, uid); detach: (request_id, consumer); close_session: (request_id, session)
    - answer: (request_id, value)
    - resize: (consumer, window); set_read_ahead: (consumer, count); vouch: (origin, newcomer)
    - release_link: (uid, link); report_unsent: (consumer, has_unsent)
    """
    if end - body != U64_PAIR.size:
        raise MalformedCommand
    return U64_PAIR.unpack_from(data, body)


def merge_ranges(ranges: list[Range]) -> list[Range]:
    """Sort ranges, and join those that overlap or touch."""
    merged: list[Range] = []
    for start, end in sorted(ranges):
        if merged and merged[-1][1] + 1 >= start:
            merged[-1] = (merged[-1][0], max(merged[-1][1], end))
        else:
            merged.append((start, end))
    return merged

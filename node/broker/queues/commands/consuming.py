"""The commands of consumers and their sessions: subscriptions, acks and basic.get."""

import struct
from collections.abc import Iterable, Sequence
from enum import IntEnum
from itertools import starmap

from node.broker.queues.commands.fields import pack_flags
from node.broker.queues.commands.framing import (
    HEAD,
    U64_PAIR,
    CommandKind,
    MalformedCommand,
    Parts,
    Range,
    frame,
)

ATTACH_STRUCT = struct.Struct(">QQQQIBiQ")
GET_STRUCT = struct.Struct(">QQQQ")
GET_SOME_STRUCT = struct.Struct(">QQQQI")
GET_SETTLES_ON_SEND_BIT = 1 << 31  # in its last field
SETTLE_STRUCT = struct.Struct(">QI")
SETTLE_ONE_STRUCT = struct.Struct(">QIQQ")  # with a single range, as most have
ACK_STRUCT = struct.Struct(">QQQ")  # one of those in `settle_many`
REQUEUE_STRUCT = struct.Struct(">QBI")
_REQUEUE_DUE_TIME = struct.Struct(">q")  # may follow the ranges of a REQUEUE
_PREFETCH_MAX = 0xFFFFFFFF

UNPORTIONED_MAX = 4_096
"""More deliveries than these leave their consumers in portions, between which the work can pause."""
ALL_IDS = 1 << 62
"""A delivery id that no consumer reaches."""
UNLIMITED_WINDOW = 1 << 62
"""The window of a consumer that may hold any number of messages. Nobody can reach it."""
NO_ACK_WINDOW = 2000
"""Most messages that may be in flight to the socket of a consumer without acks."""


class ReturnAs(IntEnum):
    """How the deliveries of a REQUEUE count. The numbers are stored, and an unknown one means FAILED."""

    RELEASED = 0  # as redelivered
    FAILED = 1  # also towards the delivery limit
    UNSENT = 2  # not at all, because the client never got them
    NACKED = 3  # as FAILED, or as RELEASED with x-unlimited-returns; unknown before release 1.1


RELEASED, FAILED, UNSENT, NACKED = RETURN_KINDS = tuple(ReturnAs)


def attach(
    request_id: int,
    session: int,
    consumer: int,
    uid: int,
    *,
    prefetch: int,
    no_ack: bool,
    exclusive: bool,
    priority: int,
    timeout_ms: int = 0,
    in_turn: bool = False,
    is_pinned: bool = False,
    is_closed: bool = False,
    settles_on_send: bool = False,
) -> Parts:
    """Start a consumer. The reply is None or a `Rejection`.

    Args:
        session: when it ends, the consumer ends too.
        consumer: a new id.
        prefetch: most messages that the client may hold, 0: no limit. Before 1.0, not used with `no_ack`.
        no_ack: the window is at most `NO_ACK_WINDOW`. The session settles messages when it has written them.
        exclusive: the queue may have no other consumer, now or later.
        priority: x-priority. Consumers with a higher one are served first.
        timeout_ms: how long the consumer may hold a message; 0: as the queue says.
        in_turn: if it has a predecessor, refuse it and challenge that one's node (`Behaviour.RELEASE_0_5`).
        is_pinned: a stream replies with its incarnations, packed, and cancels the reader before it begins another
            (`Behaviour.RELEASE_1_0`).
        is_closed: it gets nothing until a `resize_window` (`Behaviour.RELEASE_1_1`).
        settles_on_send: the session may settle messages as with `no_ack`, so they give up their unique ids when they
            are assigned (`Behaviour.RELEASE_1_2`).
    """
    flags = pack_flags(no_ack, exclusive, in_turn, is_pinned, is_closed, settles_on_send)
    prefetch, priority = min(prefetch, _PREFETCH_MAX), clamped_priority(priority)
    body = ATTACH_STRUCT.pack(request_id, session, consumer, uid, prefetch, flags, priority, timeout_ms)
    return frame(CommandKind.ATTACH, body)


def clamped_priority(priority: int) -> int:
    """That of a consumer has 32 bits."""
    return max(-(1 << 31), min(priority, (1 << 31) - 1))


def confirm_liveness(origin: int, newcomer: int) -> Parts:
    """Answer the effect `LivenessChallenge` (`Behaviour.RELEASE_0_5`)."""
    return frame(CommandKind.VOUCH, U64_PAIR.pack(origin, newcomer))


def detach(request_id: int, consumer: int) -> Parts:
    """Give a consumer no more messages. It keeps those that it holds until it settles them. The reply is None."""
    return frame(CommandKind.DETACH, U64_PAIR.pack(request_id, consumer))


def resize_window(consumer: int, window: int) -> Parts:
    """Change how many messages a consumer may hold. If it holds more, it keeps them. With 0 it gets no new ones."""
    return frame(CommandKind.RESIZE, U64_PAIR.pack(consumer, window))


def set_read_ahead(consumer: int, count: int) -> Parts:
    """Set how many messages a consumer may be assigned beyond its window (`Behaviour.RELEASE_0_3`)."""
    return frame(CommandKind.SET_READ_AHEAD, U64_PAIR.pack(consumer, count))


def report_unsent(consumer: int, *, has_unsent: bool) -> Parts:
    """Say whether messages within a consumer's window wait for its client's credit (`Behaviour.RELEASE_1_3`).

    They are recalled when another consumer could have them. A resize or a rewind ends the report.
    """
    return frame(CommandKind.REPORT_UNSENT, U64_PAIR.pack(consumer, has_unsent))


def close_session(request_id: int, session: int) -> Parts:
    """End a session. Its consumers go, and the messages that they hold are ready again. The reply is None."""
    return frame(CommandKind.CLOSE_SESSION, U64_PAIR.pack(request_id, session))


def settle(consumer: int, ranges: Sequence[Range]) -> Parts:
    """Settle deliveries of a consumer. Ids that it does not hold are ignored, unless it is a stream's local reader."""
    return _frame_with_ranges(CommandKind.SETTLE, SETTLE_STRUCT.pack(consumer, len(ranges)), ranges)


def settle_many(acks: Sequence[int]) -> Parts:
    """Like a `settle` for each three numbers: consumer, first id, last id (`Behaviour.RELEASE_1_1`)."""
    return frame(CommandKind.SETTLE_MANY, struct.pack(f">{len(acks)}Q", *acks))


def discard(consumer: int, ranges: Sequence[Range]) -> Parts:
    """Reject deliveries for good (basic.reject or basic.nack without requeue)."""
    return _frame_with_ranges(CommandKind.DISCARD, SETTLE_STRUCT.pack(consumer, len(ranges)), ranges)


def drop(consumer: int, ranges: Sequence[Range], *, is_expired: bool) -> Parts:
    """End deliveries that the node does not send. They count as expired or rejected, and become no dead letters.

    It has the fields of `requeue` (`Behaviour.RELEASE_1_0`).
    """
    return _frame_with_ranges(
        CommandKind.DROP, REQUEUE_STRUCT.pack(consumer, is_expired, len(ranges)), ranges
    )


def await_acks(consumer: int, ranges: Sequence[Range]) -> Parts:
    """A consumer that `settles_on_send` has sent these, and they need acks after all (`Behaviour.RELEASE_1_2`).

    So they take their unique ids again. It has the fields of `settle`.
    """
    return _frame_with_ranges(CommandKind.AWAIT_ACKS, SETTLE_STRUCT.pack(consumer, len(ranges)), ranges)


def decode_settle(data: bytes, body: int, end: int) -> tuple[int, tuple[int, ...]]:
    """Return (consumer, ranges) of settle and discard. `ranges` is flat: first id, last id, first id, ..."""
    if end - body == SETTLE_ONE_STRUCT.size:
        consumer, count, first, last = SETTLE_ONE_STRUCT.unpack_from(data, body)
        if count == 1:
            return consumer, (first, last)
    if end - body < SETTLE_STRUCT.size:
        raise MalformedCommand
    consumer, count = SETTLE_STRUCT.unpack_from(data, body)
    return consumer, _unpack_ranges(data, body + SETTLE_STRUCT.size, end, count)


def requeue(consumer: int, ranges: Sequence[Range], *, failed: bool, due_ms: int = 0) -> Parts:
    """Make deliveries ready again, in their old place. They count as redelivered.

    With `failed`, each also counts as a failed delivery, and so towards the delivery limit. If `due_ms`, in ms since
    1970, is in the future, they wait until then, whatever the queue's retries are (`Behaviour.RELEASE_1_1`).
    """
    fields = REQUEUE_STRUCT.pack(consumer, FAILED if failed else RELEASED, len(ranges))
    due = _REQUEUE_DUE_TIME.pack(due_ms) if due_ms else b""
    return _frame_with_ranges(CommandKind.REQUEUE, fields, ranges, due)


def nack(consumer: int, ranges: Sequence[Range]) -> Parts:
    """Like `requeue`. The deliveries have failed, unless their queue has x-unlimited-returns."""
    return _frame_with_ranges(CommandKind.REQUEUE, REQUEUE_STRUCT.pack(consumer, NACKED, len(ranges)), ranges)


def requeue_unsent(consumer: int, ranges: Sequence[Range]) -> Parts:
    """Make deliveries ready again that were never sent to the client. They do not count as attempts.

    The consumer gets no more read-ahead, until its acks have shown again how fast it is.
    """
    return _frame_with_ranges(CommandKind.REQUEUE, REQUEUE_STRUCT.pack(consumer, UNSENT, len(ranges)), ranges)


def rewind(consumer: int, first_id: int) -> Parts:
    """Like `requeue_unsent`, for all deliveries from `first_id` on, also those that the node has not applied yet."""
    return requeue_unsent(consumer, [(first_id, ALL_IDS)])


def decode_requeue(
    data: bytes, body: int, end: int, *, may_be_timed: bool = False
) -> tuple[int, int, tuple[int, ...], int]:
    """Return (consumer, reason, ranges, due_ms). `ranges` is flat: first id, last id, first id, ..."""
    if end - body < REQUEUE_STRUCT.size:
        raise MalformedCommand
    consumer, reason, count = REQUEUE_STRUCT.unpack_from(data, body)
    start, due_ms = body + REQUEUE_STRUCT.size, 0
    if may_be_timed and end - start == U64_PAIR.size * count + _REQUEUE_DUE_TIME.size:
        end -= _REQUEUE_DUE_TIME.size
        (due_ms,) = _REQUEUE_DUE_TIME.unpack_from(data, end)
    return consumer, reason, _unpack_ranges(data, start, end, count), due_ms


def _frame_with_ranges(kind: CommandKind, fields: bytes, ranges: Sequence[Range], tail: bytes = b"") -> Parts:
    body = b"".join((fields, *starmap(U64_PAIR.pack, ranges), tail))
    return (HEAD.pack(kind, len(body)) + body,)


def _unpack_ranges(data: bytes, offset: int, end: int, count: int) -> tuple[int, ...]:
    if end - offset != 16 * count:
        raise MalformedCommand
    return struct.unpack_from(f">{2 * count}Q", data, offset)


def range_pairs(ranges: tuple[int, ...]) -> Iterable[Range]:
    """First and last id of each range."""
    return zip(ranges[::2], ranges[1::2], strict=True)


def get_some(
    request_id: int, session: int, consumer: int, uid: int, more: int, *, settles_on_send: bool = False
) -> Parts:
    """Take one message (basic.get). The reply is None (the queue is empty), a `GetResult` or a `Rejection`.

    Args:
        session: when it ends, the message is ready again.
        consumer: an id that holds the message until it is settled. It must not be the id of an attached consumer. When
            it holds nothing any more, the machine removes it, and its delivery ids start from 1 again.
        more: up to so many further messages are read-ahead for the next basic.gets.
        settles_on_send: as in `attach`.
    """
    more |= settles_on_send * GET_SETTLES_ON_SEND_BIT
    return frame(CommandKind.GET_SOME, GET_SOME_STRUCT.pack(request_id, session, consumer, uid, more))

"""Converts the effects of a queue machine to numbers, and back. The numbers go between nodes, so tags never change."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import chain
from typing import Any, Final

from node.broker.attempts import FAILURES_MASK, intern_redelivery
from node.broker.effects import (
    ActiveConsumerChanged,
    Cancelled,
    ChunkedReply,
    Deliver,
    DeliverMany,
    DeliveryTimes,
    GetResult,
    LivenessChallenge,
    LivenessConfirmed,
    MessagesSent,
    Overflowed,
    QueueEffect,
    QueueState,
    Recall,
    Refusal,
    Rejection,
    Reply,
    Rewound,
    SessionOpened,
    Slice,
    StaleIds,
    TakenOver,
    TakeoverRequested,
    TracedDelivery,
)

(
    EMPTY_REPLY,
    COUNT_REPLY,
    REJECTED,
    OVERFLOWED,
    GET_REPLY,
    QUEUE_STATE_REPLY,
    DELIVER,
    CANCELLED,
    RECALL,
    REWOUND,
) = range(10)
(
    SESSION_OPENED,
    TAKEN_OVER,
    BLOB,
    LIVENESS_CHALLENGE,
    LIVENESS_CONFIRMED,
    TAKEOVER_REQUESTED,
    TRACED,
    DELIVERY_TIMES,
    ACTIVE_CONSUMER_CHANGED,
) = range(10, 19)
SESSION_OPENED_WITH_STALE_IDS, DELIVER_MANY = 19, 20
REFUSED = 21
QUEUE_STATE_WITH_DELAYED = 22
MESSAGES_SENT = 23
IS_LATE, IS_ORDERED = 1, 2
"""The flags of a `DELIVER`."""
JOINED_RUNS_SHIFT: Final = 8
"""That count stands above the flags."""
REJECTIONS: Final = tuple(Rejection)

ReadInteger = Callable[[], int]


def encode(items: Iterable[tuple[int, list[Any]]]) -> tuple[list[int], list[Slice], list[bytes]]:
    """The numbers of (log index, its effects), the slices that the effects deliver, and the replies that are bytes."""
    numbers: list[int] = []
    slices: list[Slice] = []
    blobs: list[bytes] = []
    for index, effects in items:
        numbers += (index, len(effects))
        for effect in effects:
            kind = type(effect)
            if kind is Reply:
                _encode_reply(effect.request_id, effect.value, numbers, slices, blobs)
            elif kind is Deliver:
                flags = effect.is_late * IS_LATE | effect.is_ordered * IS_ORDERED
                flags |= effect.joined_runs << JOINED_RUNS_SHIFT
                numbers += (DELIVER, effect.consumer, flags, len(effect.slices))
                _encode_slices(effect.slices, numbers)
                slices += effect.slices
            elif kind is DeliverMany:
                numbers += (DELIVER_MANY, len(effect.consumers), *effect.consumers, *effect.first_ids)
                numbers.append(len(effect.slices))
                _encode_slices(effect.slices, numbers)
                slices += effect.slices
            elif kind is TracedDelivery:
                numbers += (TRACED, len(blobs), *effect[:-2])
                blobs += (effect.event.encode(), effect.trace_flag)
            elif kind is DeliveryTimes:
                numbers += (DELIVERY_TIMES, effect.consumer, effect.end, len(effect.times))
                numbers += chain.from_iterable(effect.times)
            else:
                numbers += (_PLAIN_TAGS[kind], *effect)
    return numbers, slices, blobs


def _encode_reply(
    request_id: int, value: object, numbers: list[int], slices: list[Slice], blobs: list[bytes]
) -> None:
    if isinstance(value, int):
        numbers += (COUNT_REPLY, request_id, value)
    elif value is None:
        numbers += (EMPTY_REPLY, request_id)
    elif isinstance(value, GetResult):
        got = (value.slice, *value.ahead)
        numbers += (GET_REPLY, request_id, value.remaining, len(got))
        _encode_slices(got, numbers)
        slices += got
    elif isinstance(value, Overflowed):
        tag = REFUSED if value.refusals else OVERFLOWED
        numbers += (tag, request_id, len(value.ranges), *chain.from_iterable(value.ranges))
        numbers += (len(value.refusals), *chain.from_iterable(value.refusals)) if value.refusals else ()
    elif isinstance(value, QueueState) and value.last_due_s:
        numbers += (QUEUE_STATE_WITH_DELAYED, request_id, *value)
    elif isinstance(value, QueueState):
        numbers += (QUEUE_STATE_REPLY, request_id, value.ready, value.consumers)
    elif isinstance(value, MessagesSent):
        numbers += (MESSAGES_SENT, request_id, *value)
    elif isinstance(value, SessionOpened):
        numbers += (SESSION_OPENED_WITH_STALE_IDS, *value.stale_ids) if value.stale_ids else (SESSION_OPENED,)
        numbers += (request_id, *value[:4], len(value.received), *chain.from_iterable(value.received))
        numbers += (len(value.released), *value.released, value.has_will_pending, value.generation)
        numbers += (len(value.pinned_qos), *chain.from_iterable(value.pinned_qos), value.removed_qos + 1)
    elif isinstance(value, bytes | ChunkedReply):
        numbers += (BLOB, request_id, len(blobs))
        blobs.append(bytes(value))
    else:
        numbers += (REJECTED, request_id, REJECTIONS.index(value))


def _encode_slices(slices: Iterable[Slice], numbers: list[int]) -> None:
    """The flag is 0 for a first delivery, and otherwise 1 more than the delivery count."""
    for index, offset, record, count, first_id, redelivery in slices:
        flag, attempts = (1 + redelivery.delivery_count, redelivery.attempts) if redelivery else (0, 0)
        numbers += (index, offset, record, count, first_id, flag, attempts)


def decode(numbers: Iterator[int], after: int, blobs: Sequence[bytes] = ()) -> list[QueueEffect]:
    """The effects of the entries above `after`. Raises LookupError, StopIteration or ValueError."""
    effects: list[QueueEffect] = []
    take = numbers.__next__
    for index in numbers:
        for _ in range(take()):
            tag = take()
            effect = _DECODERS[tag](take) if tag in _DECODERS else _BLOB_DECODERS[tag](take, blobs)
            if index > after:
                effects.append(effect)
    return effects


def _decode_slices(take: ReadInteger) -> list[Slice]:
    slices = []
    for _ in range(take()):
        place, flag, attempts = (take(), take(), take(), take(), take()), take(), take()
        delivery_count = flag - 1 if flag > 1 else attempts & FAILURES_MASK
        slices.append(Slice(*place, intern_redelivery(attempts, delivery_count) if flag else None))
    if not slices or not all(piece.count for piece in slices):
        raise ValueError("a delivery without messages")
    return slices


def _decode_deliver(take: ReadInteger) -> Deliver:
    consumer, flags = take(), take()
    is_late, is_ordered = bool(flags & IS_LATE), bool(flags & IS_ORDERED)
    return Deliver(consumer, _decode_slices(take), is_late, is_ordered, flags >> JOINED_RUNS_SHIFT)


def _decode_deliver_many(take: ReadInteger) -> DeliverMany:
    each = range(take())
    return DeliverMany([take() for _ in each], [take() for _ in each], _decode_slices(take))


def _decode_get_reply(take: ReadInteger) -> Reply:
    request_id, remaining = take(), take()
    first, *ahead = _decode_slices(take)
    return Reply(request_id, GetResult(first, remaining, tuple(ahead)))


def _decode_session_opened(take: ReadInteger, stale_ids: StaleIds | None = None) -> Reply:
    request_id, head = take(), (take(), bool(take()), take(), take())
    received = _decode_pairs(take)
    released = tuple([take() for _ in range(take())])
    opened = SessionOpened(
        *head, received, released, bool(take()), take(), _decode_pairs(take), take() - 1, stale_ids
    )
    return Reply(request_id, opened)


def _decode_traced(take: ReadInteger, blobs: Sequence[bytes]) -> TracedDelivery:
    at = take()
    return TracedDelivery._make(
        [*[take() for _ in TracedDelivery._fields[:-2]], blobs[at].decode(), blobs[at + 1]]
    )


def _decode_refusals(take: ReadInteger) -> tuple[Refusal, ...]:
    return tuple([(take(), take(), take(), bool(take())) for _ in range(take())])


def _decode_pairs(take: ReadInteger) -> tuple[tuple[int, int], ...]:
    return tuple([(take(), take()) for _ in range(take())])


_PLAIN_TAGS: Final[dict[type, int]] = {
    Cancelled: CANCELLED,
    Recall: RECALL,
    Rewound: REWOUND,
    TakenOver: TAKEN_OVER,
    LivenessChallenge: LIVENESS_CHALLENGE,
    LivenessConfirmed: LIVENESS_CONFIRMED,
    TakeoverRequested: TAKEOVER_REQUESTED,
    ActiveConsumerChanged: ACTIVE_CONSUMER_CHANGED,
}
_BLOB_DECODERS: Final[dict[int, Callable[[ReadInteger, Sequence[bytes]], QueueEffect]]] = {
    BLOB: lambda take, blobs: Reply(take(), blobs[take()]),
    TRACED: _decode_traced,
}
_DECODERS: Final[dict[int, Callable[[ReadInteger], QueueEffect]]] = {
    EMPTY_REPLY: lambda take: Reply(take(), None),
    COUNT_REPLY: lambda take: Reply(take(), take()),
    REJECTED: lambda take: Reply(take(), REJECTIONS[take()]),
    OVERFLOWED: lambda take: Reply(take(), Overflowed(_decode_pairs(take))),
    REFUSED: lambda take: Reply(take(), Overflowed(_decode_pairs(take), _decode_refusals(take))),
    GET_REPLY: _decode_get_reply,
    QUEUE_STATE_REPLY: lambda take: Reply(take(), QueueState(take(), take())),
    QUEUE_STATE_WITH_DELAYED: lambda take: Reply(take(), QueueState(take(), take(), take(), take())),
    MESSAGES_SENT: lambda take: Reply(take(), MessagesSent(take(), take())),
    DELIVER: _decode_deliver,
    DELIVER_MANY: _decode_deliver_many,
    CANCELLED: lambda take: Cancelled(take()),
    RECALL: lambda take: Recall(take(), bool(take()), bool(take())),
    REWOUND: lambda take: Rewound(take()),
    SESSION_OPENED: _decode_session_opened,
    SESSION_OPENED_WITH_STALE_IDS: lambda take: _decode_session_opened(
        take, StaleIds(take(), take(), take())
    ),
    TAKEN_OVER: lambda take: TakenOver(take(), bool(take())),
    LIVENESS_CHALLENGE: lambda take: LivenessChallenge(take(), take(), take()),
    LIVENESS_CONFIRMED: lambda take: LivenessConfirmed(take()),
    TAKEOVER_REQUESTED: lambda take: TakeoverRequested(take(), take(), take(), take()),
    DELIVERY_TIMES: lambda take: DeliveryTimes(take(), take(), list(_decode_pairs(take))),
    ACTIVE_CONSUMER_CHANGED: lambda take: ActiveConsumerChanged(take(), bool(take())),
}

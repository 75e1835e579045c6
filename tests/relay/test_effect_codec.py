"""Effects survive the way to a gateway."""

import pytest

from node.broker.effects import (
    ActiveConsumerChanged,
    Cancelled,
    Deliver,
    DeliverMany,
    DeliveryTimes,
    GetResult,
    LivenessChallenge,
    LivenessConfirmed,
    Overflowed,
    QueueState,
    Recall,
    Rejection,
    Reply,
    Rewound,
    SessionOpened,
    Slice,
    StaleIds,
    TakenOver,
    TakeoverRequested,
)
from node.relay import effect_codec, payload

FIRST = Slice(5, 18, 0, 2, 1, redelivered=False)
SECOND = Slice(1 << 40, 99, 7, 1, 3, redelivered=True, attempts=4, delivery_count=4)
EFFECTS = [
    Reply(1, None),
    Reply(2, 0),
    Reply(3, Overflowed(())),
    Reply(3, Overflowed(((0, 2),), ((0, 0, 7, True), (1, 2, 8, False)))),
    Reply(4, Overflowed(((0, 1), (5, 5)))),
    Reply(5, QueueState(3, 2)),
    Reply(6, GetResult(FIRST, 9, (SECOND,))),
    *[Reply(7, rejection) for rejection in Rejection],
    Deliver(8, [FIRST, SECOND], is_late=True),
    Deliver(8, [FIRST], is_ordered=True),
    DeliverMany([8, 9], [1, 70], [FIRST]),
    Cancelled(9),
    Recall(10, needs_reply=True, is_all=False),
    Rewound(11),
    DeliveryTimes(11, 9, [(1, 1 << 41), (4, 1 << 42)]),
    ActiveConsumerChanged(11, is_active=True),
    LivenessChallenge(12, 2, 13),
    LivenessConfirmed(13),
    Reply(12, SessionOpened(1 << 59, True, 7, 9, ((3, 8), (1, 7)), (65535, 2), has_will_pending=False)),
    Reply(13, SessionOpened(1, True, 7, 1, (), (), False, 9, stale_ids=StaleIds(3, 32_770, 1))),
    Reply(13, SessionOpened(1, False, 0, 1, (), (), has_will_pending=True, generation=9)),
    Reply(13, SessionOpened(1, True, 7, 1, (), (), False, 9, pinned_qos=((4, 2), (9, 0)), removed_qos=0)),
    Reply(14, b""),
    Reply(15, b"page"),
    TakenOver(16, is_deleted=True),
    TakeoverRequested(16, 2, 17, 1 << 41),
]


@pytest.mark.parametrize("effect", EFFECTS, ids=repr)
def test_effect_comes_back_with_its_types(effect: object) -> None:
    numbers, _, blobs = effect_codec.encode([(7, [effect])])
    received, _, blobs = payload.unpack(payload.pack(numbers, (), blobs))
    assert repr(effect_codec.decode(iter(received), 0, blobs)) == repr([effect])


@pytest.mark.parametrize("count", [0, 1, 0xFFFF])
def test_delivery_count_travels_in_the_numbers_that_release_1_0_reads(count: int) -> None:
    effect = Deliver(8, [Slice(5, 18, 0, 2, 1, redelivered=True, delivery_count=count)])
    numbers, _, _ = effect_codec.encode([(7, [effect])])
    assert numbers[6:] == [5, 18, 0, 2, 1, 1 + count, 0]
    assert effect_codec.decode(iter(numbers), 0) == [effect]


def test_attempts_from_release_1_0_are_the_delivery_count() -> None:
    numbers = [7, 1, effect_codec.DELIVER, 8, 0, 1, *SECOND[:5], 1, 4]
    assert effect_codec.decode(iter(numbers), 0) == [Deliver(8, [SECOND])]


def test_decode_leaves_out_the_entries_up_to_the_cursor() -> None:
    numbers, _, _ = effect_codec.encode([(index, [Cancelled(index)]) for index in (3, 4, 5)])
    assert effect_codec.decode(iter(numbers), 4) == [Cancelled(5)]


def test_encode_names_the_messages_of_gets_and_deliveries() -> None:
    assert effect_codec.encode([(7, EFFECTS)])[1] == [FIRST, SECOND, FIRST, SECOND, FIRST, FIRST]


def test_rejections_keep_their_numbers_between_releases() -> None:
    names = [rejection.name for rejection in effect_codec.REJECTIONS]
    assert names[:5] == ["NO_QUEUE", "IN_USE", "NOT_EMPTY", "EXCLUSIVE_USE", "DUPLICATE"]

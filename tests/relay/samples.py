"""Samples of the effects and records that a replica relays to a gateway."""

from node.broker.attempts import Redelivery
from node.broker.effects import (
    ActiveConsumerChanged,
    Cancelled,
    Deliver,
    DeliverMany,
    DeliveryTimes,
    GetResult,
    LivenessChallenge,
    LivenessConfirmed,
    MessagesSent,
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
from node.message.properties import BasicProperties
from node.message.records import pack_record

FIRST = Slice(5, 18, 0, 2, 1)
SECOND = Slice(1 << 40, 99, 7, 1, 3, Redelivery(attempts=4, delivery_count=4))
EFFECTS = [
    Reply(1, None),
    Reply(2, 0),
    Reply(3, Overflowed(())),
    Reply(3, Overflowed(((0, 2),), ((0, 0, 7, True), (1, 2, 8, False)))),
    Reply(4, Overflowed(((0, 1), (5, 5)))),
    Reply(5, MessagesSent(3, 41)),
    Reply(5, QueueState(3, 2)),
    Reply(5, QueueState(3, 2, first_due_s=1_800_000_000, last_due_s=1_800_000_007)),
    Reply(6, GetResult(FIRST, 9, (SECOND,))),
    *[Reply(7, rejection) for rejection in Rejection],
    Deliver(8, [FIRST, SECOND], is_late=True),
    Deliver(8, [FIRST], is_ordered=True, joined_runs=3),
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


def record(number: int) -> bytes:
    return pack_record("", "q", BasicProperties(), bytes(number))

"""Effects: what `apply` has for clients. They are data, never functions.

A machine returns the effects for clients of its own node, and for those of the nodes without a replica. Their order
matters: the reply to `attach` comes before the first delivery, and `Cancelled` after the last one.
"""

from enum import Enum, IntEnum
from typing import Any, Final, NamedTuple

from node.broker.attempts import Redelivery

_new: Final = tuple.__new__  # makes a named tuple in a third of the time


class Rejection(Enum):
    """Why a queue command changed nothing. Sessions raise the exception for it that the specification names."""

    NO_QUEUE = "no queue"  # the queue was deleted, or has ended by itself
    IN_USE = "in use"  # delete if-unused: the queue has consumers
    NOT_EMPTY = "not empty"  # delete if-empty: the queue has ready messages
    EXCLUSIVE_USE = "exclusive use"  # attach: another consumer is exclusive, or this one cannot be
    DUPLICATE = "duplicate"  # attach or get: another consumer has this id
    MOVED = "moved"  # probe, delete or dead letter: the queue has left for another shard
    TAKEN_OVER = "taken over"  # the sender no longer owns the stored session
    OTHER_USER = "other user"  # open_session: the stored session to resume is another user's
    PRECEDED = "preceded"  # attach or open_session `in_turn`: a predecessor must answer or end first
    TOO_MANY_NAMES = "too many names"  # attach_reader or store_offset: the stream stores no more offsets
    TOO_MANY_PUBLISHERS = "too many publishers"  # declare_publisher: the stream stores no more publishing ids
    MIXED_GROUP = "mixed group"  # attach_reader: the readers of this name take turns by another rule
    TAKEN_BACK = "taken back"  # prepare: a consumer no longer holds its delivery


class PendingSupply(IntEnum):
    """What a consumer may expect of its queue, beyond what is assigned to it."""

    NOTHING = 0
    COMING = 1  # the next entries assign more, whatever any client does
    HELD = 2  # messages wait, but its window is full, the queue is paused, or others hold them unsent


Refusal = tuple[int, int, int, bool]
"""The first and last of some messages, the uid of a queue that has rejected them, and whether that is full."""


class Overflowed(NamedTuple):
    """Full queues have rejected messages of an enqueue command (x-overflow). The publisher must get a nack for them.

    Args:
        ranges: first and last number of the rejected messages within the command, from 0, ascending. Empty: the
            rejected messages belong to earlier commands that asked for no reply.
        refusals: one queue for each of these messages, ascending (`Behaviour.RELEASE_1_1`). If the command has a
            single message, all queues that have rejected it (`Behaviour.RELEASE_1_3`).
    """

    ranges: tuple[tuple[int, int], ...]
    refusals: tuple[Refusal, ...] = ()


def disjoint_refusals(refusals: list[Refusal]) -> tuple[Refusal, ...]:
    """One queue for each message, however many have rejected it."""
    found, end = [], 0
    for first, last, uid, is_full in sorted(refusals):
        if last >= end:
            found.append((max(first, end), last, uid, is_full))
            end = last + 1
    return tuple(found)


ALL_REFUSED = Overflowed(((0, 1 << 32),))


class Slice(NamedTuple):
    """Consecutive messages of one run, delivered to one consumer.

    Args:
        index: log index of the entry whose data holds the messages.
        command_offset: where their enqueue command begins in that data. `commands.enqueue_layout` finds record 0
            from there, and `message.codec.skip` finds record `first_record`.
        first_record: number of the first message within the command, from 0.
        count: number of messages, at least 1.
        first_id: delivery id of the first message. The others follow without gaps.
        redelivery: None: no consumer was sent these messages before.
    """

    index: int  # type: ignore[assignment]  # the word of the log; tuple.index is not used
    command_offset: int
    first_record: int
    count: int  # type: ignore[assignment]  # as above
    first_id: int
    redelivery: Redelivery | None = None

    @property
    def ids(self) -> tuple[int, int]:
        """The first and the last delivery id."""
        return self.first_id, self.first_id + self.count - 1

    def part(self, start: int, end: int) -> Slice:
        """Its messages from `start` to before `end`, counted from 0."""
        index, offset, record, _, first_id, redelivery = self
        return _new(Slice, (index, offset, record + start, end - start, first_id + start, redelivery))


def numbered(slices: list[Slice], first_id: int) -> list[Slice]:
    """Give the delivery ids of one consumer to slices whose ids count from 0."""
    return [_new(Slice, (*piece[:4], first_id + piece.first_id, piece.redelivery)) for piece in slices]


class PartlyLost(Exception):
    """A hollow entry lacks some messages of a slice. Read its `parts` instead.

    This lasts if the state has gone back behind the entry: by a recovery, or by a rollback between two backups.
    """

    def __init__(self, piece: Slice, count: int) -> None:
        super().__init__()
        self.parts = piece.part(0, count), piece.part(count, piece.count)


class Reply(NamedTuple):
    """The answer to the command that carried `request_id` (never 0).

    Args:
        value: None: the command is done, or the queue is empty (get). A `Rejection`: it changed nothing. delete_queue
            and purge: the number of messages. get: a `GetResult`. enqueue: the number of queues that do not exist, or
            `Overflowed`. probe: a `QueueState`. The commands of other parts name their own.
    """

    request_id: int
    value: Any


class MessagesSent(NamedTuple):
    """Moved messages, which have consecutive numbers in the outbox of their queue (`Behaviour.RELEASE_1_3`)."""

    messages: int
    first_number: int


class QueueProbed(NamedTuple):
    """Another node probes whether this node has a transient queue. The reply is the command `commands.answer`."""

    origin: int
    request_id: int
    is_here: bool


class QueueState(NamedTuple):
    """The counts of a queue, as in declare-ok: ready messages and attached consumers.

    For links, it also says when the first and the last delayed message are due, in seconds since the epoch. Both are 0
    if there is none, and before `Behaviour.RELEASE_1_3`, because an older node could not read them.
    """

    ready: int
    consumers: int
    first_due_s: int = 0
    last_due_s: int = 0


MessageCounts = dict[int, dict[int, int]]
"""By the uid of a queue, and by the node of the client. Only queues with messages are in it. It is not replicated."""


class QueueFlow(NamedTuple):
    """The progress of a queue's consumers, for back-pressure.

    Args:
        settled: number of messages that they have acknowledged since the node last asked.
        waiting: number of messages that wait in the queue now.
        is_drained: a consumer has credit, and the queue has none that is ready.
    """

    settled: int
    waiting: int
    is_drained: bool


class GetResult(NamedTuple):
    """A message for basic.get.

    Args:
        slice: the message. The holder that the command named has it under the delivery id `first_id`.
        remaining: number of messages that are still in the queue: ready ones, and read-ahead.
        ahead: read-ahead for the next basic.gets of the same holder, which then need no Raft round.
    """

    slice: Slice
    remaining: int
    ahead: tuple[Slice, ...] = ()


class Deliver(NamedTuple):
    """Messages for a consumer of this node, in order. It has all those of one `apply`, up to a `DeliverMany`.

    Args:
        is_late: the messages were ready earlier, but had to wait until the group applied the acks of this consumer.
        is_ordered: each holds a key, a unique id or a part of a limit, so acks must not be batched.
        joined_runs: how many more runs than slices these are. Neighbours with other expiry times or keys share a slice.
    """

    consumer: int
    slices: list[Slice]
    is_late: bool = False
    is_ordered: bool = False
    joined_runs: int = 0


class DeliverMany(NamedTuple):
    """The same new messages for many consumers of this node (`Behaviour.RELEASE_1_1`).

    Args:
        first_ids: for each consumer, the delivery id of the first message.
        slices: their ids count from 0.
    """

    consumers: list[int]
    first_ids: list[int]
    slices: list[Slice]

    def each(self) -> list[Deliver]:
        """The deliveries that it stands for."""
        by_id = {first_id: numbered(self.slices, first_id) for first_id in dict.fromkeys(self.first_ids)}
        pairs = zip(self.consumers, self.first_ids, strict=True)
        return [Deliver(consumer, by_id[first_id][:]) for consumer, first_id in pairs]


class Cancelled(NamedTuple):
    """An attached consumer of this node has ended: its queue is gone, or it held a message for too long.

    The consumer can no longer settle the messages that it holds.
    """

    consumer: int


class Recall(NamedTuple):
    """The node of a consumer must return messages that were not sent: others could have them at once, or nobody may.

    If the client has no credit for the rest of the consumer's window, the node closes that window.

    Args:
        consumer: id of the consumer on this node, or of the holder of a basic.get.
        needs_reply: the group waits for an answer, also if there is no message to give back.
        is_all: the queue is paused. So all messages come back that were not sent, also those within the prefetch.
    """

    consumer: int
    needs_reply: bool
    is_all: bool = False


class Rewound(NamedTuple):
    """The group has applied a `commands.rewind` of a consumer of this node.

    The deliveries that the group has taken back come before this effect, and all new ones come after it.
    """

    consumer: int


class DeliveryTimes(NamedTuple):
    """The times of the messages in the next `Deliver` of a stream's reader, if that has asked for them.

    Args:
        end: the offset of the stream's next message.
        times: pairs of a delivery id and the time of the messages from there on, ascending.
    """

    consumer: int
    end: int
    times: list[tuple[int, int]]


class StreamGrew(NamedTuple):
    """A local reader may have new messages; see streams/local_reading.py. It is never relayed."""

    consumer: int


class ActiveConsumerChanged(NamedTuple):
    """A member of a group must begin or stop reading. The group waits for `answer_activation`; see streams/groups.py.

    Or a consumer of a queue is, or is not, the single active one. That needs no answer, and may be repeated.
    """

    consumer: int
    is_active: bool


class TracedDelivery(NamedTuple):
    """A traced message is assigned to a consumer of this node, or no longer; see node/broker/queues/observer.py.

    These come first among the effects of an entry. A replica that has missed the message's arrival has none.

    Args:
        ready_ms: since when it has waited for this delivery.
        event: "assigned", or how the delivery has ended. "": it was not sent.
            "read": it is assigned to a reader of a stream, and no further effect follows. The place is that of its
            arrival, which a merge may have changed since.
        trace_flag: a packed `TraceFlag`.
    """

    consumer: int
    delivery_id: int
    uid: int
    log_index: int
    command_offset: int
    record: int
    step: int
    attempt: int
    ready_ms: int
    event: str
    trace_flag: bytes


class LivenessChallenge(NamedTuple):
    """The consumer `newcomer` of the node `origin` waits until this node vouches for `consumer`, or ends it."""

    consumer: int
    origin: int
    newcomer: int


class LivenessConfirmed(NamedTuple):
    """The node that was challenged for a newcomer has answered. It may be meant for an earlier process."""

    newcomer: int


class StaleIds(NamedTuple):
    """After a rollback, a client may hold the packet ids of the deliveries [first, end) for other messages.

    Args:
        attempts: connections that have tried to free the next of them.
    """

    first: int
    end: int
    attempts: int = 0


class SessionOpened(NamedTuple):
    """The reply to `open_session`.

    Args:
        session: its uid.
        is_present: it was resumed.
        queue_uid: 0: it has no queue yet.
        next_number: for the client's next QoS 2 message.
        received: (packet id, number) of the client's QoS 2 messages that wait for PUBREL, oldest first.
        released: packet ids that wait for PUBCOMP, oldest first.
        has_will_pending: a will of this client id is due, and may not have reached its targets yet.
        generation: higher than that of every earlier connection.
        pinned_qos: (delivery id, QoS) of the deliveries that were in flight when the filters last changed.
        removed_qos: the highest of the filters that the session has removed; -1: there was none.
    """

    session: int
    is_present: bool
    queue_uid: int
    next_number: int
    received: tuple[tuple[int, int], ...]
    released: tuple[int, ...]
    has_will_pending: bool
    generation: int = 0
    pinned_qos: tuple[tuple[int, int], ...] = ()
    removed_qos: int = -1
    stale_ids: StaleIds | None = None


class ChunkedReply:
    """A reply of bytes for another node, in pieces. The relay joins them, and that node gets bytes.

    Each replica keeps such replies for a while (outbox.py). The pieces are its own retained messages, not copies.
    """

    __slots__ = ("pieces",)

    def __init__(self, pieces: list[bytes]) -> None:
        self.pieces = pieces

    def __bytes__(self) -> bytes:
        return b"".join(self.pieces)

    def __repr__(self) -> str:
        return repr(bytes(self))


class TakenOver(NamedTuple):
    """A connection of this node has lost its stored session, to another connection or because it `is_deleted`."""

    connection: int
    is_deleted: bool = False


class TakeoverRequested(NamedTuple):
    """The connection `newcomer` of the node `origin` waits until `connection` gives up its stored session.

    Args:
        hung_up_accepted_ms: see `open_session`.
    """

    connection: int
    origin: int
    newcomer: int
    hung_up_accepted_ms: int = 0


class Inbound(NamedTuple):
    """Messages for the inbox of this node: `count` packed records in `data`, the first at `offset`."""

    vhost: int
    data: bytes
    offset: int
    count: int  # type: ignore[assignment]  # tuple.count is not used


class PeerAnnouncement(NamedTuple):
    """What the node `origin` has sent to this node by the command `announce`."""

    origin: int
    payload: bytes


QueueEffect = (
    Reply
    | Deliver
    | DeliverMany
    | Cancelled
    | QueueProbed
    | Recall
    | Rewound
    | DeliveryTimes
    | StreamGrew
    | ActiveConsumerChanged
    | TracedDelivery
    | LivenessChallenge
    | LivenessConfirmed
    | TakenOver
    | TakeoverRequested
    | Inbound
    | PeerAnnouncement
)

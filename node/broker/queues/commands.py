"""The commands of the queue machine, as bytes in the log of its group.

Sessions encode commands here. The queue machine decodes them in `apply` (`node.broker.queues.commands_read`). An
encoder returns parts, and the host joins them once. So message bodies are not copied in between. All integers are
big-endian. A command is

    kind u8 | body length u32 | body

Its name is the offset of its kind in the data of the entry. The machine ignores a body that makes no sense. It stops at
a kind that it does not know (`errors.UnknownCommand`), because the group must then have a newer version.

`session`, `consumer` and `request_id` are u64. The node that submits the command chooses them, unique within its
epoch. A command with ticket 0 gets no reply. `uid` is the number of a queue (u64); the topology gives it.
"""

import struct
from collections.abc import Iterable, Sequence
from enum import IntEnum
from typing import NamedTuple

Parts = tuple[bytes, ...]
"""A command in pieces. Joined, they are the bytes of the command."""
Range = tuple[int, int]
"""First and last delivery id, both inclusive."""

CONFIG_VERSION = 1

HEAD = struct.Struct(">BI")
ENQUEUE = struct.Struct(">BIQIH")
ENQUEUE_BODY = struct.Struct(">QIH")
OPTIONS = struct.Struct(">BqqqQQQH")
OPTIONS_LENGTH = struct.Struct(">I")
KEY_LENGTH = struct.Struct(">I")
UID_BYTES = 8
RECORD = struct.Struct(">II")  # bytes of head and body of a packed record
RECORD_BYTES_MIN = RECORD.size
REQUEST_ID = struct.Struct(">Q")
REQUEST_ID_UID = struct.Struct(">QQ")
DELETE = struct.Struct(">QQB")
CHANGE = struct.Struct(">QQQ")
REVIEW = struct.Struct(">QQQ")
FACTS = struct.Struct(">QIQqI")
ATTACH = struct.Struct(">QQQQIBiQ")
GET = struct.Struct(">QQQQ")
GET_SOME = struct.Struct(">QQQQI")
SETTLE = struct.Struct(">QI")
REQUEUE = struct.Struct(">QBI")
PICK = struct.Struct(">QQBQ")
PICKED = struct.Struct(">QIIIQ")
_PREFETCH_MAX = 0xFFFFFFFF


UNSENT = 2
"""The value of `failed` in a GIVE_BACK of deliveries that were never sent."""
ALL_IDS = 1 << 62
"""A delivery id that no consumer reaches."""
UNLIMITED_WINDOW = 1 << 62
"""The window of a consumer that may hold any number of messages. Nobody can reach it."""
NO_ACK_WINDOW = 2000
"""Most messages that may be on their way to the socket of a consumer without acks."""


class CommandKind(IntEnum):
    """The first octet of a command. A number is never used again for another kind.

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
    FENCE = 15
    DEAD_LETTERS_DONE = 16
    FORGET_SOURCE = 17
    RESIZE = 18
    PROBE = 19
    ANSWER = 20
    CHANGE_QUEUE = 21
    BACKFILL = 22
    GET_SOME = 23
    SET_READ_AHEAD = 24
    MESSAGE_OP = 25
    PAUSE = 26  # `pause` has its encoder


# Each command needs these numbers. A constant is faster than an attribute of an enum.
KIND_MIN = int(min(CommandKind))
KIND_MAX = int(max(CommandKind))
KIND_ENQUEUE = int(CommandKind.ENQUEUE)
KIND_ENQUEUE_WITH = int(CommandKind.ENQUEUE_WITH)


_UNTICKETED = frozenset(
    (
        *(
            CommandKind.SETTLE,
            CommandKind.REQUEUE,
            CommandKind.DISCARD,
            CommandKind.RESIZE,
            CommandKind.TICK,
            CommandKind.DEAD_LETTERS_DONE,
            CommandKind.FORGET_SOURCE,
            CommandKind.BACKFILL,
            CommandKind.SET_READ_AHEAD,
        ),
        *(CommandKind.PROBE, CommandKind.ANSWER),  # they carry a ticket, but another group answers it
    )
)
"""Kinds that get no reply from the group which applies them."""


class MalformedCommand(ValueError):
    """The body does not fit the kind of the command. The machine ignores such a command."""


class QueueConfig(NamedTuple):
    """What the machine is told when a queue is created.

    Args:
        durable: as declared. The machine treats durable queues like all others.
        exclusive: as declared. The topology checks who owns the queue.
        auto_delete: the queue ends when its last consumer goes.
        arguments: the arguments in force, as an encoded field table; see `node.broker.queue_arguments`.
    """

    durable: bool = True
    exclusive: bool = False
    auto_delete: bool = False
    arguments: bytes = b""

    def encode(self) -> bytes:
        """Return the canonical bytes for `create_queue`."""
        flags = self.durable | self.exclusive << 1 | self.auto_delete << 2
        return bytes((CONFIG_VERSION, flags)) + self.arguments

    @classmethod
    def decode(cls, data: bytes) -> "QueueConfig":
        """Read what `encode` wrote.

        Raises:
            MalformedCommand: the bytes are too short or of another version.
        """
        if len(data) < 2 or data[0] != CONFIG_VERSION or data[1] > 7:
            msg = "not a queue configuration"
            raise MalformedCommand(msg)
        flags = data[1]
        return cls(bool(flags & 1), bool(flags & 2), bool(flags & 4), data[2:])


class MessageOptions(NamedTuple):
    """What the properties of messages ask of their queues. All messages of a command ask the same.

    Args:
        priority: 0 to 255; a queue without priorities ignores it.
        ttl_ms: the message's own time to live, -1: none.
        delay_ms: how long the message is kept back, 0: not at all.
        deliver_at_ms: when it may be delivered, in ms since 1970, 0: at once. If `delay_ms` is later, that counts.
        source_uid: the queue that sends the message as a dead letter; 0: the message is no dead letter.
        source_low: all dead letters of that queue with a number below this one are settled.
        source_seq: number of the first message among the dead letters of that queue. The others follow without gaps.
        dedup_ids: x-dedup-id of each message, at most 255 bytes each. Empty if no message has one.
        bcc: the routing keys of the header BCC, encoded by `pack_keys` (`Behaviour.RABBITMQ_4`). Consumers must not see
            them, so the messages are stored without them. Dead letters are routed by them.
    """

    priority: int = 0
    ttl_ms: int = -1
    delay_ms: int = 0
    deliver_at_ms: int = 0
    source_uid: int = 0
    source_low: int = 0
    source_seq: int = 0
    dedup_ids: tuple[bytes, ...] = ()
    bcc: bytes = b""


class EntryTraits(NamedTuple):
    """What an entry tells about the messages of one enqueue command.

    Args:
        index: of the entry.
        command_offset: where the command begins in the entry.
        begins_ms: when the time to live of the messages begins: when they came, or when their delay ends.
        ttl_ms: their own time to live, -1: none.
        sizes: bytes of each body. Empty if the queue does not count them.
    """

    index: int  # type: ignore[assignment]  # the word of the log; tuple.index is not used
    command_offset: int
    begins_ms: int
    ttl_ms: int
    sizes: tuple[int, ...]


class MessageAction(IntEnum):
    """What happens to picked messages."""

    DELETE = 1
    MOVE = 2  # to another queue, by the way of dead letters
    REDRIVE = 3  # the same, with the exchange and routing key that they had before they died
    DELAY = 4  # until another time


class MessageRange(NamedTuple):
    """Consecutive messages of one enqueue command that somebody has picked.

    Args:
        index: log index of the command.
        command_offset: where it begins in the entry.
        first_record, messages: which of its messages.
        due_ms: when they are due, as far as the picker knows. 0: they were ready.
    """

    index: int  # type: ignore[assignment]  # the word of the log; tuple.index is not used
    command_offset: int
    first_record: int
    messages: int
    due_ms: int = 0


# --- encoders: what a node submits -------------------------------------------------------------------


def targets(uids: Sequence[int]) -> bytes:
    """Encode the queues of an enqueue command. Each is named once, and all are in the same group."""
    return struct.pack(f">{len(uids)}Q", *uids)


def pack_keys(keys: Iterable[str]) -> bytes:
    """Encode routing keys for `MessageOptions.bcc`."""
    encoded = [key.encode("utf-8", "surrogateescape") for key in keys]
    return b"".join([KEY_LENGTH.pack(len(key)) + key for key in encoded])


def enqueue(request_id: int, uids: bytes, count: int, packed: Iterable[bytes]) -> Parts:
    """Put a run into queues. The reply is the number of queues in `uids` that do not exist (0: all took the run).

    All messages of the run go to the same queues. Their exchanges and routing keys may differ, so each record has both.

    Args:
        request_id: names the reply. The publisher's confirm follows from it.
        uids: the queues, encoded by `targets`.
        count: messages in the run, at least 1.
        packed: the messages as records (`node.message.records`), in pieces.
    """
    body_bytes = ENQUEUE_BODY.size + len(uids)
    for piece in packed:
        body_bytes += len(piece)
    head = ENQUEUE.pack(KIND_ENQUEUE, body_bytes, request_id, count, len(uids) // UID_BYTES)
    return head + uids, *packed


def enqueue_with(
    request_id: int, uids: bytes, count: int, packed: Iterable[bytes], options: MessageOptions
) -> Parts:
    """Like `enqueue`, for messages that ask something of their queues.

    If a full queue refused messages, the reply to both commands is `effects.Overflowed`.
    """
    dedup = b"".join([bytes((len(name),)) + name for name in options.dedup_ids])
    extra = OPTIONS.pack(*options[:7], len(options.dedup_ids)) + dedup + options.bcc
    body_bytes = ENQUEUE_BODY.size + len(uids) + OPTIONS_LENGTH.size + len(extra)
    for piece in packed:
        body_bytes += len(piece)
    head = ENQUEUE.pack(KIND_ENQUEUE_WITH, body_bytes, request_id, count, len(uids) // UID_BYTES)
    return head + uids + OPTIONS_LENGTH.pack(len(extra)) + extra, *packed


def create_queue(request_id: int, uid: int, config: bytes) -> Parts:
    """Create a queue, unless the uid exists already. The reply is None.

    Args:
        request_id: names the reply.
        uid: of the queue.
        config: `QueueConfig.encode()`.
    """
    return _command(CommandKind.CREATE_QUEUE, REQUEST_ID_UID.pack(request_id, uid) + config)


def change_queue(request_id: int, uid: int, revision: int, arguments: bytes) -> Parts:
    """Let a queue follow other arguments from now on. The reply is None or a `Rejection`.

    Args:
        request_id: names the reply.
        uid: of the queue.
        revision: of the arguments. The command changes nothing if the queue has this revision or a newer one.
        arguments: all arguments that are then in force, as an encoded field table.
    """
    return _command(CommandKind.CHANGE_QUEUE, CHANGE.pack(request_id, uid, revision) + arguments)


def backfill(uid: int, revision: int, last: int, facts: Sequence[EntryTraits]) -> Parts:
    """Apply the present settings of a queue to messages that are older than the settings; see `online`.

    Args:
        uid: of the queue.
        revision: of the settings for which the leader has read the entries.
        last: log index. With this command, all messages up to this entry are reviewed.
        facts: what the entries tell about the messages.
    """
    parts = [REVIEW.pack(uid, revision, last)]
    for one in facts:
        parts.append(FACTS.pack(*one[:4], len(one.sizes)))
        parts.append(struct.pack(f">{len(one.sizes)}I", *one.sizes))
    return _command(CommandKind.BACKFILL, b"".join(parts))


def delete_queue(request_id: int, uid: int, *, if_unused: bool, if_empty: bool) -> Parts:
    """Delete a queue. The reply is its number of ready messages or a `Rejection`."""
    return _command(CommandKind.DELETE_QUEUE, DELETE.pack(request_id, uid, if_unused | if_empty << 1))


def purge(request_id: int, uid: int) -> Parts:
    """Drop all ready messages, but not those that clients hold. The reply is their number or a `Rejection`."""
    return _command(CommandKind.PURGE, REQUEST_ID_UID.pack(request_id, uid))


def message_op(
    request_id: int, uid: int, deed: MessageAction, value: int, picks: Iterable[MessageRange]
) -> Parts:
    """Apply an action to single messages (`Behaviour.RELEASE_0_3`). The reply is their number or a `Rejection`.

    Messages that a consumer has, or that have left the queue, are passed over.

    Args:
        request_id: names the reply.
        uid: of the queue.
        deed: what to do.
        value: the uid of the queue that they go to, or the time at which delayed messages are ready; else 0.
        picks: the messages. Only DELETE and DELAY find delayed ones.
    """
    picked = b"".join([PICKED.pack(*each) for each in picks])
    return _command(CommandKind.MESSAGE_OP, PICK.pack(request_id, uid, deed, value) + picked)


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
) -> Parts:
    """Start a consumer. The reply is None or a `Rejection`.

    Args:
        request_id: names the reply.
        session: when it ends, the consumer ends too.
        consumer: a new id.
        uid: of the queue.
        prefetch: most messages that the client may hold, 0: no limit. Not used with `no_ack`.
        no_ack: the window is always `NO_ACK_WINDOW` messages. The session settles messages when it has written them.
        exclusive: the queue may have no other consumer, now or later.
        priority: x-priority. Consumers with a higher one are served first.
        timeout_ms: how long the consumer may hold a message; 0: as the queue says.
    """
    flags = no_ack | exclusive << 1
    limit = min(prefetch, _PREFETCH_MAX)
    clamped = max(-(1 << 31), min(priority, (1 << 31) - 1))
    return _command(
        CommandKind.ATTACH, ATTACH.pack(request_id, session, consumer, uid, limit, flags, clamped, timeout_ms)
    )


def detach(request_id: int, consumer: int) -> Parts:
    """Give a consumer no more messages. It keeps those that it holds until it settles them. The reply is None."""
    return _command(CommandKind.DETACH, REQUEST_ID_UID.pack(request_id, consumer))


def settle(consumer: int, ranges: Sequence[Range]) -> Parts:
    """Settle deliveries of a consumer. Ids that the consumer does not hold are ignored."""
    return _command(CommandKind.SETTLE, SETTLE.pack(consumer, len(ranges)) + _pack_ranges(ranges))


def requeue(consumer: int, ranges: Sequence[Range], *, failed: bool) -> Parts:
    """Make deliveries ready again, in their old place. They count as redelivered.

    Args:
        consumer: the consumer that holds them.
        ranges: delivery ids.
        failed: each delivery counts as a failed one, and so towards the delivery limit.
    """
    return _command(
        CommandKind.REQUEUE,
        REQUEUE.pack(consumer, failed, len(ranges)) + _pack_ranges(ranges),
    )


def unsent(consumer: int, ranges: Sequence[Range]) -> Parts:
    """Make deliveries ready again that were never sent to the client. They do not count as attempts.

    The consumer gets no more messages ahead, until its acks have shown again how fast it is.
    """
    return _command(CommandKind.REQUEUE, REQUEUE.pack(consumer, UNSENT, len(ranges)) + _pack_ranges(ranges))


def rewind(consumer: int, first_id: int) -> Parts:
    """Like `unsent`, for all deliveries from `first_id` on, also those that the node has not heard of yet."""
    return unsent(consumer, [(first_id, ALL_IDS)])


def discard(consumer: int, ranges: Sequence[Range]) -> Parts:
    """Reject deliveries for good (basic.reject or basic.nack without requeue)."""
    return _command(CommandKind.DISCARD, SETTLE.pack(consumer, len(ranges)) + _pack_ranges(ranges))


def get_one(request_id: int, session: int, consumer: int, uid: int) -> Parts:
    """Take one message (basic.get). The reply is None (the queue is empty), a `GetResult` or a `Rejection`.

    Args:
        request_id: names the reply.
        session: when it ends, the message is ready again.
        consumer: an id that holds the message until it is settled. It must not be the id of an attached consumer. When
            it holds nothing any more, the machine forgets it, and its delivery ids start from 1 again.
        uid: of the queue.
    """
    return _command(CommandKind.GET, GET.pack(request_id, session, consumer, uid))


def get_some(request_id: int, session: int, consumer: int, uid: int, more: int) -> Parts:
    """Like `get_one`, but up to `more` messages then lie ahead, for the next basic.gets (`Behaviour.RELEASE_0_3`)."""
    return _command(CommandKind.GET_SOME, GET_SOME.pack(request_id, session, consumer, uid, more))


def close_session(request_id: int, session: int) -> Parts:
    """End a session. Its consumers go, and the messages that they hold are ready again. The reply is None."""
    return _command(CommandKind.CLOSE_SESSION, REQUEST_ID_UID.pack(request_id, session))


def tick() -> Parts:
    """Let the machine do what is due, and go on with unfinished work (`LeaderTasks.unfinished`)."""
    return _command(CommandKind.TICK, b"")


def fence(request_id: int) -> Parts:
    """Change nothing. The reply, None, shows that all earlier commands are done."""
    return _command(CommandKind.FENCE, REQUEST_ID.pack(request_id))


def resize(consumer: int, window: int) -> Parts:
    """Change how many messages a consumer may hold. If it holds more, it keeps them. With 0 it gets no new ones."""
    return _command(CommandKind.RESIZE, REQUEST_ID_UID.pack(consumer, window))


def set_read_ahead(consumer: int, count: int) -> Parts:
    """Change how many messages may lie ahead of a consumer, beyond its window (`Behaviour.RELEASE_0_3`)."""
    return _command(CommandKind.SET_READ_AHEAD, REQUEST_ID_UID.pack(consumer, count))


def probe(request_id: int, uid: int) -> Parts:
    """Ask the owner of a memory group whether it has a queue. The owner replies by the command `answer`."""
    return _command(CommandKind.PROBE, REQUEST_ID_UID.pack(request_id, uid))


def answer(request_id: int, value: int) -> Parts:
    """Answer `probe` with 1 or 0. This command goes into the memory group of the node that asked."""
    return _command(CommandKind.ANSWER, REQUEST_ID_UID.pack(request_id, value))


def request_ids(parts: Parts) -> list[int]:
    """Return the tickets of several commands, without those that are 0. Each command must begin with a new part."""
    found = []
    left = 0
    for part in parts:
        if left == 0:
            kind, length = HEAD.unpack_from(part)
            left = HEAD.size + length
            if kind not in _UNTICKETED and (request_id := REQUEST_ID.unpack_from(part, HEAD.size)[0]):
                found.append(request_id)
        left -= len(part)
    return found


def dead_letters_done(uid: int, last: int) -> Parts:
    """Tell a queue that its dead letters up to number `last` have reached their queues, or that no queue takes them."""
    return _command(CommandKind.DEAD_LETTERS_DONE, REQUEST_ID_UID.pack(uid, last))


def forget_source(uid: int) -> Parts:
    """Forget a queue that has sent dead letters here: it is deleted, and none of its letters is under way."""
    return _command(CommandKind.FORGET_SOURCE, REQUEST_ID.pack(uid))


def _command(kind: CommandKind, body: bytes) -> Parts:
    return (HEAD.pack(kind, len(body)) + body,)


def _pack_ranges(ranges: Sequence[Range]) -> bytes:
    return b"".join([REQUEST_ID_UID.pack(first, last) for first, last in ranges])

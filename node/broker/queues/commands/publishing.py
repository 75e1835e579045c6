"""The enqueue commands, and how to find the messages in a log entry."""

import struct
from collections.abc import Callable, Iterable, Sequence
from itertools import repeat
from typing import Final, NamedTuple

from cluster.replication.hollow import MAGIC
from node.broker.queues.commands.fields import U32, FieldReader, pack_blob, pack_numbers, pack_text
from node.broker.queues.commands.framing import HEAD, U64, CommandKind, MalformedCommand, Parts
from node.broker.queues.commands.provenance import NO_PROVENANCE, PROVENANCE, Provenance
from node.broker.queues.commands.special_ids import (
    NUMBERED_SOURCE_BIT,
    SOURCE_NUMBER_LIMIT,
)
from node.broker.queues.state.digest_log import DIGEST_BYTES
from node.message import codec
from node.message.content_header import STATED_ZERO

ENQUEUE_HEAD = struct.Struct(">BIQIH")
ENQUEUE_BODY = struct.Struct(">QIH")
OPTIONS_STRUCT = struct.Struct(">BqqqQQQH")
OPTIONS_LENGTH = struct.Struct(">I")
UID_BYTES = 8
TARGETS_BYTES_MAX = 0xFFFF * UID_BYTES
"""A command counts its queues in 16 bits."""
RECORD_HEAD = struct.Struct(">II")  # bytes of head and body of a packed record
RECORD_BYTES_MIN = RECORD_HEAD.size
KIND_ENQUEUE = int(CommandKind.ENQUEUE)
KIND_ENQUEUE_WITH = int(CommandKind.ENQUEUE_WITH)
KIND_ENQUEUE_COLUMNS = int(CommandKind.ENQUEUE_COLUMNS)
KIND_ENQUEUE_NAMED = int(CommandKind.ENQUEUE_NAMED)
KIND_ENQUEUE_COPIED = int(CommandKind.ENQUEUE_COPIED)
ENQUEUE_KINDS = (
    KIND_ENQUEUE,
    KIND_ENQUEUE_WITH,
    KIND_ENQUEUE_COLUMNS,
    KIND_ENQUEUE_NAMED,
    KIND_ENQUEUE_COPIED,
)
PUBLISHING_ID_BYTES = 8  # of a publishing id
COLUMN_MS_MAX = 1 << 60
"""The highest time in a column. The sum of a few still fits into a row."""

_ZERO_PRIORITY_BIT: Final = 1 << 63
"""Set in the encoded `source_seq`, because the byte of the priority has no value to spare."""
_DIGESTS_BIT: Final = 1 << 63
"""Set in the encoded `source_low` for `has_digests`."""
_TRANSFER_BIT: Final = 1 << 63
"""Set in the encoded `source_uid` if a `_TRANSFER_STRUCT` stands before the BCC keys."""
_TRANSFER_STRUCT: Final = struct.Struct(">QB")  # `Move.last_number`, and these flags
_DEAD_LETTER_FLAG: Final = 1
_NO_MOVE_FLAG: Final = 2
_DIGESTS_SIZES: Final = frozenset((0, 2 * DIGEST_BYTES, 3 * DIGEST_BYTES))
_NO_COLUMNS: Final = pack_numbers("q", ()) * 3
_new_tuple: Final = tuple.__new__  # makes a named tuple in a third of the time
_PLACEHOLDER_HEAD = HEAD.pack(KIND_ENQUEUE_COPIED, ENQUEUE_BODY.size + PROVENANCE.size + OPTIONS_LENGTH.size)

RecordFinder = Callable[[bytes, int, int], list[bytes]]
"""Returns the packed records in the body of a command. An empty one stands for none."""


class TimeColumns(NamedTuple):
    """The times that differ between the messages of a command. They are new in `Behaviour.RELEASE_0_5`.

    A column has a value for each message. If it is empty, the field of `MessageOptions` counts for all of them.
    """

    ttls_ms: Sequence[int] = ()
    delays_ms: Sequence[int] = ()
    deliver_ats_ms: Sequence[int] = ()


class PublishingIds(NamedTuple):
    """The ids that a named publisher has given to the messages of a command (`Behaviour.RELEASE_1_0`).

    `ids` has a u64 for each message, and they never fall. Neighbours with the same id were sent as one batch.
    """

    name: bytes
    ids: bytes


class Move(NamedTuple):
    """An operator brings the messages of a numbered command, so they may push nothing out (`Behaviour.RELEASE_1_3`).

    Args:
        last_number: a full queue also refuses the later numbers of a queue's outbox, up to this one.
    """

    last_number: int = 0


class MessageOptions(NamedTuple):
    """Message properties that queues act on, for the messages of one command.

    Args:
        priority: 0 to 255, or `STATED_ZERO` (`Behaviour.RELEASE_1_1`); a queue without priorities ignores it.
        ttl_ms: the message's own time to live, -1: none.
        delay_ms: how long the message is delayed, 0: not at all.
        deliver_at_ms: when it may be delivered, in ms since 1970, 0: at once. If `delay_ms` is later, that counts.
        source_uid: the queue that sends the message as a dead letter; 0: the message is no dead letter. See also
            `NUMBERED_SOURCE_BIT`.
        source_low: all dead letters of that queue with a number below this one are settled.
        source_seq: number of the first message among the dead letters of that queue. The others follow without gaps.
        dedup_ids: x-dedup-id of each message, at most 255 bytes each. Empty if no message has one.
        bcc: the keys of the header BCC, encoded by `pack_bcc_keys` (`Behaviour.RELEASE_0_4`). Consumers must not see
            them, so the messages are stored without them. Dead letters are routed by them.
        columns: None: all messages have the same times.
        named: only a stream acts on it; see streams/publishers.py.
        has_digests: `dedup_ids` has the entries of dedup_ids.py in place of ids (`Behaviour.RELEASE_1_3`).
        move: see handlers/move_target.py.
        was_dead_letter: a move, a load or a link brings them, and they were dead letters before, so their x-death is
            to be trusted (`Behaviour.RELEASE_1_3`). `apply` does not act on it.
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
    columns: TimeColumns | None = None
    named: PublishingIds | None = None
    has_digests: bool = False
    move: Move | None = None
    was_dead_letter: bool = False

    def times(self, count: int, now: int) -> tuple[Sequence[int], Sequence[int]]:
        """For each of `count` messages that come at `now`: when it is due, at least `now`, and its time to live."""
        ttls_ms, delays_ms, deliver_ats_ms = self.columns or TimeColumns()
        if delays_ms or deliver_ats_ms:
            delays = zip(
                delays_ms or repeat(self.delay_ms), deliver_ats_ms or repeat(self.deliver_at_ms), strict=False
            )
            dues = [max(now, now + delay_ms, deliver_at_ms) for delay_ms, deliver_at_ms in delays]
        else:
            dues = [max(now, now + self.delay_ms, self.deliver_at_ms)] * count
        return dues, ttls_ms or [self.ttl_ms] * count


class EntryTraits(NamedTuple):
    """What a backfill needs to know of the messages of one enqueue command.

    Args:
        index: of the entry.
        command_offset: where the command begins in the entry.
        begins_ms: when the time to live of the messages begins: when they came, or when their delay ends.
        ttl_ms: their own time to live, -1: none.
        sizes: bytes of each body. Empty if the queue does not count them.
        times: `begins_ms` and `ttl_ms` of each message, as two columns, instead of those fields. None: they are equal.
        keys: the hash of each message's ordering key. Empty unless the queue's order has changed.
        unique_ids: the digest of each message's x-deduplication-header. Empty unless the queue deduplicates by it.
    """

    index: int  # type: ignore[assignment]  # the word of the log; tuple.index is not used
    command_offset: int
    begins_ms: int
    ttl_ms: int
    sizes: tuple[int, ...]
    times: tuple[Sequence[int], Sequence[int]] | None = None
    keys: Sequence[int] = ()
    unique_ids: Sequence[bytes] = ()


def pack_targets(uids: Sequence[int]) -> bytes:
    """Encode the queues of an enqueue command. Each is named once, and all are in the same group."""
    return struct.pack(f">{len(uids)}Q", *uids)


def with_conditions(encoded: bytes, bits_of: Callable[[int], int]) -> bytes:
    """The result of `pack_targets`, with some of the `CONDITION_BITS` on some of its uids."""
    return pack_targets([uid | bits_of(uid) for (uid,) in U64.iter_unpack(encoded)])


def enqueue(request_id: int, uids: bytes, count: int, packed: Iterable[bytes]) -> Parts:
    """Put a run into queues. The reply is the number of queues in `uids` that do not exist (0: all took the run).

    All messages of the run go to the same queues. Their exchanges and routing keys may differ, so each record has both.

    Args:
        request_id: names the reply. The publisher's confirm follows from it.
        uids: the queues, encoded by `pack_targets`.
        count: messages in the run, at least 1.
        packed: the messages as records (`node.message.records`), in pieces.
    """
    size_bytes = ENQUEUE_BODY.size + len(uids)
    for piece in packed:
        size_bytes += len(piece)
    head = ENQUEUE_HEAD.pack(KIND_ENQUEUE, size_bytes, request_id, count, len(uids) // UID_BYTES)
    return head + uids, *packed


def decode_enqueue(data: bytes, body: int, end: int) -> tuple[int, int, tuple[int, ...]]:
    if end - body < ENQUEUE_BODY.size:
        raise MalformedCommand
    request_id, count, queues = ENQUEUE_BODY.unpack_from(data, body)
    first_uid = body + ENQUEUE_BODY.size
    # Each record has at least its two lengths. So a count that is too high shows here, before any record is read.
    if first_uid + UID_BYTES * queues + count * RECORD_BYTES_MIN > end or not count:
        raise MalformedCommand
    if queues == 1:
        return request_id, count, U64.unpack_from(data, first_uid)
    return request_id, count, struct.unpack_from(f">{queues}Q", data, first_uid)


def enqueue_with(
    request_id: int, uids: bytes, count: int, packed: Iterable[bytes], options: MessageOptions
) -> Parts:
    """Like `enqueue`, for messages with options. With `columns`, the kind is `ENQUEUE_COLUMNS`.

    `ENQUEUE_NAMED` has `named` behind the columns.
    If a queue rejected messages, the reply to all these commands is `effects.Overflowed`.
    """
    dedup = b"".join([bytes((len(name),)) + name for name in options.dedup_ids])
    kind, columns = KIND_ENQUEUE_WITH, b""
    if options.columns is not None:
        kind, columns = KIND_ENQUEUE_COLUMNS, b"".join([pack_numbers("q", one) for one in options.columns])
    if options.named is not None:
        columns = columns or _NO_COLUMNS
        kind, columns = (
            KIND_ENQUEUE_NAMED,
            columns + pack_blob(options.named.name) + pack_blob(options.named.ids),
        )
    if options.priority == STATED_ZERO:
        options = options._replace(priority=0, source_seq=options.source_seq | _ZERO_PRIORITY_BIT)
    if options.has_digests and options.dedup_ids:
        options = options._replace(source_low=options.source_low | _DIGESTS_BIT)
    if options.move is not None or options.was_dead_letter:
        flags = _DEAD_LETTER_FLAG if options.was_dead_letter else 0
        if options.move is None:
            flags |= _NO_MOVE_FLAG
        columns += _TRANSFER_STRUCT.pack((options.move or Move()).last_number, flags)
        options = options._replace(source_uid=options.source_uid | _TRANSFER_BIT)
    extra = OPTIONS_STRUCT.pack(*options[:7], len(options.dedup_ids)) + dedup + columns + options.bcc
    size_bytes = ENQUEUE_BODY.size + len(uids) + OPTIONS_LENGTH.size + len(extra)
    for piece in packed:
        size_bytes += len(piece)
    head = ENQUEUE_HEAD.pack(kind, size_bytes, request_id, count, len(uids) // UID_BYTES)
    return head + uids + OPTIONS_LENGTH.pack(len(extra)) + extra, *packed


def enqueue_copied(
    provenance: Provenance, arrived_ms: int, count: int, records: bytes, options: MessageOptions | None
) -> Parts:
    """Messages that have moved here with their queue. The command is only read, and never applied.

    It has the layout of `ENQUEUE_COLUMNS`, but its options may be empty. In place of a request id, it has the time of
    the entry in which the messages first came. In place of queues, it has the provenance of the first.
    """
    extra = OPTIONS_LENGTH.pack(0)
    if options is not None:
        extra = enqueue_with(0, b"", count, (), options._replace(columns=options.columns or TimeColumns()))[
            0
        ][ENQUEUE_HEAD.size :]
    size_bytes = ENQUEUE_BODY.size + PROVENANCE.size + len(extra) + len(records)
    head = ENQUEUE_HEAD.pack(KIND_ENQUEUE_COPIED, size_bytes, arrived_ms, count, PROVENANCE.size // UID_BYTES)
    return head + PROVENANCE.pack(*provenance) + extra, records


def lost_messages_placeholder(count: int) -> Parts:
    """Stands for messages that no replica could read when their queue moved. Readers skip them, as in a lost entry."""
    return enqueue_copied(NO_PROVENANCE, 0, count, b"", None)


def is_placeholder(data: bytes, command_offset: int) -> bool:
    return data.startswith(_PLACEHOLDER_HEAD, command_offset)


def decode_enqueue_with(data: bytes, body: int, end: int) -> tuple[int, int, tuple[int, ...], MessageOptions]:
    request_id, count, uids = decode_enqueue(data, body, end)
    at = body + ENQUEUE_BODY.size + UID_BYTES * len(uids)
    start = at + OPTIONS_LENGTH.size
    if start + OPTIONS_STRUCT.size > end:
        raise MalformedCommand
    stop = start + OPTIONS_LENGTH.unpack_from(data, at)[0]
    fixed = OPTIONS_STRUCT.unpack_from(data, start)
    names = fixed[7]
    if fixed[6] >= _ZERO_PRIORITY_BIT and not fixed[0]:
        fixed = (STATED_ZERO, *fixed[1:6], fixed[6] - _ZERO_PRIORITY_BIT)
    if has_digests := names > 0 and fixed[5] >= _DIGESTS_BIT:
        fixed = (*fixed[:5], fixed[5] - _DIGESTS_BIT, fixed[6])
    at = start + OPTIONS_STRUCT.size
    dedup_ids = []
    if names not in (0, count) or stop + count * RECORD_BYTES_MIN > end:
        raise MalformedCommand
    for _ in range(names):
        first = at + 1
        at = first + data[at] if at < stop else end
        dedup_ids.append(data[first:at])
    if has_digests and not _DIGESTS_SIZES.issuperset(map(len, dedup_ids)):
        raise MalformedCommand
    if at > stop or not fixed[6] + count < SOURCE_NUMBER_LIMIT:
        raise MalformedCommand
    kind, columns, named = data[body - HEAD.size], None, None
    if kind != KIND_ENQUEUE_WITH:
        reader = FieldReader(data, at, stop)
        columns = TimeColumns(
            _read_time_column(reader, count),
            _read_time_column(reader, count),
            _read_time_column(reader, count),
        )
        if kind == KIND_ENQUEUE_NAMED:
            columns, named = columns if any(columns) else None, PublishingIds(reader.blob(), reader.blob())
            if len(named.ids) != PUBLISHING_ID_BYTES * count:
                raise MalformedCommand
        elif kind == KIND_ENQUEUE_COPIED and not any(columns):
            columns = None
        at = reader.offset
    move, was_dead_letter = None, False
    if fixed[4] >= _TRANSFER_BIT:
        last_number, flags = FieldReader(data, at, stop).fixed(_TRANSFER_STRUCT)
        move = None if flags & _NO_MOVE_FLAG else Move(last_number)
        was_dead_letter = bool(flags & _DEAD_LETTER_FLAG)
        fixed, at = (*fixed[:4], fixed[4] - _TRANSFER_BIT, *fixed[5:]), at + _TRANSFER_STRUCT.size
    return (
        request_id,
        count,
        uids,
        _new_tuple(
            MessageOptions,
            (*fixed[:7], tuple(dedup_ids), data[at:stop], columns, named, has_digests, move, was_dead_letter),
        ),
    )


def _read_time_column(reader: FieldReader, count: int) -> tuple[int, ...]:
    """Read the times of `count` messages, or none."""
    times_ms = reader.numbers("q")
    if times_ms and (len(times_ms) != count or max(times_ms) > COLUMN_MS_MAX):
        raise MalformedCommand
    return times_ms


def pack_bcc_keys(keys: Iterable[str]) -> bytes:
    """Encode routing keys for `MessageOptions.bcc`."""
    return b"".join(map(pack_text, keys))


def unpack_bcc_keys(packed: bytes) -> list[str]:
    """Decode what `pack_bcc_keys` wrote. `apply` does not check these bytes, so nothing is raised for wrong ones."""
    keys, at = [], 0
    while at + U32.size <= len(packed):
        start = at + U32.size
        at = start + U32.unpack_from(packed, at)[0]
        keys.append(packed[start:at].decode("utf-8", "surrogateescape"))
    return keys


# --- reading the messages of an entry ---


def enqueue_layout(data: bytes | memoryview, command_offset: int) -> tuple[int, int]:
    """Find the messages of an enqueue command. Returns (offset of record 0, number of records).

    Raises:
        MalformedCommand: there is no enqueue command at that offset, or the entry is hollow: see `hollow.find`.
    """
    kind = data[command_offset] if len(data) - command_offset >= ENQUEUE_HEAD.size else 0
    if kind not in ENQUEUE_KINDS or data[:3] == MAGIC:
        raise MalformedCommand(f"no enqueue command at offset {command_offset}")
    _, length, _, count, queues = ENQUEUE_HEAD.unpack_from(data, command_offset)
    records = command_offset + ENQUEUE_HEAD.size + UID_BYTES * queues
    if kind != KIND_ENQUEUE:
        if records + OPTIONS_LENGTH.size > len(data):
            raise MalformedCommand(f"enqueue command at offset {command_offset} is cut off")
        records += OPTIONS_LENGTH.size + OPTIONS_LENGTH.unpack_from(data, records)[0]
    if records + count * RECORD_BYTES_MIN > command_offset + HEAD.size + length or not count:
        raise MalformedCommand(f"enqueue command at offset {command_offset} does not add up")
    return records, count


def whole_run_at(pieces: Sequence[memoryview], command_offset: int, count: int) -> tuple[bytes, int] | None:
    """In an entry that is in pieces: an enqueue command up to its records, and the bytes of all of it.

    None: the entry must be joined. It is hollow, or the command is copied, has other than `count` messages, or has
    the end of a piece before its records.
    """
    if bytes(pieces[0][:3]) == MAGIC:
        return None
    for piece in pieces:
        if command_offset < len(piece):
            break
        command_offset -= len(piece)
    command = piece[command_offset:]
    try:
        start, total = enqueue_layout(command, 0)
    except MalformedCommand:
        return None
    if total != count or start > len(command) or command[0] == KIND_ENQUEUE_COPIED:
        return None
    return bytes(command[:start]), HEAD.size + HEAD.unpack_from(command)[1]


def records_bytes(data: bytes, command_offset: int) -> int:
    """The bytes of all messages of an enqueue command that was decoded."""
    kind, length, _, _, queues = ENQUEUE_HEAD.unpack_from(data, command_offset)
    before = ENQUEUE_HEAD.size + UID_BYTES * queues
    if kind != KIND_ENQUEUE:
        before += OPTIONS_LENGTH.size + OPTIONS_LENGTH.unpack_from(data, command_offset + before)[0]
    return int(HEAD.size + length - before)


def has_options(data: bytes, command_offset: int) -> bool:
    if data[command_offset] == KIND_ENQUEUE_COPIED:
        return bool(OPTIONS_LENGTH.unpack_from(data, command_offset + ENQUEUE_HEAD.size + PROVENANCE.size)[0])
    return data[command_offset] != KIND_ENQUEUE


def arrival_ms(data: bytes, command_offset: int, ts: int) -> int:
    """When the messages of an enqueue command came into their queues. `ts` is the time of the entry."""
    return (
        ENQUEUE_HEAD.unpack_from(data, command_offset)[2]
        if data[command_offset] == KIND_ENQUEUE_COPIED
        else ts
    )


def copied_provenance(data: bytes, command_offset: int) -> Provenance | None:
    """Of the first message of an enqueue command. None: it has not moved here with its queue."""
    if data[command_offset] != KIND_ENQUEUE_COPIED:
        return None
    return Provenance._make(PROVENANCE.unpack_from(data, command_offset + ENQUEUE_HEAD.size))


def is_dead_letter(data: bytes, command_offset: int) -> bool:
    """Whether the messages of an enqueue command are dead letters, and so their x-death is not a client's."""
    if not has_options(data, command_offset):
        return False
    *_, queues = ENQUEUE_HEAD.unpack_from(data, command_offset)
    at = command_offset + ENQUEUE_HEAD.size + UID_BYTES * queues + OPTIONS_LENGTH.size
    source_uid = OPTIONS_STRUCT.unpack_from(data, at)[4]
    if source_uid >= _TRANSFER_BIT:
        return options_of(data, command_offset).was_dead_letter
    return bool(source_uid) and not source_uid & NUMBERED_SOURCE_BIT


def options_of(data: bytes, command_offset: int) -> MessageOptions:
    """Return the options of an enqueue command that was applied."""
    if not has_options(data, command_offset):
        return MessageOptions()
    body = command_offset + HEAD.size
    return decode_enqueue_with(data, body, body + HEAD.unpack_from(data, command_offset)[1])[3]


def body_sizes(data: bytes, offset: int, count: int) -> list[int]:
    """Return the bytes of the bodies of `count` records, the first at `offset`.

    Raises:
        MalformedCommand: the data ends before the records do.
    """
    try:
        return codec.body_sizes(data, offset, count)
    except ValueError as error:
        raise MalformedCommand from error


def command_traits(
    entry_data: bytes, index: int, command_offset: int, ts: int, *, has_sizes: bool
) -> EntryTraits:
    """Read the traits of an enqueue command's messages from a whole entry. `ts` is the time of the entry."""
    ts = arrival_ms(entry_data, command_offset, ts)
    begins_ms, ttl_ms, times = ts, -1, None
    layout = enqueue_layout(entry_data, command_offset)
    if entry_data[command_offset] != KIND_ENQUEUE:
        options = options_of(entry_data, command_offset)
        begins_ms, ttl_ms = max(options.deliver_at_ms, ts + options.delay_ms), options.ttl_ms
        times = options.times(layout[1], ts) if options.columns is not None else None
    sizes = body_sizes(entry_data, *layout) if has_sizes else ()
    return EntryTraits(index, command_offset, max(begins_ms, ts), ttl_ms, tuple(sizes), times)

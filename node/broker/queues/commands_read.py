"""Decoders of the commands that `commands.py` encodes. `apply` uses them, and whoever reads messages from an entry."""

import struct
from collections.abc import Iterable

from node.broker.errors import UnknownCommand
from node.broker.queues.commands import (
    ATTACH,
    CHANGE,
    DELETE,
    ENQUEUE,
    ENQUEUE_BODY,
    FACTS,
    GET,
    GET_SOME,
    HEAD,
    KEY_LENGTH,
    KIND_ENQUEUE,
    KIND_ENQUEUE_WITH,
    KIND_MAX,
    KIND_MIN,
    OPTIONS,
    OPTIONS_LENGTH,
    PICK,
    PICKED,
    RECORD,
    RECORD_BYTES_MIN,
    REQUEST_ID,
    REQUEST_ID_UID,
    REQUEUE,
    REVIEW,
    SETTLE,
    UID_BYTES,
    EntryTraits,
    MalformedCommand,
    MessageAction,
    MessageOptions,
    MessageRange,
    QueueConfig,
    Range,
)
from node.message import codec


def frames(data: bytes, offset: int) -> list[tuple[int, int, int, int]]:
    """Split the data of an entry into commands: (kind, command offset, body offset, end), in order.

    If the last command is cut off, it is left out.

    Raises:
        UnknownCommand: the kind of a command is not in `CommandKind`.
    """
    found = []
    size = len(data)
    unpack = HEAD.unpack_from
    while offset < size:
        if not KIND_MIN <= data[offset] <= KIND_MAX:
            msg = f"command kind {data[offset]} at offset {offset}"
            raise UnknownCommand(msg)
        if size - offset < HEAD.size:
            break
        kind, length = unpack(data, offset)
        body = offset + 5
        end = body + length
        if end > size:
            break
        found.append((kind, offset, body, end))
        offset = end
    return found


def are_valid(data: bytes, offset: int) -> bool:
    """Whether all commands in `data[offset:]` have a known kind, and whether their messages can be read.

    `apply` ignores other bodies that make no sense. But it does not look at messages, and later somebody delivers them.
    """
    try:
        for kind, command_offset, _, end in frames(data, offset):
            if kind in (KIND_ENQUEUE, KIND_ENQUEUE_WITH):
                records, count = enqueue_layout(data, command_offset)
                if not codec.are_records(data, records, count, end):
                    return False
    except (UnknownCommand, MalformedCommand, struct.error):
        return False
    return True


def enqueue_layout(data: bytes, command_offset: int) -> tuple[int, int]:
    """Find the messages of an enqueue command. Returns (offset of record 0, number of records).

    Args:
        data: data of the entry that `Slice.index` names.
        command_offset: `Slice.command_offset`.

    Raises:
        MalformedCommand: there is no enqueue command at that offset.
    """
    kind = data[command_offset] if len(data) - command_offset >= ENQUEUE.size else 0
    if kind not in (KIND_ENQUEUE, KIND_ENQUEUE_WITH):
        msg = f"no enqueue command at offset {command_offset}"
        raise MalformedCommand(msg)
    _, length, _, count, queues = ENQUEUE.unpack_from(data, command_offset)
    records = command_offset + ENQUEUE.size + UID_BYTES * queues
    if kind == KIND_ENQUEUE_WITH:
        records += OPTIONS_LENGTH.size + OPTIONS_LENGTH.unpack_from(data, records)[0]
    if records + count * RECORD_BYTES_MIN > command_offset + HEAD.size + length or not count:
        msg = f"enqueue command at offset {command_offset} does not add up"
        raise MalformedCommand(msg)
    return records, count


def is_dead_letter(data: bytes, command_offset: int) -> bool:
    """Whether the messages of an enqueue command are dead letters of another queue."""
    if data[command_offset] != KIND_ENQUEUE_WITH:
        return False
    *_, queues = ENQUEUE.unpack_from(data, command_offset)
    at = command_offset + ENQUEUE.size + UID_BYTES * queues + OPTIONS_LENGTH.size
    return bool(OPTIONS.unpack_from(data, at)[4])


def bcc_of(data: bytes, command_offset: int) -> bytes:
    """Return `MessageOptions.bcc` of an enqueue command that was applied."""
    kind, length = HEAD.unpack_from(data, command_offset)
    body = command_offset + HEAD.size
    return decode_enqueue_with(data, body, body + length)[3].bcc if kind == KIND_ENQUEUE_WITH else b""


def unpack_keys(packed: bytes) -> list[str]:
    """Decode what `pack_keys` wrote. `apply` does not check these bytes, so nothing is raised for wrong ones."""
    keys, at = [], 0
    while at + KEY_LENGTH.size <= len(packed):
        start = at + KEY_LENGTH.size
        at = start + KEY_LENGTH.unpack_from(packed, at)[0]
        keys.append(packed[start:at].decode("utf-8", "surrogateescape"))
    return keys


def decode_enqueue(data: bytes, body: int, end: int) -> tuple[int, int, tuple[int, ...]]:
    """Return (ticket, count, uids).

    Args:
        data: of the entry.
        body: where the body of the command starts.
        end: where it ends.

    Raises:
        MalformedCommand: the body does not fit this kind of command. All decoders below raise it too.
    """
    if end - body < ENQUEUE_BODY.size:
        raise MalformedCommand
    request_id, count, queues = ENQUEUE_BODY.unpack_from(data, body)
    first_uid = body + ENQUEUE_BODY.size
    # Each record has at least its two lengths. So a count that is too high shows here, before any record is read.
    if first_uid + UID_BYTES * queues + count * RECORD_BYTES_MIN > end or not count:
        raise MalformedCommand
    if queues == 1:
        return request_id, count, REQUEST_ID.unpack_from(data, first_uid)
    return request_id, count, struct.unpack_from(f">{queues}Q", data, first_uid)


def decode_enqueue_with(data: bytes, body: int, end: int) -> tuple[int, int, tuple[int, ...], MessageOptions]:
    """Return (ticket, count, uids, options)."""
    request_id, count, uids = decode_enqueue(data, body, end)
    at = body + ENQUEUE_BODY.size + UID_BYTES * len(uids)
    start = at + OPTIONS_LENGTH.size
    if start + OPTIONS.size > end:
        raise MalformedCommand
    stop = start + OPTIONS_LENGTH.unpack_from(data, at)[0]
    *fixed, names = OPTIONS.unpack_from(data, start)
    at = start + OPTIONS.size
    dedup_ids = []
    if names not in (0, count) or stop + count * RECORD_BYTES_MIN > end:
        raise MalformedCommand
    for _ in range(names):
        first = at + 1
        at = first + data[at] if at < stop else end
        dedup_ids.append(data[first:at])
    if at > stop or not fixed[6] + count < 1 << 63:
        raise MalformedCommand
    return request_id, count, uids, MessageOptions._make((*fixed, tuple(dedup_ids), data[at:stop]))


def body_sizes(data: bytes, offset: int, count: int) -> list[int]:
    """Return the bytes of the bodies of `count` records, the first at `offset`.

    Raises:
        MalformedCommand: the data ends before the records do.
    """
    sizes = []
    for _ in range(count):
        if offset + RECORD.size > len(data):
            raise MalformedCommand
        head_bytes, body_bytes = RECORD.unpack_from(data, offset)
        sizes.append(body_bytes)
        offset += RECORD.size + head_bytes + body_bytes
    if offset > len(data):
        raise MalformedCommand
    return sizes


def decode_pair(data: bytes, body: int, end: int) -> tuple[int, int]:
    """Return the two numbers that are the body of some commands.

    - purge, probe: (ticket, uid); detach: (ticket, consumer); close_session: (ticket, session); answer: (ticket, value)
    - letters_done: (uid, last); resize: (consumer, window); set_ahead: (consumer, count)
    """
    if end - body != REQUEST_ID_UID.size:
        raise MalformedCommand
    request_id, subject = REQUEST_ID_UID.unpack_from(data, body)
    return request_id, subject


def decode_one(data: bytes, body: int, end: int) -> int:
    """Return the number that is the body of some commands. fence: the ticket; forget_source: the uid."""
    if end - body != REQUEST_ID.size:
        raise MalformedCommand
    (value,) = REQUEST_ID.unpack_from(data, body)
    return int(value)


def decode_create_queue(data: bytes, body: int, end: int) -> tuple[int, int, QueueConfig]:
    """Return (ticket, uid, config)."""
    if end - body < REQUEST_ID_UID.size:
        raise MalformedCommand
    request_id, uid = REQUEST_ID_UID.unpack_from(data, body)
    return request_id, uid, QueueConfig.decode(data[body + REQUEST_ID_UID.size : end])


def decode_change_queue(data: bytes, body: int, end: int) -> tuple[int, int, int, bytes]:
    """Return (ticket, uid, revision, arguments)."""
    if end - body < CHANGE.size:
        raise MalformedCommand
    request_id, uid, revision = CHANGE.unpack_from(data, body)
    return request_id, uid, revision, data[body + CHANGE.size : end]


def decode_backfill(data: bytes, body: int, end: int) -> tuple[int, int, int, list[EntryTraits]]:
    """Return (uid, revision, last, facts)."""
    if end - body < REVIEW.size:
        raise MalformedCommand
    uid, revision, last = REVIEW.unpack_from(data, body)
    facts = []
    at = body + REVIEW.size
    while at < end:
        start = at + FACTS.size
        if start > end:
            raise MalformedCommand
        *fixed, count = FACTS.unpack_from(data, at)
        at = start + 4 * count
        if at > end:
            raise MalformedCommand
        facts.append(EntryTraits._make((*fixed, struct.unpack_from(f">{count}I", data, start))))
    return uid, revision, last, facts


def read_traits(
    entry_data: bytes, index: int, command_offset: int, ts: int, *, has_sizes: bool
) -> EntryTraits:
    """Return what an entry tells about the messages of an enqueue command. `ts` is the time of the entry."""
    begins_ms, ttl_ms = ts, -1
    kind, length = HEAD.unpack_from(entry_data, command_offset)
    if kind == KIND_ENQUEUE_WITH:
        body = command_offset + HEAD.size
        *_, options = decode_enqueue_with(entry_data, body, body + length)
        begins_ms, ttl_ms = max(options.deliver_at_ms, ts + options.delay_ms), options.ttl_ms
    layout = enqueue_layout(entry_data, command_offset)
    sizes = body_sizes(entry_data, *layout) if has_sizes else ()
    return EntryTraits(index, command_offset, max(begins_ms, ts), ttl_ms, tuple(sizes))


def decode_delete_queue(data: bytes, body: int, end: int) -> tuple[int, int, bool, bool]:
    """Return (ticket, uid, if_unused, if_empty)."""
    if end - body != DELETE.size:
        raise MalformedCommand
    request_id, uid, flags = DELETE.unpack_from(data, body)
    return request_id, uid, bool(flags & 1), bool(flags & 2)


def decode_message_op(
    data: bytes, body: int, end: int
) -> tuple[int, int, MessageAction, int, list[MessageRange]]:
    """Return (ticket, uid, deed, value, picks)."""
    start = body + PICK.size
    if start > end or (end - start) % PICKED.size:
        raise MalformedCommand
    request_id, uid, deed, value = PICK.unpack_from(data, body)
    if not MessageAction.DELETE <= deed <= MessageAction.DELAY:
        raise MalformedCommand
    return (
        request_id,
        uid,
        MessageAction(deed),
        value,
        list(map(MessageRange._make, PICKED.iter_unpack(data[start:end]))),
    )


def decode_attach(data: bytes, body: int, end: int) -> tuple[int, int, int, int, int, int, int, int]:
    """Return (ticket, session, consumer, uid, prefetch, flags, priority, timeout_ms). Flags: 1 no_ack, 2 exclusive."""
    if end - body != ATTACH.size:
        raise MalformedCommand
    request_id, session, consumer, uid, prefetch, flags, priority, timeout_ms = ATTACH.unpack_from(data, body)
    return request_id, session, consumer, uid, prefetch, flags & 3, priority, timeout_ms


def decode_get(data: bytes, body: int, end: int) -> tuple[int, int, int, int]:
    """Return (ticket, session, consumer, uid)."""
    if end - body != GET.size:
        raise MalformedCommand
    request_id, session, consumer, uid = GET.unpack_from(data, body)
    return request_id, session, consumer, uid


def decode_get_some(data: bytes, body: int, end: int) -> tuple[int, int, int, int, int]:
    """Return (ticket, session, consumer, uid, more)."""
    if end - body != GET_SOME.size:
        raise MalformedCommand
    request_id, session, consumer, uid, more = GET_SOME.unpack_from(data, body)
    return request_id, session, consumer, uid, more


def decode_settle(data: bytes, body: int, end: int) -> tuple[int, tuple[int, ...]]:
    """Return (consumer, ranges) of settle and discard. `ranges` is flat: first id, last id, first id, ..."""
    if end - body < SETTLE.size:
        raise MalformedCommand
    consumer, count = SETTLE.unpack_from(data, body)
    return consumer, _unpack_ranges(data, body + SETTLE.size, end, count)


def decode_requeue(data: bytes, body: int, end: int) -> tuple[int, int, tuple[int, ...]]:
    """Return (consumer, failed or UNSENT, ranges). `ranges` is flat: first id, last id, first id, ..."""
    if end - body < REQUEUE.size:
        raise MalformedCommand
    consumer, failed, count = REQUEUE.unpack_from(data, body)
    return consumer, failed, _unpack_ranges(data, body + REQUEUE.size, end, count)


def pairs(ranges: tuple[int, ...]) -> Iterable[Range]:
    """First and last id of each range."""
    return zip(ranges[::2], ranges[1::2], strict=True)


def _unpack_ranges(data: bytes, offset: int, end: int, count: int) -> tuple[int, ...]:
    if end - offset != 16 * count:
        raise MalformedCommand
    return struct.unpack_from(f">{2 * count}Q", data, offset)

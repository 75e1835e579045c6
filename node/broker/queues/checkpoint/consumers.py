"""The rows of a queue's consumers, of their unacked deliveries, and of a pause."""

import struct
from collections.abc import Iterator

from node.broker.queues.checkpoint.layout import (
    CONSUMER,
    CONSUMER_KEY,
    HELD,
    HELD_KEY,
    PAUSE,
    QUEUE_KEY,
    Rows,
    RunDecoder,
    decode_records,
    encode_keyed_run,
)
from node.broker.queues.commands.links import pack_sequences, unpack_sequences
from node.broker.queues.state.consumer import ActivationState, Consumer, ConsumerKey, HeldRun, Member
from node.broker.queues.state.consumer_set import Pause
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import EXPIRES_AT, PRIORITY, PRIORITY_MASK, TRAITS, count_of, size_of

CONSUMER_VALUE = struct.Struct(">QQBiQQQ")  # session, window, flags, priority, next id, timeout, number
IS_ATTACHED, NO_ACK, IS_EXCLUSIVE, HAS_READ_AHEAD, HAS_LINK, HAS_NAME, IS_PINNED, WANTS_TIMESTAMPS = (
    1 << bit for bit in range(8)
)
"""Its flags. Three say which of the next parts follow it: a part whose values are all 0 is left out."""
SETTLES_ON_SEND_BIT = 1 << 63
"""One more flag, in the window."""
HAS_UNSENT_BIT = 1 << 63
"""And one in the read-ahead."""
READ_AHEAD_STRUCT = struct.Struct(">QQQ")  # read-ahead, purged, request id
LINK_STRUCT = struct.Struct(">QI")  # key, bytes of the sequences that follow
NAMED_READER_HEAD = struct.Struct(">BQB")  # flags, first returned id, bytes of the name that follows
IS_STANDBY, IS_MEMBER = 1, 2
GROUP_MEMBER_STRUCT = struct.Struct(">iBQ")  # a `Member`, behind the name
ASSIGNED_AT_STRUCT = struct.Struct(">QQ")  # first delivery id, time of assignment
# A delivery id before these times. Only the size of the row tells of it.
PREPARED_DELIVERY_ID = struct.Struct(">Q")
HELD_VALUE = struct.Struct(">QQIIIHHBQI")
PAUSED_SINCE_STRUCT = struct.Struct(">Q")  # before the name of the user who has paused the queue


def all_rows(queue: Queue) -> Iterator[tuple[bytes, bytes]]:
    """Without those of `held_chunks`."""
    for key, consumer in queue.consumers.by_key.items():
        yield CONSUMER_KEY.pack(b"Q", queue.uid, CONSUMER, *key), _consumer_value(consumer)
    if queue.consumers.pause is not None:
        yield QUEUE_KEY.pack(b"Q", queue.uid, PAUSE), _pause_value(queue.consumers.pause)


def held_chunks(queue: Queue) -> Iterator[tuple[bytes, list[HeldRun]]]:
    """Each with the key of its row."""
    for key, consumer in queue.consumers.by_key.items():
        for number, chunk in consumer.chunks.items():
            yield HELD_KEY.pack(b"Q", queue.uid, HELD, *key, number), chunk


def add_changes(queue: Queue, rows: Rows) -> None:
    for key in queue.consumers.dirty:
        _consumer_changes(queue, key, rows)
    pause = queue.consumers.pause
    if pause != queue.saved_pause:
        rows[QUEUE_KEY.pack(b"Q", queue.uid, PAUSE)] = _pause_value(pause) if pause else None


def add_some_changes(queue: Queue, rows: Rows, runs_max: int) -> None:
    """Take a part of `add_changes` ahead of it: the changed deliveries of one consumer, up to about so many runs."""
    key = next(reversed(queue.consumers.dirty))
    consumer = queue.consumers.by_key.get(key)
    if consumer is None or len(consumer.dirty_chunks) <= 1:
        _consumer_changes(queue, key, rows)
        queue.consumers.dirty.popitem()
        return
    written = []
    while consumer.dirty_chunks and runs_max > 0:
        number, _ = consumer.dirty_chunks.popitem()
        if chunk := consumer.chunks.get(number):
            rows[HELD_KEY.pack(b"Q", queue.uid, HELD, *key, number)] = encode_held(chunk)
            written.append(number)
            runs_max -= len(chunk)
    consumer.saved_chunks = tuple(dict.fromkeys((*(_saved_chunks(queue, key) or ()), *written)))


def _saved_chunks(queue: Queue, key: ConsumerKey) -> tuple[int, ...] | None:
    consumer = queue.consumers.by_key.get(key)
    if consumer is None or consumer.saved_chunks is None:  # its key may have been that of another
        return queue.consumers.removed.get(key)
    return consumer.saved_chunks


def _consumer_changes(queue: Queue, key: ConsumerKey, rows: Rows) -> None:
    consumer = queue.consumers.by_key.get(key)
    chunks = consumer.chunks if consumer is not None else {}
    saved = _saved_chunks(queue, key)
    for number in saved or ():
        if number not in chunks:
            rows[HELD_KEY.pack(b"Q", queue.uid, HELD, *key, number)] = None
    if consumer is not None:
        rows[CONSUMER_KEY.pack(b"Q", queue.uid, CONSUMER, *key)] = _consumer_value(consumer)
        for number in consumer.dirty_chunks:
            if number in chunks:
                rows[HELD_KEY.pack(b"Q", queue.uid, HELD, *key, number)] = encode_held(chunks[number])
        consumer.mark_saved()
    elif saved is not None:
        rows[CONSUMER_KEY.pack(b"Q", queue.uid, CONSUMER, *key)] = None


def saved_keys(queue: Queue) -> Iterator[bytes]:
    present = queue.consumers.by_key.items()
    saved = {key: each.saved_chunks for key, each in present if each.saved_chunks is not None}
    for key, chunks in (saved | queue.consumers.removed).items():
        yield CONSUMER_KEY.pack(b"Q", queue.uid, CONSUMER, *key)
        for number in chunks:
            yield HELD_KEY.pack(b"Q", queue.uid, HELD, *key, number)
    if queue.saved_pause is not None:
        yield QUEUE_KEY.pack(b"Q", queue.uid, PAUSE)


def _consumer_value(consumer: Consumer) -> bytes:
    flags = (
        consumer.attached * IS_ATTACHED
        | consumer.no_ack * NO_ACK
        | consumer.exclusive * IS_EXCLUSIVE
        | consumer.is_pinned * IS_PINNED
        | consumer.is_dated * WANTS_TIMESTAMPS
    )
    ahead = b""
    read_ahead = consumer.read_ahead | consumer.has_unsent * HAS_UNSENT_BIT
    if read_ahead or consumer.purged or consumer.request_id:
        flags |= HAS_READ_AHEAD
        ahead = READ_AHEAD_STRUCT.pack(read_ahead, consumer.purged, consumer.request_id)
    link = b""
    if consumer.link:
        flags |= HAS_LINK
        sequences = pack_sequences(consumer.sequences)
        link = LINK_STRUCT.pack(consumer.link, len(sequences)) + sequences
    named = b""
    if consumer.name:
        flags |= HAS_NAME
        role = consumer.is_standby * IS_STANDBY | (consumer.member is not None) * IS_MEMBER
        named = NAMED_READER_HEAD.pack(role, consumer.first_returned_id, len(consumer.name)) + consumer.name
        named += GROUP_MEMBER_STRUCT.pack(*consumer.member) if consumer.member is not None else b""
    head = CONSUMER_VALUE.pack(
        consumer.session[1],
        consumer.window | consumer.settles_on_send * SETTLES_ON_SEND_BIT,
        flags,
        consumer.priority,
        consumer.next_id,
        consumer.timeout_ms,
        consumer.number,
    )
    times = b""
    if consumer.assigned_at:
        consumer.deadline()  # this also removes old times, so that equal states give equal rows
        times = b"".join([ASSIGNED_AT_STRUCT.pack(*pair) for pair in consumer.assigned_at])
    prepared = PREPARED_DELIVERY_ID.pack(consumer.prepared_id) if consumer.prepared_id else b""
    return head + ahead + link + named + prepared + times


def read_consumer(queue: Queue, key: bytes, value: bytes) -> None:
    _, _, _, origin, number = CONSUMER_KEY.unpack(key)
    session, window, flags, priority, next_id, timeout_ms, order = CONSUMER_VALUE.unpack_from(value)
    settles_on_send, window = divmod(window, SETTLES_ON_SEND_BIT)
    consumer = Consumer((origin, number), (origin, session), window, flags & IS_ATTACHED > 0)
    consumer.settles_on_send = bool(settles_on_send)
    consumer.no_ack, consumer.exclusive = flags & NO_ACK > 0, flags & IS_EXCLUSIVE > 0
    consumer.is_pinned, consumer.is_dated = flags & IS_PINNED > 0, flags & WANTS_TIMESTAMPS > 0
    consumer.priority, consumer.timeout_ms = priority, timeout_ms
    consumer.number, consumer.next_id = order, next_id
    at = CONSUMER_VALUE.size
    if flags & HAS_READ_AHEAD:
        read_ahead, consumer.purged, consumer.request_id = READ_AHEAD_STRUCT.unpack_from(value, at)
        consumer.has_unsent, consumer.read_ahead = read_ahead >= HAS_UNSENT_BIT, read_ahead % HAS_UNSENT_BIT
        at += READ_AHEAD_STRUCT.size
    if flags & HAS_LINK:
        consumer.link, size_bytes = LINK_STRUCT.unpack_from(value, at)
        at += LINK_STRUCT.size + size_bytes
        consumer.sequences = unpack_sequences(value[at - size_bytes : at])
    if flags & HAS_NAME:
        role, consumer.first_returned_id, size_bytes = NAMED_READER_HEAD.unpack_from(value, at)
        at += NAMED_READER_HEAD.size + size_bytes
        consumer.name, consumer.is_standby = value[at - size_bytes : at], bool(role & IS_STANDBY)
        if role & IS_MEMBER:
            partition, turn, due_ts = GROUP_MEMBER_STRUCT.unpack_from(value, at)
            consumer.member, at = (
                Member(partition, ActivationState(turn), due_ts),
                at + GROUP_MEMBER_STRUCT.size,
            )
    if (len(value) - at) % ASSIGNED_AT_STRUCT.size:
        (consumer.prepared_id,) = PREPARED_DELIVERY_ID.unpack_from(value, at)
        at += PREPARED_DELIVERY_ID.size
    if at < len(value):
        consumer.assigned_at += ASSIGNED_AT_STRUCT.iter_unpack(value[at:])
    queue.consumers.add(consumer)
    if consumer.request_id:
        queue.consumers.pending_gets |= {consumer.key: consumer}
    queue.consumers.attached_count += consumer.attached
    if timeout_ms:
        queue.note_timeout()


def encode_held(chunk: list[HeldRun]) -> bytes:
    pack_one = HELD_VALUE.pack
    return b"".join(
        [
            pack_one(first_id, *run[:6], *run[TRAITS])
            if run[TRAITS][PRIORITY] <= PRIORITY_MASK
            else encode_keyed_run(HELD_VALUE, run, first_id)
            for first_id, run in chunk
        ]
    )


def decode_held(value: bytes, decoder: RunDecoder) -> list[HeldRun]:
    return [(fields[0], decoder.decode(fields[1:])) for fields in decode_records(HELD_VALUE, value, 1)]


def read_held(queue: Queue, key: bytes, value: bytes, decoder: RunDecoder) -> None:
    _, _, _, origin, number, chunk = HELD_KEY.unpack(key)
    consumer = queue.consumers.by_key[origin, number]
    held = consumer.chunks[chunk] = decoder.decoded.get(key) or decode_held(value, decoder)
    runs = [run for _, run in held]
    count = sum(map(count_of, runs))
    consumer.unacked += count
    queue.unacked_count += count
    queue.is_timed = queue.is_timed or any(run[TRAITS][EXPIRES_AT] for run in runs)
    queue.stored_bytes += size_of(runs)


def _pause_value(pause: Pause) -> bytes:
    return PAUSED_SINCE_STRUCT.pack(pause.ts) + pause.by


def read_pause(queue: Queue, value: bytes) -> None:
    queue.consumers.pause = Pause(
        PAUSED_SINCE_STRUCT.unpack_from(value)[0], value[PAUSED_SINCE_STRUCT.size :]
    )

"""This module builds queues from the rows that `checkpoint` has made of them."""

from collections import deque
from collections.abc import Iterable

from node.broker.queues import checkpoint as rows_
from node.broker.queues.commands import QueueConfig
from node.broker.queues.state import columns, dead_letter_outbox, packed
from node.broker.queues.state.consumer import Consumer, ConsumerKey
from node.broker.queues.state.consumer_set import Pause
from node.broker.queues.state.dead_letter_outbox import DeadLetter, DeathReason
from node.broker.queues.state.dead_letter_sources import DeadLetterSource
from node.broker.queues.state.delayed import DUE, Remainder
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import COUNT, EXPIRES_AT, PLAIN, TRAITS, Run, Traits, size_of

State = tuple[dict[int, Queue], list[int]]
"""The queues by uid, and the uids of expired queues."""


class RowReader:
    """Reads the rows in the order of their keys.

    Args:
        in_blocks: the group has come to the version with blocks. Some queues may have older rows all the same.
    """

    def __init__(self, *, in_blocks: bool) -> None:
        self._in_blocks = in_blocks
        self._queues: dict[int, Queue] = {}
        self._expired: list[int] = []
        self._lines: list[tuple[Queue, bool, int, list[ConsumerKey]]] = []  # queue, is_reserve, priority, ...
        self._active: list[tuple[Queue, ConsumerKey]] = []
        self._traits: dict[Traits, Traits] = {PLAIN: PLAIN}  # runs share equal traits, to save memory

    def read(self, rows: Iterable[tuple[bytes, bytes]]) -> State:
        """Build the state from all rows; see the function `read`."""
        # In the order of the keys, a queue comes before its runs, and a consumer before its deliveries.
        for number, (key, value) in enumerate(sorted(rows)):
            if not number:
                _check_version(key, value)
            elif key[:1] == b"X":
                self._expired.append(rows_.EXPIRED_KEY.unpack(key)[1])
            elif key[:1] == b"Q":
                self._read_queue_row(key, value)
            else:
                raise _not_ours(key)
        for queue, is_reserve, priority, members in self._lines:
            line = deque([queue.consumers.by_key[member] for member in members])
            (queue.consumers.with_read_ahead_credit if is_reserve else queue.consumers.with_credit)[
                priority
            ] = line
            for consumer in line:
                if is_reserve:
                    consumer.has_read_ahead_credit = True
                else:
                    consumer.has_credit = True
        for queue, active in self._active:
            queue.consumers.active = queue.consumers.by_key[active]
        for queue in self._queues.values():
            for consumer in queue.consumers.by_key.values():
                queue.consumers.update_reading_ahead(consumer)
            _restore_blocks(queue)
            rows_.mark_saved(queue)
        return self._queues, self._expired

    def _read_queue_row(self, key: bytes, value: bytes) -> None:
        _, uid, section = rows_.QUEUE_KEY.unpack_from(key)
        if section == rows_.HEADER:
            self._read_header(uid, value)
            return
        queue = self._queues[uid]
        if section in (rows_.READY, rows_.DELAYED, rows_.LETTER):
            queue.is_in_blocks = False
        match section:
            case rows_.READY_BLOCK | rows_.DELAYED_BLOCK | rows_.DELAYED_TAKEN | rows_.LETTER_BLOCK:
                _, _, _, priority, number = rows_.LANE_KEY.unpack(key)
                queue.saved_blocks.setdefault((section, priority), {})[number] = value
            case rows_.READY:
                _, _, _, priority, number = rows_.LANE_KEY.unpack(key)
                fields = list(zip(*rows_.RUN.iter_unpack(value), strict=True))
                _put_ready(queue, priority, number, columns.encode(fields))
            case rows_.RETURNED:
                self._read_returned(queue, key, value)
            case rows_.CONSUMER:
                _read_consumer(queue, key, value)
            case rows_.HELD:
                self._read_held(queue, key, value)
            case rows_.DELAYED:
                run = self._run(rows_.RUN.unpack(value))
                queue.delayed.add(rows_.DELAYED_KEY.unpack(key)[3], run)
                queue.stored_bytes += size_of([run])
                queue.is_timed = True
            case rows_.LETTER:
                letter = self._letter(value)
                queue.outbox.add(rows_.NUMBER_KEY.unpack(key)[3], letter)
                queue.stored_bytes += size_of([letter.run])
            case rows_.DEDUP:
                queue.dedup_window.read_chunk(rows_.NUMBER_KEY.unpack(key)[3], value)
            case rows_.SOURCE:
                queue.sources[rows_.NUMBER_KEY.unpack(key)[3]] = _source(value)
            case rows_.PAUSE:
                (since,) = rows_.SINCE.unpack_from(value)
                queue.consumers.pause = Pause(since, value[rows_.SINCE.size :])
            case _:
                raise _not_ours(key)

    def _read_header(self, uid: int, value: bytes) -> None:
        version, ever, next_dead_letter, used_ts, origin, active, config_bytes, lanes, lines = (
            rows_.HEADER_VALUE.unpack_from(value)
        )
        if version != rows_.ROW_VERSION:
            msg = f"row of queue {uid} has version {version}, this is {rows_.ROW_VERSION}"
            raise ValueError(msg)
        at = rows_.HEADER_VALUE.size + config_bytes
        queue = Queue(
            uid, QueueConfig.decode(value[rows_.HEADER_VALUE.size : at]), is_in_blocks=self._in_blocks
        )
        self._queues[uid] = queue
        queue.consumers.attached_ever, queue.outbox.next_number, queue.used_ts = (
            ever,
            next_dead_letter,
            used_ts,
        )
        if origin:
            self._active.append((queue, (origin, active)))
        for _ in range(lanes + 1):
            priority, head = rows_.LANE_HEAD.unpack_from(value, at)
            queue.lane(priority).head = head
            at += rows_.LANE_HEAD.size
        for _ in range(lines):
            at = self._read_line(queue, value, at, is_reserve=False)
        if at < len(value):
            queue.revision, *backfill_pending = rows_.ONLINE.unpack_from(value, at)
            queue.backfill_pending = (backfill_pending[0], backfill_pending[1])
            at += rows_.ONLINE.size
        while at < len(value):
            at = self._read_line(queue, value, at, is_reserve=True)

    def _read_line(self, queue: Queue, value: bytes, at: int, *, is_reserve: bool) -> int:
        """Read the consumers of one priority in `service` or `reserve`. Returns the offset after them."""
        priority, size = rows_.LINE.unpack_from(value, at)
        at += rows_.LINE.size
        stop: int = at + size * rows_.LINE_KEY.size
        members = list(rows_.LINE_KEY.iter_unpack(value[at:stop]))
        self._lines.append((queue, is_reserve, priority, members))
        return stop

    def _read_returned(self, queue: Queue, key: bytes, value: bytes) -> None:
        runs = [self._run(fields) for fields in rows_.RUN.iter_unpack(value)]
        queue.lane(rows_.LANE_KEY.unpack(key)[3]).returned.extend(runs)
        for run in runs:
            queue.ready_count += run[COUNT]
            queue.is_timed = queue.is_timed or run[TRAITS][EXPIRES_AT] > 0
        size_bytes = size_of(runs)
        queue.ready_bytes += size_bytes
        queue.stored_bytes += size_bytes

    def _read_held(self, queue: Queue, key: bytes, value: bytes) -> None:
        _, _, _, origin, number, chunk = rows_.HELD_KEY.unpack(key)
        consumer = queue.consumers.by_key[origin, number]
        held = [(fields[0], self._run(fields[1:])) for fields in rows_.HELD_VALUE.iter_unpack(value)]
        consumer.chunks[chunk] = held
        for _, run in held:
            consumer.unacked += run[COUNT]
            queue.unacked_count += run[COUNT]
            queue.is_timed = queue.is_timed or run[TRAITS][EXPIRES_AT] > 0
        queue.stored_bytes += size_of(run for _, run in held)

    def _letter(self, value: bytes) -> DeadLetter:
        reason, ts, *fields = rows_.LETTER_VALUE.unpack_from(value)
        rest = value[rows_.LETTER_VALUE.size :]
        target = rows_.TARGET.unpack(rest)[0] if rest else 0
        return DeadLetter(DeathReason(reason), ts, self._run(tuple(fields)), target)

    def _run(self, fields: tuple[int, ...]) -> Run:
        traits = (fields[6], fields[7], fields[8])
        if not traits[EXPIRES_AT]:
            traits = self._traits.setdefault(traits, traits)
        return (fields[0], fields[1], fields[2], fields[3], fields[4], fields[5], traits)


def read(rows: Iterable[tuple[bytes, bytes]], *, in_blocks: bool) -> State:
    """Build the state from all rows. Without any row, there are no queues.

    Raises:
        ValueError: a row is of another version, or was not made by `checkpoint`.
    """
    return RowReader(in_blocks=in_blocks).read(rows)


def _restore_blocks(queue: Queue) -> None:
    """Give a queue the blocks of its rows. They are not copied, so a start takes no more memory than the queue did."""
    saved = queue.saved_blocks
    if saved and not queue.is_in_blocks:
        raise ValueError(f"queue {queue.uid} has blocks, and is of a version without them")
    for (section, priority), values in saved.items():
        for number, block in values.items():
            if section == rows_.READY_BLOCK:
                _put_ready(queue, priority, number, _checked(block, packed.FIELDS))
            elif section == rows_.DELAYED_BLOCK:
                taken = saved.get((rows_.DELAYED_TAKEN, 0), {}).get(number)
                remainder = Remainder(_checked(block, DUE + 1), rows_.TAKEN.unpack(taken)[0] if taken else 0)
                if remainder.run_count <= 0:
                    raise ValueError(f"queue {queue.uid} has taken all of its delayed block {number}")
                queue.delayed.restore(number, remainder)
                queue.stored_bytes += packed.size_of(remainder.as_block())
                queue.is_timed = True
            elif section == rows_.LETTER_BLOCK:
                queue.outbox.add_block(number, _checked(block, dead_letter_outbox.FIELDS))
                queue.stored_bytes += packed.size_of(block)


def _checked(block: bytes, fields: int) -> bytes:
    if not columns.is_valid(block, fields):
        raise ValueError(f"a row of {len(block)} bytes is not a block of {fields} columns")
    return block


def _put_ready(queue: Queue, priority: int, number: int, block: bytes) -> None:
    queue.lane(priority).put_packed(number, block)
    size_bytes = packed.size_of(block)
    queue.ready_count += packed.message_count(block)
    queue.ready_bytes += size_bytes
    queue.stored_bytes += size_bytes
    queue.is_timed = queue.is_timed or packed.expiries(block)[1] > 0


def _check_version(key: bytes, value: bytes) -> None:
    if key != rows_.VERSION_KEY or value != bytes((rows_.ROW_VERSION,)):
        msg = f"rows of a queue machine of version {value!r}, this is {rows_.ROW_VERSION}"
        raise ValueError(msg)


def _not_ours(key: bytes) -> ValueError:
    return ValueError(f"row {key!r} is not of a queue machine")


def _source(value: bytes) -> DeadLetterSource:
    low, count = rows_.RANGE.unpack_from(value)
    pairs = [rows_.RANGE.unpack_from(value, rows_.RANGE.size * (number + 1)) for number in range(count)]
    return DeadLetterSource(low, [(first, last) for first, last in pairs])


def _read_consumer(queue: Queue, key: bytes, value: bytes) -> None:
    _, _, _, origin, number = rows_.CONSUMER_KEY.unpack(key)
    session, window, flags, priority, next_id, timeout_ms, order = rows_.CONSUMER_VALUE.unpack_from(value)
    consumer = Consumer(
        (origin, number),
        (origin, session),
        window,
        attached=bool(flags & 1),
        no_ack=bool(flags & 2),
        exclusive=bool(flags & 4),
        priority=priority,
        timeout_ms=timeout_ms,
        number=order,
        next_id=next_id,
    )
    at = rows_.CONSUMER_VALUE.size
    if flags & rows_.HAS_AHEAD:
        consumer.read_ahead, consumer.purged, consumer.request_id = rows_.AHEAD.unpack_from(value, at)
        at += rows_.AHEAD.size
    consumer.given.extend((first_id, ts) for first_id, ts in rows_.GIVEN.iter_unpack(value[at:]))
    queue.consumers.by_key[consumer.key] = consumer
    if consumer.request_id:
        queue.consumers.pending_gets[consumer.key] = consumer
    queue.consumers.attached_count += consumer.attached
    if timeout_ms:
        queue.is_timed = queue.has_timeouts = True

"""The state of the queue machine as rows for the store. This module also finds out which rows have changed.

Keys, all big-endian:

    0                                        version of the layout
    X uid                                    an expired queue
    Q uid 0                                  queue: version, numbers, config, lanes, consumers in line
    Q uid 1 priority u8 chunk u64            ready runs at positions chunk * 256 ...
    Q uid 2 priority u8 chunk u64            returned runs, newest first
    Q uid 3 origin u16 consumer u64          a consumer
    Q uid 4 origin u16 consumer u64 chunk    what it holds: delivery ids chunk * 1024 ...
    Q uid 5 due u64 index u64 offset first   a delayed run
    Q uid 6 number u64                       dead letters that wait to be forwarded
    Q uid 7 chunk u64                        deduplication ids at positions chunk * 256 ...
    Q uid 8 source u64                       which dead letters of another queue came here
    Q uid 9                                  its consumers are paused: since when, and by whom
    Q uid 10 priority u8 number u64          a block of ready runs
    Q uid 11 0 number u64                    a block of delayed runs
    Q uid 12 0 number u64                    how many runs of that block are taken; no row: none
    Q uid 13 0 number u64                    a block of dead letters, by the number of its first message

Version 14 has the sections 10 to 13 in place of 1, 5 and 6. A queue changes over at its first checkpoint in that
version. Replicas may cut their runs into different blocks. In the older form, the same state gives the same rows,
however it came about, so `state_bytes` uses that form.

If a long queue changes at both ends, only its header and the chunks at the ends are written again. Counters, `live`,
timers and sessions are not saved: `restore` reads the rows, and works them out.
"""

import struct
from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from itertools import islice

from cluster.replication.state_machine import Row
from node.broker.queues.state import packed
from node.broker.queues.state.consumer import Consumer, ConsumerKey, Held
from node.broker.queues.state.consumer_set import Pause
from node.broker.queues.state.dead_letter_outbox import DeadLetter
from node.broker.queues.state.dead_letter_sources import DeadLetterSource
from node.broker.queues.state.lane import Lane, SavedLane
from node.broker.queues.state.queue import DelayedKey, Queue
from node.broker.queues.state.refcounts import EntryRefCounts
from node.broker.queues.state.runs import COUNT, LOG_INDEX, TRAITS, Run

ROW_VERSION = 2
CHUNK_SHIFT = 8
"""A chunk has 2 ** CHUNK_SHIFT runs (10 KiB). Chunks are small, because each checkpoint of a busy queue writes some."""

VERSION_KEY = b"0"  # it comes before all other keys
HEADER, READY, RETURNED, CONSUMER, HELD, DELAYED, LETTER, DEDUP, SOURCE, PAUSE = range(10)
READY_BLOCK, DELAYED_BLOCK, DELAYED_TAKEN, LETTER_BLOCK = range(10, 14)
EXPIRED_KEY = struct.Struct(">cQ")
QUEUE_KEY = struct.Struct(">cQB")
LANE_KEY = struct.Struct(">cQBBQ")  # also the key of a block
NUMBER_KEY = struct.Struct(">cQBQ")  # key of a letter, a chunk of deduplication ids, or a source
CONSUMER_KEY = struct.Struct(">cQBHQ")
HELD_KEY = struct.Struct(">cQBHQQ")
DELAYED_KEY = struct.Struct(">cQBQQII")
HEADER_VALUE = struct.Struct(">BQQQHQIBI")
"""Version, number of consumers ever attached, next letter, last use, origin and id of the active consumer, bytes of the
config, number of lanes, number of priorities in `service`."""
LANE_HEAD = struct.Struct(">BQ")  # priority, head position
LINE = struct.Struct(">iI")  # priority, consumers
LINE_KEY = struct.Struct(">HQ")
CONSUMER_VALUE = struct.Struct(">QQBiQQQ")  # session, window, flags, priority, next id, timeout, number
AHEAD = struct.Struct(">QQQ")  # ahead, purged, ticket
HAS_AHEAD = 8
"""The flag of a consumer whose row has `AHEAD`: one of its three values is not 0."""
GIVEN = struct.Struct(">QQ")
RUN = struct.Struct(">QIIIHHBQI")
"""Log index, command offset, first record, count, returns, failures, then the traits."""
TAKEN = struct.Struct(">I")
HELD_VALUE = struct.Struct(">QQIIIHHBQI")
LETTER_VALUE = struct.Struct(">BQQIIIHHBQI")
SINCE = struct.Struct(">Q")  # before the name of the user who has paused the queue
TARGET = struct.Struct(">Q")  # behind a letter that somebody sends to a queue
RANGE = struct.Struct(">QQ")
ONLINE = struct.Struct(">QQQ")
"""Revision, first and last unreviewed entry. The consumers in `reserve` follow. The row of a queue has this part only
if its arguments were changed while it ran, or if it has consumers in `reserve`."""

Rows = dict[bytes, bytes | None]


class DirtyQueues:
    """Knows which queues have changed since the last checkpoint. Each queue knows what has changed in it."""

    def __init__(self, *, is_started: bool = False) -> None:
        self._is_started = is_started  # the store has the row of the version
        self._touched: dict[int, None] = {}
        self._expired: dict[int, None] = {}
        self._gone: dict[bytes, None] = {}

    def touch(self, uid: int) -> None:
        """Note a change in a queue."""
        self._touched[uid] = None

    def expire(self, uid: int) -> None:
        """Note that a queue has expired, or that an expired queue was forgotten."""
        self._expired[uid] = None

    def drop(self, queue: Queue) -> None:
        """Note that a queue is gone, with all its rows."""
        self._gone.update(dict.fromkeys(_saved_keys(queue)))
        self._touched.pop(queue.uid, None)

    def changed_rows(
        self, queues: Mapping[int, Queue], expired: Mapping[int, None], *, in_blocks: bool
    ) -> list[Row]:
        """Return the rows that differ from the store. The caller must write them.

        Args:
            in_blocks: every member of the group can read blocks.
        """
        # If a uid was dropped and created again, its new rows replace the deletions: each key is there once.
        rows: Rows = dict.fromkeys(self._gone)
        if not self._is_started:
            rows[VERSION_KEY] = bytes((ROW_VERSION,))
        for uid in self._expired:
            rows[EXPIRED_KEY.pack(b"X", uid)] = b"" if uid in expired else None
        for uid in self._touched:
            queue = queues[uid]
            if in_blocks and not queue.is_in_blocks:
                rows.update(dict.fromkeys(_saved_run_keys(queue)))
                queue.is_in_blocks = True
            _queue_changes(queue, rows)
        self._reset()
        return list(rows.items())

    def all_rows(
        self, queues: Mapping[int, Queue], expired: Mapping[int, None], *, in_blocks: bool
    ) -> list[tuple[bytes, bytes]]:
        """Return all rows in the order of their keys. The caller must replace the rows in the store by them."""
        for queue in queues.values():
            queue.is_in_blocks = in_blocks
            queue.saved_blocks = _pack(queue) if in_blocks else {}
            mark_saved(queue)
        rows = _all_rows(queues, expired, in_blocks=in_blocks)
        self._reset()
        return rows

    def _reset(self) -> None:
        self._is_started = True
        self._touched, self._expired, self._gone = {}, {}, {}


def state_bytes(queues: Mapping[int, Queue], expired: Mapping[int, None]) -> bytes:
    """Return all rows as one string of bytes. Each key and each value has its length before it."""
    parts: list[bytes] = []
    for row in _all_rows(queues, expired, in_blocks=False):
        for part in row:
            parts.append(len(part).to_bytes(4, "big"))
            parts.append(part)
    return b"".join(parts)


def live_counts(queues: Iterable[Queue]) -> EntryRefCounts:
    """Count the messages of queues: log index -> number of live messages."""
    live = EntryRefCounts()
    for queue in queues:
        live.add([(run[LOG_INDEX], run[COUNT]) for run in queue.loose_runs()])
        for block in queue.blocks():
            live.add(packed.references(block))
    return live


# --- all rows ----------------------------------------------------------------------------------------


def _all_rows(
    queues: Mapping[int, Queue], expired: Mapping[int, None], *, in_blocks: bool
) -> list[tuple[bytes, bytes]]:
    rows = [(VERSION_KEY, bytes((ROW_VERSION,)))]
    rows += [(EXPIRED_KEY.pack(b"X", uid), b"") for uid in expired]
    for queue in queues.values():
        rows += _rows_of(queue)
        rows += _saved_block_rows(queue) if in_blocks else _run_rows(queue)
    rows.sort()
    return rows


def _rows_of(queue: Queue) -> Iterator[tuple[bytes, bytes]]:
    uid = queue.uid
    yield QUEUE_KEY.pack(b"Q", uid, HEADER), _header_value(queue)
    for lane in queue.lanes.values():
        yield from _returned_rows(uid, lane, 0)
    for key, consumer in queue.consumers.by_key.items():
        yield CONSUMER_KEY.pack(b"Q", uid, CONSUMER, *key), _consumer_value(consumer)
        for number, chunk in consumer.chunks.items():
            yield HELD_KEY.pack(b"Q", uid, HELD, *key, number), _held_value(chunk)
    for number in range(*queue.dedup_window.chunk_range()):
        yield NUMBER_KEY.pack(b"Q", uid, DEDUP, number), queue.dedup_window.chunk(number)
    for source_uid, source in queue.sources.items():
        yield NUMBER_KEY.pack(b"Q", uid, SOURCE, source_uid), _source_value(source)
    if queue.consumers.pause is not None:
        yield QUEUE_KEY.pack(b"Q", uid, PAUSE), _pause_value(queue.consumers.pause)


def _run_rows(queue: Queue) -> Iterator[tuple[bytes, bytes]]:
    """Yield the ready runs, delayed runs and letters in the form before version 14."""
    uid = queue.uid
    for lane in queue.lanes.values():
        yield from _ready_rows(uid, lane.priority, list(lane.runs()), lane.head)
    for due, run in queue.delayed:
        yield DELAYED_KEY.pack(b"Q", uid, DELAYED, due, *run[:3]), _runs_value((run,))
    for first, letter in queue.outbox:
        yield NUMBER_KEY.pack(b"Q", uid, LETTER, first), _letter_value(letter)


def _saved_block_rows(queue: Queue) -> Iterator[tuple[bytes, bytes]]:
    for place, values in queue.saved_blocks.items():
        for number, value in values.items():
            yield LANE_KEY.pack(b"Q", queue.uid, *place, number), value


# --- changed rows ------------------------------------------------------------------------------------


def _queue_changes(queue: Queue, rows: Rows) -> None:
    uid = queue.uid
    rows[QUEUE_KEY.pack(b"Q", uid, HEADER)] = _header_value(queue)
    for lane in queue.lanes.values():
        _returned_changes(uid, lane, rows)
    if queue.is_in_blocks:
        _block_changes(queue, rows)
    else:
        _run_changes(queue, rows)
    for key in queue.consumers.dirty:
        _consumer_changes(queue, key, rows)
    for source_uid in queue.dirty_sources:
        source = queue.sources.get(source_uid)
        rows[NUMBER_KEY.pack(b"Q", uid, SOURCE, source_uid)] = _source_value(source) if source else None
    if queue.consumers.pause != queue.saved_pause:
        rows[QUEUE_KEY.pack(b"Q", uid, PAUSE)] = (
            _pause_value(queue.consumers.pause) if queue.consumers.pause else None
        )
    _dedup_changes(queue, rows)
    _mark_saved_parts(queue)


def _block_changes(queue: Queue, rows: Rows) -> None:
    """Compare all blocks with those in the store. That is quick: a block that has not changed is the same object."""
    saved, present = queue.saved_blocks, _pack(queue)
    for place in {**saved, **present}:
        before, now = saved.get(place, {}), present.get(place, {})
        changed = [number for number in before if number not in now]
        changed += [number for number, value in now.items() if before.get(number) != value]
        for number in changed:
            rows[LANE_KEY.pack(b"Q", queue.uid, *place, number)] = now.get(number)
    queue.saved_blocks = present


def _pack(queue: Queue) -> dict[tuple[int, int], dict[int, bytes]]:
    """Pack the runs of a queue. Returns the values of the rows with blocks, in the form of `Queue.saved_blocks`."""
    values = {}
    for lane in queue.lanes.values():
        lane.pack()
        values[READY_BLOCK, lane.priority] = dict(lane.packed)
    if queue.delayed.count:
        queue.delayed.pack()
        delayed = queue.delayed.blocks.items()
        values[DELAYED_BLOCK, 0] = {number: block for number, (block, _) in delayed}
        values[DELAYED_TAKEN, 0] = {number: TAKEN.pack(taken) for number, (_, taken) in delayed if taken}
    if queue.outbox.run_count:
        queue.outbox.pack()
        values[LETTER_BLOCK, 0] = dict(queue.outbox.blocks)
    return {place: found for place, found in values.items() if found}


def _run_changes(queue: Queue, rows: Rows) -> None:
    """Find the changes of ready runs, delayed runs and letters in the form before version 14."""
    uid = queue.uid
    for lane in queue.lanes.values():
        _ready_changes(uid, lane, rows)
    for delayed_key, run in queue.dirty_delayed.items():
        rows[DELAYED_KEY.pack(b"Q", uid, DELAYED, *delayed_key)] = _runs_value((run,)) if run else None
    for first, letter in queue.dirty_dead_letters.items():
        rows[NUMBER_KEY.pack(b"Q", uid, LETTER, first)] = _letter_value(letter) if letter else None


def _returned_changes(uid: int, lane: Lane, rows: Rows) -> None:
    saved_rows = _chunks(lane.saved.returned)
    for number in range(_chunks(len(lane.returned)), saved_rows):
        rows[LANE_KEY.pack(b"Q", uid, RETURNED, lane.priority, number)] = None
    if lane.returned_kept < max(lane.saved.returned, len(lane.returned)):
        rows.update(_returned_rows(uid, lane, lane.returned_kept >> CHUNK_SHIFT))


def _ready_changes(uid: int, lane: Lane, rows: Rows) -> None:
    saved, head, priority = lane.saved, lane.head, lane.priority
    low, high = _ready_chunks(lane)
    for number in range(saved.ready_low, saved.ready_high):
        if not low <= number < high:
            rows[LANE_KEY.pack(b"Q", uid, READY, priority, number)] = None
    if low == high:
        return
    tail = lane.end
    first_new = max(low, saved.tail >> CHUNK_SHIFT) if tail > saved.tail else high
    if first_new < high:
        start = max(head, first_new << CHUNK_SHIFT)
        rows.update(_ready_rows(uid, priority, lane.last_runs(tail - start), start))
    if lane.is_head_taken and low < first_new:
        changed = min(max(low + 1, _chunks(lane.changed_end)), first_new)
        size = (changed << CHUNK_SHIFT) - head
        rows.update(_ready_rows(uid, priority, list(islice(lane.runs(), size)), head))


def _consumer_changes(queue: Queue, key: ConsumerKey, rows: Rows) -> None:
    consumer = queue.consumers.by_key.get(key)
    chunks = consumer.chunks if consumer is not None else {}
    saved = queue.saved_consumers.get(key)
    for number in saved or ():
        if number not in chunks:
            rows[HELD_KEY.pack(b"Q", queue.uid, HELD, *key, number)] = None
    if consumer is not None:
        rows[CONSUMER_KEY.pack(b"Q", queue.uid, CONSUMER, *key)] = _consumer_value(consumer)
        for number in consumer.dirty_chunks:
            if number in chunks:
                rows[HELD_KEY.pack(b"Q", queue.uid, HELD, *key, number)] = _held_value(chunks[number])
        consumer.dirty_chunks = {}
        queue.saved_consumers[key] = dict.fromkeys(chunks)
    elif saved is not None:
        rows[CONSUMER_KEY.pack(b"Q", queue.uid, CONSUMER, *key)] = None
        del queue.saved_consumers[key]


def _dedup_changes(queue: Queue, rows: Rows) -> None:
    window = queue.dedup_window
    if window.tail == window.saved_tail:
        return
    low, high = window.chunk_range()
    for number in range(window.saved_low, min(window.saved_high, low)):
        rows[NUMBER_KEY.pack(b"Q", queue.uid, DEDUP, number)] = None
    for number in range(max(low, window.saved_high - 1), high):
        rows[NUMBER_KEY.pack(b"Q", queue.uid, DEDUP, number)] = window.chunk(number)


# --- values ------------------------------------------------------------------------------------------


def _header_value(queue: Queue) -> bytes:
    config = queue.config.encode()
    active = queue.consumers.active.key if queue.consumers.active is not None else (0, 0)
    parts = [
        HEADER_VALUE.pack(
            ROW_VERSION,
            queue.consumers.attached_ever,
            queue.outbox.next_number,
            queue.used_ts,
            *active,
            len(config),
            len(queue.lanes) - 1,
            len(queue.consumers.with_credit),
        ),
        config,
    ]
    parts += [LANE_HEAD.pack(lane.priority, lane.head) for lane in queue.in_order]
    parts += _lines(queue.consumers.with_credit)
    if queue.revision or queue.consumers.with_read_ahead_credit:
        parts.append(ONLINE.pack(queue.revision, *queue.backfill_pending))
        parts += _lines(queue.consumers.with_read_ahead_credit)
    return b"".join(parts)


def _lines(lines: dict[int, deque[Consumer]]) -> Iterator[bytes]:
    for priority in sorted(lines, reverse=True):
        line = lines[priority]
        yield LINE.pack(priority, len(line))
        yield from [LINE_KEY.pack(*consumer.key) for consumer in line]


def _ready_rows(uid: int, priority: int, runs: list[Run], position: int) -> list[tuple[bytes, bytes]]:
    """Rows for runs, the first one at `position`. The list must begin and end where a chunk or the lane does."""
    rows = []
    start = 0
    while start < len(runs):
        number = (position + start) >> CHUNK_SHIFT
        stop = ((number + 1) << CHUNK_SHIFT) - position
        rows.append((LANE_KEY.pack(b"Q", uid, READY, priority, number), _runs_value(runs[start:stop])))
        start = stop
    return rows


def _returned_rows(uid: int, lane: Lane, first: int) -> list[tuple[bytes, bytes]]:
    returned, size = lane.returned, 1 << CHUNK_SHIFT
    return [
        (
            LANE_KEY.pack(b"Q", uid, RETURNED, lane.priority, number),
            _runs_value(returned[number * size : number * size + size]),
        )
        for number in range(first, _chunks(len(returned)))
    ]


def _runs_value(runs: Iterable[Run]) -> bytes:
    pack_one = RUN.pack
    return b"".join([pack_one(*run[:6], *run[TRAITS]) for run in runs])


def _consumer_value(consumer: Consumer) -> bytes:
    flags = consumer.attached | consumer.no_ack << 1 | consumer.exclusive << 2
    ahead = b""
    if consumer.read_ahead or consumer.purged or consumer.request_id:
        flags |= HAS_AHEAD
        ahead = AHEAD.pack(consumer.read_ahead, consumer.purged, consumer.request_id)
    head = CONSUMER_VALUE.pack(
        consumer.session[1],
        consumer.window,
        flags,
        consumer.priority,
        consumer.next_id,
        consumer.timeout_ms,
        consumer.number,
    )
    consumer.deadline()  # this also removes old times from `given`, so that equal states give equal rows
    return head + ahead + b"".join([GIVEN.pack(*mark) for mark in consumer.given])


def _held_value(chunk: list[Held]) -> bytes:
    pack_one = HELD_VALUE.pack
    return b"".join([pack_one(first_id, *run[:6], *run[TRAITS]) for first_id, run in chunk])


def _letter_value(letter: DeadLetter) -> bytes:
    value = LETTER_VALUE.pack(letter.reason, letter.ts, *letter.run[:6], *letter.run[TRAITS])
    return value + TARGET.pack(letter.target) if letter.target else value


def _source_value(source: DeadLetterSource) -> bytes:
    return b"".join(
        [RANGE.pack(source.low, len(source.taken)), *[RANGE.pack(*pair) for pair in source.taken]]
    )


def _pause_value(pause: Pause) -> bytes:
    return SINCE.pack(pause.ts) + pause.by


# --- what the store has ------------------------------------------------------------------------------


def _chunks(runs: int) -> int:
    return (runs + (1 << CHUNK_SHIFT) - 1) >> CHUNK_SHIFT


def _ready_chunks(lane: Lane) -> tuple[int, int]:
    end = lane.end
    return (lane.head >> CHUNK_SHIFT, _chunks(end)) if end > lane.head else (0, 0)


def _mark_saved_parts(queue: Queue) -> None:
    for lane in queue.lanes.values():
        saved = lane.saved
        saved.ready_low, saved.ready_high = _ready_chunks(lane)
        saved.tail = lane.end
        saved.returned = lane.returned_kept = len(lane.returned)
        lane.is_head_taken = False
        lane.changed_end = 0
    queue.dedup_window.mark_saved()
    queue.saved_pause = queue.consumers.pause
    queue.consumers.dirty, queue.dirty_dead_letters, queue.dirty_delayed, queue.dirty_sources = {}, {}, {}, {}


def mark_saved(queue: Queue) -> None:
    """Note that the store has exactly the present state of this queue."""
    queue.saved_consumers = {}
    for key, consumer in queue.consumers.by_key.items():
        consumer.dirty_chunks = {}
        queue.saved_consumers[key] = dict.fromkeys(consumer.chunks)
    for lane in queue.lanes.values():
        lane.saved = SavedLane()
    _mark_saved_parts(queue)


def _saved_keys(queue: Queue) -> Iterator[bytes]:
    """Yield the keys of all rows that the store may have of a queue."""
    uid = queue.uid
    yield QUEUE_KEY.pack(b"Q", uid, HEADER)
    for lane in queue.lanes.values():
        for number in range(_chunks(lane.saved.returned)):
            yield LANE_KEY.pack(b"Q", uid, RETURNED, lane.priority, number)
    for key, chunks in queue.saved_consumers.items():
        yield CONSUMER_KEY.pack(b"Q", uid, CONSUMER, *key)
        for number in chunks:
            yield HELD_KEY.pack(b"Q", uid, HELD, *key, number)
    if queue.is_in_blocks:
        yield from [key for key, _ in _saved_block_rows(queue)]
    else:
        yield from _saved_run_keys(queue)
    for source_uid in {**queue.sources, **queue.dirty_sources}:
        yield NUMBER_KEY.pack(b"Q", uid, SOURCE, source_uid)
    for number in range(queue.dedup_window.saved_low, queue.dedup_window.saved_high):
        yield NUMBER_KEY.pack(b"Q", uid, DEDUP, number)
    if queue.saved_pause is not None:
        yield QUEUE_KEY.pack(b"Q", uid, PAUSE)


def _saved_run_keys(queue: Queue) -> Iterator[bytes]:
    """Yield the keys that the store may have of ready runs, delayed runs and letters, in the form before version 14."""
    uid = queue.uid
    for lane in queue.lanes.values():
        for number in range(lane.saved.ready_low, lane.saved.ready_high):
            yield LANE_KEY.pack(b"Q", uid, READY, lane.priority, number)
    delayed: dict[DelayedKey, None] = {(due, *run[:3]): None for due, run in queue.delayed}
    for delayed_key in {**delayed, **queue.dirty_delayed}:
        yield DELAYED_KEY.pack(b"Q", uid, DELAYED, *delayed_key)
    for first in {**dict(queue.outbox), **queue.dirty_dead_letters}:
        yield NUMBER_KEY.pack(b"Q", uid, LETTER, first)

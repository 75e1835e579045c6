"""The rows of ready runs, delayed runs and dead letters as fixed-size records. The last release with them is 0.3.0.

Later releases write them only while a group is at an older behaviour than `Behaviour.RELEASE_0_4`. With this module go
`Queue.uses_blocks`, `Queue.dirty_delayed`, `Queue.dirty_dead_letters`, and what a `Lane` notes of its ready runs.

In this form equal states give equal rows, however they came about. So `state_bytes` uses it in every version.
"""

import struct
from collections.abc import Iterator
from itertools import islice

from cluster.replication.version import FIRST
from node.broker.queues.checkpoint import layout
from node.broker.queues.checkpoint.blocks import put_ready
from node.broker.queues.checkpoint.layout import (
    DEAD_LETTER,
    DELAYED,
    LANE_KEY,
    NUMBERED_ROW_KEY,
    READY,
    RUN,
    Rows,
    RunDecoder,
    chunk_count,
    encode_runs,
)
from node.broker.queues.state import columns
from node.broker.queues.state.dead_letter_outbox import DeadLetter, DeathReason
from node.broker.queues.state.lane import Lane, SavedLane
from node.broker.queues.state.queue import DelayedKey, Queue
from node.broker.queues.state.runs import Run, size_of

DELAYED_KEY = struct.Struct(">cQBQQII")
DEATH_STRUCT = struct.Struct(">BQ")  # reason, time
DEAD_LETTER_VALUE = struct.Struct(">BQQIIIHHBQI")
TARGET_UID_STRUCT = struct.Struct(">Q")  # follows if an operator moves the messages to a queue


def all_rows(queue: Queue) -> Iterator[tuple[bytes, bytes]]:
    uid = queue.uid
    for lane in queue.in_order:
        yield from _ready_rows(uid, lane.priority, list(lane.runs()), lane.head)
    for due, run in queue.delayed:
        yield DELAYED_KEY.pack(b"Q", uid, DELAYED, due, *run[:3]), encode_runs((run,))
    for first, dead_letter in queue.outbox:
        yield NUMBERED_ROW_KEY.pack(b"Q", uid, DEAD_LETTER, first), _dead_letter_value(dead_letter)
    # A kind with blocks is never stored in these rows, but `state_bytes` needs them.
    for section, values in queue.kind.blocks(FIRST).items():
        yield from [(LANE_KEY.pack(b"Q", uid, *section, number), value) for number, value in values.items()]


def add_changes(queue: Queue, rows: Rows) -> None:
    uid = queue.uid
    for lane in queue.in_order:
        _ready_changes(uid, lane, rows)
    for delayed_key, run in queue.dirty_delayed.items():
        rows[DELAYED_KEY.pack(b"Q", uid, DELAYED, *delayed_key)] = encode_runs((run,)) if run else None
    for first, dead_letter in queue.dirty_dead_letters.items():
        rows[NUMBERED_ROW_KEY.pack(b"Q", uid, DEAD_LETTER, first)] = (
            _dead_letter_value(dead_letter) if dead_letter else None
        )


def _ready_changes(uid: int, lane: Lane, rows: Rows) -> None:
    saved, head, priority = lane.saved, lane.head, lane.priority
    low, high = _ready_chunk_range(lane)
    for number in range(saved.ready_chunk_start, saved.ready_chunk_stop):
        if not low <= number < high:
            rows[LANE_KEY.pack(b"Q", uid, READY, priority, number)] = None
    if low == high:
        return
    tail = lane.end
    first_new = max(low, saved.tail >> layout.CHUNK_SHIFT) if tail > saved.tail else high
    if first_new < high:
        start = max(head, first_new << layout.CHUNK_SHIFT)
        rows.update(_ready_rows(uid, priority, lane.last_runs(tail - start), start))
    if lane.is_head_taken and low < first_new:
        changed = min(max(low + 1, chunk_count(lane.dirty_end_position)), first_new)
        size = (changed << layout.CHUNK_SHIFT) - head
        rows.update(_ready_rows(uid, priority, list(islice(lane.runs(), size)), head))


def saved_keys(queue: Queue) -> Iterator[bytes]:
    uid = queue.uid
    for lane in queue.in_order:
        for number in range(lane.saved.ready_chunk_start, lane.saved.ready_chunk_stop):
            yield LANE_KEY.pack(b"Q", uid, READY, lane.priority, number)
    delayed: dict[DelayedKey, None] = {(due, *run[:3]): None for due, run in queue.delayed}
    for delayed_key in {**delayed, **queue.dirty_delayed}:
        yield DELAYED_KEY.pack(b"Q", uid, DELAYED, *delayed_key)
    for first in {**dict(queue.outbox), **queue.dirty_dead_letters}:
        yield NUMBERED_ROW_KEY.pack(b"Q", uid, DEAD_LETTER, first)


def mark_saved(lane: Lane) -> None:
    lane.saved = SavedLane(*_ready_chunk_range(lane), lane.end)
    lane.is_head_taken, lane.dirty_end_position = False, 0


def _ready_chunk_range(lane: Lane) -> tuple[int, int]:
    end = lane.end
    return (lane.head >> layout.CHUNK_SHIFT, chunk_count(end)) if end > lane.head else (0, 0)


def _ready_rows(uid: int, priority: int, runs: list[Run], position: int) -> list[tuple[bytes, bytes]]:
    """Rows for runs, the first one at `position`. The list must begin and end where a chunk or the lane does."""
    rows = []
    start = 0
    while start < len(runs):
        number = (position + start) >> layout.CHUNK_SHIFT
        stop = ((number + 1) << layout.CHUNK_SHIFT) - position
        rows.append((LANE_KEY.pack(b"Q", uid, READY, priority, number), encode_runs(runs[start:stop])))
        start = stop
    return rows


def read(queue: Queue, section: int, key: bytes, value: bytes, decoder: RunDecoder) -> None:
    queue.uses_blocks = False
    if section == READY:
        _, _, _, priority, number = LANE_KEY.unpack(key)
        put_ready(queue, priority, number, columns.encode(list(zip(*RUN.iter_unpack(value), strict=True))))
    elif section == DELAYED:
        _read_delayed(queue, key, value, decoder)
    else:
        _read_dead_letter(queue, key, value, decoder)


def _read_delayed(queue: Queue, key: bytes, value: bytes, decoder: RunDecoder) -> None:
    run = decoder.decode(RUN.unpack(value))
    queue.ensure_delayed().add(DELAYED_KEY.unpack(key)[3], run)
    queue.stored_bytes += size_of([run])
    queue.is_timed = True


def _dead_letter_value(dead_letter: DeadLetter) -> bytes:
    value = DEATH_STRUCT.pack(dead_letter.reason, dead_letter.ts) + encode_runs([dead_letter.run])
    return value + TARGET_UID_STRUCT.pack(dead_letter.target) if dead_letter.target else value


def _read_dead_letter(queue: Queue, key: bytes, value: bytes, decoder: RunDecoder) -> None:
    reason, ts, *fields = DEAD_LETTER_VALUE.unpack_from(value)
    rest = value[DEAD_LETTER_VALUE.size :]
    run, target = decoder.decode(tuple(fields)), TARGET_UID_STRUCT.unpack(rest)[0] if rest else 0
    queue.ensure_outbox().add(
        NUMBERED_ROW_KEY.unpack(key)[3], DeadLetter(DeathReason(reason), ts, run, target)
    )
    queue.stored_bytes += size_of([run])

"""The rows of a queue's history, and those of a stream."""

import struct
from collections.abc import Iterator
from dataclasses import astuple

from node.broker.queues.checkpoint.blocks import checked
from node.broker.queues.checkpoint.layout import (
    HISTORY,
    HISTORY_BLOCK,
    NUMBER_KEY,
    QUEUE_KEY,
    STORED_OFFSET,
    Rows,
)
from node.broker.queues.state import packed
from node.broker.queues.state.history import FIELDS, History
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.replay import Replay
from node.broker.queues.state.stream import StoredOffset

END = struct.Struct(">Q")
MERGING = struct.Struct(">Qq?")  # follows in a stream: `merged_end`, `unweighed`, `is_merge_due`
REPLAY = struct.Struct(">6Q")  # follows in a queue that had a `Replay`, and then its user
OFFSET_VALUE = struct.Struct(">QQ")


def all_rows(queue: Queue) -> Iterator[tuple[bytes, bytes]]:
    if queue.history is None:
        return
    yield QUEUE_KEY.pack(b"Q", queue.uid, HISTORY), _head(queue, queue.history)
    for start, block in queue.history.pack().items():
        yield _block_key(queue, start), block
    for name, stored in queue.stream.offsets.items() if queue.stream is not None else ():
        yield _offset_key(queue, name), OFFSET_VALUE.pack(*stored)


def add_changes(queue: Queue, rows: Rows) -> None:
    history, stream = queue.history, queue.stream
    if history is None:
        return
    rows[QUEUE_KEY.pack(b"Q", queue.uid, HISTORY)] = _head(queue, history)
    saved, present = history.saved, history.pack()
    rows.update({_block_key(queue, start): None for start in saved if start not in present})
    rows.update(
        {_block_key(queue, start): block for start, block in present.items() if saved.get(start) != block}
    )
    history.saved = present
    if stream is not None:
        for name in stream.dirty_offsets:
            stored = stream.offsets.get(name)
            rows[_offset_key(queue, name)] = OFFSET_VALUE.pack(*stored) if stored is not None else None
        stream.dirty_offsets = {}


def saved_keys(queue: Queue) -> Iterator[bytes]:
    if queue.history is not None:
        yield QUEUE_KEY.pack(b"Q", queue.uid, HISTORY)
        yield from [_block_key(queue, start) for start in queue.history.saved]
    if queue.stream is not None:
        yield from [_offset_key(queue, name) for name in (*queue.stream.offsets, *queue.stream.dirty_offsets)]


def mark_saved(queue: Queue) -> None:
    if queue.history is not None:
        queue.history.saved = queue.history.pack()
    if queue.stream is not None:
        queue.stream.dirty_offsets = {}


def read(queue: Queue, section: int, key: bytes, value: bytes) -> None:
    history, stream = queue.history or History(), queue.stream
    queue.history = history
    if section == HISTORY:
        (history.end,) = END.unpack_from(value)
        if stream is not None:
            stream.merged_end, stream.unweighed, stream.is_merge_due = MERGING.unpack_from(value, END.size)
        else:
            queue.is_timed = True  # without x-retain-acked too: its timer drops what is left
            _read_replay(queue, value[END.size :])
    elif section == HISTORY_BLOCK:
        history.restore(NUMBER_KEY.unpack(key)[3], checked(value, FIELDS))
        queue.stored_bytes += packed.size_of(value)
    elif stream is not None:
        stream.offsets[key[QUEUE_KEY.size :]] = StoredOffset(*OFFSET_VALUE.unpack(value))
    else:
        raise ValueError(f"queue {queue.uid} has a stored offset, and is no stream")


def _read_replay(queue: Queue, value: bytes) -> None:
    if value:
        fields = (*REPLAY.unpack_from(value), value[REPLAY.size :])
        replay = queue.last_replay = Replay(*fields)
        queue.replay = replay if replay.is_running else None


def _head(queue: Queue, history: History) -> bytes:
    if (replay := queue.last_replay) is not None:
        return END.pack(history.end) + REPLAY.pack(*astuple(replay)[:-1]) + replay.by
    stream = queue.stream
    merging = MERGING.pack(stream.merged_end, stream.unweighed, stream.is_merge_due) if stream else b""
    return END.pack(history.end) + merging


def _block_key(queue: Queue, start: int) -> bytes:
    return NUMBER_KEY.pack(b"Q", queue.uid, HISTORY_BLOCK, start)


def _offset_key(queue: Queue, name: bytes) -> bytes:
    return QUEUE_KEY.pack(b"Q", queue.uid, STORED_OFFSET) + name

"""The rows of a queue's history, and those of a stream."""

import struct
from collections.abc import Iterator

from cluster.replication import incarnations
from node.broker.queues.checkpoint.blocks import checked
from node.broker.queues.checkpoint.layout import (
    HISTORY,
    HISTORY_BLOCK,
    NUMBER_KEY,
    QUEUE_KEY,
    STORED_OFFSET,
    Rows,
)
from node.broker.queues.replay.replay import Replay
from node.broker.queues.state import packed
from node.broker.queues.state.history import HEAD_BYTES, History, has_heads
from node.broker.queues.state.queue import Queue
from node.broker.queues.streams.stream import StoredOffset

END = struct.Struct(">Q")
IS_EXTENDED = 1 << 63
"""In `END`: the fields of `Behaviour.RELEASE_1_0` come next. They are left out while all are 0."""
EXTENSION = struct.Struct(">QQ")  # `kept_ms` and `is_ranked`; in a stream: `overtaken_end`, `overtaken_ts`
MERGING = struct.Struct(">Qq?")  # follows in a stream: `merged_end`, `unweighed`, `is_merge_due`
"""The stream's incarnations follow it."""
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
        _read_head(queue, history, value)
    elif section == HISTORY_BLOCK:
        history.restore(NUMBER_KEY.unpack(key)[3], value if has_heads(value) else checked(value, HEAD_BYTES))
        queue.stored_bytes += packed.size_of(value)
    elif stream is not None:
        stream.offsets[key[QUEUE_KEY.size :]] = StoredOffset(*OFFSET_VALUE.unpack(value))
    else:
        raise ValueError(f"queue {queue.uid} has a stored offset, and is no stream")


def _read_head(queue: Queue, history: History, value: bytes) -> None:
    is_extended, history.end = divmod(END.unpack_from(value)[0], IS_EXTENDED)
    extension = EXTENSION.unpack_from(value, END.size) if is_extended else (0, 0)
    rest = value[END.size + is_extended * EXTENSION.size :]
    if (stream := queue.stream) is not None:
        stream.merged_end, stream.unweighed, stream.is_merge_due = MERGING.unpack_from(rest)
        stream.restore_incarnations(incarnations.unpack(rest[MERGING.size :]))
        stream.overtaken_end, stream.overtaken_ts = extension
        queue.is_timed = queue.is_timed or stream.overtaken_ts > 0
        return
    queue.is_timed = True  # without x-retain-acked too: its timer drops what is left
    history.kept_ms, is_ranked = extension
    if rest:
        fields = (*REPLAY.unpack_from(rest), rest[REPLAY.size :], bool(is_ranked))
        replay = queue.last_replay = Replay(*fields)
        queue.replay = replay if replay.is_running else None


def _head(queue: Queue, history: History) -> bytes:
    extension, rest = (history.kept_ms, 0), b""
    if (stream := queue.stream) is not None:
        extension = (stream.overtaken_end, stream.overtaken_ts)
        rest = MERGING.pack(stream.merged_end, stream.unweighed, stream.is_merge_due)
        rest += incarnations.pack(stream.incarnations)
    elif (replay := queue.last_replay) is not None:
        extension = (history.kept_ms, replay.is_ranked)
        numbers = (replay.token, replay.start, replay.stop, replay.total, replay.remaining, replay.started_ts)
        rest = REPLAY.pack(*numbers) + replay.by
    if any(extension):
        return END.pack(history.end + IS_EXTENDED) + EXTENSION.pack(*extension) + rest
    return END.pack(history.end) + rest


def _block_key(queue: Queue, start: int) -> bytes:
    return NUMBER_KEY.pack(b"Q", queue.uid, HISTORY_BLOCK, start)


def _offset_key(queue: Queue, name: bytes) -> bytes:
    return QUEUE_KEY.pack(b"Q", queue.uid, STORED_OFFSET) + name

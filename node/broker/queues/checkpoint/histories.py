"""The rows of a queue's history, and those that its kind has beside it."""

import struct
from collections.abc import Iterator

from node.broker.queues.checkpoint.blocks import validated_block
from node.broker.queues.checkpoint.layout import (
    HISTORY,
    HISTORY_BLOCK,
    NUMBERED_ROW_KEY,
    QUEUE_KEY,
    Rows,
)
from node.broker.queues.state import packed
from node.broker.queues.state.history import HEAD_BYTES_COLUMN, History, has_head_bytes_column
from node.broker.queues.state.queue import Queue

END_POSITION_STRUCT = struct.Struct(">Q")
HAS_EXTENSION_BIT = 1 << 63
"""In `END_POSITION_STRUCT`: the fields of `Behaviour.RELEASE_1_0` come next. They are left out while all are 0."""
EXTENSION = struct.Struct(">QQ")  # see `Kind.history_head`


def all_rows(queue: Queue) -> Iterator[tuple[bytes, bytes]]:
    """Without those of `Kind.all_rows`."""
    if (history := queue.kind.history) is not None:
        yield QUEUE_KEY.pack(b"Q", queue.uid, HISTORY), _encode_head_row(queue, history)
        yield from [(_block_key(queue, start), block) for start, block in history.pack().items()]


def add_changes(queue: Queue, rows: Rows) -> None:
    if (history := queue.kind.history) is None:
        return
    rows[QUEUE_KEY.pack(b"Q", queue.uid, HISTORY)] = _encode_head_row(queue, history)
    saved, present = history.saved, history.pack()
    rows.update({_block_key(queue, start): None for start in saved if start not in present})
    rows.update(
        {_block_key(queue, start): block for start, block in present.items() if saved.get(start) != block}
    )
    history.saved = present
    rows.update(queue.kind.take_changed_rows(queue.uid))


def saved_keys(queue: Queue) -> Iterator[bytes]:
    if (history := queue.kind.history) is not None:
        yield QUEUE_KEY.pack(b"Q", queue.uid, HISTORY)
        yield from [_block_key(queue, start) for start in history.saved]


def mark_saved(queue: Queue) -> None:
    if (history := queue.kind.history) is not None:
        history.saved = history.pack()
        queue.kind.take_changed_rows(queue.uid)


def read(queue: Queue, section: int, key: bytes, value: bytes) -> None:
    history = queue.kind.history = queue.kind.history or History()  # type: ignore[misc]  # its class has the slot
    if section == HISTORY:
        is_extended, history.end = divmod(END_POSITION_STRUCT.unpack_from(value)[0], HAS_EXTENSION_BIT)
        extension = EXTENSION.unpack_from(value, END_POSITION_STRUCT.size) if is_extended else (0, 0)
        queue.kind.read_history_head(
            queue, extension, value[END_POSITION_STRUCT.size + is_extended * EXTENSION.size :]
        )
    elif section == HISTORY_BLOCK:
        history.restore(
            NUMBERED_ROW_KEY.unpack(key)[3],
            value if has_head_bytes_column(value) else validated_block(value, HEAD_BYTES_COLUMN),
        )
        queue.stored_bytes += packed.size_of(value)
    else:
        queue.kind.read_row(key, value)


def _encode_head_row(queue: Queue, history: History) -> bytes:
    extension, rest = queue.kind.history_head()
    if any(extension):
        return END_POSITION_STRUCT.pack(history.end + HAS_EXTENSION_BIT) + EXTENSION.pack(*extension) + rest
    return END_POSITION_STRUCT.pack(history.end) + rest


def _block_key(queue: Queue, start: int) -> bytes:
    return NUMBERED_ROW_KEY.pack(b"Q", queue.uid, HISTORY_BLOCK, start)

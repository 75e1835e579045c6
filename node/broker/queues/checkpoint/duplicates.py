"""The rows by which a queue detects duplicates: its x-dedup-ids, and the numbered messages that it has accepted."""

import struct
from collections.abc import Iterator

from node.broker.queues.checkpoint.layout import DEDUP, NUMBER_KEY, SOURCE, Rows
from node.broker.queues.state.dedup import CHUNK_SHIFT
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.sequence_window import SequenceWindow

RANGE = struct.Struct(">QQ")


def all_rows(queue: Queue) -> Iterator[tuple[bytes, bytes]]:
    for number, value in queue.dedup_window.chunks():
        yield NUMBER_KEY.pack(b"Q", queue.uid, DEDUP, number), value
    for source_uid, source in queue.sources.items():
        yield NUMBER_KEY.pack(b"Q", queue.uid, SOURCE, source_uid), _source_value(source)


def add_changes(queue: Queue, rows: Rows) -> None:
    for source_uid in queue.dirty_sources:
        source = queue.sources.get(source_uid)
        rows[NUMBER_KEY.pack(b"Q", queue.uid, SOURCE, source_uid)] = _source_value(source) if source else None
    window = queue.dedup_window
    if window.end_position == window.saved_tail:
        return
    low, high = window.chunk_range()
    for number in range(window.saved_low, window.saved_high):
        if not low <= number < high:
            rows[NUMBER_KEY.pack(b"Q", queue.uid, DEDUP, number)] = None
    for number, value in window.chunks(window.saved_tail >> CHUNK_SHIFT):
        rows[NUMBER_KEY.pack(b"Q", queue.uid, DEDUP, number)] = value


def saved_keys(queue: Queue) -> Iterator[bytes]:
    for source_uid in {**queue.sources, **queue.dirty_sources}:
        yield NUMBER_KEY.pack(b"Q", queue.uid, SOURCE, source_uid)
    for number in range(queue.dedup_window.saved_low, queue.dedup_window.saved_high):
        yield NUMBER_KEY.pack(b"Q", queue.uid, DEDUP, number)


def read_dedup(queue: Queue, key: bytes, value: bytes) -> None:
    queue.own_dedup_window().read_chunk(NUMBER_KEY.unpack(key)[3], value)


def _source_value(source: SequenceWindow) -> bytes:
    """Only the window of a link has the second part."""
    pairs = [(source.low, len(source.taken)), *source.taken]
    if source.used_ts:
        pairs += [(source.used_ts, len(source.refused)), *source.refused]
    return b"".join([RANGE.pack(*pair) for pair in pairs])


def read_source(queue: Queue, key: bytes, value: bytes) -> None:
    (low, count), *pairs = RANGE.iter_unpack(value)
    window = SequenceWindow(low, pairs[:count])
    queue.sources |= {NUMBER_KEY.unpack(key)[3]: window}
    if pairs[count:]:
        (window.used_ts, _), *window.refused = pairs[count:]

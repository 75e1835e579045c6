"""The rows by which a queue detects duplicates: its x-dedup-ids, and the numbered messages that it has accepted."""

import struct
from collections.abc import Iterable, Iterator
from dataclasses import astuple, fields

from cluster.replication.steps import Steps
from node.broker.queues.checkpoint.layout import (
    DEDUP,
    DEDUP_LIMITS,
    DEDUP_STAMPS,
    NUMBERED_ROW_KEY,
    QUEUE_KEY,
    SOURCE_WINDOW,
    Rows,
)
from node.broker.queues.state.dedup import IdLimits
from node.broker.queues.state.digest_log import CHUNK_SHIFT
from node.broker.queues.state.id_pool import IdPool
from node.broker.queues.state.pooled_log import Piece, PooledLog
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.sequence_window import SequenceWindow

RANGE = struct.Struct(">QQ")
_LIMIT = struct.Struct(">q")
_LIMITS_BYTES_MAX = _LIMIT.size * (1 + len(fields(IdLimits)))


def all_rows(queue: Queue) -> Iterator[tuple[bytes, bytes]]:
    yield from _id_rows(queue, queue.dedup_window.chunks())
    for source_uid, source in queue.sources.items():
        yield NUMBERED_ROW_KEY.pack(b"Q", queue.uid, SOURCE_WINDOW, source_uid), _encode_source_window(source)


def unpooled_chunks(queue: Queue) -> Iterator[tuple[bytes, list[Piece]]]:
    """What replaces some of `all_rows` outside the shard, where its pool is not."""
    if type(log := queue.dedup_window.log) is PooledLog:
        for number in range(log.first, log.first + len(log.chunks)):
            yield NUMBERED_ROW_KEY.pack(b"Q", queue.uid, DEDUP, number), log.pieces(number)


def restore_pool(rows: list[tuple[bytes, bytes]], queues: Iterable[Queue]) -> Steps[IdPool]:
    pool = IdPool()
    for row in sorted(rows):
        pool.read_row(*row)
        yield
    pooled = [log for queue in queues if type(log := queue.dedup_window.log) is PooledLog]
    for each in pooled:
        yield from each.join(pool)
    return pool


def add_changes(queue: Queue, rows: Rows) -> None:
    for source_uid in queue.dirty_sources:
        source = queue.sources.get(source_uid)
        rows[NUMBERED_ROW_KEY.pack(b"Q", queue.uid, SOURCE_WINDOW, source_uid)] = (
            _encode_source_window(source) if source else None
        )
    window = queue.dedup_window
    if window.log.end == window.saved_end_position and window.limits is None:
        return
    kept = (
        window.saved_chunk_stop
        if window.saved_end_position < 0
        else min(window.log.first, window.saved_chunk_stop)
    )
    rows.update(dict.fromkeys(_chunk_keys(queue, range(window.saved_chunk_start, kept))))
    is_saved = window.log.end == window.saved_end_position
    rows.update(_id_rows(queue, () if is_saved else window.chunks(window.saved_end_position >> CHUNK_SHIFT)))


def _id_rows(queue: Queue, chunks: Iterable[tuple[int, bytes]]) -> Iterator[tuple[bytes, bytes]]:
    window = queue.dedup_window
    for number, value in chunks:
        yield NUMBERED_ROW_KEY.pack(b"Q", queue.uid, DEDUP, number), value
        if number in window.stamps:
            yield NUMBERED_ROW_KEY.pack(b"Q", queue.uid, DEDUP_STAMPS, number), window.stamps[number]
    if window.limits is not None:
        yield (
            QUEUE_KEY.pack(b"Q", queue.uid, DEDUP_LIMITS),
            _encode_limits(window.start, window.limits) + window.displacements,
        )


def _encode_limits(start: int, limits: IdLimits) -> bytes:
    """The last two fields are newer than the row, and are left out while they are 0. Displacements follow the last."""
    numbers = (start, *astuple(limits))
    if not limits.keeps_displaced:
        numbers = numbers[:-1] if limits.forwarded_end else numbers[:-2]
    return b"".join(map(_LIMIT.pack, numbers))


def _chunk_keys(queue: Queue, numbers: range) -> list[bytes]:
    sections = (DEDUP,) if queue.dedup_window.limits is None else (DEDUP, DEDUP_STAMPS)
    return [
        NUMBERED_ROW_KEY.pack(b"Q", queue.uid, section, number) for section in sections for number in numbers
    ]


def saved_keys(queue: Queue) -> Iterator[bytes]:
    for source_uid in {**queue.sources, **queue.dirty_sources}:
        yield NUMBERED_ROW_KEY.pack(b"Q", queue.uid, SOURCE_WINDOW, source_uid)
    window = queue.dedup_window
    if window.saved_chunk_stop:
        yield from _chunk_keys(queue, range(window.saved_chunk_start, window.saved_chunk_stop))
    if window.limits is not None:
        yield QUEUE_KEY.pack(b"Q", queue.uid, DEDUP_LIMITS)


def read_dedup(queue: Queue, key: bytes, value: bytes) -> None:
    window, section = queue.ensure_dedup_window(), QUEUE_KEY.unpack_from(key)[2]
    if section == DEDUP:
        window.read_chunk(NUMBERED_ROW_KEY.unpack(key)[3], value)
    elif section == DEDUP_STAMPS:
        window.add_arrival_stamps(NUMBERED_ROW_KEY.unpack(key)[3], value)
    else:
        window.start, *limits = [field for (field,) in _LIMIT.iter_unpack(value[:_LIMITS_BYTES_MAX])]
        window.limits, window.displacements = IdLimits(*limits), value[_LIMITS_BYTES_MAX:]


def _encode_source_window(source: SequenceWindow) -> bytes:
    """The second part of a link's window begins with a time. That of another has 0 there, or is left out."""
    pairs = [(source.low, len(source.taken)), *source.taken]
    if source.used_ts:
        pairs += [(source.used_ts, len(source.refused)), *source.refused]
    elif source.duplicates or source.refused:
        pairs += [(0, source.duplicates), *source.refused]
    return b"".join([RANGE.pack(*pair) for pair in pairs])


def read_source_window(queue: Queue, key: bytes, value: bytes) -> None:
    (low, count), *pairs = RANGE.iter_unpack(value)
    window = SequenceWindow(low, pairs[:count])
    queue.sources |= {NUMBERED_ROW_KEY.unpack(key)[3]: window}
    if pairs[count:] and not pairs[count][0]:
        (_, window.duplicates), *window.refused = pairs[count:]
    elif pairs[count:]:
        (window.used_ts, _), *window.refused = pairs[count:]

"""Finds the next messages of a reader that reads its own node's replica (ADR 94). No replicated state changes here.

Such a reader has no references. So its slices hold only until the next entry is applied, and retention grants it no
grace. Where that could matter, the reader must open its window instead.
"""

from typing import Final, NamedTuple

from node.broker.effects import Slice
from node.broker.queue_arguments import Settings
from node.broker.queues.engine import Engine
from node.broker.queues.state.runs import COUNT, RETURNS
from node.broker.queues.streams.kind import stream_of
from node.broker.queues.streams.readers import note_for_wake
from node.limits import MESSAGE_SIZE_BYTES_MAX

RETAINED_BYTES_MIN = MESSAGE_SIZE_BYTES_MAX
RETAINED_MS_MIN = 60_000
"""Under lower limits, a stream may drop a message before a reader at its end has had the time to send it."""

_new: Final = tuple.__new__  # makes a named tuple in a third of the time


class LocalSlices(NamedTuple):
    """`times` and `end` are as in `DeliveryTimes`. `is_last`: no message follows until a `StreamGrew`."""

    slices: list[Slice]
    times: list[tuple[int, int]]
    end: int
    is_last: bool


def has_ample_retention(settings: Settings) -> bool:
    return not (0 <= settings.bytes_max < RETAINED_BYTES_MIN or 0 < settings.retention_ms < RETAINED_MS_MIN)


def next_slices(
    engine: Engine, consumer: int, next_id: int, *, slices_max: int, bytes_max: int
) -> LocalSlices | None:
    """The messages from a delivery id on, or from the reader's replicated cursor if that is further.

    The slice that reaches a bound is the last. None: the group must assign them. Only `apply` obeys a pause, and
    numbers the deliveries of a traced message.
    """
    reader, queue = engine.consumers.by_key.get((engine.effects.local_node, consumer), (None, None))
    if reader is None or queue is None or not reader.attached or (stream := stream_of(queue)) is None:
        return None
    offset, history, observer = max(next_id, reader.next_id) - 1, stream.history, engine.observer
    if (
        queue.consumers.pause is not None
        or not has_ample_retention(queue.settings)
        or (
            queue.uid in observer.streams.by_uid
            and observer.streams.within(observer.group, queue.uid, offset)
        )
    ):
        return None
    slices: list[Slice] = []
    times: list[tuple[int, int]] = []
    for run, start, ts, size_bytes, _, head_bytes in history.extents(offset) if offset < history.end else ():
        piece = _new(Slice, (*run[:RETURNS], start + 1, None))
        slices.append(piece if offset <= start else piece.part(offset - start, run[COUNT]))
        times.append((start + 1, ts))
        bytes_max -= size_bytes + head_bytes
        if (len(slices) >= slices_max or bytes_max <= 0) and start + run[COUNT] < history.end:
            return LocalSlices(slices, times, history.end, is_last=False)
    note_for_wake(queue, stream, reader)
    return LocalSlices(slices, times, history.end, is_last=True)

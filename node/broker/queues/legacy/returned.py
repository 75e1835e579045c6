"""The rows of the runs that came back from consumers. These are never packed."""

from collections.abc import Iterator

from node.broker.queues.checkpoint import layout
from node.broker.queues.checkpoint.layout import (
    LANE_KEY,
    RETURNED,
    RUN,
    Rows,
    RunDecoder,
    chunk_count,
    encode_runs,
)
from node.broker.queues.state.lane import Lane
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import COUNT, EXPIRES_AT, TRAITS, Run, size_of


def chunks(queue: Queue) -> Iterator[tuple[bytes, list[Run]]]:
    """Each with the key of its row."""
    for lane in queue.in_order:
        yield from _chunks(queue.uid, lane, 0)


def add_changes(queue: Queue, rows: Rows) -> None:
    for lane in queue.in_order:
        for number in range(chunk_count(len(lane.returned)), chunk_count(lane.returned_saved_count)):
            rows[LANE_KEY.pack(b"Q", queue.uid, RETURNED, lane.priority, number)] = None
        if lane.returned_unchanged_count < max(lane.returned_saved_count, len(lane.returned)):
            for key, runs in _chunks(queue.uid, lane, lane.returned_unchanged_count >> layout.CHUNK_SHIFT):
                rows[key] = encode_runs(runs)


def saved_keys(queue: Queue) -> Iterator[bytes]:
    for lane in queue.in_order:
        for number in range(chunk_count(lane.returned_saved_count)):
            yield LANE_KEY.pack(b"Q", queue.uid, RETURNED, lane.priority, number)


def _chunks(uid: int, lane: Lane, first: int) -> list[tuple[bytes, list[Run]]]:
    returned, size = lane.returned, 1 << layout.CHUNK_SHIFT
    return [
        (
            LANE_KEY.pack(b"Q", uid, RETURNED, lane.priority, number),
            returned[number * size : number * size + size],
        )
        for number in range(first, chunk_count(len(returned)))
    ]


def decode(value: bytes, decoder: RunDecoder) -> list[Run]:
    return [decoder.decode(fields) for fields in layout.decode_records(RUN, value)]


def read_returned(queue: Queue, key: bytes, value: bytes, decoder: RunDecoder) -> None:
    runs = decoder.decoded.get(key) or decode(value, decoder)
    queue.lane(LANE_KEY.unpack(key)[3]).returned += runs
    for run in runs:
        queue.ready_count += run[COUNT]
        queue.is_timed = queue.is_timed or run[TRAITS][EXPIRES_AT] > 0
    size_bytes = size_of(runs)
    queue.ready_bytes += size_bytes
    queue.stored_bytes += size_bytes

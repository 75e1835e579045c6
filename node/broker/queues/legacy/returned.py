"""The rows of returned runs as fixed-size records, newest first. The last release with them is 1.1.0.

Later releases write them only while a group is at an older behaviour than `Behaviour.RELEASE_1_2`. In this form equal
states give equal rows, so `state_bytes` uses it in every version.
"""

from collections.abc import Iterator
from itertools import islice

from node.broker.queues.checkpoint import layout
from node.broker.queues.checkpoint.blocks import put_returned
from node.broker.queues.checkpoint.layout import (
    LANE_KEY,
    RETURNED,
    RUN,
    Rows,
    RunDecoder,
    chunk_count,
    encode_runs,
)
from node.broker.queues.kind import Blocks
from node.broker.queues.state.lane import Lane
from node.broker.queues.state.parked_loops import loops
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import Run
from node.broker.version import Behaviour


def chunks(queue: Queue, blocks: Blocks) -> Iterator[tuple[bytes, list[Run]]]:
    """Those that are not in `blocks`, each with the key of its row."""
    for lane in queue.in_order:
        if lane.returned.run_count and (layout.RETURNED_BLOCK, lane.priority) not in blocks:
            yield from _chunks(queue.uid, lane, 0)


def add_changes(queue: Queue, rows: Rows, version: int) -> None:
    for lane in queue.in_order:
        count, saved_count = _count_in_rows(lane, version), lane.returned_saved_count
        for number in range(chunk_count(count), chunk_count(saved_count)):
            rows[LANE_KEY.pack(b"Q", queue.uid, RETURNED, lane.priority, number)] = None
        if count and (unchanged := min(lane.returned.unchanged_count, saved_count)) < max(saved_count, count):
            for key, runs in _chunks(queue.uid, lane, unchanged >> layout.CHUNK_SHIFT):
                rows[key] = encode_runs(runs)
    mark_saved(queue, version)


def mark_saved(queue: Queue, version: int) -> None:
    for lane in queue.in_order:
        lane.returned_saved_count = _count_in_rows(lane, version)
        if lane.returned_saved_count:
            lane.returned.pack()
            lane.returned.mark_saved()


def _count_in_rows(lane: Lane, version: int) -> int:
    return lane.returned.run_count if version < Behaviour.RELEASE_1_2 else 0


def saved_keys(queue: Queue) -> Iterator[bytes]:
    for lane in queue.in_order:
        for number in range(chunk_count(lane.returned_saved_count)):
            yield LANE_KEY.pack(b"Q", queue.uid, RETURNED, lane.priority, number)


def _chunks(uid: int, lane: Lane, first: int) -> Iterator[tuple[bytes, list[Run]]]:
    runs = lane.returned.newest_first(first << layout.CHUNK_SHIFT)
    for number in range(first, chunk_count(lane.returned.run_count)):
        yield (
            LANE_KEY.pack(b"Q", uid, RETURNED, lane.priority, number),
            list(islice(runs, 1 << layout.CHUNK_SHIFT)),
        )


def decode(value: bytes, decoder: RunDecoder) -> list[Run]:
    return [decoder.decode(fields) for fields in layout.decode_records(RUN, value)]


def read_returned(queue: Queue, key: bytes, value: bytes, decoder: RunDecoder) -> None:
    runs = decoder.decoded.get(key) or decode(value, decoder)
    *_, priority, number = LANE_KEY.unpack(key)
    put_returned(queue, priority, number, loops.pack_runs(runs[::-1]))
    lane = queue.lane(priority)
    lane.returned_saved_count += len(runs)
    lane.returned.mark_saved()

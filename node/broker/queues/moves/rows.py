"""A queue travels as its checkpoint rows. This module knows which of them refer to the log.

New state of a queue therefore moves without any code here, unless it holds runs or log indexes.
"""

from collections.abc import Callable, Mapping
from itertools import chain
from typing import Final

from cluster.replication.steps import Steps
from node.broker.queues.checkpoint import blocks, consumers, layout, machine_rows, queue_rows
from node.broker.queues.checkpoint.layout import QUEUE_KEY, RUN, RunDecoder
from node.broker.queues.kinds import kind_for
from node.broker.queues.ordering.rows import PARKED_RUNS
from node.broker.queues.state import columns, packed
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import LOG_INDEX, NO_ENTRY, Run

_SECTION: Final = QUEUE_KEY.size - 1
"""Its position in a key."""
_WITH_BLOCKS: Final = (
    *[
        bytes([each])
        for each in (layout.READY_BLOCK, layout.DELAYED_BLOCK, layout.DEAD_LETTER_BLOCK, layout.HISTORY_BLOCK)
    ],
    bytes(PARKED_RUNS),
)


def export_rows(queue: Queue, version: int) -> dict[bytes, bytes]:
    """A snapshot that shares the queue's blocks. It packs the queue, so no entry may be half applied."""
    rows = dict(queue_rows.all_rows(queue, blocks.pack(queue, version)))
    rows.pop(QUEUE_KEY.pack(b"Q", queue.uid, layout.SEALED), None)
    return rows


def has_runs(key: bytes) -> bool:
    return key.startswith(_WITH_BLOCKS, _SECTION) or key[_SECTION] in (layout.RETURNED, layout.HELD)


def runs_of(key: bytes, value: bytes) -> list[Run]:
    """Of a row that `has_runs`."""
    if key[_SECTION] == layout.RETURNED:
        return list(map(packed.run_of, layout.decode_records(RUN, value)))
    if key[_SECTION] == layout.HELD:
        return [run for _, run in consumers.decode_held(value, RunDecoder())]
    return packed.unpack(value)


def translated(key: bytes, value: bytes, translate: Callable[[Run], Run]) -> bytes:
    if not has_runs(key):
        return value
    if key[_SECTION] == layout.HELD:
        held = consumers.decode_held(value, RunDecoder())
        return consumers.encode_held([(first_id, translate(run)) for first_id, run in held])
    runs = map(translate, runs_of(key, value))
    if key[_SECTION] == layout.RETURNED:
        return layout.encode_runs(runs)
    return packed.pack(
        runs, *[columns.column(value, at) for at in range(packed.FIELDS, columns.column_count(value))]
    )


def import_rows(uid: int, rows: Mapping[bytes, bytes]) -> Steps[Queue | None]:
    """None: the rows are of no such queue, or it has a message that was not copied."""
    version = (layout.VERSION_KEY, bytes([layout.ROW_VERSION]))
    if QUEUE_KEY.pack(b"Q", uid, layout.HEADER) not in rows:
        return None
    queues, _ = yield from machine_rows.restore([version, *rows.items()], kind_for, in_blocks=True)
    queue = queues[uid]
    held = queue.outstanding_runs() if queue.kind.HAS_COMPETING_CONSUMERS else ()
    if any(run[LOG_INDEX] == NO_ENTRY for run in chain(queue.loose_runs(), held)):
        return None
    for block in queue.blocks():
        if columns.bounds(block, LOG_INDEX)[0] == NO_ENTRY and NO_ENTRY in columns.column(block, LOG_INDEX):
            return None
        yield
    return queue

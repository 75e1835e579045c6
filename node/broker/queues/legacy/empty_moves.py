"""Up to release 1.0, only an empty queue moves. It travels in its tombstone, as its rows behind a checksum."""

import zlib

from cluster.replication.steps import finish
from node.broker.queues.checkpoint import machine_rows
from node.broker.queues.commands import MalformedCommand
from node.broker.queues.commands.fields import U32, FieldReader
from node.broker.queues.kinds import kind_for
from node.broker.queues.state.queue import Queue


def export_queue(queue: Queue) -> bytes:
    rows = machine_rows.serialize_state({queue.uid: queue}, {})
    return U32.pack(zlib.crc32(rows)) + rows


def import_queue(uid: int, exported: bytes) -> Queue:
    """Return the queue, with nothing of it saved. Raises MalformedCommand."""
    reader, rows = FieldReader(exported), []
    if reader.fixed(U32) != (zlib.crc32(exported[U32.size :]),):
        raise MalformedCommand
    while reader.has_more:
        rows.append((reader.blob(), reader.blob()))
    queue = finish(machine_rows.restore(rows, kind_for, in_blocks=True))[0].get(uid)
    if queue is None:
        raise MalformedCommand
    queue.saved_pause, queue.saved_blocks = None, {}
    for key, consumer in queue.consumers.by_key.items():
        consumer.saved_chunks = queue.consumers.dirty[key] = None
    queue.dirty_sources = dict.fromkeys(queue.sources)
    window = queue.dedup_window
    window.saved_chunk_start = window.saved_chunk_stop = window.saved_end_position = 0
    return queue

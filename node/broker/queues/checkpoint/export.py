"""An empty queue as bytes, on its way to another shard: its checkpoint rows, behind a checksum."""

import struct
import zlib

from node.broker.queues.checkpoint import machine_rows
from node.broker.queues.commands import MalformedCommand
from node.broker.queues.kinds import kind_for
from node.broker.queues.state.queue import Queue

_NUMBER = struct.Struct(">I")


def export_queue(queue: Queue) -> bytes:
    rows = machine_rows.state_bytes({queue.uid: queue}, {})
    return _NUMBER.pack(zlib.crc32(rows)) + rows


def import_queue(uid: int, exported: bytes) -> Queue:
    """Return the queue, with nothing of it saved. Raises MalformedCommand."""
    if len(exported) <= _NUMBER.size or _NUMBER.unpack_from(exported)[0] != zlib.crc32(
        exported[_NUMBER.size :]
    ):
        raise MalformedCommand
    parts, at = [], _NUMBER.size
    while at < len(exported):
        start = at + _NUMBER.size
        at = start + _NUMBER.unpack_from(exported, at)[0]
        parts.append(exported[start:at])
    queue = machine_rows.restore(zip(parts[::2], parts[1::2], strict=True), kind_for, in_blocks=True)[0].get(
        uid
    )
    if queue is None:
        raise MalformedCommand
    queue.saved_consumers, queue.saved_pause = {}, None
    queue.consumers.dirty = dict.fromkeys(queue.consumers.by_key)
    queue.dirty_sources = dict.fromkeys(queue.sources)
    window = queue.dedup_window
    window.saved_low = window.saved_high = window.saved_tail = 0
    return queue

"""Applies the commands that only streams have. Any other queue answers them as if it were not there."""

from cluster.replication.state_machine import Meta
from node.broker.effects import Rejection
from node.broker.queues import retention
from node.broker.queues.commands.consuming import ATTACH
from node.broker.queues.commands.framing import MalformedCommand, decode_exact, decode_head
from node.broker.queues.commands.publishing import KIND_ENQUEUE, enqueue_layout
from node.broker.queues.engine import Engine
from node.broker.queues.handlers import consuming
from node.broker.queues.state.books import Exit
from node.broker.queues.state.queue import Queue
from node.broker.queues.streams import merging, readers
from node.broker.queues.streams.commands import (
    AT_SEEK,
    MERGE,
    NAME_BYTES_MAX,
    REQUEST,
    decode_seek,
    decode_start,
)
from node.broker.queues.streams.kind import stream_of
from node.broker.queues.streams.stream import Stream


def attach_reader(engine: Engine, meta: Meta, data: bytes, body: int, end: int) -> None:
    start = data[body + ATTACH.size : end]
    decode_start(start)  # a malformed command must get no reply
    consuming.attach(engine, meta, data, body, body + ATTACH.size, start=start)


def truncate(engine: Engine, meta: Meta, data: bytes, body: int, end: int) -> None:
    request_id, uid, *seek = decode_exact(AT_SEEK, data, body, end)
    before = decode_seek(*seek)
    if found := _find(engine, meta, request_id, uid):
        queue, stream = found
        offset = readers.offset_of(stream.history, before, meta.ts)
        count = retention.truncate(queue, stream.history, offset, Exit.TRUNCATED)
        engine.follow_up(queue)
        engine.effects.reply(meta, request_id, count)


def store_offset(engine: Engine, meta: Meta, data: bytes, body: int, end: int) -> None:
    request_id, uid, whence, value, name = decode_head(AT_SEEK, data, body, end)
    seek = decode_seek(whence, value)
    if stream := _free_name(engine, meta, request_id, uid, name):
        if readers.has_room_for(stream, name):
            stream.store(name, readers.offset_of(stream.history, seek, meta.ts), meta.ts)
            engine.effects.reply(meta, request_id, stream.offsets[name].offset)
        else:
            engine.effects.reply(meta, request_id, Rejection.TOO_MANY_NAMES)


def delete_offset(engine: Engine, meta: Meta, data: bytes, body: int, end: int) -> None:
    request_id, uid, name = decode_head(REQUEST, data, body, end)
    if stream := _free_name(engine, meta, request_id, uid, name):
        is_known = stream.offsets.pop(name, None) is not None
        if is_known:
            stream.dirty_offsets[name] = None
        engine.effects.reply(meta, request_id, int(is_known))


def merge(engine: Engine, meta: Meta, data: bytes, body: int, end: int) -> None:
    uid, start, stop, last_index = decode_exact(MERGE, data, body, end)
    if last_index and (
        data[end : end + 1] != bytes([KIND_ENQUEUE]) or enqueue_layout(data, end)[1] != stop - start
    ):
        raise MalformedCommand
    if not (found := _find(engine, meta, 0, uid)):
        return
    queue, stream = found
    if count := merging.replace(queue, stream, range(start, stop), last_index, (meta.index, end)):
        live = engine.refcounts.recent
        live[meta.index] = live.get(meta.index, 0) + count
    if count or (not last_index and stream.merged_end < stop <= stream.history.end):
        stream.merged_end = stop
    merging.plan(stream)
    engine.follow_up(queue)


def _find(engine: Engine, meta: Meta, request_id: int, uid: int) -> tuple[Queue, Stream] | None:
    """The stream that a command will change. None: the command is rejected."""
    if (stream := stream_of(engine.queues.get(uid))) is None:
        engine.effects.reply(meta, request_id, Rejection.NO_QUEUE)
        return None
    engine.dirty.touch(uid)
    return engine.queues[uid], stream


def _free_name(engine: Engine, meta: Meta, request_id: int, uid: int, name: bytes) -> Stream | None:
    """Like `_find`, for a change to a stored offset. No reader has the name afterwards."""
    if not 0 < len(name) <= NAME_BYTES_MAX:
        raise MalformedCommand
    if not (found := _find(engine, meta, request_id, uid)):
        return None
    queue, stream = found
    named = queue.consumers.by_name.get(name, [])
    if any(each.attached for each in named):
        engine.effects.reply(meta, request_id, Rejection.IN_USE)
        return None
    for reader in list(named):
        readers.disown(queue, reader)
    return stream

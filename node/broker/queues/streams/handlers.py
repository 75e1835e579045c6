"""Applies the commands that only streams have. Any other queue answers them as if it were not there."""

from cluster.replication.state_machine import ApplyContext
from node.broker.effects import Rejection
from node.broker.queues import retention
from node.broker.queues.commands.consuming import ATTACH_STRUCT
from node.broker.queues.commands.framing import MalformedCommand, decode_exact, decode_head
from node.broker.queues.commands.publishing import KIND_ENQUEUE, enqueue_layout
from node.broker.queues.engine import Engine
from node.broker.queues.handlers import consuming
from node.broker.queues.legacy import name_limits
from node.broker.queues.state.books import Exit
from node.broker.queues.state.queue import Queue
from node.broker.queues.streams import forgetting, groups, merging, publishers, readers
from node.broker.queues.streams.commands import (
    ACTIVATION_ANSWER_LAYOUT,
    LAST_OFFSET_LAYOUT,
    MERGE_LAYOUT,
    NAME_BYTES_MAX,
    REQUEST_LAYOUT,
    SEEK_REQUEST_LAYOUT,
    SEEK_VALUE_MAX,
    Seek,
    StreamFacts,
    Whence,
    decode_reader_options,
    decode_seek,
)
from node.broker.queues.streams.kind import stream_of
from node.broker.queues.streams.stream import StoredOffset, Stream
from node.broker.version import Behaviour


def attach_reader(engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    start = data[body + ATTACH_STRUCT.size : end]
    decoded = decode_reader_options(start)  # a malformed command must get no reply
    if decoded.is_dated or decoded.partition is not None:
        _require_1_0(engine)
    consuming.attach(engine, meta, data, body, body + ATTACH_STRUCT.size, start=start)


def answer_activation(engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    number, *seek = decode_exact(ACTIVATION_ANSWER_LAYOUT, data, body, end)
    start = decode_seek(*seek)
    reader, queue = engine.consumers.by_key.get((meta.origin, number), (None, None))
    if reader and reader.member and reader.member.due_ts and queue and (stream := stream_of(queue)):
        groups.apply_activation_answer(queue, stream, reader, start, meta.ts)
        engine.changed(queue)


def declare_publisher(engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    _require_1_0(engine)
    request_id, uid, name = decode_head(REQUEST_LAYOUT, data, body, end)
    _check_name(name)
    if found := _find_stream_or_reject(engine, meta, request_id, uid):
        if has_room := name_limits.make_room_for_publisher(found[1], name, meta.ts, engine.version):
            publishers.declare(found[1], name, meta.ts)
            forgetting.on_names_changed(engine, *found)
        engine.effects.reply(meta, request_id, None if has_room else Rejection.TOO_MANY_PUBLISHERS)


def query_stream(engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    _require_1_0(engine)
    request_id, uid, whence, value, name = decode_head(SEEK_REQUEST_LAYOUT, data, body, end)
    engine.effects.reply(meta, request_id, facts_of(engine, uid, name, decode_seek(whence, value)))


def facts_of(engine: Engine, uid: int, name: bytes, place: Seek) -> bytes | Rejection:
    """The reply to `query_stream`."""
    if (stream := stream_of(engine.queues.get(uid))) is None:
        return Rejection.NO_QUEUE
    stored, last = stream.offsets.get(name), stream.publishing_ids.get(name)
    last_offset = stored.offset - 1 if stored and stored.offset else None
    last_id = last.last_id if last and last.last_id >= 0 else None
    is_next = place.whence is Whence.NEXT  # it lies beyond the end while a gap is about to open
    offset = stream.next_offset if is_next else readers.offset_of(stream.history, place, engine.now)
    numbers = (stream.history.start, stream.history.end, last_offset, last_id, offset)
    return StreamFacts(*numbers, has_reader=stored is not None, has_publisher=last is not None).pack()


def store_last_offset(engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    _require_1_0(engine)
    request_id, uid, offset, name = decode_head(LAST_OFFSET_LAYOUT, data, body, end)
    _check_name(name)
    if offset >= SEEK_VALUE_MAX:
        raise MalformedCommand
    if found := _find_stream_or_reject(engine, meta, request_id, uid):
        if has_room := name_limits.has_room_for_offset(found[1], name, engine.version):
            found[1].offsets.put(name, StoredOffset(offset + 1, meta.ts))
            forgetting.on_names_changed(engine, *found)
        engine.effects.reply(meta, request_id, None if has_room else Rejection.TOO_MANY_NAMES)


def truncate(engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    request_id, uid, *seek = decode_exact(SEEK_REQUEST_LAYOUT, data, body, end)
    before = decode_seek(*seek)
    if found := _find_stream_or_reject(engine, meta, request_id, uid):
        queue, stream = found
        offset = readers.offset_of(stream.history, before, meta.ts)
        count = retention.truncate(queue, stream.history, offset, Exit.TRUNCATED)
        engine.follow_up(queue)
        engine.effects.reply(meta, request_id, count)


def store_offset(engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    request_id, uid, whence, value, name = decode_head(SEEK_REQUEST_LAYOUT, data, body, end)
    seek = decode_seek(whence, value)
    if stream := _stream_if_name_unused(engine, meta, request_id, uid, name):
        if name_limits.has_room_for_offset(stream, name, engine.version):
            stream.offsets.put(name, StoredOffset(readers.offset_of(stream.history, seek, meta.ts), meta.ts))
            forgetting.on_names_changed(engine, engine.queues[uid], stream)
            engine.effects.reply(meta, request_id, stream.offsets[name].offset)
        else:
            engine.effects.reply(meta, request_id, Rejection.TOO_MANY_NAMES)


def delete_offset(engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    request_id, uid, name = decode_head(REQUEST_LAYOUT, data, body, end)
    if stream := _stream_if_name_unused(engine, meta, request_id, uid, name):
        engine.effects.reply(meta, request_id, int(stream.offsets.forget(name)))
        forgetting.on_names_changed(engine, engine.queues[uid], stream)


def merge(engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    uid, start, stop, last_index = decode_exact(MERGE_LAYOUT, data, body, end)
    if last_index and (
        data[end : end + 1] != bytes([KIND_ENQUEUE]) or enqueue_layout(data, end)[1] != stop - start
    ):
        raise MalformedCommand
    if not (found := _find_stream_or_reject(engine, meta, 0, uid)):
        return
    queue, stream = found
    if count := merging.replace_with_copies(queue, stream, range(start, stop), last_index, (meta.index, end)):
        live = engine.refcounts.recent
        live[meta.index] = live.get(meta.index, 0) + count
    if count or (not last_index and stream.merged_end < stop <= stream.history.end):
        stream.merged_end = stop
    merging.find_next_merge(stream)
    engine.follow_up(queue)


def _require_1_0(engine: Engine) -> None:
    if engine.version < Behaviour.RELEASE_1_0:
        raise MalformedCommand


def _check_name(name: bytes) -> None:
    if not 0 < len(name) <= NAME_BYTES_MAX:
        raise MalformedCommand


def _find_stream_or_reject(
    engine: Engine, meta: ApplyContext, request_id: int, uid: int
) -> tuple[Queue, Stream] | None:
    """The stream that a command will change. None: the command is rejected."""
    if (stream := stream_of(engine.queues.get(uid))) is None:
        engine.effects.reply(meta, request_id, Rejection.NO_QUEUE)
        return None
    engine.dirty.touch(uid)
    return engine.queues[uid], stream


def _stream_if_name_unused(
    engine: Engine, meta: ApplyContext, request_id: int, uid: int, name: bytes
) -> Stream | None:
    """Like `_find_stream_or_reject`, for a change to a stored offset. No reader has the name afterwards."""
    _check_name(name)
    if not (found := _find_stream_or_reject(engine, meta, request_id, uid)):
        return None
    queue, stream = found
    named = queue.consumers.by_name.get(name, [])
    if any(each.attached for each in named):
        engine.effects.reply(meta, request_id, Rejection.IN_USE)
        return None
    for reader in list(named):
        readers.stop_offset_tracking(queue, reader)
    return stream

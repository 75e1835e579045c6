"""Applies the enqueue commands. A deleted queue takes and drops messages; one that has moved away rejects them."""

from cluster.replication.state_machine import Meta
from cluster.replication.version import RELEASE_0_4, RELEASE_0_5, RELEASE_1_0
from node.broker.effects import Overflowed, Rejection
from node.broker.queues.commands import IF_CONSUMED, MalformedCommand, MessageOptions, Range, merge_ranges
from node.broker.queues.commands.framing import HEAD
from node.broker.queues.commands.publishing import (
    ENQUEUE_BODY,
    KIND_ENQUEUE,
    UID_BYTES,
    decode_enqueue,
    decode_enqueue_with,
    enqueue_layout,
)
from node.broker.queues.commands.special_ids import UNWARNED
from node.broker.queues.commands.tracing import decode_trace
from node.broker.queues.engine import Engine
from node.broker.queues.handlers.numbered import admit_numbered
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import PLAIN
from node.message import codec


def enqueue(engine: Engine, meta: Meta, data: bytes, body: int, end: int) -> None:  # noqa: C901 - the hot path
    index, command_offset, live = meta.index, body - HEAD.size, engine.refcounts.recent
    if data[command_offset] == KIND_ENQUEUE:
        request_id, count, uids = decode_enqueue(data, body, end)
        records, options = body + ENQUEUE_BODY.size + UID_BYTES * len(uids), None
    else:
        request_id, count, uids, options = _decode_with_options(engine, data, body, end)
        records = enqueue_layout(data, command_offset)[0]
    is_warned = request_id < UNWARNED or engine.version < RELEASE_1_0
    if request_id == UNWARNED and not is_warned:
        request_id = 0
    if uids[1:]:
        uids = tuple(dict.fromkeys(uids))
    queues: list[Queue] = []
    missing, counts_bytes = 0, False
    for uid in uids:
        if uid in engine.queues:
            queues += (queue := engine.queues[uid],)
            counts_bytes = counts_bytes or queue.counts_bytes
        else:
            missing += 1
    try:
        sizes = codec.body_sizes(data, records, count) if counts_bytes else []
        size_bytes = codec.body_bytes(data, records, count) if queues and engine.version >= RELEASE_1_0 else 0
    except ValueError as error:  # the data ends before the records do
        raise MalformedCommand from error
    rejected: list[Range] = []
    for queue in queues:
        engine.enqueued += count
        engine.published[queue.uid][meta.origin] += count
        engine.dirty.touched[queue.uid] = None
        books, size = queue.books, 0
        if not queue.counts_bytes:
            shared = size_bytes + (books.odd_bytes if queue.ready_count or queue.stored_bytes else 0)
            size, books.odd_bytes = shared // count, shared % count
        run = (index, command_offset, 0, count, 0, 0, (0, 0, size) if size else PLAIN)
        if options is not None and options.source_uid:
            rejected += admit_numbered(queue, run, options, sizes, meta, engine, data)
            continue
        live[index] = live.get(index, 0) + count
        books.received += count
        queue.stored_bytes += count * size
        if engine.witness.marked:
            engine.witness.arrived(queue.uid, run, is_followed=queue.kind.HAS_COMPETING_CONSUMERS)
        if options is not None or not queue.skips_admission:
            rejected += queue.kind.admit(queue, run, options, sizes, engine, data, is_warned=is_warned)
        elif not queue.kind.try_hand_over(queue, engine, run):
            queue.put(run)
            if queue.consumers.with_credit or queue.consumers.with_read_ahead_credit or queue.is_timed:
                engine.follow_up(queue)
    if missing and engine.inbox is not None:
        taken, effects = engine.inbox.receive(uids, data, command_offset, options)
        engine.effects.items += effects
        missing -= taken
    if missing and not engine.departed.isdisjoint(uids):
        _reject_moved(engine, meta, request_id, count, options)
    elif rejected or meta.origin in engine.effects.unreported_overflows:
        engine.has_refused = True
        engine.effects.reply_overflowed(meta, request_id, Overflowed(tuple(merge_ranges(rejected))))
    elif request_id:
        engine.effects.reply(meta, request_id, missing)


def trace(engine: Engine, _meta: Meta, data: bytes, body: int, end: int) -> None:
    if engine.version >= RELEASE_1_0:
        engine.witness.marked = (end, decode_trace(data, body, end))


def _decode_with_options(
    engine: Engine, data: bytes, body: int, end: int
) -> tuple[int, int, tuple[int, ...], MessageOptions]:
    """Like `decode_enqueue_with`, by the rules of the group's version."""
    request_id, count, uids, options = decode_enqueue_with(data, body, end)
    if (
        (options.bcc and engine.version < RELEASE_0_4)
        or (options.columns is not None and engine.version < RELEASE_0_5)
        or (options.named is not None and engine.version < RELEASE_1_0)
    ):
        raise MalformedCommand
    if engine.version >= RELEASE_0_5 and not all(map(engine.queues.__contains__, uids)):
        uids = _without_unconsumed(engine, uids)
    return request_id, count, uids, options


def _reject_moved(
    engine: Engine, meta: Meta, request_id: int, count: int, options: MessageOptions | None
) -> None:
    """One of the queues has moved away, so all messages of the command count as rejected."""
    engine.has_refused = True
    if options is not None and options.source_uid:  # a dead letter that is merely rejected may be dropped
        engine.effects.reply(meta, request_id, Rejection.MOVED)
    else:
        engine.effects.reply_overflowed(meta, request_id, Overflowed(((0, count - 1),)))


def _without_unconsumed(engine: Engine, uids: tuple[int, ...]) -> tuple[int, ...]:
    """Resolve the targets that have `IF_CONSUMED`."""
    kept: dict[int, None] = {}
    for uid in uids:
        if not IF_CONSUMED <= uid < 2 * IF_CONSUMED:
            kept[uid] = None
        elif (queue := engine.queues.get(uid - IF_CONSUMED)) is None or queue.consumers.attached_count:
            kept[uid - IF_CONSUMED] = None
    return tuple(kept)

"""Applies the commands by which a consumer acks, rejects or returns deliveries."""

from itertools import chain

from cluster.replication.state_machine import Meta
from node.broker.queues.commands import ALL_IDS
from node.broker.queues.commands.consuming import UNSENT, decode_requeue, decode_settle, pairs
from node.broker.queues.engine import Engine
from node.broker.queues.handlers.consuming import serve_or_remove
from node.broker.queues.read_ahead import needs_more
from node.broker.queues.replay import retaining
from node.broker.queues.state.consumer import Consumer
from node.broker.queues.state.dead_letter_outbox import DeathReason
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import Run
from node.broker.queues.streams import readers
from node.broker.version import Behaviour


def settle(engine: Engine, meta: Meta, data: bytes, body: int, end: int) -> None:
    number, ranges = decode_settle(data, body, end)
    indexed = engine.consumers.by_key.get((meta.origin, number))
    if indexed is None:
        return
    consumer, queue = indexed
    stream = queue.stream
    is_behind = (
        (queue.ready_count or queue.replay) and queue.settings.is_plain_fifo
        if stream is None
        else consumer.next_id <= stream.history.end
    )
    if is_behind and needs_more(consumer):
        engine.effects.late = consumer
    held = consumer.unacked
    runs = release(engine, consumer, queue, ranges)
    if runs and (queue.retains_acked or (queue.history is not None and queue.history.kept_ms)):
        retaining.retain(queue, runs, meta.ts)
    else:
        engine.refcounts.release(queue, runs)
    if stream is not None:
        readers.store_progress(stream, consumer, meta.ts)
    else:
        engine.settled[queue.uid] = engine.settled.get(queue.uid, 0) + held - consumer.unacked
    serve_or_remove(engine, consumer, queue)
    engine.follow_up(queue)
    engine.effects.late = None


def discard(engine: Engine, meta: Meta, data: bytes, body: int, end: int) -> None:
    number, ranges = decode_settle(data, body, end)
    indexed = engine.consumers.by_key.get((meta.origin, number))
    if indexed is None:
        return
    consumer, queue = indexed
    queue.dead_letter(release(engine, consumer, queue, ranges), DeathReason.REJECTED, meta.ts)
    if queue.stream is not None:
        readers.store_progress(queue.stream, consumer, meta.ts)
    serve_or_remove(engine, consumer, queue)
    engine.follow_up(queue)


def requeue(engine: Engine, meta: Meta, data: bytes, body: int, end: int) -> None:
    number, failed, ranges = decode_requeue(data, body, end)
    indexed = engine.consumers.by_key.get((meta.origin, number))
    if indexed is None:
        return
    consumer, queue = indexed
    if consumer.link:  # it returns only what has not arrived, which it cannot know of inherited messages
        own = [(max(first, consumer.sequences[-1][0]), last) for first, last in pairs(ranges)]
        failed, ranges = UNSENT, tuple([each for pair in own if pair[0] <= pair[1] for each in pair])
    if queue.stream is not None:
        _return_to_stream(engine, consumer, queue, ranges, is_unsent=failed == UNSENT)
    elif failed == UNSENT:
        if consumer.purged:
            purged = [(first, min(last, consumer.purged)) for first, last in pairs(ranges)]
            engine.refcounts.release(
                queue, release(engine, consumer, queue, tuple(chain.from_iterable(purged)))
            )
        queue.consumers.drop_read_ahead(consumer)
        engine.dirty.touch(queue.uid)
        as_redelivered = engine.version < Behaviour.RELEASE_0_3
        queue.undo(release(engine, consumer, queue, ranges), meta.ts, as_redelivered=as_redelivered)
        queue.consumers.activate_next()
        if ranges[-1:] == (ALL_IDS,):
            engine.effects.rewound(consumer.key)
    else:
        runs = release(engine, consumer, queue, ranges)
        queue.requeue(runs, failed=bool(failed), now=meta.ts)
    serve_or_remove(engine, consumer, queue)
    engine.follow_up(queue)


def _return_to_stream(
    engine: Engine, reader: Consumer, queue: Queue, ranges: tuple[int, ...], *, is_unsent: bool
) -> None:
    """A rewind sets the cursor back. Other messages do not come again, but the stored offset does not pass them."""
    for first, last in pairs(ranges):
        held, is_rewind = reader.first_held(first), is_unsent and last == ALL_IDS
        if 0 < held <= last:
            queue.gone += release(engine, reader, queue, (first, last))
            if is_rewind:
                reader.set_back(held)
            elif reader.name:
                reader.returned_id = min(reader.returned_id or held, held)
        if is_rewind:
            queue.consumers.drop_read_ahead(reader)
            engine.effects.rewound(reader.key)


def release(engine: Engine, consumer: Consumer, queue: Queue, ranges: tuple[int, ...]) -> list[Run]:
    before = consumer.unacked
    if len(ranges) == 2:
        runs = consumer.release(ranges[0], ranges[1])
    else:
        runs = [run for first, last in pairs(ranges) for run in consumer.release(first, last)]
    if runs:
        queue.unacked_count -= before - consumer.unacked
        if queue.order is not None:
            queue.order.unlock(runs)
        queue.consumers.dirty[consumer.key] = None
        if queue.consumers.reading_ahead:
            queue.consumers.update_reading_ahead(consumer)
        engine.dirty.touched[queue.uid] = None
    return runs

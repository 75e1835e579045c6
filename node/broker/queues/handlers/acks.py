"""Applies the commands by which a consumer acks, rejects or returns deliveries."""

from collections.abc import Callable
from functools import partial

from cluster.replication.state_machine import ApplyContext
from cluster.replication.steps import Steps
from node.broker.queues.commands.consuming import (
    ACK_STRUCT,
    FAILED,
    NACKED,
    RELEASED,
    RETURN_KINDS,
    UNPORTIONED_MAX,
    UNSENT,
    decode_requeue,
    decode_settle,
    range_pairs,
)
from node.broker.queues.engine import Engine
from node.broker.queues.fanout import loops
from node.broker.queues.handlers.consuming import serve_or_remove
from node.broker.queues.kind import Ranges
from node.broker.queues.state.books import Exit
from node.broker.queues.state.consumer import Consumer, ConsumerKey
from node.broker.queues.state.queue import Queue
from node.broker.version import Behaviour

_STEP_BYTES = 128 * ACK_STRUCT.size


def settle(engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int) -> Steps[None] | None:
    number, ranges = decode_settle(data, body, end)
    if ranges and ranges[-1] - ranges[0] >= UNPORTIONED_MAX:
        return _settle_in_portions(engine, (meta.origin, number), ranges)
    settle_at_once(engine, (meta.origin, number), ranges)
    return None


def _settle_in_portions(engine: Engine, key: ConsumerKey, ranges: Ranges) -> Steps[None]:
    if key in engine.consumers.by_key:
        consumer, queue = engine.consumers.by_key[key]
        act = partial(queue.kind.settle, queue, engine, consumer)
        must_follow_up = yield from _in_portions(engine, consumer, queue, ranges, act)
        serve_or_remove(engine, consumer, queue)
        if must_follow_up:
            engine.follow_up(queue)
        engine.effects.late = None


def settle_many(engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int) -> Steps[None]:
    if (end - body) % ACK_STRUCT.size or engine.version < Behaviour.RELEASE_1_1:
        return
    for start in range(body, end, _STEP_BYTES):
        loops.settle_each(engine, meta.origin, data[start : min(start + _STEP_BYTES, end)], settle_at_once)
        yield


def settle_at_once(engine: Engine, key: ConsumerKey, ranges: Ranges) -> None:
    if key in engine.consumers.by_key:
        consumer, queue = engine.consumers.by_key[key]
        must_follow_up = queue.kind.settle(queue, engine, consumer, ranges)
        if not consumer.has_credit or consumer.read_ahead:  # or it is in its only rotation already
            serve_or_remove(engine, consumer, queue)
        if must_follow_up:
            engine.follow_up(queue)
        engine.effects.late = None


def discard(engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int) -> Steps[None]:
    number, ranges = decode_settle(data, body, end)
    if (key := (meta.origin, number)) in engine.consumers.by_key:
        consumer, queue = engine.consumers.by_key[key]
        act = partial(queue.kind.discard, queue, engine, consumer)
        yield from _in_portions(engine, consumer, queue, ranges, act)
        serve_or_remove(engine, consumer, queue)
        engine.follow_up(queue)


def drop(engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int) -> Steps[None]:
    """A stream ignores it, because it keeps what its readers settle."""
    number, is_expired, ranges, _ = decode_requeue(data, body, end)
    if engine.version >= Behaviour.RELEASE_1_0 and (key := (meta.origin, number)) in engine.consumers.by_key:
        consumer, queue = engine.consumers.by_key[key]
        if queue.kind.HAS_COMPETING_CONSUMERS:
            reason = Exit.EXPIRED if is_expired else Exit.REJECTED
            yield from _in_portions(
                engine,
                consumer,
                queue,
                ranges,
                lambda part: queue.drop(engine.release(consumer, queue, part), reason),
            )
            serve_or_remove(engine, consumer, queue)
            engine.follow_up(queue)


def await_acks(engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    number, ranges = decode_settle(data, body, end)
    if engine.version >= Behaviour.RELEASE_1_2 and (key := (meta.origin, number)) in engine.consumers.by_key:
        consumer, queue = engine.consumers.by_key[key]
        if queue.unique_ids is not None and not queue.settings.frees_ids_at_delivery:
            runs = [run for pair in range_pairs(ranges) for run in consumer.held_runs(*pair)]
            queue.suspend_ids(runs, is_suspended=False)
            engine.dirty.touch(queue.uid)


def requeue(engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int) -> Steps[None]:
    may_be_timed = engine.version >= Behaviour.RELEASE_1_1
    number, reason, ranges, due_ms = decode_requeue(data, body, end, may_be_timed=may_be_timed)
    if (key := (meta.origin, number)) in engine.consumers.by_key:
        consumer, queue = engine.consumers.by_key[key]
        how = RETURN_KINDS[reason] if reason <= RETURN_KINDS[-1] else FAILED
        if consumer.link:  # it returns only what has not arrived, which it cannot know of inherited messages
            own = [(max(first, consumer.sequences[-1][0]), last) for first, last in range_pairs(ranges)]
            how, ranges = UNSENT, tuple([each for pair in own if pair[0] <= pair[1] for each in pair])
        elif how is NACKED:
            how = RELEASED if queue.settings.has_unlimited_returns else FAILED
        yield from _in_portions(
            engine,
            consumer,
            queue,
            ranges,
            lambda part: queue.kind.requeue(queue, engine, consumer, part, how, due_ms=due_ms),
        )
        serve_or_remove(engine, consumer, queue)
        engine.follow_up(queue)


def _in_portions(
    engine: Engine, consumer: Consumer, queue: Queue, ranges: Ranges, act: Callable[[Ranges], bool | None]
) -> Steps[bool]:
    """Act on ranges of deliveries, of which there may be millions. Returns whether any call has returned true."""
    id_count = ranges[-1] - ranges[0] + 1 if ranges else 0
    if not engine.needs_portions(queue, min(id_count, consumer.unacked)):
        return bool(act(ranges))
    has_work = False
    for portion in consumer.portions(ranges):
        has_work |= bool(act(portion))
        yield from engine.end_portion(queue)
    return has_work

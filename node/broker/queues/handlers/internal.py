"""Applies the commands that no client asks for."""

from cluster.replication.state_machine import ApplyContext
from cluster.replication.steps import Steps
from node.broker.effects import PendingSupply
from node.broker.queues.commands.framing import (
    U64,
    U64_PAIR,
    MalformedCommand,
    decode_head,
    decode_u64,
    decode_u64_pair,
)
from node.broker.queues.commands.internal import DROPPED_RANGE_STRUCT
from node.broker.queues.engine import Engine
from node.broker.queues.handlers.outbox_exits import OutboxExits
from node.broker.queues.state.books import Exit
from node.broker.queues.state.consumer import Consumer, ConsumerKey
from node.broker.queues.state.queue import Queue
from node.broker.version import Behaviour

_DROP_REASONS_BY_VALUE = {each.value: each for each in Exit if each > Exit.FORWARDED}


def dead_letters_done(engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int) -> Steps[None]:
    uid, last, rest = decode_head(U64_PAIR, data, body, end)
    if rest and (
        engine.version < Behaviour.RELEASE_1_0
        or len(rest) % DROPPED_RANGE_STRUCT.size
        or not _DROP_REASONS_BY_VALUE.keys()
        >= set(rest[DROPPED_RANGE_STRUCT.size - 1 :: DROPPED_RANGE_STRUCT.size])
    ):
        raise MalformedCommand
    queue = engine.stored.get(uid)
    if queue is None or queue.is_sealed:
        return
    exits = OutboxExits(engine, queue)
    for first, last_dropped, reason in DROPPED_RANGE_STRUCT.iter_unpack(rest):
        exits.take_due(min(first - 1, last), Exit.FORWARDED)
        exits.take_due(min(last_dropped, last), _DROP_REASONS_BY_VALUE[reason])
    exits.take_due(last, Exit.FORWARDED)
    yield from exits.finish(meta.index)
    if engine.version >= Behaviour.RELEASE_1_2 and queue.dedup_window:
        queue.dedup_window.note_forwarded(engine.now)
        engine.id_timers.rearm(queue)
    if not queue.has_ended:  # otherwise it has no settings any more
        queue.drop_dead_letters()
    if not queue.outbox.run_count:
        engine.with_dead_letters.pop(uid, None)
    engine.changed(queue)


def drop_outbox(engine: Engine, _meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    if (queue := engine.ended.get(decode_u64(data, body, end))) is not None:
        engine.drop(queue)


def drop_source(engine: Engine, _meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    _drop_source(engine, decode_u64(data, body, end))


def drop_all_sources(engine: Engine) -> None:
    for uid in sorted(engine.targets):
        _drop_source(engine, uid)
    for uid, queue in engine.sealed.items():
        queue.dirty_sources |= dict.fromkeys(queue.sources)
        queue.sources = {}
        engine.dirty.touch(uid)
    if engine.inbox is not None:
        engine.inbox.sources.clear()


def forget_forwarded_ids(engine: Engine) -> None:
    """A recovery may lose dead letters in their targets. Their sources must then not take a resend for a duplicate."""
    for uid, queue in engine.stored.items():
        if queue.dedup_window.forget_forwarded():
            engine.dirty.touch(uid)
            if uid in engine.queues:
                engine.id_timers.rearm(queue)


def _drop_source(engine: Engine, uid: int) -> None:
    if engine.inbox is not None:
        engine.inbox.sources.pop(uid, None)
    for target in engine.targets.pop(uid, {}):
        queue = engine.queues[target]
        del queue.sources[uid]
        queue.dirty_sources |= {uid: None}
        engine.dirty.touch(target)


def sync_point(engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    if end - body == U64_PAIR.size and engine.version >= Behaviour.RELEASE_1_0:
        request_id, consumer = decode_u64_pair(data, body, end)
        engine.effects.reply(meta, request_id, int(pending_supply_of(engine, (meta.origin, consumer))))
    else:
        engine.effects.reply(meta, decode_u64(data, body, end))


def announce(engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    """Only transient groups act on it."""
    engine.effects.reply(meta, decode_head(U64, data, body, end)[0])


def tick(_engine: Engine, _meta: ApplyContext, _data: bytes, _body: int, _end: int) -> None:
    """Do nothing: `Engine.begin` has already done what a tick is for."""


def pending_supply_of(engine: Engine, key: ConsumerKey) -> PendingSupply:
    """Whether a queue has more messages for one of its consumers. A drain of AMQP 1.0 ends when it has none."""
    consumer, queue = engine.consumers.by_key.get(key, (None, None))
    if consumer is None or queue is None or not _is_served(consumer, queue):
        return PendingSupply.NOTHING
    if any(each.has_unsent and each is not consumer for each in queue.consumers.reading_ahead.values()):
        return PendingSupply.HELD
    if not queue.kind.has_more_for(queue, consumer):
        return PendingSupply.NOTHING
    if not (consumer.has_credit or consumer.has_read_ahead_credit):
        return PendingSupply.HELD
    return PendingSupply.COMING if queue.uid in engine.unfinished else queue.kind.pending


def _is_served(consumer: Consumer, queue: Queue) -> bool:
    active = queue.consumers.active
    is_passive = active is not None and active is not consumer and active.attached
    return consumer.attached and not (is_passive or consumer.is_standby)

"""Applies the commands that create, change, pause, purge and delete a queue, or act on single messages in it."""

from cluster.replication.state_machine import ApplyContext
from cluster.replication.steps import Steps
from node.broker.effects import MessagesSent, QueueState, Rejection
from node.broker.queue_arguments import without_dormant
from node.broker.queues.commands.admin import (
    CHANGE_STRUCT,
    ONLY_EXPIRIES_BIT,
    MessageAction,
    decode_backfill,
    decode_create_queue,
    decode_delete_queue,
    decode_message_op,
    decode_pause,
    decode_purge,
)
from node.broker.queues.commands.costs import spare_bytes
from node.broker.queues.commands.forgetting import ForgetProgress, RememberedState, decode_forget
from node.broker.queues.commands.framing import MalformedCommand, decode_head, decode_u64_pair
from node.broker.queues.engine import Engine
from node.broker.queues.handlers import message_ops, numbered, reconfigure, waiting_letters
from node.broker.queues.kinds import kind_for
from node.broker.queues.removal import Removal, total_count
from node.broker.queues.state.consumer_set import Pause
from node.broker.queues.state.queue import Queue
from node.broker.queues.streams import forgetting
from node.broker.queues.streams.kind import stream_of
from node.broker.version import Behaviour

STEP_QUEUES_MAX = 64


def create_queue(engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    request_id, uid, config = decode_create_queue(data, body, end)
    # An expired queue is not created again: it is on its way out of the metadata. Nor is one that has moved.
    if uid not in engine.queues and uid not in engine.expired and uid not in engine.moved_away_uids:
        config = config.with_arguments(config.arguments, engine.version)
        created = Queue(uid, config, kind_for(config.settings), engine.version >= Behaviour.RELEASE_0_4)
        if uid in engine.ended:  # its deletion has not reached the metadata
            engine.replace(engine.ended[uid], created)
        else:
            engine.add(created)
    queue = engine.queues.get(uid)
    if queue is not None:
        # For x-expires, a declaration counts as use.
        queue.used_ts = meta.ts
        engine.changed(queue)
    engine.effects.reply(meta, request_id)


def change_queue(engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int) -> Steps[None]:
    request_id, uid, revision, arguments = decode_head(CHANGE_STRUCT, data, body, end)
    queue = engine.queues.get(uid)
    if queue is not None and revision > queue.revision:
        yield from _change_arguments(engine, queue, revision, arguments, meta)
    engine.effects.reply(meta, request_id, Rejection.NO_QUEUE if queue is None else None)


def upgrade_queues(engine: Engine, meta: ApplyContext) -> Steps[None]:
    """Put the arguments into effect that were stored before the group knew them, as if a policy set them now.

    Also open the books of the queues that are older than these, pack their deduplication ids, and mark their consumers.
    """
    engine.upgraded_version = engine.version
    current = None  # the last configuration that needed nothing. Most queues share it
    for number, uid in enumerate(sorted(engine.queues), 1):
        queue = engine.queues[uid]
        engine.open_books(queue)
        engine.pack_dedup_ids(queue)
        if queue.consumers.by_key and engine.version >= Behaviour.RELEASE_1_2:
            _mark_consumers_without_acks(engine, queue)
        if queue.config is current or not queue.config.awaits_upgrade(engine.version):
            current = queue.config
        else:
            yield from _upgrade(engine, queue, meta)
        if number % STEP_QUEUES_MAX == 0:
            yield


def _mark_consumers_without_acks(engine: Engine, queue: Queue) -> None:
    """Clients reconnect during a rolling upgrade, so most consumers are older than the version."""
    for consumer in queue.consumers.by_key.values():
        if consumer.no_ack and not consumer.settles_on_send:
            consumer.settles_on_send = True
            queue.consumers.dirty[consumer.key] = None
            engine.dirty.touch(queue.uid)


def _upgrade(engine: Engine, queue: Queue, meta: ApplyContext) -> Steps[None]:
    """Only the metadata knows whether arguments are dormant. If they are not, the reconciler sends them again."""
    stored = queue.config.arguments
    may_be_dormant = queue.config.arguments_version < Behaviour.RELEASE_1_1 <= engine.version
    arguments = without_dormant(stored) if may_be_dormant else stored
    revision = queue.revision if arguments == stored else queue.revision - 1
    # Only the header of a revised queue stores a pending backfill.
    yield from _change_arguments(engine, queue, max(revision, 1), arguments, meta)


def _change_arguments(
    engine: Engine, queue: Queue, revision: int, arguments: bytes, meta: ApplyContext
) -> Steps[None]:
    before = queue.settings
    engine.queue_changes += 1
    reconfigure.change(
        queue, revision, queue.config.with_arguments(arguments, engine.version), meta, engine.version
    )
    engine.spare_bytes += spare_bytes(queue.settings) - spare_bytes(before)
    if queue.settings.delivery_limit >= 0:
        while queue.enforce_delivery_limit(meta.ts):
            yield
    if engine.version >= Behaviour.RELEASE_1_0:
        queue.kind.follow_settings(queue, before)
    if queue.dedup_window or queue.dedup_window.limits is not None:  # no other survives a restore
        queue.dedup_window.follow(queue.settings, engine.now)
        engine.id_timers.rearm(queue)
    if before.key_delivery_rate and queue.settings.key_settings != before.key_settings:
        engine.dirty.is_save_due = True  # the last checkpoint keeps the old buckets in memory
    # What was not sent must follow the new rules.
    if queue.settings.has_keys_or_throttles and queue.settings.schedule != before.schedule:
        engine.effects.recall(queue.consumers.by_key, needs_reply=False, is_all=True)
    elif queue.settings.is_unique:  # a purge could not free the ids of read-ahead at once
        engine.effects.recall(queue.consumers.reading_ahead, needs_reply=False)
    if queue.outbox.waiting is not None:
        yield from waiting_letters.follow_settings(engine, queue, before)
    yield from _on_reconfigured(engine, queue)


def backfill(engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int) -> Steps[None]:
    uid, revision, last, entry_traits = decode_backfill(data, body, end)
    queue = engine.queues.get(uid)
    if queue is not None and revision == queue.revision:
        if last >= ONLY_EXPIRIES_BIT and engine.version >= Behaviour.RELEASE_1_2:
            reconfigure.extend_expiries(queue, last - ONLY_EXPIRIES_BIT, entry_traits)
        else:
            reconfigure.backfill(queue, last, entry_traits)
            queue.kind.on_backfilled(queue, meta.ts)
        engine.unsaved_runs += len(entry_traits)
        yield from _on_reconfigured(engine, queue)


def _on_reconfigured(engine: Engine, queue: Queue) -> Steps[None]:
    yield from queue.kind.reindex(queue)
    if not queue.outbox.run_count:
        engine.with_dead_letters.pop(queue.uid, None)
    if queue.backfill_pending[1]:
        engine.backfill_pending[queue.uid] = queue.backfill_pending
    else:
        engine.backfill_pending.pop(queue.uid, None)
    engine.changed(queue)


def delete_queue(engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    request_id, uid, if_unused, if_empty, counts_all = decode_delete_queue(data, body, end)
    queue = engine.queues.get(uid)
    if uid in engine.expired:
        del engine.expired[uid]
        engine.dirty.expire(uid)
        engine.effects.reply(meta, request_id, 0)
    elif queue is None:
        engine.effects.reply(meta, request_id, _missing_queue_rejection(engine, uid))
    elif if_unused and queue.consumers.attached_count:
        engine.effects.reply(meta, request_id, Rejection.IN_USE)
    elif if_empty and _has_messages(queue, engine.version, counts_all=counts_all):
        engine.effects.reply(meta, request_id, Rejection.NOT_EMPTY)
    else:
        removal = Removal(queue.waiting_count, total_count(queue))
        engine.end(queue)
        engine.effects.reply(meta, request_id, removal.as_reply(engine.version))


def _has_messages(queue: Queue, version: int, *, counts_all: bool) -> bool:
    if queue.waiting_count or queue.outbox.waiting is not None:
        return True
    if version < Behaviour.RELEASE_1_3:
        return False
    return bool(total_count(queue) if counts_all else queue.delayed.count)


def purge(engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    request_id, uid, bound = decode_purge(data, body, end, engine.version)
    queue = engine.queues.get(uid)
    if queue is None:
        engine.effects.reply(meta, request_id, Rejection.NO_QUEUE)
        return
    if bound is not None and bound.generation != queue.generation and not queue.settings.is_stream:
        engine.effects.reply(meta, request_id, 0)
        return
    purged, outgoing = queue.waiting_count, queue.outbox.message_count
    if bound is None:
        queue.kind.purge(queue)
    else:
        purged = queue.kind.purge_before(queue, bound.end, bound.messages)
    if queue.outbox.waiting is not None:
        waiting_letters.abandon(queue, None if bound is None else bound.end)
        engine.index_waiting_letters(queue)
    engine.effects.recall(queue.consumers.reading_ahead, needs_reply=True)
    engine.changed(queue)
    removal = Removal(purged, purged + outgoing - queue.outbox.message_count)
    engine.effects.reply(meta, request_id, removal.as_reply(engine.version))


def forget_client_state(engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    if engine.version < Behaviour.RELEASE_1_1:
        raise MalformedCommand
    request_id, uid, what, before_ms, begun = decode_forget(data, body, end)
    queue = engine.queues.get(uid)
    if queue is None:
        engine.effects.reply(meta, request_id, Rejection.NO_QUEUE)
        return
    scan = ForgetProgress()
    if what is RememberedState.DEDUP_IDS:
        scan = ForgetProgress(queue.dedup_window.clear() + numbered.forget_sequences(engine, queue))
        engine.dirty.touch(uid)  # even if all had ended: their rows may still refer to the pool
        engine.id_timers.rearm(queue)
    elif (stream := stream_of(queue)) is not None:
        scan = forgetting.forget_unused(queue, stream, what, before_ms, begun)
        forgetting.on_names_changed(engine, queue, stream)
        engine.dirty.is_save_due |= scan.forgotten > begun.forgotten
    if scan.forgotten:
        engine.dirty.touch(uid)
    engine.effects.reply(meta, request_id, scan.pack() if scan.after else scan.forgotten)


def pause(engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    request_id, uid, is_paused, by = decode_pause(data, body, end)
    queue = engine.queues.get(uid)
    if queue is not None and is_paused != (queue.consumers.pause is not None):
        if is_paused:
            queue.consumers.suspend(Pause(meta.ts, by))
            engine.effects.recall(queue.consumers.by_key, needs_reply=False, is_all=True)
        else:
            queue.consumers.resume()
        engine.changed(queue)
    engine.effects.reply(meta, request_id, Rejection.NO_QUEUE if queue is None else None)


def message_op(engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int) -> Steps[None]:
    request_id, uid, action, value, selection = decode_message_op(data, body, end)
    queue = engine.queues.get(uid)
    if queue is None:
        engine.effects.reply(meta, request_id, Rejection.NO_QUEUE)
        return
    engine.cut_block_hints = {
        each: at for each, at in engine.cut_block_hints.items() if each in engine.queues
    }
    first_number = queue.outbox.next_number
    count = yield from message_ops.apply_action(
        queue, action, value, selection, meta.ts, version=engine.version, hints=engine.cut_block_hints
    )
    engine.unsaved_runs += count
    if queue.outbox.waiting is not None:
        engine.index_waiting_letters(queue)
    engine.changed(queue)
    if engine.version >= Behaviour.RELEASE_1_3 and action in (MessageAction.MOVE, MessageAction.REDRIVE):
        engine.effects.reply(meta, request_id, MessagesSent(count, first_number))
    else:
        engine.effects.reply(meta, request_id, count)


def probe(engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    """How a node without a replica learns the counts of a queue."""
    request_id, uid = decode_u64_pair(data, body, end)
    if engine.version >= Behaviour.RELEASE_0_4:
        engine.effects.reply(meta, request_id, queue_state(engine, uid))


def queue_state(engine: Engine, uid: int) -> QueueState | Rejection:
    queue = engine.queues.get(uid)
    if queue is None:
        return _missing_queue_rejection(engine, uid)
    dues_ms = (
        (queue.delayed.next_due(), queue.delayed.last_due())
        if engine.version >= Behaviour.RELEASE_1_3
        else ()
    )
    return QueueState(
        queue.waiting_count, queue.consumers.attached_count, *[-(-due_ms // 1000) for due_ms in dues_ms]
    )


def _missing_queue_rejection(engine: Engine, uid: int) -> Rejection:
    """For the requests whose senders answer NO_QUEUE by deleting the queue from the metadata."""
    return Rejection.MOVED if uid in engine.moved_away_uids else Rejection.NO_QUEUE

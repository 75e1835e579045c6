"""Applies basic.get."""

from cluster.replication.state_machine import Meta
from node.broker.effects import Rejection
from node.broker.queues.commands.consuming import decode_get, decode_get_some
from node.broker.queues.engine import Engine
from node.broker.queues.fifo import basic_get
from node.broker.queues.replay import feeding
from node.broker.queues.state.consumer import Consumer


def get_one(engine: Engine, meta: Meta, data: bytes, body: int, end: int) -> None:
    _serve_get(engine, meta, (*decode_get(data, body, end), 0))


def get_some(engine: Engine, meta: Meta, data: bytes, body: int, end: int) -> None:
    _serve_get(engine, meta, decode_get_some(data, body, end))


def _serve_get(engine: Engine, meta: Meta, request: tuple[int, int, int, int, int]) -> None:
    request_id, session, number, uid, more = request
    queue = engine.queues.get(uid)
    if queue is None:
        engine.effects.reply(meta, request_id, Rejection.NO_QUEUE)
        return
    key = (meta.origin, number)
    holder, holder_queue = engine.consumers.by_key.get(key, (None, queue))
    if holder_queue is not queue or (holder is not None and holder.attached):
        engine.effects.reply(meta, request_id, Rejection.DUPLICATE)
        return
    queue.used_ts = meta.ts
    engine.dirty.touch(uid)
    engine.follow_up(queue)
    if queue.replay and queue.order is None:
        more = feeding.feed_get(queue, more)
    is_empty = not (
        queue.ready_count or queue.replay or any(other != key for other in queue.consumers.reading_ahead)
    )
    if is_empty or queue.consumers.pause is not None or queue.stream is not None:
        engine.effects.reply(meta, request_id)
        return
    if holder is None:
        holder = Consumer(key, (meta.origin, session), window=0, attached=False)
        queue.consumers.by_key[key] = holder
        engine.consumers.add(holder, queue)
    if queue.ready_count and queue.order is None:
        result = basic_get.take(queue, holder, more, meta.ts)
        # Expired messages behind this one are next now. They go, and are not counted.
        engine.follow_up(queue)
        remaining = queue.waiting_count - holder.read_ahead
        engine.effects.reply(meta, request_id, result._replace(remaining=remaining))
    else:
        # Other consumers have read-ahead. The queue is empty only if all of it was sent, so recall it.
        # Or the queue is ordered, and the search for a free key may take several entries.
        holder.request_id = request_id
        queue.consumers.pending_gets[key] = holder
        queue.consumers.dirty[key] = None
        engine.follow_up(queue)

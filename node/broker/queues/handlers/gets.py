"""Applies basic.get."""

from cluster.replication.state_machine import ApplyContext
from node.broker.effects import Rejection
from node.broker.queues.commands.consuming import GET_SETTLES_ON_SEND_BIT, GET_SOME_STRUCT, GET_STRUCT
from node.broker.queues.commands.framing import decode_exact
from node.broker.queues.engine import Engine
from node.broker.queues.state.consumer import NO_NODE, Consumer
from node.broker.queues.state.queue import Queue
from node.broker.version import Behaviour


def get_one(engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    _serve_get(engine, meta, (*decode_exact(GET_STRUCT, data, body, end), 0))


def get_some(engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    _serve_get(engine, meta, decode_exact(GET_SOME_STRUCT, data, body, end))


def can_answer_empty_locally(queue: Queue) -> bool:
    """Whether anybody's basic.get needs no entry. A get is a use for x-expires, and its entry fires a due timer."""
    return not (queue.kind.can_get(queue, (NO_NODE, 0)) or queue.settings.expires_ms or queue.next_due())


def _serve_get(engine: Engine, meta: ApplyContext, request: tuple[int, ...]) -> None:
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
    engine.dirty.touched[uid] = None
    engine.follow_up(queue)
    if queue.consumers.pause is not None or not queue.kind.can_get(queue, key):
        engine.effects.reply(meta, request_id)
        return
    if holder is None:
        holder = Consumer(key, (meta.origin, session), window=0, attached=False)
        queue.consumers.add(holder)
        engine.consumers.add(holder, queue)
    if engine.version >= Behaviour.RELEASE_1_2:
        holder.settles_on_send = more >= GET_SETTLES_ON_SEND_BIT
        more %= GET_SETTLES_ON_SEND_BIT
    queue.kind.get(queue, engine, holder, meta, request_id=request_id, more=more)

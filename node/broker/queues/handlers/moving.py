"""Applies the commands that move a queue between shards. Only an empty queue leaves, so no message is ever copied."""

from collections.abc import Callable, Container

from cluster.replication.state_machine import Meta
from node.broker.effects import Cancelled
from node.broker.queues.checkpoint import export
from node.broker.queues.commands import UNLIMITED_WINDOW
from node.broker.queues.commands.framing import decode_one
from node.broker.queues.commands.moving import decode_move, decode_windows
from node.broker.queues.engine import Engine
from node.broker.queues.state.moves import MoveMark, Stage
from node.broker.queues.state.queue import Queue
from node.broker.version import Behaviour

Step = Callable[[Engine, int, int, int, bytes], None]
"""Takes the origin, the uid, the move, and the rest of the command."""


def handler(step: Step) -> Callable[[Engine, Meta, bytes, int, int], None]:
    def apply(engine: Engine, meta: Meta, data: bytes, body: int, end: int) -> None:
        request_id, uid, move, rest = decode_move(data, body, end)
        if engine.version >= Behaviour.RELEASE_0_4:
            step(engine, meta.origin, uid, move, rest)
            engine.effects.reply(meta, request_id, engine.moves.get(uid).move)

    return apply


def is_drained(queue: Queue) -> bool:
    """Whether nothing in the queue refers to this shard's log, and no request waits in it."""
    has_messages = queue.ready_count or queue.unacked_count or queue.delayed.count or queue.outbox.run_count
    is_busy = queue.backfill_pending[1] or len(queue.consumers.by_key) > queue.consumers.attached_count
    return not (has_messages or is_busy)


# --- in the source ---


def stop_publishing(engine: Engine, origin: int, uid: int, move: int, _rest: bytes) -> None:
    mark = engine.moves.get(uid)
    if move > mark.move:
        engine.moves.put(uid, MoveMark(move, Stage.STOPPING, (origin,)))
    elif (move, Stage.STOPPING) == mark[:2]:
        engine.moves.put(uid, mark._replace(nodes=tuple(sorted({*mark.nodes, origin}))))


def seal(engine: Engine, _origin: int, uid: int, move: int, rest: bytes) -> None:
    target = decode_one(rest, 0, len(rest))
    mark, queue = engine.moves.get(uid), engine.queues.get(uid)
    if mark[:2] != (move, Stage.STOPPING) or queue is None or not is_drained(queue):
        return
    consumers = [consumer for _, consumer in sorted(queue.consumers.by_key.items())]
    if any(consumer.key[0] not in mark.nodes for consumer in consumers):
        return  # its node would not follow the queue
    for consumer in consumers:
        consumer.purged = 0
        queue.consumers.drop_read_ahead(consumer)
        queue.consumers.resize(consumer, 0)
    engine.moves.put(uid, MoveMark(move, Stage.SEALED, (), target, export.export_queue(queue)))
    for consumer in consumers:
        engine.consumers.remove(consumer, queue)  # so that `drop` does not cancel it
    engine.drop(queue)


def keep(engine: Engine, _origin: int, uid: int, move: int, _rest: bytes) -> None:
    mark = engine.moves.get(uid)
    if move > mark.move or mark[:2] == (move, Stage.STOPPING):
        engine.moves.put(uid, MoveMark(move, Stage.STAYING))


def trim(engine: Engine, _origin: int, uid: int, move: int, _rest: bytes) -> None:
    mark = engine.moves.get(uid)
    if not move:
        engine.moves.drop(uid)
    elif move == mark.move:
        engine.moves.put(uid, mark._replace(exported=b""))


# --- in the target ---


def import_queue(engine: Engine, _origin: int, uid: int, move: int, rest: bytes) -> None:
    if move <= engine.moves.get(uid).move:
        return
    if not rest:  # after a recovery: the state is lost, and the reconciler creates the queue
        engine.moves.put(uid, MoveMark(move, Stage.STAYING))
        return
    queue = export.import_queue(uid, rest)
    if uid in engine.queues:  # after a recovery: a copy that the metadata had ceased to name
        engine.drop(engine.queues[uid])
    if uid in engine.expired:
        del engine.expired[uid]
        engine.dirty.expire(uid)
    engine.queues[uid] = queue
    for source in queue.sources:
        engine.targets.setdefault(source, {})[uid] = None
    nodes = tuple(sorted({origin for origin, _ in queue.consumers.by_key}))
    for key, consumer in sorted(queue.consumers.by_key.items()):
        if key in engine.consumers.by_key:  # its node has restarted, and given the id to another
            queue.consumers.detach(consumer)
            queue.consumers.remove(consumer)
        else:
            engine.consumers.add(consumer, queue)
    engine.moves.put(uid, MoveMark(move, Stage.STAYING, nodes))
    _changed(engine, queue)


def claim(engine: Engine, origin: int, uid: int, move: int, rest: bytes) -> None:
    windows = decode_windows(rest)
    _end_unclaimed(engine, origin, uid, move, windows)
    queue = engine.queues.get(uid)
    for number, window in windows.items():
        consumer = queue.consumers.by_key.get((origin, number)) if queue is not None else None
        if queue is None or consumer is None:
            engine.effects.add(origin, Cancelled(number))
        elif consumer.attached:
            queue.consumers.resize(consumer, min(window, UNLIMITED_WINDOW))
    if queue is not None:
        _changed(engine, queue)


def drop_unclaimed(engine: Engine, _origin: int, uid: int, move: int, rest: bytes) -> None:
    _end_unclaimed(engine, decode_one(rest, 0, len(rest)), uid, move, ())


def _end_unclaimed(engine: Engine, node: int, uid: int, move: int, claimed: Container[int]) -> None:
    if engine.moves.get(uid).move != move or not engine.moves.stop_awaiting(uid, node):
        return
    queue = engine.queues.get(uid)
    if queue is None:
        return
    ended = [
        consumer
        for (origin, number), consumer in sorted(queue.consumers.by_key.items())
        if origin == node and number not in claimed and consumer.attached and not consumer.unacked
    ]
    for consumer in ended:
        queue.consumers.detach(consumer)
        engine.consumers.remove(consumer, queue)
    if ended and not engine.auto_delete(queue):
        _changed(engine, queue)


def _changed(engine: Engine, queue: Queue) -> None:
    queue.consumers.activate_next()
    engine.dirty.touch(queue.uid)
    engine.follow_up(queue)

"""Applies the commands that move a queue between shards. Only an empty queue leaves, so no message is ever copied."""

from collections.abc import Callable, Container

from node.broker.effects import Cancelled
from node.broker.queues.commands import UNLIMITED_WINDOW, CommandKind
from node.broker.queues.commands.framing import decode_one
from node.broker.queues.engine import Engine
from node.broker.queues.legacy import empty_moves
from node.broker.queues.moves.commands import decode_windows
from node.broker.queues.moves.marks import MoveMark, MoveMarks, Stage
from node.broker.queues.state.queue import Queue

Step = Callable[[MoveMarks, int, int, int, bytes], None]
"""Takes the origin, the uid, the move, and the rest of the command."""


# --- in the source ---


def stop_publishing(marks: MoveMarks, origin: int, uid: int, move: int, _rest: bytes) -> None:
    mark = marks.get(uid)
    if move > mark.move:
        marks.put(uid, MoveMark(move, Stage.STOPPING, (origin,)))
    elif (move, Stage.STOPPING) == mark[:2]:
        marks.put(uid, mark._replace(nodes=tuple(sorted({*mark.nodes, origin}))))


def seal(marks: MoveMarks, _origin: int, uid: int, move: int, rest: bytes) -> None:
    engine = marks.engine
    target = decode_one(rest, 0, len(rest))
    mark, queue = marks.get(uid), engine.queues.get(uid)
    if mark[:2] != (move, Stage.STOPPING) or queue is None or not queue.is_drained():
        return
    consumers = [consumer for _, consumer in sorted(queue.consumers.by_key.items())]
    if any(consumer.key[0] not in mark.nodes for consumer in consumers):
        return  # its node would not follow the queue
    for consumer in consumers:
        consumer.purged = 0
        queue.consumers.drop_read_ahead(consumer)
        queue.consumers.resize(consumer, 0)
    marks.put(uid, MoveMark(move, Stage.SEALED, (), target, empty_moves.export_queue(queue)))
    for consumer in consumers:
        engine.consumers.remove(consumer, queue)  # so that `drop` does not cancel it
    engine.drop(queue)


def keep(marks: MoveMarks, _origin: int, uid: int, move: int, _rest: bytes) -> None:
    mark = marks.get(uid)
    if move > mark.move or mark[:2] == (move, Stage.STOPPING):
        marks.put(uid, MoveMark(move, Stage.STAYING))


def trim(marks: MoveMarks, _origin: int, uid: int, move: int, _rest: bytes) -> None:
    mark = marks.get(uid)
    if not move:
        marks.drop(uid)
    elif move == mark.move:
        marks.put(uid, mark._replace(exported=b""))


# --- in the target ---


def import_queue(marks: MoveMarks, _origin: int, uid: int, move: int, rest: bytes) -> None:
    engine = marks.engine
    if move <= marks.get(uid).move:
        return
    if not rest:  # after a recovery: the state is lost, and the reconciler creates the queue
        marks.put(uid, MoveMark(move, Stage.STAYING))
        return
    queue = empty_moves.import_queue(uid, rest)
    if uid in engine.stored:  # after a recovery: a copy that the metadata had ceased to name
        engine.drop(engine.stored[uid])
    if uid in engine.expired:
        del engine.expired[uid]
        engine.dirty.expire(uid)
    engine.add(queue)
    if queue.config.awaits_upgrade():
        engine.upgraded_to = 0
    engine.add_target(queue, queue.sources)
    nodes = tuple(sorted({origin for origin, _ in queue.consumers.by_key}))
    for key, consumer in sorted(queue.consumers.by_key.items()):
        if key in engine.consumers.by_key:  # its node has restarted, and given the id to another
            queue.consumers.detach(consumer)
            queue.consumers.remove(consumer)
        else:
            engine.consumers.add(consumer, queue)
    marks.put(uid, MoveMark(move, Stage.STAYING, nodes))
    _changed(engine, queue)


def claim(marks: MoveMarks, origin: int, uid: int, move: int, rest: bytes) -> None:
    windows = decode_windows(rest)
    _end_unclaimed(marks, origin, uid, move, windows)
    queue = marks.engine.queues.get(uid)
    for number, window in windows.items():
        consumer = queue.consumers.by_key.get((origin, number)) if queue is not None else None
        if queue is None or consumer is None:
            marks.engine.effects.add(origin, Cancelled(number))
        elif consumer.attached:
            queue.consumers.resize(consumer, min(window, UNLIMITED_WINDOW))
    if queue is not None:
        _changed(marks.engine, queue)


def drop_unclaimed(marks: MoveMarks, _origin: int, uid: int, move: int, rest: bytes) -> None:
    _end_unclaimed(marks, decode_one(rest, 0, len(rest)), uid, move, ())


def _end_unclaimed(marks: MoveMarks, node: int, uid: int, move: int, claimed: Container[int]) -> None:
    if marks.get(uid).move != move or not marks.stop_awaiting(uid, node):
        return
    queue = marks.engine.queues.get(uid)
    if queue is None:
        return
    ended = [
        consumer
        for (origin, number), consumer in sorted(queue.consumers.by_key.items())
        if origin == node and number not in claimed and consumer.attached and not consumer.unacked
    ]
    for consumer in ended:
        queue.consumers.detach(consumer)
        marks.engine.consumers.remove(consumer, queue)
    if ended and not marks.engine.auto_delete(queue):
        _changed(marks.engine, queue)


def _changed(engine: Engine, queue: Queue) -> None:
    queue.consumers.activate_next()
    engine.changed(queue)


STEPS: dict[int, Step] = {
    CommandKind.STOP_PUBLISHING: stop_publishing,
    CommandKind.SEAL_QUEUE: seal,
    CommandKind.KEEP_QUEUE: keep,
    CommandKind.IMPORT_QUEUE: import_queue,
    CommandKind.CLAIM_CONSUMERS: claim,
    CommandKind.DROP_UNCLAIMED: drop_unclaimed,
    CommandKind.TRIM_MARK: trim,
}

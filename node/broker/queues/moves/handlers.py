"""Applies the commands of a cutover, by which a queue leaves one shard and enters another."""

from collections.abc import Callable, Container

from cluster.replication.steps import Steps
from node.broker.effects import Cancelled
from node.broker.queues.commands import UNLIMITED_WINDOW, CommandKind
from node.broker.queues.commands.framing import decode_u64
from node.broker.queues.engine import Engine
from node.broker.queues.handlers.consuming import end_consumers
from node.broker.queues.legacy import empty_moves
from node.broker.queues.moves.commands import decode_seal, decode_windows
from node.broker.queues.moves.rows import import_rows
from node.broker.queues.moves.states import MoveState, MoveStates, Stage
from node.broker.queues.state.consumer import NO_NODE
from node.broker.queues.state.lane import BLOCK_RUNS
from node.broker.queues.state.queue import Queue
from node.broker.version import Behaviour

MoveHandler = Callable[[MoveStates, int, int, int, bytes], Steps[None] | None]
"""Takes the origin, the uid, the move, and the rest of the command."""


# --- in the source ---


def stop_publishing(states: MoveStates, origin: int, uid: int, move: int, _rest: bytes) -> None:
    state = states.get(uid)
    if move > state.move:
        states.put(uid, MoveState(move, Stage.STOPPING, (origin,)))
    elif (move, Stage.STOPPING) == state[:2]:
        states.put(uid, state._replace(nodes=tuple(sorted({*state.nodes, origin}))))


def seal_backlog(states: MoveStates, _origin: int, uid: int, move: int, rest: bytes) -> None:
    target, moves = decode_seal(rest)
    moves[uid] = move
    if all(_can_seal(states, *each) for each in moves.items()):
        for each in sorted(moves):
            _seal(states, each, moves[each], target)


def _can_seal(states: MoveStates, uid: int, move: int) -> bool:
    state, queue = states.get(uid), states.engine.queues.get(uid)
    if state[:2] != (move, Stage.STOPPING) or queue is None or states.engine.version < Behaviour.RELEASE_1_1:
        return False
    if queue.consumers.pending_gets:
        return False  # the reply would name a place in the next log
    # A range of this log means nothing in the next, and a node that has not stopped would not follow.
    return not queue.backfill_pending[1] and all(
        node in (NO_NODE, *state.nodes) for node, _ in queue.consumers.by_key
    )


def _seal(states: MoveStates, uid: int, move: int, target: int) -> None:
    engine, queue = states.engine, states.engine.queues[uid]
    for _, consumer in sorted(queue.consumers.by_key.items()):
        if consumer.attached:
            queue.consumers.drop_read_ahead(consumer)
            queue.consumers.resize(consumer, 0)
    states.put(uid, MoveState(move, Stage.SEALED, (), target))
    engine.seal(queue)


def seal_empty_queue(states: MoveStates, _origin: int, uid: int, move: int, rest: bytes) -> None:
    engine = states.engine
    target = decode_u64(rest, 0, len(rest))
    state, queue = states.get(uid), engine.queues.get(uid)
    if state[:2] != (move, Stage.STOPPING) or queue is None or not queue.is_drained():
        return
    consumers = [consumer for _, consumer in sorted(queue.consumers.by_key.items())]
    if any(consumer.key[0] not in state.nodes for consumer in consumers):
        return  # its node would not follow the queue
    for consumer in consumers:
        consumer.purged = 0
        queue.consumers.drop_read_ahead(consumer)
        queue.consumers.resize(consumer, 0)
    states.put(uid, MoveState(move, Stage.SEALED, (), target, empty_moves.export_queue(queue)))
    for consumer in consumers:
        engine.consumers.remove(consumer, queue)  # so that `drop` does not cancel it
    engine.drop(queue)


def keep_queue(states: MoveStates, _origin: int, uid: int, move: int, _rest: bytes) -> None:
    state = states.get(uid)
    if move > state.move or state[:2] == (move, Stage.STOPPING):
        states.put(uid, MoveState(move, Stage.STAYING))


def trim_to_tombstone(states: MoveStates, _origin: int, uid: int, move: int, _rest: bytes) -> None:
    engine, state = states.engine, states.get(uid)
    is_twin = move >= state.move and (uid in engine.queues or uid in engine.expired)  # after a recovery
    if not move:
        states.drop(uid)
    elif is_twin and engine.version >= Behaviour.RELEASE_1_1:
        if uid in engine.queues:
            engine.seal(engine.queues[uid])  # so none of its messages counts as lost
            states.drop_sealed(uid)
        _drop_stale_queue(engine, uid)
        states.put(uid, MoveState(move, Stage.SEALED))
    elif move == state.move:
        states.put(uid, state._replace(exported=b""))
        states.drop_sealed(uid)


# --- in the target ---


def import_copy(states: MoveStates, _origin: int, uid: int, move: int, rest: bytes) -> Steps[None]:
    engine, token, copy = states.engine, decode_u64(rest, 0, len(rest)), states.incoming.by_uid.get(uid)
    if move <= states.get(uid).move or copy is None or copy.head.token != token:
        return
    if (
        queue := (yield from import_rows(uid, copy.rows, copy.unpacked_rows, copy.ids, copy.unique_ids))
    ) is not None:
        runs = queue.unpacked_runs()
        for start in range(0, len(runs), BLOCK_RUNS):
            engine.refcounts.add(runs[start : start + BLOCK_RUNS])
            yield
        engine.refcounts.add((), queue.blocks())
        _drop_stale_queue(engine, uid)
        engine.dirty.add_rows(uid, copy.rows)
        engine.add(queue)
        states.incoming.drop(uid, is_imported=True)
        _resume_serving(states, queue, move)


def import_queue(states: MoveStates, _origin: int, uid: int, move: int, rest: bytes) -> None:
    if move <= states.get(uid).move:
        return
    if not rest:  # after a recovery: the state is lost, and the reconciler creates the queue
        states.put(uid, MoveState(move, Stage.STAYING))
        return
    queue = empty_moves.import_queue(uid, rest)
    _drop_stale_queue(states.engine, uid)
    states.engine.add(queue)
    _resume_serving(states, queue, move)


def await_import(states: MoveStates, _origin: int, uid: int, move: int, _rest: bytes) -> None:
    """The import will be repeated, and would replace a queue that a client has created and filled meanwhile."""
    engine, state = states.engine, states.get(uid)
    is_absent = uid not in engine.stored and uid not in engine.expired
    if is_absent and state.move < move and engine.version >= Behaviour.RELEASE_1_1:
        states.put(uid, state._replace(stage=Stage.SEALED))


def _drop_stale_queue(engine: Engine, uid: int) -> None:
    if uid in engine.stored:  # sealed by an earlier move, or left behind by a recovery
        engine.drop(engine.stored[uid])
    if uid in engine.expired:
        del engine.expired[uid]
        engine.dirty.expire(uid)


def _resume_serving(states: MoveStates, queue: Queue, move: int) -> None:
    engine, uid = states.engine, queue.uid
    if queue.kind.has_many_names:
        engine.with_many_names[uid] = None
    if queue.config.awaits_upgrade():
        engine.upgraded_version = 0
    if queue.settings.expires_ms and engine.version >= Behaviour.RELEASE_1_3:
        queue.used_ts = engine.now  # no client could use it since its seal, which an outage may have followed
    engine.add_dead_letter_target(queue, queue.sources)
    nodes = tuple(sorted({origin for origin, _ in queue.consumers.by_key} - {NO_NODE}))
    states.put(uid, MoveState(move, Stage.STAYING, nodes))
    _adopt_consumers(engine, queue)
    if uid in engine.queues:
        _mark_changed(engine, queue)


def _adopt_consumers(engine: Engine, queue: Queue) -> None:
    """One whose key is taken here ends: after a restart, a node of release 1.0 uses its ids again."""
    registry, namesakes = engine.consumers, []
    for key, consumer in sorted(queue.consumers.by_key.items()):
        if key not in registry.by_key:
            registry.add(consumer, queue)
        elif engine.version < Behaviour.RELEASE_1_1:
            queue.consumers.detach(consumer)
            queue.consumers.remove(consumer)
        else:  # it borrows the key, so that it ends as any other does
            namesakes.append(registry.by_key[key])
            registry.forget(namesakes[-1][0])
            registry.add(consumer, queue)
    if namesakes:
        ended = [queue.consumers.by_key[namesake.key] for namesake, _ in namesakes]
        end_consumers(engine, queue, ended, engine.now, failed=False)
    for namesake in namesakes:
        registry.add(*namesake)


def claim_consumers(states: MoveStates, origin: int, uid: int, move: int, rest: bytes) -> None:
    windows = decode_windows(rest)
    _end_unclaimed_consumers(states, origin, uid, move, windows)
    queue = states.engine.queues.get(uid)
    for number, window in windows.items():
        consumer = queue.consumers.by_key.get((origin, number)) if queue is not None else None
        if queue is None or consumer is None:
            states.engine.effects.add(origin, Cancelled(number))
        elif consumer.attached:
            queue.consumers.resize(consumer, min(window, UNLIMITED_WINDOW))
            if (
                consumer is queue.consumers.active
            ):  # its node may not have followed this shard when it became so
                states.engine.notify_active(consumer, is_active=True)
    if queue is not None:
        _mark_changed(states.engine, queue)


def drop_unclaimed(states: MoveStates, _origin: int, uid: int, move: int, rest: bytes) -> None:
    _end_unclaimed_consumers(states, decode_u64(rest, 0, len(rest)), uid, move, ())


def _end_unclaimed_consumers(
    states: MoveStates, node: int, uid: int, move: int, claimed: Container[int]
) -> None:
    if states.get(uid).move != move or not states.stop_awaiting_claim(uid, node):
        return
    queue = states.engine.queues.get(uid)
    if queue is None:
        return
    ended = [
        consumer
        for (origin, number), consumer in sorted(queue.consumers.by_key.items())
        if origin == node and number not in claimed
    ]
    if states.engine.version < Behaviour.RELEASE_1_1:
        ended = [each for each in ended if each.attached and not each.unacked]
    if ended:
        end_consumers(states.engine, queue, ended, states.engine.now, failed=False)


def _mark_changed(engine: Engine, queue: Queue) -> None:
    queue.consumers.activate_next(engine)
    engine.changed(queue)


CUTOVER_HANDLERS: dict[int, MoveHandler] = {
    CommandKind.STOP_PUBLISHING: stop_publishing,
    CommandKind.SEAL_BACKLOG: seal_backlog,
    CommandKind.IMPORT_COPY: import_copy,
    CommandKind.SEAL_QUEUE: seal_empty_queue,
    CommandKind.KEEP_QUEUE: keep_queue,
    CommandKind.IMPORT_QUEUE: import_queue,
    CommandKind.AWAIT_IMPORT: await_import,
    CommandKind.CLAIM_CONSUMERS: claim_consumers,
    CommandKind.DROP_UNCLAIMED: drop_unclaimed,
    CommandKind.TRIM_STATE: trim_to_tombstone,
}

"""Applies the commands that start and cancel a replay, or drop a history. To them, a stream is not there."""

from cluster.replication.state_machine import ApplyContext
from node.broker.effects import Rejection
from node.broker.queues.commands.admin import USER_NAME_BYTES_MAX
from node.broker.queues.commands.framing import decode_exact, decode_head, decode_u64_pair
from node.broker.queues.engine import Engine
from node.broker.queues.replay.commands import DROP_HISTORY_LAYOUT, START_REPLAY_LAYOUT
from node.broker.queues.replay.kind import ReplayableKind
from node.broker.queues.replay.replay import Replay
from node.broker.queues.state.history import History
from node.broker.queues.state.queue import Queue
from node.broker.version import Behaviour


def start_replay(engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    request_id, uid, since_ms, until_ms, token, is_dry_run, by = decode_head(
        START_REPLAY_LAYOUT, data, body, end
    )
    if not (found := _find_queue_or_reject(engine, meta, request_id, uid)):
        return
    queue, kind, history = found
    if token and kind.replay.token == token:
        engine.effects.reply(meta, request_id, kind.replay.total)
    elif kind.replay.remaining and not is_dry_run:
        engine.effects.reply(meta, request_id, Rejection.IN_USE)
    else:
        start = history.position_at_time(since_ms // 1000 * 1000)
        stop = history.position_at_time(-(-until_ms // 1000) * 1000)
        count = history.count_between(start, stop)
        engine.effects.reply(meta, request_id, count)
        if count and not is_dry_run:
            by, is_ranked = by[:USER_NAME_BYTES_MAX], engine.version >= Behaviour.RELEASE_1_0
            kind.begin_replay(Replay(history, token, start, stop, count, count, meta.ts, by, is_ranked))
            queue.used_ts = meta.ts
            engine.changed(queue)


def cancel_replay(engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    request_id, uid = decode_u64_pair(data, body, end)
    if found := _find_queue_or_reject(engine, meta, request_id, uid):
        queue, kind, _ = found
        engine.effects.reply(meta, request_id, kind.replay.remaining)
        kind.replay.end()
        engine.changed(queue)


def drop_history(engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    request_id, uid, until_ms = decode_exact(DROP_HISTORY_LAYOUT, data, body, end)
    if engine.version < Behaviour.RELEASE_1_0:
        engine.effects.reply(meta, request_id, Rejection.NO_QUEUE)
    elif found := _find_queue_or_reject(engine, meta, request_id, uid):
        queue, kind, history = found
        position = history.position_at_time(-(-until_ms // 1000) * 1000)
        if history.count_between(kind.replay.start, position):
            kind.replay.end()
        engine.effects.reply(meta, request_id, kind.truncate(queue, history, position))
        engine.changed(queue)


def _find_queue_or_reject(
    engine: Engine, meta: ApplyContext, request_id: int, uid: int
) -> tuple[Queue, ReplayableKind, History] | None:
    """None: the command is rejected."""
    queue = engine.queues.get(uid)
    if queue is None or not isinstance(queue.kind, ReplayableKind):
        engine.effects.reply(meta, request_id, Rejection.NO_QUEUE)
        return None
    return queue, queue.kind, queue.kind.history or History()

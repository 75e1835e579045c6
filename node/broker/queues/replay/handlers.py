"""Applies the commands that start and cancel a replay, or drop what is retained. To them, a stream is not there."""

from cluster.replication.state_machine import Meta
from node.broker.effects import Rejection
from node.broker.queues import retention
from node.broker.queues.commands.admin import USER_BYTES_MAX
from node.broker.queues.commands.framing import decode_exact, decode_head, decode_pair
from node.broker.queues.engine import Engine
from node.broker.queues.replay.commands import DROP, REPLAY
from node.broker.queues.replay.replay import Replay
from node.broker.queues.state.history import History
from node.broker.version import Behaviour


def start_replay(engine: Engine, meta: Meta, data: bytes, body: int, end: int) -> None:
    request_id, uid, since_ms, until_ms, token, is_dry_run, by = decode_head(REPLAY, data, body, end)
    queue = engine.queues.get(uid)
    if queue is None or queue.stream is not None:
        engine.effects.reply(meta, request_id, Rejection.NO_QUEUE)
    elif token and queue.last_replay is not None and queue.last_replay.token == token:
        engine.effects.reply(meta, request_id, queue.last_replay.total)
    elif queue.replay is not None and not is_dry_run:
        engine.effects.reply(meta, request_id, Rejection.IN_USE)
    else:
        history = queue.history or History()
        start = history.position_at(since_ms // 1000 * 1000)
        stop = history.position_at(-(-until_ms // 1000) * 1000)
        count = history.count_between(start, stop)
        engine.effects.reply(meta, request_id, count)
        if count and not is_dry_run:
            replay = Replay(token, start, stop, count, count, meta.ts, by[:USER_BYTES_MAX])
            replay.is_ranked = engine.version >= Behaviour.RELEASE_1_0
            queue.replay = queue.last_replay = replay
            if queue.order is not None:
                queue.order.begin_replay(meta.ts)
            queue.used_ts = meta.ts
            engine.dirty.touch(uid)
            engine.follow_up(queue)


def cancel_replay(engine: Engine, meta: Meta, data: bytes, body: int, end: int) -> None:
    request_id, uid = decode_pair(data, body, end)
    queue = engine.queues.get(uid)
    if queue is None or queue.stream is not None:
        engine.effects.reply(meta, request_id, Rejection.NO_QUEUE)
        return
    engine.effects.reply(meta, request_id, queue.replay_count)
    queue.end_replay()
    engine.dirty.touch(uid)
    engine.follow_up(queue)


def drop_retained(engine: Engine, meta: Meta, data: bytes, body: int, end: int) -> None:
    request_id, uid, until_ms = decode_exact(DROP, data, body, end)
    queue = engine.queues.get(uid)
    if queue is None or queue.stream is not None or engine.version < Behaviour.RELEASE_1_0:
        engine.effects.reply(meta, request_id, Rejection.NO_QUEUE)
        return
    history = queue.history or History()
    position = history.position_at(-(-until_ms // 1000) * 1000)
    if queue.replay is not None and history.count_between(queue.replay.start, position):
        queue.end_replay()
    engine.effects.reply(meta, request_id, retention.truncate(queue, history, position))
    engine.dirty.touch(uid)
    engine.follow_up(queue)

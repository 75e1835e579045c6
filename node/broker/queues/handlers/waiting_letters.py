"""Applies what happens to the dead letters that wait: they are set aside, retried, released, bounded and dropped."""

from collections.abc import Iterable, Iterator
from itertools import batched
from typing import Final

from cluster.replication.state_machine import ApplyContext
from cluster.replication.steps import Steps
from node.broker.queue_arguments import Settings
from node.broker.queues.commands import Range
from node.broker.queues.commands.framing import MalformedCommand, decode_exact, decode_head, decode_u64_pair
from node.broker.queues.commands.waiting_letters import AWAITED_TARGET, RETRIED_STRUCT, SET_ASIDE_HEAD
from node.broker.queues.engine import Engine
from node.broker.queues.evictions import RECORD_OVERHEAD_BYTES
from node.broker.queues.handlers.outbox_exits import OutboxExits
from node.broker.queues.state import columns, packed
from node.broker.queues.state.books import EXITS_FROM_OUTBOX, Exit
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import Run, count_of, size_of
from node.broker.queues.state.waiting_letters import (
    DELETED,
    NO_TARGET,
    NOTHING,
    LineKey,
    LineKind,
    Obstacle,
    WaitingLetters,
)
from node.broker.version import Behaviour

STEP_RUNS_MAX: Final = 128
_WHOLE_RUN: Final = 1 << 32


def set_aside(engine: Engine, _meta: ApplyContext, data: bytes, body: int, end: int) -> Steps[None]:
    uid, last, is_partial, rest = decode_head(SET_ASIDE_HEAD, data, body, end)
    if len(rest) % AWAITED_TARGET.size:
        raise MalformedCommand
    obstacles = {target: _obstacle(number) for target, number in AWAITED_TARGET.iter_unpack(rest)}
    if NO_TARGET in obstacles:
        raise MalformedCommand
    queue = _queue(engine, uid)
    if queue is None or not queue.outbox.run_count or queue.outbox.peek()[0] > last:
        return
    outbox, targets = queue.outbox, tuple(sorted(obstacles))
    if not queue.uses_blocks:
        engine.dirty.drop_legacy_rows(queue)
    waiting = outbox.waiting = outbox.waiting or WaitingLetters()
    for target, obstacle in obstacles.items():
        if not waiting.is_waiting_for(target):  # otherwise its retries know better
            waiting.note(target, obstacle, engine.now)
    while outbox.run_count and outbox.peek()[0] <= last:
        first, dead_letter = outbox.peek()
        run = outbox.take(last - first + 1)
        waiting.add(first, dead_letter._replace(run=run), targets, is_partial=is_partial)
        engine.unsaved_runs += 1
    for target in targets:  # a former leader may name one that is deleted by now
        if target in waiting.targets and waiting.targets[target].taken_through == DELETED:
            yield from _give_up_target(engine, queue, waiting, target)
    if not queue.has_ended:  # otherwise it has no settings any more, and gets no more letters
        yield from _enforce_bound(engine, queue, waiting)
        if not queue.settings.dead_letters:
            abandon(queue)
            queue.drop_dead_letters()
    _finish(engine, queue)


def retried(engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int) -> Steps[None]:
    uid, target, last, outcome, number = decode_exact(RETRIED_STRUCT, data, body, end)
    obstacle = _obstacle(number)
    if outcome not in EXITS_FROM_OUTBOX:
        raise MalformedCommand
    queue = _queue(engine, uid)
    if queue is None or (waiting := queue.outbox.waiting) is None or target not in waiting.targets:
        return
    waiting.note(target, obstacle, engine.now)
    if waiting.advance(target, min(last, queue.outbox.first_due_number - 1)):
        exits = OutboxExits(engine, queue)
        yield from _remove_arrived(exits, waiting, target, Exit(outcome))
        yield from exits.finish(meta.index)
        if queue.dedup_window:
            queue.dedup_window.note_forwarded(engine.now)
            engine.id_timers.rearm(queue)
    _finish(engine, queue)


def release(engine: Engine, _meta: ApplyContext, data: bytes, body: int, end: int) -> Steps[None]:
    uid, target = decode_u64_pair(data, body, end)
    queue = _queue(engine, uid)
    if queue is None or (waiting := queue.outbox.waiting) is None:
        return
    if target == NO_TARGET:
        yield from _make_due(engine, queue, waiting, waiting.keys_of(NO_TARGET))
    elif target in waiting.targets:
        yield from _give_up_target(engine, queue, waiting, target)
    _finish(engine, queue)


def drop_unroutable(engine: Engine, _meta: ApplyContext, data: bytes, body: int, end: int) -> Steps[None]:
    uid, last = decode_u64_pair(data, body, end)
    if engine.version < Behaviour.RELEASE_1_4:
        raise MalformedCommand
    queue = _queue(engine, uid)
    if queue is None or (waiting := queue.outbox.waiting) is None or queue.settings.keeps_every_dead_letter:
        return

    def runs() -> Iterator[Run]:
        for key in waiting.oldest_first(_droppable(waiting.keys_of(NO_TARGET))):
            if (first := waiting.lines[key].head[0]) > last:
                return
            yield waiting.take(key, last - first + 1).run

    yield from _drop(engine, queue, runs(), Exit.UNROUTABLE)
    _finish(engine, queue)


def follow_settings(engine: Engine, queue: Queue, before: Settings) -> Steps[None]:
    """Letters take a new route, unless one of their targets may have them: it could get them twice."""
    if (waiting := queue.outbox.waiting) is None:
        return
    settings = queue.settings
    if not settings.dead_letters:
        abandon(queue)
    elif settings.dead_letter_route != before.dead_letter_route:
        keys = [
            key
            for key in waiting.lines
            if key.kind is not LineKind.MOVED and len(key.targets) <= 1 and not key.is_partial
        ]
        yield from _make_due(engine, queue, waiting, keys)
    yield from _enforce_bound(engine, queue, waiting)
    engine.index_waiting_letters(queue)


def evict(engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    request_id, uid = decode_u64_pair(data, body, end)
    if engine.version < Behaviour.RELEASE_1_4:
        raise MalformedCommand
    queue, count = _queue(engine, uid), 0
    if queue is not None and (waiting := queue.outbox.waiting) and not queue.settings.keeps_every_dead_letter:
        count, size_bytes = waiting.message_count, waiting.size_bytes
        abandon(queue, reason=Exit.EVICTED)
        count -= waiting.message_count
        engine.evicted_bytes += size_bytes - waiting.size_bytes + RECORD_OVERHEAD_BYTES * count
        _finish(engine, queue)
    engine.effects.reply(meta, request_id, count)


def abandon(queue: Queue, end: int | None = None, reason: Exit = Exit.ABANDONED) -> None:
    """Drop the letters that wait, but for those that somebody has moved. `Engine.index_waiting_letters` must follow.

    A line stays whole if it has a message from the log index `end` on.
    """
    if (waiting := queue.outbox.waiting) is None:
        return
    for key in sorted(waiting.lines):
        line = waiting.lines[key]
        runs, blocks = line.unpacked_runs(), [block for _, block in line.blocks]
        if key.kind is not LineKind.MOVED and (end is None or packed.are_before(end, runs, blocks)):
            waiting.remove(key)
            queue.count_exit(reason, line.message_count, runs, blocks)
            queue.gone += runs
            queue.drop_blocks(blocks, line.size_bytes - size_of(runs))


def _queue(engine: Engine, uid: int) -> Queue | None:
    if engine.version < Behaviour.RELEASE_1_3:
        raise MalformedCommand
    queue = engine.stored.get(uid)
    return None if queue is None or queue.is_sealed else queue


def _obstacle(number: int) -> Obstacle:
    try:
        return Obstacle(number)
    except ValueError as error:
        raise MalformedCommand from error


def _finish(engine: Engine, queue: Queue) -> None:
    if not queue.outbox.run_count:
        engine.with_dead_letters.pop(queue.uid, None)
    engine.index_waiting_letters(queue)
    engine.changed(queue)


def _give_up_target(engine: Engine, queue: Queue, waiting: WaitingLetters, target: int) -> Steps[None]:
    """Its letters are routed again if no other queue has them or will get them. It may have been declared anew."""
    waiting.advance(target, DELETED)
    orphaned = [
        key
        for key in waiting.keys_of(target)
        if not key.is_partial and waiting.arrived_through(key) == DELETED
    ]
    yield from _make_due(engine, queue, waiting, orphaned)
    yield from _remove_arrived(OutboxExits(engine, queue), waiting, target, Exit.FORWARDED)


def _remove_arrived(exits: OutboxExits, waiting: WaitingLetters, target: int, outcome: Exit) -> Steps[None]:
    """Remove the letters of a target that no other target lacks."""
    for key in waiting.keys_of(target):
        last, letters = waiting.arrived_through(key), []
        may_be_many = key.kind is LineKind.FAILED and outcome is Exit.FORWARDED
        while key in waiting.lines and (first := waiting.lines[key].head[0]) <= last:
            if may_be_many and (block := waiting.take_block(key, last + 1)) is not None:
                exits.add_forwarded_block(block)
                yield
                continue
            letters.append(waiting.take(key, last - first + 1))
            exits.note_numbers(first, first + count_of(letters[-1].run) - 1, outcome)
            if len(letters) == STEP_RUNS_MAX:
                exits.add(letters, outcome)
                letters = []
                yield
        exits.add(letters, outcome)


def _make_due(engine: Engine, queue: Queue, waiting: WaitingLetters, keys: Iterable[LineKey]) -> Steps[None]:
    """Append the letters of these lines to the due ones, with new numbers: targets have forgotten the old ones."""
    moved: list[Range] = []  # their target is gone, so they will be taken back
    for count, (key, end) in enumerate(waiting.turns(keys), 1):
        is_marked = key.kind is not LineKind.MOVED and engine.version >= Behaviour.RELEASE_1_4
        if is_marked and (block := waiting.take_block(key, end)) is not None:
            queue.outbox.append_waited_block(block)
            engine.unsaved_runs += columns.record_count(block)
            yield
            continue
        first, letter = waiting.lines[key].head[0], waiting.take(key, _WHOLE_RUN)
        queue.outbox.append(letter.as_waited() if is_marked else letter)
        if key.kind is LineKind.MOVED:
            moved.append((first, first + count_of(letter.run) - 1))
        engine.unsaved_runs += 1
        if count % STEP_RUNS_MAX == 0:
            yield
    queue.outbox.note_taken_back(moved)


def _enforce_bound(engine: Engine, queue: Queue, waiting: WaitingLetters) -> Steps[None]:
    """Drop the oldest `expired` and `maxlen` letters beyond the bound. Up to release 1.3, all letters count."""
    if queue.settings.keeps_every_dead_letter or not waiting.is_at_bound():
        return
    exempt = waiting.undroppable() if engine.version >= Behaviour.RELEASE_1_4 else NOTHING

    def runs() -> Iterator[Run]:
        for key in waiting.oldest_first(_droppable(waiting.lines)):
            if (excess := waiting.excess_in(key, exempt)) <= 0:
                return
            yield waiting.take(key, excess).run

    yield from _drop(engine, queue, runs(), Exit.WAITING_LIMIT)


def _droppable(keys: Iterable[LineKey]) -> list[LineKey]:
    return [key for key in keys if key.kind is LineKind.DROPPABLE]


def _drop(engine: Engine, queue: Queue, runs: Iterator[Run], reason: Exit) -> Steps[None]:
    """Dispose of runs in steps. Each leaves its line when the iterator yields it."""
    for some in batched(runs, STEP_RUNS_MAX, strict=False):
        queue.drop(list(some), reason)
        engine.unsaved_runs += len(some)
        if len(some) == STEP_RUNS_MAX:
            yield

"""Shows `LimitChecks` what each entry does to one queue, on whichever replica is the first to apply it.

That may be one that was restarted or got a snapshot, so it shows if all replicas forget the same thing.
"""

from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import lru_cache, partial
from typing import TYPE_CHECKING, Any

import pytest

from cluster.raft import leader
from cluster.replication.state_machine import ApplyContext
from cluster.replication.steps import Steps
from node.broker.argument_tables import decode_table
from node.broker.queues.handlers import reconfigure
from node.broker.queues.machine import QueueMachine
from node.broker.queues.ordering import key_order
from node.broker.queues.ordering.limits import Limits
from node.broker.queues.state import runs
from node.broker.queues.state.consumer import Consumer
from node.broker.queues.state.queue import Queue
from tests.node.parts import groups_of
from tests.sim.checks.delivery_limits import READING_AGE_MS_MAX, Contents, LimitChecks, Rules, Stamp
from tests.sim.checks.history import Message
from tests.sim.checks.queues import ready_runs

if TYPE_CHECKING:
    from tests.sim.run import Run

Notes = list[Callable[[], None]]
"""Calls of the checks. They wait until the model of the log has their entry, and so can name its messages."""
Places = tuple[list[runs.Run], list[runs.Run], list[runs.Run], int, bool, bool]
"""`Contents`, as runs."""


class Assignments:
    """Call `judge` after the model of the log has been brought up to date."""

    def __init__(self, run: Run, queue: str, checks: LimitChecks) -> None:
        self._run, self._name, self._checks = run, queue, checks
        self._stamps: dict[tuple[int, int, int], Stamp] = {}  # by group, index and term
        self._foremost: dict[int, tuple[int, int]] = {}  # by group: the last index, and the call for it
        self._waiting: deque[tuple[int, int, int, Notes]] = deque()
        self._applying: tuple[int, QueueMachine, Notes] | None = None

    @contextmanager
    def watching(self) -> Iterator[None]:
        with pytest.MonkeyPatch.context() as patch:
            for owner, name, wrapper in (
                (leader, "_append", self._append),
                (QueueMachine, "origin_gone_in_steps", self._apply),
                (QueueMachine, "apply_in_steps", self._apply),
                (Consumer, "hold", self._hold),
                (Consumer, "hold_all", self._hold),
                (Limits, "refund", self._refund),
                (reconfigure, "change", self._change),
            ):
                call = partial(wrapper, getattr(owner, name))
                patch.setattr(owner, name, lambda *values, call=call: call(*values))
            yield

    def judge(self) -> None:
        groups = self._run.model.groups
        while self._waiting and groups[self._waiting[0][0]].commit >= self._waiting[0][1]:
            gid, index, ts, notes = self._waiting.popleft()
            stamp = self._stamps[gid, index, groups[gid].terms[index]]
            # A retirement stops the time of a shard.
            self._checks.advance(stamp if ts == stamp.ts else stamp._replace(ts=ts, clock=None))
            for note in notes:
                note()

    def _group_with(self, node: int, part: object) -> int:
        """Of a machine or a Raft core. 0: it is of no shard, or of another cluster."""
        core = self._run.cluster.cores.get(node) if hasattr(self._run, "cluster") else None
        groups = groups_of(core).values() if core else ()
        return next((each.id for each in groups if each.machine is part or each.raft is part), 0)

    def _append(self, original: Any, raft: Any, *values: Any) -> int:
        first: int = original(raft, *values)
        if gid := self._group_with(raft.id, raft):
            now_ms, sim, clock = self._run.world.now_ms, self._run.world.machines[raft.id], raft.clock
            is_fresh = now_ms + sim.clock_ms - clock.now_ms <= READING_AGE_MS_MAX
            is_own = is_fresh and clock.is_verified and not clock.ahead_ms
            name = (gid, raft.term, self._run.clocks.steps, clock.ahead_since_ms) if is_own else None
            for index in range(first, raft.log.last_index + 1):
                self._stamps[gid, index, raft.term] = Stamp(gid, raft.time.last_ts, now_ms, name)
        return first

    def _apply(self, original: Any, machine: QueueMachine, meta: ApplyContext, *values: Any) -> Steps[Any]:
        steps, call = original(machine, meta, *values), (meta.index, len(values))
        gid = self._group_with(machine._engine.effects.local_node, machine)
        if not gid or call <= self._foremost.get(gid, (0, 0)):
            return (yield from steps)
        notes: Notes = []
        self._note_rules(self._queue_in(machine), notes)
        while True:
            self._applying = gid, machine, notes
            try:
                pause = next(steps)
            except StopIteration as stop:
                effects = stop.value
                break
            finally:
                self._applying = None
            yield pause
        if call > self._foremost.get(gid, (0, 0)):
            self._foremost[gid] = call
            self._note_end(gid, machine, notes)
            if notes:
                self._waiting.append((gid, meta.index, machine._engine.now, notes))
        return effects

    def _queue_in(self, machine: QueueMachine) -> Queue | None:
        return machine._engine.queues.get(self._run.uids.get(self._name, -1))

    def _note_rules(self, queue: Queue | None, notes: Notes) -> None:
        if queue is not None:
            notes.append(partial(self._checks.follow, rules_of(queue.config.arguments)))

    def _change(self, original: Any, *values: Any) -> None:
        original(*values)
        if self._applying is not None:
            self._note_rules(self._queue_in(self._applying[1]), self._applying[2])

    def _refund(self, original: Any, limits: Limits) -> None:
        original(limits)
        if self._applying is not None:
            queue = self._queue_in(self._applying[1])
            if queue is not None and getattr(queue.kind, "limits", None) is limits:
                self._applying[2].append(self._checks.refund)

    def _hold(self, original: Any, consumer: Consumer, given: runs.Run | list[runs.Run]) -> Any:
        applying, self._applying = self._applying, None  # `hold_all` calls `hold`
        if applying is not None:
            gid, machine, notes = applying
            queue = self._queue_in(machine)
            is_its = queue is not None and queue.consumers.by_key.get(consumer.key) is consumer
            if is_its and any(rules_of(queue.config.arguments)):
                assigned = given[:] if isinstance(given, list) else [given]
                notes.append(partial(self._check_runs, gid, assigned, _places(queue, machine)))
        first_id, self._applying = original(consumer, given), applying
        return first_id

    def _note_end(self, gid: int, machine: QueueMachine, notes: Notes) -> None:
        queue = self._queue_in(machine)
        self._note_rules(queue, notes)
        if queue is None or not (queue.ready_count and queue.consumers.with_credit):
            return
        rules = rules_of(queue.config.arguments)
        is_out_of_sight = (
            rules.is_ordered and not rules.is_fair and len(queue.base.returned) > key_order.LOOK_AHEAD_RUNS
        )
        if queue.uid not in machine._engine.unfinished and not is_out_of_sight and not _awaits_parking(queue):
            places = _places(queue, machine)
            notes.append(lambda: self._checks.check_idle(self._contents(gid, places)))

    def _check_runs(self, gid: int, assigned: list[runs.Run], places: Places) -> None:
        self._checks.check_assignment(self._messages(gid, assigned), self._contents(gid, places))

    def _contents(self, gid: int, places: Places) -> Contents:
        return Contents(*[self._messages(gid, each) for each in places[:3]], *places[3:])

    def _messages(self, gid: int, found: list[runs.Run]) -> list[Message]:
        at = self._run.model.groups[gid].at
        return [
            at[index, offset, first + n] for index, offset, first, count, *_ in found for n in range(count)
        ]


@lru_cache(256)
def rules_of(arguments: bytes) -> Rules:
    return Rules.of(decode_table(arguments) if arguments else {})


def _awaits_parking(queue: Queue) -> bool:
    """A fair queue whose backlog must be keyed anew has no keys to choose from until its leader admits the first."""
    return (
        queue.settings.is_fair
        and queue.kind.order.rekeying is key_order.KeyBackfill.AHEAD
        and all(key_order.awaits_backfill(queue, run) for run in ready_runs(queue))
    )


def _places(queue: Queue, machine: QueueMachine) -> Places:
    held = [
        run for each in queue.consumers.by_key.values() for chunk in each.chunks.values() for _, run in chunk
    ]
    credit = sum(each.window - each.unacked for line in queue.consumers.with_credit.values() for each in line)
    is_indexing = any(queue.base.runs()) and machine._engine.slices_left < 2 * (queue.ready_count + 1)
    return (
        ready_runs(queue),
        held,
        [run for _, run in queue.delayed],
        credit,
        queue.kind.is_rekeying,
        is_indexing,
    )

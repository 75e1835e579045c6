"""The leaders' part in a cutover: the end of a move, when the target has nearly all of the queue (transfers.py).

Each step follows from the shard's `MoveState` and the metadata alone, so a new leader goes on where the old one
stopped. Either may be stale here, and a command may be applied long after it was submitted: each names its move, and is
void later.

The steps, each with the group whose log has it:
1. Begin (metadata): the source's leader gives the move an id. It waits for those of other sources, unless it is for
   the load.
2. Stop publishing (source): each member says that it defers all that would name the queue, and keeps back the commands
   of its holders, such as acks. It first finishes its commits and gets. It also waits for a sync point of the target,
   because the target ends the consumers of any node that has no epoch in it.
3. Seal (source): once all have stopped, the queue freezes, and the last round of its copy begins.
4. Import (target): the copy becomes the queue. Its consumers keep their order and deliveries, but have no credit.
5. Switch (metadata): the queue's record names the target.
6. Claim (target): after the source's last effects, each member names its holders, learns the new places of their
   unsent messages, and submits what it has kept back. What nobody claims is ready again, as redelivered.
7. End (metadata): the target's leader ends the move, and the members release what they have deferred.
8. Settle (metadata): every voter of the target has the import. Only now the source drops the sealed queue.

If no member stops for `DRAIN_MS_MAX`, the source's leader aborts the move. Whichever of seal and abort is first in the
source's log counts. So at most one shard has the queue, and a sealed queue always arrives. After an abort, the
members submit to the source what they have kept back.

A recovery may lose steps. The source repeats a switch that is lost. A target that has lost the import
undoes the switch, and the source goes on from what it has. If the source has lost the seal, the reconciler drops its
twin. A target keeps a twin only if the metadata has lost the beginning too; the recovery's plan names that queue.
"""

from collections.abc import Callable, Generator, Mapping
from functools import partial
from typing import Any

from cluster.multiraft.directory import GroupDirectory
from cluster.timeouts import SESSION_GRACE_MS
from cluster.types import METADATA_GROUP
from node.broker.metadata import changes
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.records import Move, MovePhase, MoveReason, QueueRecord
from node.broker.queues.commands import Parts
from node.broker.queues.machine import QueueMachine
from node.broker.queues.moves import commands as moving
from node.broker.queues.moves.copy_commands import drop_copy
from node.broker.queues.moves.states import MoveState, MoveStates, Stage
from node.limits import REQUEST_TIMEOUT_MS
from node.session.frontend import Frontend
from node.session.interfaces import QueueMoved
from node.session.pending_requests import Script, Task
from node.session.worker import Worker

DRAIN_MS_MAX = 1000
"""A move is aborted if a member still uses the queue, and no other has stopped for so long."""
SLOW_DRAIN_MS_MAX = 3_000
"""Saturated members stop one after the other, each behind its own publishes. They get so long in all."""
CLAIM_MS_MAX = REQUEST_TIMEOUT_MS - SLOW_DRAIN_MS_MAX - DRAIN_MS_MAX
"""The consumers of a node that has not claimed them after so long are cancelled, so that the queue goes on
before the requests that wait for it time out."""
assert CLAIM_MS_MAX > SESSION_GRACE_MS, "a node that is silent within its grace keeps its consumers"
FOLLOWER_TAKEOVER_MS = 3 * DRAIN_MS_MAX
"""After so long in one phase, every replica of the shard takes the steps: a leader with a stalled disk takes none."""
SWEEP_COMMANDS_MAX = 200
"""Commands of one sweep."""


class MoveCoordinator:
    """Acts for the shards that this node leads.

    Attributes:
        moved, aborted: how many moves this node has brought to either outcome.
    """

    def __init__(
        self,
        directory: GroupDirectory,
        metadata: MetadataMachine,
        shards: Mapping[int, QueueMachine],
        frontend: Frontend,
    ) -> None:
        self._directory = directory
        self._metadata = metadata
        self._shards = shards
        self._frontend = frontend
        self._workers: dict[int, Worker] = {}  # by uid: a queue has one command in flight
        self._phase_since_ms: dict[Move, int] = {}  # when its present phase was first seen, by `Clock.run_ms`
        self._last_stops: dict[Move, tuple[int, int]] = {}  # how many members have stopped, and since when
        self._target_leaders: dict[Move, int] = {}  # of the target, since then
        self._import_log_indexes: dict[
            int, int
        ] = {}  # by unsettled move: an index of the target that is behind its import
        self.moved = self.aborted = 0

    def begin(self, uid: int, *, source: int, target: int, reason: MoveReason = MoveReason.LOAD) -> None:
        """Plan a move."""
        self._directory[METADATA_GROUP].submit(
            changes.plan_move(0, uid, source=source, target=target, reason=reason)
        )

    def step(self) -> None:
        """Advance the active and the unsettled moves. Call this in every turn while there are any."""
        for uid, move in list(self._metadata.moves.active.items()):
            group = move.source if move.phase is MovePhase.DRAINING else move.target
            if move.phase is MovePhase.SWITCHED and group in self._shards:
                leader = self._directory.handles[group].leader
                if not leader or self._target_leaders.get(move) != leader:  # nobody could claim so far
                    self._target_leaders[move], self._phase_since_ms[move] = (
                        leader,
                        self._directory.clock.run_ms,
                    )
            if self._leads(group) or (group in self._shards and self._is_overdue(move, FOLLOWER_TAKEOVER_MS)):
                self._advance(group, uid)
        for uid, move in list(self._metadata.moves.unsettled.items()):
            if move.phase is MovePhase.ENDED and self._leads(move.target):
                self._advance(move.target, uid)

    def sweep(self) -> None:
        """Clean up after ended moves, and finish those that a recovery has taken out of the metadata."""
        active = self._metadata.moves.active.values()
        self._phase_since_ms = {move: ms for move, ms in self._phase_since_ms.items() if move in active}
        self._last_stops = {move: stops for move, stops in self._last_stops.items() if move in active}
        self._target_leaders = {
            move: leader for move, leader in self._target_leaders.items() if move in active
        }
        unsettled = {move.id for move in self._metadata.moves.unsettled.values()}
        self._import_log_indexes = {
            move: index for move, index in self._import_log_indexes.items() if move in unsettled
        }
        self._workers = {uid: worker for uid, worker in self._workers.items() if worker.is_busy}
        for group, machine in self._shards.items():
            for uid in machine.state_of(MoveStates).by_uid if self._leads(group) else ():
                if len(self._workers) < SWEEP_COMMANDS_MAX:
                    self._advance(group, uid)
            if self._leads(group):
                self._drop_unplanned_copies(group, machine)

    def _drop_unplanned_copies(self, group: int, machine: QueueMachine) -> None:
        """No copy is the only one: its source keeps the queue until the import."""
        plans = self._metadata.moves.plans
        for uid, copy in machine.state_of(MoveStates).incoming.by_uid.items():
            plan, token = copy.head[:2]
            if plan <= self._metadata.revision and not (uid in plans and plans[uid].id == plan):
                self._submit(uid, group, partial(drop_copy, uid=uid, token=token))

    def _leads(self, group: int) -> bool:
        return group in self._shards and self._directory.handles[group].leads

    def _advance(self, group: int, uid: int) -> None:
        if uid in self._workers and self._workers[uid].is_busy:
            return
        state, move = self._shards[group].state_of(MoveStates).get(uid), self._metadata.moves.last(uid)
        record = self._metadata.topology.queue_by_uid(uid)
        is_unsettled = uid in self._metadata.moves.unsettled
        if record is None:
            if uid <= self._metadata.revision:
                self._submit(uid, group, lambda number: moving.trim_to_tombstone(number, uid, 0))
        elif record.group != group:
            if (
                state.exported or self._shards[group].is_sealed(uid)
            ) and move.id >= state.move + is_unsettled:
                self._submit(uid, group, lambda number: moving.trim_to_tombstone(number, uid, state.move))
        elif state.stage is Stage.SEALED and state.move >= move.id:
            self._worker(uid).run(self._hand_over, record, state._replace(target=state.target or move.target))
        elif move.phase is MovePhase.DRAINING and (
            state.move < move.id or state[:2] == (move.id, Stage.STOPPING)
        ):
            if self._is_drain_overdue(move, len(state.nodes) if state.move == move.id else 0):
                self._submit(uid, group, lambda number: moving.keep_queue(number, uid, move.id))
        elif state.move < move.id and is_unsettled:
            self._worker(uid).run(self._undo_if_lost, uid, move)
        elif state.move < move.id:  # only a recovery takes an import or an abort out of a shard
            self._submit(uid, group, lambda number: moving.keep_queue(number, uid, move.id))
        elif move.phase is MovePhase.DRAINING and self._metadata.is_shard_uncertain(uid):
            self._worker(uid).run(self._resolve_after_recovery, record, move, state)
        elif move.phase is not MovePhase.ENDED:
            self._worker(uid).run(self._end, record, move, state)
        elif is_unsettled and self._is_on_all_voters(move):
            self._submit(
                uid, METADATA_GROUP, partial(changes.settle_move, uid=uid, move=move.id, is_imported=True)
            )

    def _is_on_all_voters(self, move: Move) -> bool:
        """Of an import that the target's leader has applied. A recovery may go on from any voter."""
        group = self._directory.groups[move.target]
        index, raft = self._import_log_indexes.setdefault(move.id, group.begun), group.raft
        matches = {node: each.match_index for node, each in raft.progress.items()} | {
            raft.id: raft.log.persisted
        }
        return all(matches.get(node, 0) >= index for node in group.configuration.voters)

    def _undo_if_lost(self, task: Task, uid: int, move: Move) -> Script:
        """The local replica may only lag."""
        if (yield from self._ask(task, move.target, partial(moving.query_state, uid=uid))) < move.id:
            undo = partial(changes.settle_move, uid=uid, move=move.id, is_imported=False)
            yield from self._ask(task, METADATA_GROUP, undo)

    def _hand_over(self, task: Task, record: QueueRecord, state: MoveState) -> Script:
        """A `Transfer` does this for a queue that the source still has, unless a recovery has lost its plan."""
        uid, plans = record.uid, self._metadata.moves.plans
        if self._shards[record.group].is_sealed(uid):
            if uid not in plans or plans[uid].target != state.target:
                plan = partial(
                    changes.plan_move,
                    uid=uid,
                    source=record.group,
                    target=state.target,
                    reason=MoveReason.OPERATOR,
                )
                yield from self._ask(task, METADATA_GROUP, plan)
        elif state.target in self._directory.handles:
            yield from self._ask(
                task,
                state.target,
                lambda number: moving.import_queue(number, uid, state.move, state.exported),
            )
            yield from self.switch(task, record, state.move, state.target)

    def _resolve_after_recovery(
        self, task: Task, record: QueueRecord, move: Move, state: MoveState
    ) -> Script:
        """A recovery may have lost the seal and the switch of an aborted move. Then the target has the newer queue."""
        uid, last_move = record.uid, None
        if move.target in self._directory.handles:
            last_move = yield from self._ask(
                task, move.target, lambda number: moving.query_state(number, uid)
            )
        if isinstance(last_move, int) and last_move >= move.id:
            yield from self.switch(task, record, move.id, move.target)
        else:
            yield from self._end(task, record, move, state)

    def switch(self, task: Task, record: QueueRecord, move: int, target: int) -> Script:
        is_done = yield from self._ask(
            task,
            METADATA_GROUP,
            lambda number: changes.switch_move(number, record.uid, move, source=record.group, target=target),
        )
        if is_done:
            self._report(record, target, is_moved=True)

    def _end(self, task: Task, record: QueueRecord, move: Move, state: MoveState) -> Script:
        """End an aborted move, or a switched one whose consumers are all claimed."""
        uid, group = record.uid, record.group
        awaited = state.nodes if state.move == move.id else ()
        if not awaited:
            is_done = yield from self._ask(
                task, METADATA_GROUP, lambda number: changes.end_move(number, uid, move.id)
            )
            if is_done and move.phase is MovePhase.DRAINING:
                self._report(record, move.target, is_moved=False)
            return
        origins = self._directory.groups[group].origins
        alive = {} if self._is_overdue(move, CLAIM_MS_MAX) else dict(origins.alive())
        if dead := [node for node in awaited if node not in alive]:
            yield from self._ask(
                task, group, lambda number: moving.drop_unclaimed(number, uid, move.id, dead[0])
            )

    def _is_drain_overdue(self, move: Move, stopped: int) -> bool:
        run_ms = self._directory.clock.run_ms
        if move not in self._last_stops or stopped > self._last_stops[move][0]:
            self._last_stops[move] = stopped, run_ms
        return self._is_overdue(move, SLOW_DRAIN_MS_MAX) or run_ms >= self._last_stops[move][1] + DRAIN_MS_MAX

    def _is_overdue(self, move: Move, limit_ms: int) -> bool:
        run_ms = self._directory.clock.run_ms
        return run_ms >= self._phase_since_ms.setdefault(move, run_ms) + limit_ms

    def _report(self, record: QueueRecord, target: int, *, is_moved: bool) -> None:
        self.moved += is_moved
        self.aborted += not is_moved
        self._frontend.context.outputs.append(
            QueueMoved(record.vhost, record.name, record.group, target, is_moved)
        )

    def report_given_up(self, record: QueueRecord, target: int, cause: str) -> None:
        self._frontend.context.outputs.append(
            QueueMoved(record.vhost, record.name, record.group, target, False, cause)
        )

    def _submit(self, uid: int, group: int, command: Callable[[int], Parts]) -> None:
        self._worker(uid).run(self._ask, group, command)

    def _worker(self, uid: int) -> Worker:
        if uid not in self._workers:
            self._workers[uid] = Worker(self._frontend.context.requests, repeats=False)
        return self._workers[uid]

    def _ask(self, task: Task, group: int, command: Callable[[int], Parts]) -> Generator[None, Any, Any]:
        """If no reply comes, the script ends, and a later step begins anew."""
        self._frontend.context.node.submit(group, command(task.request(group, has_deadline=True)))
        return (yield)

"""`metadata.moves`: the planned moves, and the last cutover of each queue; see node/control/queue_moves/."""

from collections.abc import Callable
from dataclasses import replace
from itertools import filterfalse, islice
from typing import Any, NamedTuple

from cluster.replication.state_machine import ApplyContext
from cluster.replication.steps import Steps
from node.broker.metadata.changes import ChangeKind
from node.broker.metadata.records import (
    COLOCATED_MOVES_MAX,
    MOVE_PLANS_MAX,
    NO_MOVE,
    ColocationKey,
    Move,
    MovePhase,
    MovePlan,
    MoveReason,
    QueueRecord,
)
from node.broker.metadata.rows import RowKind
from node.broker.metadata.state.colocation import Colocation, key_for
from node.broker.metadata.state.context import Handlers, MetadataContext, MetadataPart
from node.broker.metadata.state.topology import Topology
from node.broker.version import Behaviour


class OperatorPlacement(NamedTuple):
    id: int
    since_ms: int


_UNSETTLED_PHASE_BIT = 0x80
"""Added to the phase in a row."""


class Moves(MetadataPart):
    """`plans` and `active`, the cutovers that have not ended, are by the uid of their queue. Plans are oldest first.
    `placed` has the queues that are where an operator has put them.

    A colocation group moves as one: to plan, cancel or begin the move of a member does the same for the others.

    `unsettled` has the switched moves whose import some voter of the target may lack. Their sources keep the queue.

    Args:
        is_bound: whether a queue must stay with other state of its shard.
    """

    ROW_KINDS = (RowKind.MOVE, RowKind.MOVE_PLAN, RowKind.PLACED_QUEUE)

    def __init__(
        self,
        context: MetadataContext,
        topology: Topology,
        colocation: Colocation,
        *,
        is_bound: Callable[[int], bool],
    ) -> None:
        self._context = context
        self._topology = topology
        self._colocation = colocation
        self._is_tied_to_shard = is_bound
        self._last_moves: dict[int, Move] = {}
        self.active: dict[int, Move] = {}
        self.unsettled: dict[int, Move] = {}
        self.placed: dict[int, OperatorPlacement] = {}
        self.plans: dict[int, MovePlan] = {}
        topology.on_drop += [self._drop, self._drop_plan, self._drop_placement]

    def last(self, uid: int) -> Move:
        return self._last_moves.get(uid, NO_MOVE)

    def is_movable(self, uid: int) -> bool:
        record = self._topology.queue_by_uid(uid)
        return record is not None and not (record.exclusive or self._is_tied_to_shard(uid))

    def companions(self, uid: int) -> list[int]:
        """The queues that share the cutover of a planned one, itself included. The oldest plan comes first."""
        plans, way = self.plans, self.plans[uid][1:3] if uid in self.plans else None
        return [each for each in self.planned_group_members(uid) if plans[each][1:3] == way]

    def awaits_other_source(self, uid: int, source: int) -> bool:
        """Whether the cutover of a queue cannot begin, because another shard has one."""
        if uid in self.plans and self._is_parallel(self.plans[uid].reason):
            return False
        return any(move.source != source for move in self.active.values())

    def planned_group_members(self, uid: int) -> list[int]:
        """Those of a queue and its colocation group that have a plan."""
        key = self._colocation.key_of(uid)
        return self._planned_in_group(key) if key is not None else [uid] * (uid in self.plans)

    def _planned_in_group(self, key: ColocationKey) -> list[int]:
        return [uid for uid in self.plans if self._colocation.key_of(uid) == key]

    # -- for the machine

    def shard_for(self, new: QueueRecord) -> int:
        """Where its colocation group is, or soon will be."""
        key = key_for(new) if self._context.version >= Behaviour.RELEASE_1_1 else None
        if key is None or not (shards := self._colocation.groups.get(key)):
            return new.group
        planned = self._planned_in_group(key)
        if planned and (len(shards) > 1 or self._is_any_draining(planned)):
            return self.plans[planned[0]].target
        return max(sorted(shards), key=lambda shard: len(shards[shard]))

    def handlers(self) -> Handlers:
        return {
            ChangeKind.PLAN_MOVE: self.apply_plan,
            ChangeKind.CANCEL_PLAN: self.apply_cancel,
            ChangeKind.BEGIN_MOVE: self.apply_begin,
            ChangeKind.SWITCH_MOVE: self.apply_switch,
            ChangeKind.END_MOVE: self.apply_end,
            ChangeKind.SETTLE_MOVE: self.apply_settle,
        }

    def apply_plan(self, meta: ApplyContext, uid: int, source: int, target: int, reason: int) -> bool:
        """Only an operator replaces a plan, and nobody does so against a cutover that may seal the queue."""
        record, plan = self._topology.queue_by_uid(uid), self.plans.get(uid)
        if self._context.version < Behaviour.RELEASE_1_1 or reason not in list(MoveReason):
            return False
        if record is None or not self.is_movable(uid) or record.group != source or target in (0, source):
            return False
        if plan is not None and (plan.target == target or reason != MoveReason.OPERATOR):
            if reason == MoveReason.OPERATOR:  # the balancer may no longer cancel it
                self._put_plan(uid, plan._replace(reason=MoveReason.OPERATOR))
            return plan.target == target
        if self._is_preempted(source, target, reason):
            return False
        last = self.last(uid)
        if last.target != target if last.phase is MovePhase.DRAINING else len(self.plans) >= MOVE_PLANS_MAX:
            return False
        rivals = [each for each in self._conflicting_plans(uid, target) if each != uid]
        if rivals and (reason != MoveReason.OPERATOR or self._is_any_draining(rivals)):
            return False
        self._drop_plan(uid)
        self._put_plan(
            uid, MovePlan(self._context.new_uid(meta), source, target, MoveReason(reason), meta.ts)
        )
        self._plan_colocated_moves(meta, uid, target, self.plans[uid])
        return True

    def _is_preempted(self, source: int, target: int, reason: int) -> bool:
        """Whether the balancer of another source was first. Each has chosen without knowing of the other."""
        if reason not in (MoveReason.LOAD, MoveReason.DISK):
            return False
        rivals = [each for each in self.plans.values() if each.reason == reason and each.source != source]
        if self._is_parallel(reason):
            return any(each.target == target for each in rivals)
        return bool(rivals)

    def _is_parallel(self, reason: int) -> bool:
        """The queues that move for their load are small, so the imports of several sources hold up none for long."""
        return reason == MoveReason.LOAD and self._context.version >= Behaviour.RELEASE_1_3

    def _plan_colocated_moves(
        self, meta: ApplyContext, uid: int, target: int, cause: MovePlan | None
    ) -> bool:
        """Send the rest of a queue's colocation group to `target`. Returns whether that has added a plan."""
        if self._context.version < Behaviour.RELEASE_1_1 or self._colocation.key_of(uid) is None:
            return False
        for rival in self._conflicting_plans(uid, target):
            if not self._is_any_draining([rival]):
                self._drop_plan(rival)
        count = len(self.plans)
        count_max = min(count - len(self.planned_group_members(uid)), MOVE_PLANS_MAX) + COLOCATED_MOVES_MAX
        shards = self._colocation.by_shard(uid)
        # They outlast the plan that has the reason.
        has_waves = sum(map(len, shards.values())) > COLOCATED_MOVES_MAX
        reason = cause.reason if cause is not None and has_waves else MoveReason.COLOCATION
        for source in sorted(shards.keys() - {target}):
            if (room := count_max - len(self.plans)) <= 0:
                break
            for each in islice(filterfalse(self.plans.__contains__, shards[source]), room):
                if not self._is_any_draining([each]):
                    plan_id = self._context.new_uid(meta)
                    self._put_plan(each, MovePlan(plan_id, source, target, reason, meta.ts))
        return len(self.plans) > count

    def _conflicting_plans(self, uid: int, target: int) -> list[int]:
        return [each for each in self.planned_group_members(uid) if self.plans[each].target != target]

    def _is_any_draining(self, uids: list[int]) -> bool:
        return any(self.last(uid).phase is MovePhase.DRAINING for uid in uids)

    def apply_cancel(self, _meta: ApplyContext, uid: int, plan: int) -> bool:
        planned = self.planned_group_members(uid)
        if uid not in self.plans or self.plans[uid].id != plan or self._is_any_draining(planned):
            return False
        for each in planned:
            self._drop_plan(each)
        return True

    def apply_begin(self, meta: ApplyContext, uid: int, source: int, target: int) -> bool:
        record = self._topology.queue_by_uid(uid)
        if self._context.version < Behaviour.RELEASE_0_4 or record is None or not self.is_movable(uid):
            return False
        is_planned = uid in self.plans and self.plans[uid].target == target
        if self._context.version >= Behaviour.RELEASE_1_1 and not is_planned:
            return False
        if self._plan_colocated_moves(meta, uid, target, self.plans.get(uid)):
            return False  # they have joined the group since, and must be copied first
        uids = self.companions(uid) or [uid]
        is_free = self.active.keys().isdisjoint(uids) and not self.awaits_other_source(uid, source)
        if (
            not (is_free and self.unsettled.keys().isdisjoint(uids))
            or record.group != source
            or target == source
        ):
            return False
        for each in uids:
            self._put(each, Move(self._context.new_uid(meta), source, target, MovePhase.DRAINING))
        self._context.routes_version.increment()  # so that no cached route leads to the queue
        return True

    def apply_switch(self, meta: ApplyContext, uid: int, move: int, source: int, target: int) -> Steps[bool]:
        """A move that is newer than the last known one was begun by an entry that a recovery has lost."""
        record, last = self._topology.queue_by_uid(uid), self.last(uid)
        is_due = move > last.id or (move == last.id and last.phase is MovePhase.DRAINING)
        if (
            self._context.version < Behaviour.RELEASE_0_4
            or record is None
            or record.group != source
            or not is_due
        ):
            return False
        self._put(
            uid,
            Move(move, source, target, MovePhase.SWITCHED),
            is_unsettled=self._context.version >= Behaviour.RELEASE_1_1,
        )
        self._drop_placement(uid)
        if uid in self.plans and not self.plans[uid].is_automatic:
            self._put_placement(uid, OperatorPlacement(self._context.new_uid(meta), meta.ts))
        plan = self.plans.get(uid)
        self._drop_plan(uid)
        self._topology.replace_queue(replace(record, group=target))
        if move > last.id:
            yield from self._context.rows.sort()
        if not self.planned_group_members(uid):
            self._plan_colocated_moves(meta, uid, target, plan)
        return True

    def apply_end(self, _meta: ApplyContext, uid: int, move: int) -> bool:
        active = self.active.get(uid)
        if active is None or active.id != move:
            return False
        self._put(uid, active._replace(phase=MovePhase.ENDED), is_unsettled=uid in self.unsettled)
        return True

    def apply_settle(self, _meta: ApplyContext, uid: int, move: int, is_imported: bool) -> bool:
        record, last = self._topology.queue_by_uid(uid), self.unsettled.get(uid)
        if record is None or last is None or last.id != move:
            return False
        self._put(uid, last if is_imported else last._replace(phase=MovePhase.DRAINING))
        if not is_imported:
            self._drop_plan(uid)
            self._topology.replace_queue(replace(record, group=last.source))
        return True

    def restore_row(self, kind: RowKind, move: int, fields: list[Any]) -> None:
        if kind is RowKind.PLACED_QUEUE:
            self._put_placement(fields[0], OperatorPlacement(move, fields[1]))
            return
        if kind is RowKind.MOVE_PLAN:
            uid, source, target, reason, since_ms = fields
            self._put_plan(uid, MovePlan(move, source, target, MoveReason(reason), since_ms))
            return
        uid, source, target, phase = fields
        self._put(
            uid,
            Move(move, source, target, MovePhase(phase & ~_UNSETTLED_PHASE_BIT)),
            is_unsettled=phase >= _UNSETTLED_PHASE_BIT,
        )

    def _put(self, uid: int, move: Move, *, is_unsettled: bool = False) -> None:
        if self.last(uid).id != move.id:
            self._drop(uid)
        self._context.rows.put(
            RowKind.MOVE,
            move.id,
            (uid, move.source, move.target, move.phase + _UNSETTLED_PHASE_BIT * is_unsettled),
        )
        self.unsettled.pop(uid, None)
        if is_unsettled:
            self.unsettled[uid] = move
        self._last_moves[uid] = move
        if move.phase is MovePhase.ENDED:
            self.active.pop(uid, None)
        else:
            self.active[uid] = move

    def _drop(self, uid: int) -> None:
        self.active.pop(uid, None)
        self.unsettled.pop(uid, None)
        if (last := self._last_moves.pop(uid, None)) is not None:
            self._context.rows.drop(RowKind.MOVE, last.id)

    def _put_plan(self, uid: int, plan: MovePlan) -> None:
        self._context.rows.put(RowKind.MOVE_PLAN, plan.id, (uid, *plan[1:]))
        self.plans[uid] = plan

    def _drop_plan(self, uid: int) -> None:
        if (plan := self.plans.pop(uid, None)) is not None:
            self._context.rows.drop(RowKind.MOVE_PLAN, plan.id)

    def _put_placement(self, uid: int, placed: OperatorPlacement) -> None:
        self._context.rows.put(RowKind.PLACED_QUEUE, placed.id, (uid, placed.since_ms))
        self.placed[uid] = placed

    def _drop_placement(self, uid: int) -> None:
        if (placed := self.placed.pop(uid, None)) is not None:
            self._context.rows.drop(RowKind.PLACED_QUEUE, placed.id)

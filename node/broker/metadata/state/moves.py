"""`metadata.moves`: the planned moves, and the last cutover of each queue; see node/control/queue_moves/."""

from collections.abc import Callable
from dataclasses import replace
from typing import Any

from cluster.replication.state_machine import Meta
from cluster.replication.steps import Steps
from node.broker.metadata.changes import ChangeKind
from node.broker.metadata.records import NO_MOVE, Move, MovePlan, MoveReason, Phase
from node.broker.metadata.rows import RowKind
from node.broker.metadata.state.context import Handlers, MetadataContext, MetadataPart
from node.broker.metadata.state.topology import Topology
from node.broker.version import Behaviour

PLANS_MAX = 256
"""Each turn of a node looks at all of them."""


class Moves(MetadataPart):
    """`plans` and `active`, the cutovers that have not ended, are by the uid of their queue. Plans are oldest first.

    Args:
        is_bound: whether a queue must stay with other state of its shard.
    """

    ROW_KINDS = (RowKind.MOVE, RowKind.MOVE_PLAN)

    def __init__(
        self, context: MetadataContext, topology: Topology, *, is_bound: Callable[[int], bool]
    ) -> None:
        self._context = context
        self._topology = topology
        self._is_bound = is_bound
        self._last: dict[int, Move] = {}
        self.active: dict[int, Move] = {}
        self.plans: dict[int, MovePlan] = {}
        topology.on_drop += [self._drop, self._drop_plan]

    def last(self, uid: int) -> Move:
        return self._last.get(uid, NO_MOVE)

    def is_movable(self, uid: int) -> bool:
        record = self._topology.queue_by_uid(uid)
        return record is not None and not (record.exclusive or self._is_bound(uid))

    # -- for the machine

    def handlers(self) -> Handlers:
        return {
            ChangeKind.PLAN_MOVE: self.apply_plan,
            ChangeKind.CANCEL_PLAN: self.apply_cancel,
            ChangeKind.BEGIN_MOVE: self.apply_begin,
            ChangeKind.SWITCH_MOVE: self.apply_switch,
            ChangeKind.END_MOVE: self.apply_end,
        }

    def apply_plan(self, meta: Meta, uid: int, source: int, target: int, reason: int) -> bool:
        """Only an operator replaces a plan, and nobody does so against a cutover that may seal the queue."""
        record, plan = self._topology.queue_by_uid(uid), self.plans.get(uid)
        if self._context.version < Behaviour.RELEASE_1_1 or reason not in list(MoveReason):
            return False
        if record is None or not self.is_movable(uid) or record.group != source or target in (0, source):
            return False
        if plan is not None and (plan.target == target or reason != MoveReason.OPERATOR):
            return plan.target == target
        last = self.last(uid)
        if last.target != target if last.phase is Phase.DRAINING else len(self.plans) >= PLANS_MAX:
            return False
        self._drop_plan(uid)
        self._put_plan(
            uid, MovePlan(self._context.new_uid(meta), source, target, MoveReason(reason), meta.ts)
        )
        return True

    def apply_cancel(self, _meta: Meta, uid: int, plan: int) -> bool:
        if uid not in self.plans or self.plans[uid].id != plan or self.last(uid).phase is Phase.DRAINING:
            return False
        self._drop_plan(uid)
        return True

    def apply_begin(self, meta: Meta, uid: int, source: int, target: int) -> bool:
        record = self._topology.queue_by_uid(uid)
        if self._context.version < Behaviour.RELEASE_0_4 or record is None or not self.is_movable(uid):
            return False
        is_planned = uid in self.plans and self.plans[uid].target == target
        if self._context.version >= Behaviour.RELEASE_1_1 and not is_planned:
            return False
        # One source at a time: each has chosen its target without knowing of the others.
        is_free = uid not in self.active and all(move.source == source for move in self.active.values())
        if not is_free or record.group != source or target == source:
            return False
        self._put(uid, Move(self._context.new_uid(meta), source, target, Phase.DRAINING))
        self._context.routes_version.increment()  # so that no cached route leads to the queue
        return True

    def apply_switch(self, _meta: Meta, uid: int, move: int, source: int, target: int) -> Steps[bool]:
        """A move that is newer than the last known one was begun by an entry that a recovery has lost."""
        record, last = self._topology.queue_by_uid(uid), self.last(uid)
        is_due = move > last.id or (move == last.id and last.phase is Phase.DRAINING)
        if (
            self._context.version < Behaviour.RELEASE_0_4
            or record is None
            or record.group != source
            or not is_due
        ):
            return False
        self._put(uid, Move(move, source, target, Phase.SWITCHED))
        self._drop_plan(uid)
        self._topology.replace_queue(replace(record, group=target))
        if move > last.id:
            yield from self._context.rows.sort()
        return True

    def apply_end(self, _meta: Meta, uid: int, move: int) -> bool:
        active = self.active.get(uid)
        if active is None or active.id != move:
            return False
        self._put(uid, active._replace(phase=Phase.ENDED))
        return True

    def restore_row(self, kind: RowKind, move: int, fields: list[Any]) -> None:
        if kind is RowKind.MOVE_PLAN:
            uid, source, target, reason, since_ms = fields
            self._put_plan(uid, MovePlan(move, source, target, MoveReason(reason), since_ms))
            return
        uid, source, target, phase = fields
        self._put(uid, Move(move, source, target, Phase(phase)))

    def _put(self, uid: int, move: Move) -> None:
        if self.last(uid).id != move.id:
            self._drop(uid)
        self._context.rows.put(RowKind.MOVE, move.id, (uid, move.source, move.target, move.phase))
        self._last[uid] = move
        if move.phase is Phase.ENDED:
            self.active.pop(uid, None)
        else:
            self.active[uid] = move

    def _drop(self, uid: int) -> None:
        self.active.pop(uid, None)
        if (last := self._last.pop(uid, None)) is not None:
            self._context.rows.drop(RowKind.MOVE, last.id)

    def _put_plan(self, uid: int, plan: MovePlan) -> None:
        self._context.rows.put(RowKind.MOVE_PLAN, plan.id, (uid, *plan[1:]))
        self.plans[uid] = plan

    def _drop_plan(self, uid: int) -> None:
        if (plan := self.plans.pop(uid, None)) is not None:
            self._context.rows.drop(RowKind.MOVE_PLAN, plan.id)

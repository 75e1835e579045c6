"""`metadata.moves`: the last move of each queue between shards; see node/control/queue_moves/coordinator.py."""

from collections.abc import Callable
from dataclasses import replace
from typing import Any

from cluster.replication.state_machine import Meta
from cluster.replication.steps import Steps
from node.broker.metadata.changes import ChangeKind
from node.broker.metadata.records import NO_MOVE, Move, Phase
from node.broker.metadata.rows import RowKind
from node.broker.metadata.state.context import Handlers, MetadataContext, MetadataPart
from node.broker.metadata.state.topology import Topology
from node.broker.version import Behaviour


class Moves(MetadataPart):
    """`active` has the moves that have not ended, by the uid of their queue.

    Args:
        is_bound: whether a queue must stay with other state of its shard.
    """

    ROW_KINDS = (RowKind.MOVE,)

    def __init__(
        self, context: MetadataContext, topology: Topology, *, is_bound: Callable[[int], bool]
    ) -> None:
        self._context = context
        self._topology = topology
        self._is_bound = is_bound
        self._last: dict[int, Move] = {}
        self.active: dict[int, Move] = {}
        topology.on_drop.append(self._drop)

    def last(self, uid: int) -> Move:
        return self._last.get(uid, NO_MOVE)

    # -- for the machine

    def handlers(self) -> Handlers:
        return {
            ChangeKind.BEGIN_MOVE: self.apply_begin,
            ChangeKind.SWITCH_MOVE: self.apply_switch,
            ChangeKind.END_MOVE: self.apply_end,
        }

    def apply_begin(self, meta: Meta, uid: int, source: int, target: int) -> bool:
        record = self._topology.queue_by_uid(uid)
        if self._context.version < Behaviour.RELEASE_0_4 or record is None or record.exclusive:
            return False
        if self._is_bound(uid):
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

    def restore_row(self, _kind: RowKind, move: int, fields: list[Any]) -> None:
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

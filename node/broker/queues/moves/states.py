"""What a shard remembers of the last move of each queue. node/control/queue_moves/coordinator.py has the protocol.

The tombstone of a sealed queue stays until the queue is deleted or returns. It nacks publishes and ignores creations.
To a probe, a deletion or a dead letter it answers `MOVED`, which no sender takes for a deleted queue.
"""

from enum import IntEnum
from typing import NamedTuple

from node.broker.queues.engine import Engine
from node.broker.queues.moves.incoming import IncomingCopies


class Stage(IntEnum):
    """The numbers are stored."""

    STOPPING = 1  # the queue is here and may leave; `nodes` send it no more messages
    SEALED = 2  # it has left, and this state is its tombstone
    STAYING = 3  # it has arrived, or its move was aborted; `nodes` have yet to claim their consumers


class MoveState(NamedTuple):
    """Invariant: `move` never falls, and only STOPPING is followed by another stage of the same move.

    Args:
        move: the id that the metadata has given to the move.
        nodes: ascending.
        target: of a sealed queue. 0: a recovery has caused the tombstone.
        exported: the state of a queue that release 1.0 has sealed, until the metadata names the target.
    """

    move: int
    stage: Stage
    nodes: tuple[int, ...] = ()
    target: int = 0
    exported: bytes = b""


NO_STATE = MoveState(0, Stage.STAYING)


class MoveStates:
    """`by_uid` has the states, and `dirty` the uids whose states have changed since the last checkpoint.

    `vacated_bytes` counts what has left with queues since this state was loaded. It is not replicated.

    Invariant: `Engine.moved_away_uids` has the uids of the sealed states, and `Engine.sealed` no others.
    """

    __slots__ = ("by_uid", "dirty", "engine", "incoming", "vacated_bytes")

    def __init__(self, engine: Engine) -> None:
        self.engine = engine
        self.by_uid: dict[int, MoveState] = {}
        self.incoming = IncomingCopies(engine)
        self.dirty: set[int] = set()
        self.vacated_bytes = 0

    def get(self, uid: int) -> MoveState:
        return self.by_uid.get(uid, NO_STATE)

    def put(self, uid: int, state: MoveState) -> None:
        self.by_uid[uid] = state
        if state.stage is Stage.SEALED:
            self.engine.moved_away_uids.add(uid)
        else:
            self.engine.moved_away_uids.discard(uid)
            self.drop_sealed(uid)
        self.dirty.add(uid)

    def drop_sealed(self, uid: int) -> None:
        if (queue := self.engine.sealed.get(uid)) is not None:
            if not queue.is_drained():
                self.engine.dirty.is_save_due = True  # only a checkpoint frees its entries
                history_bytes = queue.kind.history.size_bytes if queue.kind.history is not None else 0
                self.vacated_bytes += max(queue.stored_bytes + history_bytes, 1)  # bodies may be empty
            self.engine.drop(queue)

    def drop(self, uid: int) -> None:
        self.drop_sealed(uid)
        self.engine.moved_away_uids.discard(uid)
        if self.by_uid.pop(uid, None) is not None:
            self.dirty.add(uid)

    def stop_awaiting_claim(self, uid: int, node: int) -> bool:
        """Returns whether an arrived queue has waited for the claim of this node."""
        state = self.get(uid)
        if state.stage is not Stage.STAYING or node not in state.nodes:
            return False
        self.put(uid, state._replace(nodes=tuple([other for other in state.nodes if other != node])))
        return True

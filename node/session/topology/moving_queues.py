"""Every node's part in the move of a queue between shards; see node/control/queue_moves/coordinator.py.

While a queue moves, whatever would name it waits: publishes, requests, dead letters and events. Acks go on, so that the
queue drains. Invariant: from `stop_publishing` to the end of the move, this node submits none to either shard.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from enum import Enum, auto
from functools import partial

from node.broker.metadata.records import Move, Phase
from node.broker.queues import commands
from node.broker.queues.moves import commands as moving
from node.session.delivery.consumer import ClientConsumer, Consumers
from node.session.pending_requests import PendingRequests, Script, Signal, Task
from node.session.publishing.bundle import Bundle
from node.session.worker import Worker


class Progress(Enum):
    """What the groups have applied of this node's part."""

    NOTHING = auto()
    JOINED = auto()  # the target has this node's epoch, so it does not take the node for dead
    STOPPED = auto()
    FLUSHED = auto()  # the source is sealed, and all its effects have come
    CLAIMED = auto()


@dataclass(slots=True)
class _LocalMove:
    """This node's part in one move. `worker` submits its commands."""

    move: Move
    worker: Worker
    progress: Progress = Progress.NOTHING


class MovingQueues:
    """Follows the state of the metadata, and not its changes: a snapshot may skip any of them.

    Attributes:
        transactions: the bundles of each open transaction. They have their routes, so their queues cannot move.
        ended: some move has ended. A script that has waited for it looks its queues up again.
        has_work: `step` is due even if the metadata has no active move. It is also due while scripts wait.
    """

    __slots__ = (
        "_consumers",
        "_is_retry_due",
        "_local",
        "_node",
        "_requests",
        "ended",
        "has_work",
        "transactions",
    )

    def __init__(self, requests: PendingRequests, consumers: Consumers) -> None:
        self._node = requests.node
        self._requests = requests
        self._consumers = consumers
        self._local: dict[int, _LocalMove] = {}
        self.ended = Signal()
        self.transactions: dict[object, list[Bundle]] = {}
        self.has_work = self._is_retry_due = False

    def is_moving(self, uid: int) -> bool:
        return uid in self._local or uid in self._node.metadata.moves.active

    def is_any_moving(self, uids: Iterable[int]) -> bool:
        return bool(self._local or self._node.metadata.moves.active) and any(map(self.is_moving, uids))

    def retry_soon(self, ticks: int = 1) -> None:
        """Fire `ended` after so many ticks, for a message that waits for no move. Its attempts take long turns."""
        if not self._is_retry_due:
            self._is_retry_due = True
            self._requests.run(self._fire_after, ticks)

    def _fire_after(self, task: Task, ticks: int) -> Script:
        try:
            for _ in range(ticks):
                yield from task.next_tick()
        finally:
            self._is_retry_due = False
        self.ended.fire()

    def step(self) -> None:
        for uid, move in self._node.metadata.moves.active.items():
            if uid not in self._local:
                self._local[uid] = _LocalMove(move, Worker(self._requests, repeats=False))
        ended = [uid for uid, local in list(self._local.items()) if self._advance(uid, local)]
        for uid in ended:
            del self._local[uid]
        if ended or not (self._local or self._is_retry_due):
            self.ended.fire()
        self.has_work = bool(self._local)

    def _advance(self, uid: int, local: _LocalMove) -> bool:
        """Take the next step. Returns whether the queue may be used again."""
        node, move = self._node, local.move
        record, last = node.metadata.topology.queue_by_uid(uid), node.metadata.moves.last(uid)
        may_submit = not local.worker.is_busy and node.has_group(move.source) and node.has_group(move.target)
        if last.id == move.id and last.phase is Phase.DRAINING:
            if may_submit and local.progress in (Progress.NOTHING, Progress.JOINED):
                self._stop_publishing(uid, local)
            return False
        is_ended = last.id != move.id or last.phase is Phase.ENDED
        if local.progress is Progress.CLAIMED or (record is not None and record.group == move.source):
            return is_ended
        if not may_submit:
            return False
        if local.progress is not Progress.FLUSHED:
            local.worker.run(self._reach, local, Progress.FLUSHED, move.source, commands.sync_point)
        elif record is not None:
            self._claim(uid, local, record.group)
        else:  # a sealed queue has been deleted, and no shard may know its consumers
            for consumer in self._consumers_of(uid):
                assert consumer.writer is not None
                consumer.writer.cancelled(consumer)
            return True
        return False

    def _stop_publishing(self, uid: int, local: _LocalMove) -> None:
        move = local.move
        if any(uid in bundle.plan.uids for bundles in self.transactions.values() for bundle in bundles):
            return
        if local.progress is Progress.NOTHING:
            local.worker.run(self._reach, local, Progress.JOINED, move.target, commands.sync_point)
            return
        for consumer in self._consumers_of(uid):
            assert consumer.writer is not None
            consumer.writer.join(move.target)  # the end of this node's epoch there ends the consumer
        command = partial(moving.stop_publishing, uid=uid, move=move.id)
        local.worker.run(self._reach, local, Progress.STOPPED, move.source, command)

    def _claim(self, uid: int, local: _LocalMove, group: int) -> None:
        windows = [(consumer.id, consumer.move_to(group)) for consumer in self._consumers_of(uid)]
        command = partial(moving.claim_consumers, uid=uid, move=local.move.id, windows=windows)
        local.worker.run(self._reach, local, Progress.CLAIMED, group, command)

    def _consumers_of(self, uid: int) -> list[ClientConsumer]:
        return [
            each for each in self._consumers.by_id.values() if each.uid == uid and each.writer is not None
        ]

    def _reach(
        self,
        task: Task,
        local: _LocalMove,
        goal: Progress,
        group: int,
        command: Callable[[int], commands.Parts],
    ) -> Script:
        """If the command is lost with its epoch, a later step repeats it."""
        self._consumers.submit_settlements(group)
        yield from task.ask(group, command)
        local.progress = goal

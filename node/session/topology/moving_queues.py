"""Every node's part in the move of a queue between shards; see node/control/queue_moves/coordinator.py.

During a cutover, whatever would name the queue waits: publishes, requests, commits, dead letters and events. What names
one of its holders is diverted (node/session/delivery/diversion.py). Invariant: from `stop_publishing` on, this node
submits neither kind to the source, unless the cutover is aborted.

A cutover without a plan diverts nothing: release 1.0 has stored it, or a recovery has undone its switch.
"""

from collections.abc import Callable, Generator, Iterable
from dataclasses import dataclass
from enum import IntEnum, auto
from functools import partial
from typing import Any

from node.broker.metadata.records import Move, MovePhase, QueueRecord
from node.broker.queues import commands
from node.broker.queues.moves import commands as moving
from node.session.delivery.consumer import ClientConsumer, Consumers
from node.session.delivery.diversion import Diversion, Diversions
from node.session.pending_requests import PendingRequests, Script, Signal, Task
from node.session.publishing.bundle import Bundle
from node.session.worker import Worker

FLUSH_MS_MAX = 300
"""After the switch, a node waits longer for the source only if its holders need that."""


class CutoverProgress(IntEnum):
    """What the groups have applied of this node's part."""

    NOTHING = auto()
    JOINED = auto()  # the target has this node's epoch, so it does not take the node for dead
    STOPPED = auto()
    FLUSHED = auto()  # the source is sealed, and no effect that matters is still to come
    CLAIMED = auto()


@dataclass(slots=True)
class _LocalMove:
    """This node's part in one move. `worker` submits its commands."""

    move: Move
    worker: Worker
    progress: CutoverProgress = CutoverProgress.NOTHING
    diversion: Diversion | None = None
    switched_ms: int | None = None


class MovingQueues:
    """Follows the state of the metadata, and not its changes: a snapshot may skip any of them.

    Attributes:
        transactions: the bundles of each open transaction. Their routes follow a queue that moves.
        users: the uids of the queues of each running commit or basic.get. A cutover waits for them.
        ended: some move has ended. A script that has waited for it looks its queues up again.
        has_work: `step` is due even if the metadata has no active move. It is also due while scripts wait.
    """

    __slots__ = (
        "_consumers",
        "_is_retry_due",
        "_local",
        "_node",
        "_requests",
        "diversions",
        "ended",
        "has_work",
        "transactions",
        "users",
    )

    def __init__(self, requests: PendingRequests, consumers: Consumers) -> None:
        self._node = requests.node
        self._requests = requests
        self._consumers = consumers
        self._local: dict[int, _LocalMove] = {}
        self.ended = Signal()
        self.transactions: dict[object, list[Bundle]] = {}
        self.users: dict[object, Iterable[int]] = {}
        self.diversions = Diversions(requests, consumers)
        self.has_work = self._is_retry_due = False

    def is_moving(self, uid: int) -> bool:
        return uid in self._local or uid in self._node.metadata.moves.active

    def is_any_moving(self, uids: Iterable[int]) -> bool:
        return bool(self._local or self._node.metadata.moves.active) and any(map(self.is_moving, uids))

    def await_end(
        self, task: Task, record: QueueRecord, *, has_deadline: bool = False
    ) -> Generator[None, Any, QueueRecord]:
        """Wait while a queue moves. Returns its present record, or its last if it was deleted."""
        while self.is_moving(record.uid):
            yield from task.wait(self.ended, has_deadline=has_deadline)
        return self._node.metadata.topology.queue_by_uid(record.uid) or record

    def group_of(self, record: QueueRecord) -> int:
        """Where to submit a command that must keep its place among those of the queue's holders."""
        local = self._local.get(record.uid)
        if local is not None and local.diversion is not None:
            return local.diversion.group
        return (self._node.metadata.topology.queue_by_uid(record.uid) or record).group

    def retry_soon(self, ticks: int = 1) -> None:
        """Fire `ended` after so many ticks, for a message that waits for no move. Its attempts take long turns."""
        if not self._is_retry_due:
            self._is_retry_due = True
            self._requests.run(self._signal_after_ticks, ticks)

    def _signal_after_ticks(self, task: Task, ticks: int) -> Script:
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
            self._reroute_transactions(uid)
        if ended or not (self._local or self._is_retry_due):
            self.ended.fire()
        self.has_work = bool(self._local)

    def _reroute_transactions(self, uid: int) -> None:
        if (record := self._node.metadata.topology.queue_by_uid(uid)) is not None:
            bundles = [each for held in self.transactions.values() for each in held if uid in each.plan.uids]
            plans = {plan: plan.following(record) for plan in dict.fromkeys([each.plan for each in bundles])}
            for bundle in bundles:
                bundle.plan = plans[bundle.plan]

    def _advance(self, uid: int, local: _LocalMove) -> bool:
        """Take the next step. Returns whether the queue may be used again."""
        node, move = self._node, local.move
        record, last = node.metadata.topology.queue_by_uid(uid), node.metadata.moves.last(uid)
        has_groups = node.has_group(move.source) and node.has_group(move.target)
        if last.id == move.id and last.phase is MovePhase.DRAINING:
            if has_groups and not local.worker.is_busy and local.progress < CutoverProgress.STOPPED:
                self._stop_publishing(uid, local)
            return False
        is_ended = last.id != move.id or last.phase is MovePhase.ENDED
        if local.progress is CutoverProgress.CLAIMED or (record is not None and record.group == move.source):
            self._end_diversion(local, move.source)
            return is_ended
        if (
            record is not None
            and local.progress < CutoverProgress.FLUSHED
            and self._needs_no_flush(uid, local, is_ended=is_ended)
        ):
            local.progress, local.worker = CutoverProgress.FLUSHED, Worker(self._requests, repeats=False)
        if local.worker.is_busy or not has_groups:
            return False
        if local.progress is not CutoverProgress.FLUSHED:
            local.worker.run(self._reach, local, CutoverProgress.FLUSHED, move.source, commands.sync_point)
        elif record is not None:
            self._claim(uid, local, record.group)
        else:  # a sealed queue has been deleted, and no shard may know its consumers
            for consumer in self._consumers_of(uid):
                assert consumer.writer is not None
                consumer.writer.cancelled(consumer)
            self._end_diversion(local, move.source)
            return True
        return False

    def _needs_no_flush(self, uid: int, local: _LocalMove, *, is_ended: bool) -> bool:
        """A sync point costs a round, and the source may have lost its majority since the seal.

        Once the move has ended, the target has no holder of this node, and the claim only cancels its consumers.
        """
        if local.progress is CutoverProgress.STOPPED and self._node.has_sealed(local.move.source, uid):
            return True
        if local.switched_ms is None:
            local.switched_ms = self._node.run_ms()
        if self._node.run_ms() < local.switched_ms + FLUSH_MS_MAX:
            return False
        if local.diversion is not None and not local.diversion.sessions:
            return True
        return is_ended and not self.diversions.is_attaching(uid)

    def _stop_publishing(self, uid: int, local: _LocalMove) -> None:
        move = local.move
        if local.progress is CutoverProgress.NOTHING:
            local.worker.run(self._reach, local, CutoverProgress.JOINED, move.target, commands.sync_point)
            return
        if any(uid in uids for uids in self.users.values()):
            return
        if self.diversions.is_attaching(uid):
            return  # an effect of the target could overtake the source's reply, and find no consumer
        if local.diversion is None:
            holders = self.diversions.find(uid, move)
            holders.join(move.target)  # the end of this node's epoch there ends them
            if uid in self._node.metadata.moves.plans:
                self.diversions.begin(holders)
                local.diversion = holders
        command = partial(moving.stop_publishing, uid=uid, move=move.id)
        local.worker.run(self._reach, local, CutoverProgress.STOPPED, move.source, command)

    def _claim(self, uid: int, local: _LocalMove, group: int) -> None:
        command = (
            local.diversion.claim if local.diversion else self._make_empty_queue_claim(uid, local.move, group)
        )
        local.worker.run(self._reach, local, CutoverProgress.CLAIMED, group, command)

    def _make_empty_queue_claim(self, uid: int, move: Move, group: int) -> Callable[[int], commands.Parts]:
        """Make the claim for a queue that was sealed empty."""
        holders, consumers = self.diversions.find(uid, move), self._consumers_of(uid)
        holders.join(group)
        holders.redirect(group)
        for consumer in consumers:
            consumer.forget_pending_commands()
        windows = [(consumer.id, consumer.open_window) for consumer in consumers]
        return partial(moving.claim_consumers, uid=uid, move=move.id, windows=windows)

    def _end_diversion(self, local: _LocalMove, group: int) -> None:
        diversion, local.diversion = local.diversion, None
        if diversion is not None:
            self.diversions.end(diversion, group)

    def _consumers_of(self, uid: int) -> list[ClientConsumer]:
        return [
            each for each in self._consumers.by_id.values() if each.uid == uid and each.writer is not None
        ]

    def _reach(
        self,
        task: Task,
        local: _LocalMove,
        goal: CutoverProgress,
        group: int,
        command: Callable[[int], commands.Parts],
    ) -> Script:
        """If the command is lost with its epoch, a later step repeats it."""
        self._consumers.submit_settlements(group)
        self._node.submit(group, command(task.request(group)))
        claimed = local.diversion if goal is CutoverProgress.CLAIMED else None
        if claimed is not None:
            self.diversions.send(claimed, group)
        reply = yield
        if claimed is not None:  # only now the ends of sessions follow, so that a repeated claim revives none
            claimed.relocate(reply)
            self._end_diversion(local, group)
        local.progress = max(local.progress, goal)  # the source may answer after it was given up

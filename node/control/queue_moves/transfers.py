"""The job of a source's leader for each planned move: it copies the queue, and then leads the cutover.

The cutover (coordinator.py) begins when a round of the copy was short. If it is aborted, the copy stays for the next.
"""

from collections import deque
from collections.abc import Generator, Mapping
from enum import StrEnum
from typing import Any

from cluster.backoff import Backoff
from cluster.multiraft.host import Host
from cluster.roster import node_name_of
from cluster.types import METADATA_GROUP
from node.broker.metadata import changes
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.records import MovePlan, Phase
from node.broker.queues.machine import QueueMachine
from node.broker.queues.moves import commands as moving
from node.broker.queues.moves.marks import MoveMark, MoveMarks, Stage
from node.broker.version import Behaviour
from node.control.jobs import Job, JobKind, Jobs
from node.control.queue_moves.coordinator import MoveCoordinator
from node.control.queue_moves.copy_sender import CopySender, MessagesLost
from node.session.pending_requests import PendingRequests, Script, Task

RUNNING_MAX = 8
"""Queues of one shard that are copied at once."""
SHORT_ROUND_BYTES = 256 << 10
SHORT_ROUND_MS = 200
"""Clients wait for the last round. It begins after one that was within either limit."""
RETRY_MS_MIN = 2_000
RETRY_MS_MAX = 60_000
CUTOVERS_MAX = 6
"""Each that is aborted has paused the clients. After so many, the plan is cancelled."""
GIVEN_UP_MAX = 64


class Activity(StrEnum):
    """What a move does, or waits for."""

    COPYING = "copying"
    SWITCHING = "switching"
    AWAITS_UPGRADE = "awaits_upgrade"
    AWAITS_ROOM = "awaits_room"  # a node of the target is low on disk
    AWAITS_NODES = "awaits_nodes"  # a cutover needs every member
    AWAITS_QUEUE = "awaits_queue"  # changed arguments are being applied to its messages
    AWAITS_TURN = "awaits_turn"  # another cutover is under way
    AWAITS_RETRY = "awaits_retry"  # a cutover was aborted
    AWAITS_REPAIR = "awaits_repair"  # messages are damaged on all replicas


class Transfers:
    """Attributes:
    running: by uid.
    sent_bytes: by all so far, for the metrics.
    given_up: the last plans that this node has cancelled, each with its uid and the cause.
    has_more: the last step has used up its budget, so the next turn should follow at once.
    """

    def __init__(
        self,
        host: Host,
        metadata: MetadataMachine,
        shards: Mapping[int, QueueMachine],
        coordinator: MoveCoordinator,
        requests: PendingRequests,
    ) -> None:
        self.host = host
        self.metadata = metadata
        self.coordinator = coordinator
        self._shards = shards
        self._due: dict[QueueMachine, dict[tuple[int, MovePlan], None]] = {}
        self._jobs = Jobs(JobKind(self._due.__getitem__, self._run), requests, host.directory)
        self.running: dict[int, Transfer] = {}
        self.sent_bytes = 0
        self.given_up: deque[tuple[int, MovePlan, str]] = deque(maxlen=GIVEN_UP_MAX)
        self.has_more = False

    def step(self) -> None:
        """Call this in every turn while there are plans, or any is `running`."""
        led: dict[int, QueueMachine] = {}
        self._due.clear()
        for uid, plan in self.metadata.moves.plans.items():
            if plan.source in self._shards and self.host.handles[plan.source].leads:
                machine = led[plan.source] = self._shards[plan.source]
                due = self._due.setdefault(machine, {})
                if len(due) < RUNNING_MAX or machine.is_sealed(uid):
                    due[uid, plan] = None
        self._jobs.step(led)
        self.has_more = bool(self.running) and self._jobs.budget <= 0

    def _run(self, job: Job, key: tuple[int, MovePlan]) -> Script:
        uid, plan = key
        self.running[uid] = Transfer(self, job, uid, plan)
        try:
            yield from self.running[uid].run()
        finally:
            del self.running[uid]


class Transfer:
    """One planned move. It saves nothing."""

    def __init__(self, transfers: Transfers, job: Job, uid: int, plan: MovePlan) -> None:
        self._transfers = transfers
        self._host = transfers.host
        self._moves = transfers.metadata.moves
        self._job = job
        self._uid = uid
        self.plan = plan
        self.sender = CopySender(job, self._host.groups[plan.source], uid, plan, self._pace)
        self.activity = Activity.COPYING
        self._late: list[str] = []  # the members that the last cutover has waited for

    @property
    def abort_cause(self) -> str:
        """Of the last cutover, for operators."""
        if not self._late:
            return "its shard did not seal it in time"
        nodes = ", ".join(sorted(set(map(node_name_of, self._late))))
        return f"{nodes} did not pause its clients in time (an open transaction, or overload)"

    def run(self) -> Script:
        job, uid, plan, node = self._job, self._uid, self.plan, self._job.requests.node
        while not all(
            node.has_group(gid) and node.has_version(gid, Behaviour.RELEASE_1_1)
            for gid in (plan.source, plan.target)
        ):
            yield from self._wait(Activity.AWAITS_UPGRADE)
        self.activity = Activity.COPYING
        imported = yield from self.sender.begin()
        try:
            if not (yield from self._copy_until_sealed()):
                yield from job.shield(self._give_up)
                return
            self.activity, mark = Activity.SWITCHING, self._mark()
            if mark.target != plan.target:  # after a recovery. The coordinator corrects the plan
                yield from job.sleep(RETRY_MS_MIN)
                return
            if imported < mark.move:
                yield from self.sender.send_round()
                yield from self.sender.finish(mark.move)
        except MessagesLost:
            self.activity = Activity.AWAITS_REPAIR
            yield from job.sleep(RETRY_MS_MIN)
            return
        if (
            record := self._transfers.metadata.topology.queue_by_uid(uid)
        ) is not None and record.group == plan.source:
            yield from job.shield(self._transfers.coordinator.switch, record, mark.move, plan.target)

    def _copy_until_sealed(self) -> Generator[None, Any, bool]:
        """False: too many cutovers were aborted."""
        job, clock, backoff, aborts = self._job, self._host.clock, Backoff(RETRY_MS_MIN, RETRY_MS_MAX), 0
        while not self._is_sealed():
            self.activity, began_ms = Activity.COPYING, clock.now_ms
            size_bytes = yield from self.sender.send_round()
            if size_bytes > SHORT_ROUND_BYTES and clock.now_ms - began_ms > SHORT_ROUND_MS:
                continue
            if self._obstacle() is not None:
                while not self._is_sealed() and (obstacle := self._obstacle()) is not None:
                    yield from self._wait(obstacle)
            elif (yield from self._cut_over()) and not self._is_sealed():
                aborts += 1
                is_cheap = self.plan.is_automatic and self.sender.copied_bytes <= SHORT_ROUND_BYTES
                if is_cheap or aborts >= CUTOVERS_MAX:
                    return False
                self.activity = Activity.AWAITS_RETRY
                yield from job.sleep(backoff.grow())
        return True

    def _give_up(self, task: Task) -> Script:
        """It outlasts the job, which ends with the plan."""
        uid, plan, transfers = self._uid, self.plan, self._transfers
        transfers.given_up.append((uid, plan, self.abort_cause))
        is_ended = yield from task.ask(METADATA_GROUP, changes.cancel_plan, uid, plan.id)
        if is_ended and (record := transfers.metadata.topology.queue_by_uid(uid)) is not None:
            transfers.coordinator.report_given_up(record, plan.target, self.abort_cause)

    def _obstacle(self) -> Activity | None:
        """What would make a cutover fail now."""
        machine, detector, active = self._job.machine, self._host.health.detector, self._moves.active
        if self._uid in active or any(move.source != self.plan.source for move in active.values()):
            return Activity.AWAITS_TURN
        if not self._moves.unsettled.keys().isdisjoint(self._moves.companions(self._uid)):
            return Activity.AWAITS_NODES
        if not machine.has_queue(self._uid) or self._uid in machine.backfill_pending:
            return Activity.AWAITS_QUEUE
        return None if detector.peers.keys() <= set(detector.contacts) else Activity.AWAITS_NODES

    def _cut_over(self) -> Generator[None, Any, bool]:
        """Go up to the seal or the abort. False: no cutover has begun."""
        job, uid, plan = self._job, self._uid, self.plan
        self.activity = Activity.SWITCHING
        if not (
            yield from job.ask(
                METADATA_GROUP, changes.begin_move, uid, source=plan.source, target=plan.target
            )
        ):
            return False
        move = self._moves.last(uid)
        while move.phase is Phase.DRAINING and self._moves.active.get(uid) == move and not self._is_sealed():
            mark = self._mark()
            if is_stopping := mark[:2] == (move.id, Stage.STOPPING):
                members = self._host.roster.members
                self._late = [member.name for node, member in members.items() if node not in mark.nodes]
            if is_stopping and not self._late:
                yield from job.ask(plan.source, moving.seal_backlog, uid, move.id, plan.target)
            else:
                yield from job.pause()
        return True

    def _pace(self, size_bytes: int) -> Script:
        """Moves and snapshots share one rate limit. The last round waits for nothing, because clients wait for it."""
        limit, clock = self._host.senders.limit, self._host.clock
        while not self._is_sealed():
            if self._lacks_room():
                yield from self._wait(Activity.AWAITS_ROOM)
            elif not limit.has_refilled(0, clock.now_ms):
                yield from self._wait(Activity.COPYING)
            else:
                self.activity = Activity.COPYING
                break
        limit.take(size_bytes, clock.now_ms)
        self._transfers.sent_bytes += size_bytes

    def _lacks_room(self) -> bool:
        free = self._host.membership.lifecycle.usage.free
        return any(free.get(node) == 0 for node in self._host.handles[self.plan.target].configuration.voters)

    def _wait(self, activity: Activity) -> Script:
        self.activity = activity
        return self._job.pause()

    def _is_sealed(self) -> bool:
        """By the present move. A replica that lags may still have the queue as an earlier one has sealed it."""
        return self._job.machine.is_sealed(self._uid) and self._mark().move >= self._moves.last(self._uid).id

    def _mark(self) -> MoveMark:
        return self._job.machine.state_of(MoveMarks).get(self._uid)

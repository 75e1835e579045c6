"""The job of a source's leader for each planned move: it copies the queue, and then leads the cutover.

The cutover (coordinator.py) begins when a round of the copy was short. If it is aborted, the copy stays for the next.
The queues of a colocation group share one cutover, which the job of the oldest plan leads.
"""

from collections import Counter, deque
from collections.abc import Generator, Iterable, Mapping
from enum import StrEnum
from typing import Any

from cluster.backoff import Backoff
from cluster.multiraft.host import Host
from cluster.replication.envelope import Health
from cluster.roster import node_name_of
from cluster.types import METADATA_GROUP
from node.broker.metadata import changes
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.records import MovePhase, MovePlan, MoveReason
from node.broker.queues.machine import QueueMachine
from node.broker.queues.moves import commands as moving
from node.broker.queues.moves.footprint import Footprint
from node.broker.queues.moves.states import MoveState, MoveStates, Stage
from node.control.convergence import Convergence
from node.control.jobs import Job, JobKind, Jobs
from node.control.memory_reports import MemoryReports
from node.control.queue_moves import copy_sender
from node.control.queue_moves.coordinator import MoveCoordinator
from node.control.queue_moves.copy_sender import CopySender, MessagesLost
from node.control.queue_moves.disk_balance import room_for_copy
from node.session.context import SessionContext
from node.session.pending_requests import Script, Task

RUNNING_MAX = 16
"""Queues of one shard that are copied at once, beside those that must switch with them. Each reason has as many, so
moves that wait for room cannot hold up those that would make it."""
CACHED_BYTES = 16 << 20
"""Queues that share their entries are copied side by side, and each would read them all."""
SHORT_ROUND_BYTES = 256 << 10
SHORT_ROUND_MS = 200
"""Clients wait for the last round. It begins after one that was within either limit."""
BUSY_SHORT_ROUND_MS_MAX = 1_000
"""On a saturated node, even an empty round exceeds `SHORT_ROUND_MS`. So up to this, a round is short too if it takes no
longer than the beginning of the copy, which is one request to each of the two shards."""
STALLED_ROUNDS_TOLERATED = 4
"""So many rounds may fail to shrink. What no limit of publishers holds back, such as retries, then needs more: the copy
ignores its rate limit, and each further such round doubles `SHORT_ROUND_MS`."""
ROUNDS_WITHOUT_PROGRESS_MAX = 9
"""Beyond these the plan is cancelled, because the target keeps the messages of all rounds until the import."""
WAITING_ROUND_INTERVAL_MS = 200
"""Between the rounds of a copy that waits for its companions to catch up."""
RETRY_MS_MIN = 2_000
RETRY_MS_MAX = 60_000
CUTOVER_ATTEMPTS_MAX = 6
"""Each that is aborted has paused the clients. After so many, the plan is cancelled."""
ALARM_MS_MAX = 30_000
"""A copy that waits may be what keeps a memory alarm on, and with it all publishers blocked. After so long, it goes."""
FOOTPRINT_REFRESH_MS = 1_000
"""The memory of a queue is counted again after so long."""
SWITCHING_BYTES_MAX = 1 << 20
"""Queues with more state than this switch one after the other, because each would wait for the imports of all."""
GIVEN_UP_HISTORY_MAX = 64
BUSY_MESSAGES_PER_S = 4_000
DUTY_ON_MS, DUTY_CYCLE_MS = 100, 400
"""On a node with such traffic, the bulk of a copy is sent only in this part of each cycle. At full speed, it would
take half of the clients' rate."""


class Activity(StrEnum):
    """What a move does, or waits for."""

    COPYING = "copying"
    THROTTLING = "throttling"  # it copies, and slows the publishers of the queue
    SWITCHING = "switching"
    AWAITS_ROOM = "awaits_room"  # a node of the target is low on disk
    AWAITS_MEMORY = "awaits_memory"  # on a node of the target, or on this one
    AWAITS_NODES = "awaits_nodes"  # a cutover needs every member
    AWAITS_QUEUE = "awaits_queue"  # changed arguments are being applied to its messages
    AWAITS_GROUP = "awaits_group"  # for the queues that share its cutover
    AWAITS_TURN = "awaits_turn"  # another cutover is under way
    AWAITS_RETRY = "awaits_retry"  # a cutover was aborted
    AWAITS_REPAIR = "awaits_repair"  # messages are damaged on all replicas


_SENDING_ACTIVITIES = (Activity.COPYING, Activity.THROTTLING)
_STUCK_ACTIVITIES = (
    Activity.AWAITS_ROOM,
    Activity.AWAITS_MEMORY,
    Activity.AWAITS_NODES,
    Activity.AWAITS_REPAIR,
)


class Transfers:
    """Attributes:
    running: by uid.
    sent_bytes: by all so far, for the metrics.
    given_up: the last plans that this node has cancelled, each with its uid and the cause.
    """

    def __init__(
        self,
        host: Host,
        metadata: MetadataMachine,
        shards: Mapping[int, QueueMachine],
        coordinator: MoveCoordinator,
        context: SessionContext,
        *,
        reports: MemoryReports,
    ) -> None:
        self.memory = CopyMemory(host, reports)
        self._memory_alarm_since_ms: dict[
            tuple[int, MovePlan, int], int
        ] = {}  # since when each has seen the alarm of a node
        self.host = host
        self.metadata = metadata
        self.coordinator = coordinator
        self._shards = shards
        self._due_plans: dict[QueueMachine, dict[tuple[int, MovePlan], None]] = {}
        self._jobs = Jobs(
            # `CopyMemory` admits a copy as a whole, and by the room of its target's nodes alone.
            JobKind(
                self._due_plans.__getitem__,
                self._run,
                growth=None,
                step_items_max=lambda: copy_sender.STEP_RUNS_MAX,
                cached_bytes=CACHED_BYTES,
            ),
            context.requests,
            host.directory,
            context.memory,
        )
        self.running: dict[int, Transfer] = {}
        self.sent_bytes = 0
        self.given_up: deque[tuple[int, MovePlan, str]] = deque(maxlen=GIVEN_UP_HISTORY_MAX)

    def step(self) -> bool:
        """Call this in every turn while there are plans, or any is `running`. True: it has used up its budget."""
        led: dict[int, QueueMachine] = {}
        groups: set[object] = set()
        taken: Counter[tuple[int, MoveReason]] = Counter()
        self._due_plans.clear()
        for uid, plan in self.metadata.moves.plans.items():
            if plan.source in self._shards and self.host.handles[plan.source].leads:
                machine = led[plan.source] = self._shards[plan.source]
                due = self._due_plans.setdefault(machine, {})
                group = (plan.source, self.metadata.colocation.key_of(uid) or uid)
                if taken[plan.source, plan.reason] < RUNNING_MAX or group in groups or machine.is_sealed(uid):
                    groups.add(group)
                    taken[plan.source, plan.reason] += 1
                    due[uid, plan] = None
        self._jobs.step(led)
        self._relieve_memory()
        return bool(self.running) and self._jobs.budget <= 0

    def _relieve_memory(self) -> None:
        alarmed, run_ms = (
            sorted(self.memory.nodes_low_on_memory()) if self._due_plans else [],
            self.host.clock.run_ms,
        )
        keys = [(*key, node) for node in alarmed for due in self._due_plans.values() for key in due]
        self._memory_alarm_since_ms = {key: self._memory_alarm_since_ms.get(key, run_ms) for key in keys}
        for uid, plan, node in keys:
            is_overdue = run_ms >= self._memory_alarm_since_ms[uid, plan, node] + ALARM_MS_MAX
            if is_overdue and uid in self.running and self.running[uid].holds_memory_on(node):
                self._memory_alarm_since_ms |= {(uid, plan, each): run_ms for each in alarmed}
                self.running[uid].give_up_for_memory(node)
        if alarmed and not any(each.activity in _SENDING_ACTIVITIES for each in self.running.values()):
            self._jobs.evict(0)

    def _run(self, job: Job, key: tuple[int, MovePlan]) -> Script:
        uid, plan = key
        self.running[uid] = Transfer(self, job, uid, plan)
        try:
            yield from self.running[uid].run()
        finally:
            self.running.pop(uid).sender.close()
            if not self.running:
                self._jobs.evict(0)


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
        self._convergence = Convergence()
        self._short_round_ms = SHORT_ROUND_MS
        self._is_caught_up = self._is_idle = False  # idle: it has stopped its rounds for a while
        self._late_members: list[str] = []  # the members that the last cutover has waited for
        self.low_memory_node = ""  # the node that it last waited for
        self._footprint, self._weigh_at_ms = Footprint(), 0

    @property
    def abort_cause(self) -> str:
        """Of the last cutover, for operators."""
        if self._convergence.rounds_without_progress > ROUNDS_WITHOUT_PROGRESS_MAX:
            return "it changes faster than it can be copied"
        if not self._late_members:
            return "its shard did not seal it in time"
        nodes = ", ".join(sorted(set(map(node_name_of, self._late_members))))
        return f"{nodes} did not pause its clients in time"

    def publish_limit(self) -> int:
        """Bytes a second for all who publish to the queue. 0: there is none."""
        is_racing = self.activity in (*_SENDING_ACTIVITIES, Activity.AWAITS_GROUP) and not self._is_idle
        return self._convergence.limit(self._host.clock.now_ms) if is_racing else 0

    def holds_memory_on(self, node: int) -> bool:
        """Whether it keeps memory of a node that has the alarm, and will not soon end."""
        if self._uid in self._moves.active or self._is_sealed():
            return False
        if self.sender.copied_bytes + self.sender.state_bytes <= SHORT_ROUND_BYTES:
            return False
        is_stuck_here = node == self._host.membership.node and self.activity in _STUCK_ACTIVITIES
        return is_stuck_here or node in self._transfers.memory.replicas(self.plan.target)

    def give_up_for_memory(self, node: int) -> None:
        self._job.requests.run(self._give_up, f"{self._node_name(node)} stayed low on memory")

    def run(self) -> Script:
        job, uid, plan = self._job, self._uid, self.plan
        while not job.requests.node.has_group(plan.target):
            yield from self._wait(Activity.AWAITS_NODES)
        self.activity = Activity.COPYING
        began_ms = self._host.clock.now_ms
        imported = yield from self.sender.begin()
        self._short_round_ms = max(
            SHORT_ROUND_MS, min(self._host.clock.now_ms - began_ms, BUSY_SHORT_ROUND_MS_MAX)
        )
        try:
            if not (yield from self._copy_until_sealed()):
                yield from job.shield(self._give_up, self.abort_cause)
                return
            self.activity, state = Activity.SWITCHING, self._state()
            if state.target != plan.target:  # after a recovery. The coordinator corrects the plan
                yield from job.sleep(RETRY_MS_MIN)
                return
            if imported < state.move:
                yield from self.sender.send_round()
                yield from self.sender.finish(state.move)
        except MessagesLost:
            self.activity = Activity.AWAITS_REPAIR
            yield from job.sleep(RETRY_MS_MIN)
            return
        if (
            record := self._transfers.metadata.topology.queue_by_uid(uid)
        ) is not None and record.group == plan.source:
            yield from job.shield(self._transfers.coordinator.switch, record, state.move, plan.target)

    def _copy_until_sealed(self) -> Generator[None, Any, bool]:
        """False: too many cutovers were aborted, or too many rounds have not shrunk."""
        backoff, aborts = Backoff(RETRY_MS_MIN, RETRY_MS_MAX), 0
        while not self._is_sealed():
            yield from self._send_round()
            if not self._is_caught_up:
                if (
                    self._convergence.rounds_without_progress > ROUNDS_WITHOUT_PROGRESS_MAX
                    and not self._is_sealed()
                ):
                    return False
            elif self._cutover_obstacle() is not None:
                self._is_idle = True
                while not self._is_sealed() and (obstacle := self._cutover_obstacle()) is not None:
                    yield from self._wait(obstacle)
                self._is_caught_up = self._is_idle = False
            elif not self._may_lead_cutover():
                until_ms = self._host.clock.now_ms + WAITING_ROUND_INTERVAL_MS
                while (
                    not (self._is_sealed() or self._may_lead_cutover()) and self._host.clock.now_ms < until_ms
                ):
                    yield from self._wait(Activity.AWAITS_GROUP)
            elif (yield from self._cut_over()) and not self._is_sealed():
                aborts += 1
                if aborts >= CUTOVER_ATTEMPTS_MAX or all(
                    each._is_cheap_to_cancel() for each in self._colocated_transfers() or [self]
                ):
                    return False
                self.activity = Activity.AWAITS_RETRY
                yield from self._job.sleep(backoff.grow())
        return True

    def _send_round(self) -> Script:
        clock, convergence = self._host.clock, self._convergence
        while not self._is_sealed() and self._lacks_memory():  # the snapshot takes some too
            yield from self._wait(Activity.AWAITS_MEMORY)
            convergence.interrupt()
        self.activity, began_ms = self._sending_activity(), clock.now_ms
        convergence.begin_round(self.sender.sent_bytes, began_ms)
        size_bytes = yield from self.sender.send_round()
        short_ms = SHORT_ROUND_MS << max(convergence.rounds_without_progress - STALLED_ROUNDS_TOLERATED, 0)
        short_ms = max(short_ms, self._short_round_ms)
        self._is_caught_up = size_bytes <= SHORT_ROUND_BYTES or clock.now_ms - began_ms <= short_ms
        if self._is_caught_up:
            convergence.catch_up(clock.now_ms)
        else:
            convergence.end_round(self.sender.sent_bytes, clock.now_ms)

    def _sending_activity(self) -> Activity:
        return Activity.THROTTLING if self._convergence.limit(self._host.clock.now_ms) else Activity.COPYING

    def _colocated_transfers(self) -> list[Transfer]:
        """See `Moves.companions`. Empty: some have no job yet."""
        uids, running = self._moves.companions(self._uid), self._transfers.running
        return [running[uid] for uid in uids] if all(uid in running for uid in uids) else []

    def _may_lead_cutover(self) -> bool:
        companions = self._colocated_transfers()
        return companions[:1] == [self] and all(
            each._is_caught_up and not each._is_idle for each in companions
        )

    def _is_cheap_to_cancel(self) -> bool:
        """Whether little is lost if the plan is cancelled."""
        is_optional = self.plan.is_automatic and self.plan.reason is not MoveReason.COLOCATION
        return is_optional and self.sender.copied_bytes <= SHORT_ROUND_BYTES

    def _give_up(self, task: Task, cause: str) -> Script:
        """It outlasts the job, which ends with the plan."""
        uid, plan, transfers = self._uid, self.plan, self._transfers
        transfers.given_up.append((uid, plan, cause))
        is_ended = yield from task.ask(METADATA_GROUP, changes.cancel_move_plan, uid, plan.id)
        if is_ended and (record := transfers.metadata.topology.queue_by_uid(uid)) is not None:
            transfers.coordinator.report_given_up(record, plan.target, cause)

    def _cutover_obstacle(self) -> Activity | None:
        """What would make a cutover fail now, or take long."""
        machine, detector, active = self._job.machine, self._host.health.detector, self._moves.active
        if self._uid in active or self._moves.awaits_other_source(self._uid, self.plan.source):
            return Activity.AWAITS_TURN
        if self._would_prolong_cutovers():
            return Activity.AWAITS_TURN
        if not self._moves.unsettled.keys().isdisjoint(self._moves.companions(self._uid)):
            return Activity.AWAITS_NODES
        if not machine.has_queue(self._uid) or self._uid in machine.backfill_pending:
            return Activity.AWAITS_QUEUE
        if not detector.peers.keys() <= set(detector.contacts):
            return Activity.AWAITS_NODES
        is_near = all(
            each is self
            or (
                each.activity in (*_SENDING_ACTIVITIES, Activity.AWAITS_GROUP)
                and not each.sender.is_first_round
            )
            for each in self._colocated_transfers()
        )
        return None if is_near else Activity.AWAITS_GROUP

    def _would_prolong_cutovers(self) -> bool:
        others = [
            each
            for uid, each in self._transfers.running.items()
            if each.activity is Activity.SWITCHING and each.plan.target == self.plan.target
            if uid != self._uid and uid not in self._moves.companions(self._uid)
        ]
        return (
            bool(others)
            and sum([each._footprint.state_bytes for each in (self, *others)]) > SWITCHING_BYTES_MAX
        )

    def _cut_over(self) -> Generator[None, Any, bool]:
        """Go up to the seal or the abort. False: no cutover has begun."""
        job, uid, plan = self._job, self._uid, self.plan
        self.activity = Activity.SWITCHING
        if not (
            yield from job.ask(
                METADATA_GROUP, changes.begin_queue_cutover, uid, source=plan.source, target=plan.target
            )
        ):
            return False
        move = self._moves.last(uid)
        while (
            move.phase is MovePhase.DRAINING and self._moves.active.get(uid) == move and not self._is_sealed()
        ):
            moves = {each: self._moves.last(each).id for each in self._moves.companions(uid)}
            if self._have_all_stopped({uid: move.id, **moves}):
                others = [each for each in moves.items() if each[0] != uid]
                yield from job.ask(plan.source, moving.seal_backlog, uid, move.id, plan.target, others)
            else:
                yield from job.pause()
        return True

    def _have_all_stopped(self, moves: Mapping[int, int]) -> bool:
        """Whether no member uses these queues any more. Each has the id of its move."""
        states, members = self._job.machine.state_of(MoveStates), self._host.roster.members
        for uid, move in moves.items():
            if (state := states.get(uid))[:2] != (move, Stage.STOPPING):
                return False
            self._late_members = [member.name for node, member in members.items() if node not in state.nodes]
            if self._late_members:
                return False
        return True

    def _pace(self, size_bytes: int) -> Script:
        """Moves and snapshots share one rate limit. The last round waits for nothing, because clients wait for it."""
        limit, clock = self._host.senders.limit, self._host.clock
        while not self._is_sealed():
            if self._lacks_disk_space():
                yield from self._wait(Activity.AWAITS_ROOM)
                self._convergence.interrupt()
            elif self._lacks_memory():
                yield from self._wait(Activity.AWAITS_MEMORY)
                self._convergence.interrupt()
            elif self._convergence.rounds_without_progress < STALLED_ROUNDS_TOLERATED and (
                not limit.has_refilled(0, clock.now_ms) or self._yields_to_clients(clock.now_ms)
            ):
                yield from self._wait(self._sending_activity())
            else:
                done, added = self.sender.copied_and_added()
                self._convergence.observe(self.sender.sent_bytes, clock.now_ms, done=done, added=added)
                self.activity = self._sending_activity()
                break
        limit.take(size_bytes, clock.now_ms)
        self._transfers.sent_bytes += size_bytes

    def _yields_to_clients(self, now_ms: int) -> bool:
        """Not while it slows publishers, who would only be slowed for longer."""
        is_busy = self._host.membership.lifecycle.usage.own_messages_per_s >= BUSY_MESSAGES_PER_S
        is_off = is_busy and self.sender.is_first_round and now_ms % DUTY_CYCLE_MS >= DUTY_ON_MS
        return is_off and not self._convergence.limit(now_ms)

    def _lacks_disk_space(self) -> bool:
        host, usage, plan = self._host, self._host.membership.lifecycle.usage, self.plan
        full = [node for node in host.handles[plan.target].configuration.voters if usage.free.get(node) == 0]
        if full and MoveReason.DISK in [
            self._moves.plans[uid].reason for uid in self._moves.planned_group_members(self._uid)
        ]:
            return not all(room_for_copy(host.roster, usage, plan.source, node) for node in full)
        return bool(full)

    def _lacks_memory(self) -> bool:
        """A copy that waits claims none. So if there is room for only some, those go on."""
        now_ms, transfers = self._host.clock.now_ms, self._transfers
        if (
            now_ms >= self._weigh_at_ms
            and (queue := self._job.machine.stored_queues().get(self._uid)) is not None
        ):
            self._footprint, self._weigh_at_ms = Footprint.of(queue), now_ms + FOOTPRINT_REFRESH_MS
        needs: Counter[int] = Counter()
        for each in transfers.running.values():
            if each is self or each.activity in _SENDING_ACTIVITIES:
                needs[each.plan.target] += each._footprint.memory_needed_bytes(
                    state_bytes=each.sender.state_bytes, message_bytes=each.sender.copied_bytes
                )
        own_bytes = 0 if self.sender.sent_bytes else self._footprint.index_bytes
        if node := transfers.memory.node_without_room(self.plan.target, own_bytes, needs.items()):
            self.low_memory_node = self._node_name(node)
        return bool(node)

    def _node_name(self, node: int) -> str:
        return node_name_of(self._host.membership.names.get(node, "a node"))

    def _wait(self, activity: Activity) -> Script:
        self.activity = activity
        return self._job.pause()

    def _is_sealed(self) -> bool:
        """By the present move. A replica that lags may still have the queue as an earlier one has sealed it."""
        return self._job.machine.is_sealed(self._uid) and self._state().move >= self._moves.last(self._uid).id

    def _state(self) -> MoveState:
        return self._job.machine.state_of(MoveStates).get(self._uid)


class CopyMemory:
    """What a move takes of the memory of the nodes, and whether they have it, as the leader of its source sees it.

    A copy is elastic (memory_guard.py): it gets only the room that is spare, so it causes no alarm. It goes on only
    while all that it has yet to send would fit, because half a copy is of no use. The nodes measure what it has sent.
    """

    def __init__(self, host: Host, reports: MemoryReports) -> None:
        self._host = host
        self._reports = reports

    def replicas(self, shard: int) -> set[int]:
        if (handle := self._host.handles.get(shard)) is None:
            return set()
        return {*handle.configuration.voters, *handle.configuration.learners, *handle.configuration.outgoing}

    def nodes_low_on_memory(self) -> set[int]:
        health = self._host.health
        shortages = {health.detector.node: health.shortage} | health.detector.shortages()
        return {node for node, shortage in shortages.items() if Health.LOW_ON_MEMORY in shortage}

    def node_without_room(self, target: int, own_bytes: int, needs: Iterable[tuple[int, int]]) -> int:
        """One that has no room for a copy to a shard. 0: all have.

        Args:
            own_bytes: what this node needs to send it. It may do so during its alarm, which the move may end.
            needs: the shard and the missing bytes of this copy, and of the others that are being sent.
        """
        by_node, alarmed = dict.fromkeys(sorted(self.replicas(target)), 0), self.nodes_low_on_memory()
        for shard, size_bytes in needs:
            for node in by_node.keys() & self.replicas(shard):
                by_node[node] += size_bytes
        for node, size_bytes in by_node.items():
            if node in alarmed or size_bytes > self._reports.room_of(node).spare_bytes:
                return node
        own = self._host.membership.node
        return own if own_bytes >= self._reports.room_of(own).free_bytes else 0

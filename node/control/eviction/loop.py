"""Evicts the largest backlogs when this node's disk alarm is near, if they fill the disk and that averts the alarm.

They fill the disk if they take more than half of what is gone of the node's `Space`. So neither ordinary queues nor the
files that another program has written since can make the node evict anything.

Each process judges by its own replicas. The processes of a node report their backlogs to each other, because they share
a disk, and the one with the largest acts. All nodes may find their disks full at once, so a process must take the turn
at one shard before it evicts anything that others have too.
"""

from collections import Counter, deque
from collections.abc import Generator, Mapping
from typing import Any, Final, NamedTuple, override

from cluster.membership.low_disks import EVACUATE_AFTER_MS
from cluster.membership.usage import DiskHeadroom
from cluster.multiraft.host import Host
from cluster.roster import State
from node.broker.queues.backlogs import QueueBacklogs, backlogs_of
from node.broker.queues.commands import sync_point
from node.broker.queues.commands.eviction import take_eviction_turn
from node.broker.queues.evictions import TURN_MS
from node.broker.queues.machine import QueueMachine
from node.broker.queues.moves.weights import QUEUE_SCAN_COST, weigh, weight_of
from node.broker.version import Capability
from node.control.auditor import Auditor
from node.control.eviction.choice import Candidate, Gains, choose, largest_gain, sample_gains
from node.control.eviction.kinds import BacklogKind, ExclusiveQueues, Losses, WaitingDeadLetters
from node.control.eviction.stalls import STALL_MS, StallWatch
from node.control.exclusive_backlogs import ExclusiveBacklogs
from node.control.usage_reports import BacklogReport, UsageReports
from node.session.control_loop import ControlLoop
from node.session.frontend import Frontend
from node.session.pending_requests import Script, Task
from node.session.worker import Worker

MARGIN_BYTES_MIN: Final = 8 << 20
MARGIN_BYTES_MAX: Final = 256 << 20
SPACE_DIVISOR: Final = 10
"""The alarm is near within this part of the node's space, but within these bounds. An eviction frees twice that."""
TREND_PASSES: Final = 4
"""A disk that has gained space over so many passes may recover by itself."""
WATCH_PASSES: Final = 2 * STALL_MS // 1_000
"""Subscribers are watched while the trend would raise the alarm within so many passes."""
EVACUATION_MS_MAX: Final = 3 * EVACUATE_AFTER_MS
"""A replica that has not begun to leave after so long an alarm will stay, even if another node has room for it."""
RELEASE_MS: Final = 3_000
"""After an eviction, its queues have ended and the node's other processes have seen that within this time."""
PAUSE_FACTOR: Final = 5
"""After a review that has evicted nothing, the next one waits for so many times its duration."""
TICK_BUDGET: Final = 10_000
"""Of the costs in weights.py."""
TURN_SHARD: Final = 1


class _Baseline(NamedTuple):
    """The store before an eviction. Until `until_ms`, the bytes that have died since count as free: they will come.

    Args:
        overhead_bytes: what the store has used beside the messages of its queues.
        scales: by shard, the bytes on the disk for each byte of weight. Dead messages would falsify a new measurement.
    """

    until_ms: int
    overhead_bytes: int
    scales: Mapping[int, float]


class BacklogEviction(ControlLoop):
    """Attributes: kinds: of backlog. The service of a client protocol may add its own."""

    def __init__(
        self,
        host: Host,
        frontend: Frontend,
        usage: UsageReports,
        auditor: Auditor,
        spilled: ExclusiveBacklogs,
        *,
        shards: Mapping[int, QueueMachine],
        queues: Mapping[int, QueueMachine],
    ) -> None:
        self._host = host
        self._node = frontend.context.node
        self._usage = usage
        self._spilled = spilled
        self._shards = shards
        self._queues = queues
        self.losses = Losses()
        self.kinds: list[BacklogKind] = [
            WaitingDeadLetters(frontend.context, auditor, self.losses),
            ExclusiveQueues(frontend, auditor, self.losses),
        ]
        self._worker = Worker(frontend.context.requests, repeats=False)
        self._free_bytes: deque[int] = deque(maxlen=TREND_PASSES)
        self._stalls = StallWatch(frontend.context, frontend.lag_control.unread)
        self._baseline = _Baseline(0, 0, {})
        self._due_ms = 0
        self._without_alarm_ms = host.clock.now_ms  # when the disk last had room

    @override
    def start_pass(self) -> None:
        history, now_ms, free_bytes = self._free_bytes, self._node.now_ms(), self._usage.least_free_bytes()
        history.append(free_bytes)
        if self._usage.disk.free_bytes() >= 0:
            self._without_alarm_ms = now_ms
        if self._worker.is_busy or now_ms < self._due_ms:
            return
        taken_bytes = history[0] - free_bytes
        expected_bytes = free_bytes - taken_bytes * WATCH_PASSES // (TREND_PASSES - 1)
        if len(history) == TREND_PASSES and taken_bytes >= 0 and self._is_near(expected_bytes):
            self._worker.run(self._review)
        elif not self._is_near(free_bytes):
            self._usage.own_backlogs = BacklogReport()
            self._stalls.forget_if_idle()

    def _is_near(self, free_bytes: int) -> bool:
        return free_bytes < MARGIN_BYTES_MAX and free_bytes < _margin_of(self._space_bytes())

    def _space_bytes(self) -> int:
        disk = self._usage.disk
        return max(disk.space().size_bytes, sum(map(disk.stored_bytes, self._shards)) + disk.free_bytes())

    def _review(self, task: Task) -> Script:
        node, began_ms = self._node, self._node.now_ms()
        chosen = yield from self._decide(task)
        if any(each.group in self._shards for each in chosen):
            if (yield from task.ask(TURN_SHARD, take_eviction_turn, self._turn_holder())):
                for shard in sorted({each.group for each in chosen} & self._shards.keys()):
                    yield from task.ask(shard, sync_point)  # a replica that lags may have missed an eviction
                chosen = yield from self._decide(task)
            else:
                chosen = [each for each in chosen if each.group == self._host.transients.own.id]
        if chosen and all(map(self._is_unchanged, chosen)):
            for kind in self.kinds:
                if own := sorted([each for each in chosen if each.kind == kind.label]):
                    yield from kind.evict(task, own)
            self._baseline = self._baseline._replace(until_ms=node.now_ms() + TURN_MS)
            self._due_ms = node.now_ms() + RELEASE_MS
        else:
            self._due_ms = node.now_ms() + PAUSE_FACTOR * (node.now_ms() - began_ms)

    def _turn_holder(self) -> int:
        """The processes on one disk share their turns, or the one with the largest backlog could wait for a minute."""
        siblings = self._usage.siblings()
        is_shared = siblings and self._node.has_version(TURN_SHARD, Capability.BACKLOG_EVICTION)
        return min(self._node.node_id, *siblings) if is_shared else 0

    def _decide(self, task: Task) -> Generator[None, Any, list[Candidate]]:
        """The backlogs to evict now. A retired cluster takes no more messages, so it needs no space."""
        usage, queues = self._usage, dict(self._queues)
        candidates = yield from in_portions(self._host, task, self._find_candidates(queues))
        is_needed = (
            self._is_near(usage.least_free_bytes()) and self._node.metadata.standbys.retirement is None
        )
        if not (candidates and is_needed):
            usage.own_backlogs = BacklogReport()
            return []
        scales, live_bytes = yield from in_portions(self._host, task, self._weigh_shards(queues))
        free_bytes, space_bytes, now_ms = usage.disk.free_bytes(), self._space_bytes(), self._node.now_ms()
        overhead_bytes, lacks_room = usage.disk.space().used_bytes - live_bytes, self._is_near(free_bytes)
        if has_baseline := now_ms < self._baseline.until_ms:
            free_bytes += max(overhead_bytes - self._baseline.overhead_bytes, 0)
        needed_bytes = 2 * _margin_of(space_bytes) - free_bytes
        enough_bytes = max(needed_bytes, (space_bytes - free_bytes) // 2)
        gains = yield from in_portions(
            self._host, task, self._find_gains(queues, candidates, scales, enough_bytes)
        )
        own = usage.own_backlogs = BacklogReport(gains.total(), largest_gain(gains) if lacks_room else 0)
        siblings = usage.sibling_backlogs()
        total_bytes = own.size_bytes + sum([each.size_bytes for each in siblings.values()])
        rival = max([(each.largest_bytes, node) for node, each in siblings.items()], default=(0, 0))
        is_largest = (own.largest_bytes, self._node.node_id) > rival
        if not (self._is_near(free_bytes) and total_bytes >= enough_bytes and is_largest):
            return []
        if not has_baseline:
            self._baseline = _Baseline(now_ms + TURN_MS, overhead_bytes, scales)
        uids = choose(gains, needed_bytes=needed_bytes, gain_bytes_min=rival[0] // 2)
        return [each for each in candidates if each.uid in uids]

    def _find_candidates(self, queues: Mapping[int, QueueMachine]) -> Generator[int, None, list[Candidate]]:
        candidates = []
        self._stalls.begin_round()
        for group, machine in queues.items():
            for uid in list(machine.stored_queues()):
                backlogs = backlogs_of(machine, uid)
                if backlogs and (candidate := self._candidate_of(group, uid, backlogs)):
                    candidates.append(candidate)
                yield QUEUE_SCAN_COST * (2 + len(backlogs.consumers)) if backlogs else 1
        return candidates

    def _candidate_of(self, group: int, uid: int, backlogs: QueueBacklogs) -> Candidate | None:
        """The larger of a queue's backlogs that may be evicted now."""
        is_stalled = self._stalls.has_stalled(uid, backlogs)
        found, has_stalled_consumer = [], is_stalled and bool(backlogs.consumers)
        for kind in self.kinds:
            messages, weight = backlogs.letters if kind.is_letters else backlogs.queued
            if messages and kind.may_evict(group, uid, backlogs, is_stalled=is_stalled):
                found.append(
                    Candidate(weight, uid, group, kind.label, kind.is_letters, has_stalled_consumer, messages)
                )
        return max(found, default=None)

    def _is_unchanged(self, candidate: Candidate) -> bool:
        """If one subscriber has come back, the end of the others may free nothing."""
        group, uid = candidate.group, candidate.uid
        backlogs = backlogs_of(self._queues[group], uid) if group in self._queues else None
        now = self._candidate_of(group, uid, backlogs) if backlogs else None
        if (
            now is None
            or now.kind != candidate.kind
            or now.has_stalled_consumer != candidate.has_stalled_consumer
        ):
            return False
        return 2 * now.weight >= candidate.weight

    def _weigh_shards(
        self, queues: Mapping[int, QueueMachine]
    ) -> Generator[int, None, tuple[dict[int, float], int]]:
        """Returns `_Baseline.scales`, and the bytes of their queues. Weights omit headers and unused pages."""
        known = self._baseline.scales if self._node.now_ms() < self._baseline.until_ms else {}
        scales, live_bytes = {}, 0.0
        for shard in sorted(queues.keys() & self._shards.keys()):
            weights = yield from weigh(queues[shard], int)
            stored_bytes = min(self._usage.disk.stored_bytes(shard), weights.bytes_max)
            scales[shard] = known.get(shard) or max(stored_bytes / max(weights.total, 1), 1)
            live_bytes += scales[shard] * weights.total
        return scales, round(live_bytes)

    def _find_gains(
        self,
        queues: Mapping[int, QueueMachine],
        candidates: list[Candidate],
        scales: Mapping[int, float],
        enough_bytes: int,
    ) -> Generator[int, None, Gains]:
        staying = scales.keys() - self._shards_that_can_leave()
        scaled = [
            each._replace(weight=round(each.weight * scales[each.group]))
            for each in candidates
            if each.group in staying
        ]
        gains = yield from sample_gains(queues, scaled, enough_bytes)
        transient = [each for each in candidates if each.group == self._host.transients.own.id]
        if transient and self._usage.disk.space().is_disk:  # they are beside the store
            gains += yield from self._find_spilled_gains(transient)
        return gains

    def _find_spilled_gains(self, candidates: list[Candidate]) -> Generator[int, None, Gains]:
        """The survey knows only whole queues, so a candidate counts by its part of its queue."""
        by_holders = yield from self._spilled.survey()
        stored = self._queues[self._host.transients.own.id].stored_queues()
        parts = {
            each.uid: min(each.weight / max(weight_of(stored[each.uid]), 1), 1)
            for each in candidates
            if each.uid in stored
        }
        return Counter(
            {
                uids: round(size_bytes * min([parts.get(uid, 0) for uid in uids], default=0))
                for uids, size_bytes in by_holders.items()
            }
        )

    def _shards_that_can_leave(self) -> set[int]:
        """The disk alarm moves a replica to a node that has room for it (low_disks.py), which loses nothing."""
        host, own = self._host, self._node.node_id
        roster, usage = host.membership.roster, host.membership.lifecycle.usage
        leaving = {shard for shard in self._shards if own not in roster.placements[shard].voters}
        if self._node.now_ms() - self._without_alarm_ms >= EVACUATION_MS_MAX:
            return leaving
        voting = {gid: handle.configuration.voters for gid, handle in host.handles.items()}
        room = DiskHeadroom(roster, usage, voting)
        contacts = [node for node in roster.ids(State.ACTIVE) if node in host.health.detector.contacts]
        for shard in self._shards:
            taken = roster.node_names_of(roster.placements[shard].voters)
            others = [node for node in contacts if roster.members[node].profile.node_name not in taken]
            if any(node in usage.free and room.fits(shard, node) for node in others):
                leaving.add(shard)
        return leaving


def _margin_of(space_bytes: int) -> int:
    return min(max(space_bytes // SPACE_DIVISOR, MARGIN_BYTES_MIN), MARGIN_BYTES_MAX)


def in_portions[T](host: Host, task: Task, steps: Generator[int, None, T]) -> Generator[None, Any, T]:
    """Do work that yields the cost of each step: a portion in each tick, and none while a group is half changed."""
    while True:
        is_mid_apply = host.transients.own.is_mid_apply or any(
            each.is_mid_apply for each in host.groups.values()
        )
        budget = 0 if is_mid_apply else TICK_BUDGET
        try:
            while budget > 0:
                budget -= next(steps)
        except StopIteration as end:
            result: T = end.value
            return result
        yield from task.next_tick()

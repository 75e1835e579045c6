"""Gives the backlogs of the shards that this node leads to shards on emptier disks (disk_balance.py).

One source moves backlogs at a time. The next decision waits until all nodes have measured the result.
"""

from collections.abc import Callable, Generator, Hashable, Iterator, Mapping

from cluster.membership import swaps
from cluster.membership.disk_shares import DiskShares
from cluster.membership.lifecycle import BALANCE_CHECK_MS
from cluster.multiraft.host import Host
from cluster.types import METADATA_GROUP
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.records import MovePlan, MoveReason
from node.broker.queues.machine import QueueMachine
from node.broker.queues.moves.states import MoveStates
from node.broker.queues.moves.weights import Weights, weigh
from node.control.queue_moves.coordinator import MoveCoordinator
from node.control.queue_moves.disk_balance import Backlog, Obstacle, choose_disk_moves, is_urgent
from node.control.usage_reports import SIZE_INTERVAL_MS

SETTLING_MS = SIZE_INTERVAL_MS + 2_000
"""For so long after a backlog has moved, the figures of the other nodes may be older."""
SHRINK_TIMEOUT_MS = 300_000
"""The bytes that a queue has left behind count as freed, until the shard has not shrunk for so long."""
DELAY_MS = swaps.IMBALANCE_MS_MIN + 2 * BALANCE_CHECK_MS
"""An imbalance that is not urgent must last so long. A swap comes first, because it pauses no client."""
OTHER_PLAN_WAIT_MS = 30_000
"""So long the balancers wait for the move of an operator or a colocation group, which may be stuck for good."""
OPERATOR_HOLD_MS = 3_600_000
"""For so long, a queue stays where an operator has put it. So do the queues beside it, unless that is urgent."""
WEIGHING_BUDGET = 2_000
URGENT_WEIGHING_BUDGET = 10_000
"""Of one pass; see weights.py."""
WEIGH_INTERVAL_MS = 5_000
PAUSE_FACTOR = 5
"""Between two weighings lie `WEIGH_INTERVAL_MS`, and so many times the duration of the last one."""


class ShardSizeEstimator:
    """Turns the weights of a shard's queues (weights.py) into bytes on disk, on the leader of the shard.

    The bytes that the shard stores are divided among its queues. But those of a queue that has left are freed only
    later, by hollowing. Until then the other queues must not seem to have grown, or too many of them would follow.

    Attributes:
        as_of_ms: when the `weights` were true. None: there are none yet.
        factor: the bytes of a unit of weight.
    """

    def __init__(self, machine: QueueMachine, unit_of: Callable[[int], Hashable]) -> None:
        self._move_unit_of = unit_of
        self.machine = machine
        self.weights = Weights()
        self.as_of_ms: int | None = None
        self.factor = 0.0
        self._weighing_steps: Generator[int, None, Weights] | None = None
        self._began_ms = self._due_ms = 0
        self._weighed_change_count = -1  # of the machine, when the last weighing began

    def is_weighed_since(self, time_ms: int) -> bool:
        return self.as_of_ms is not None and self.as_of_ms >= time_ms

    def step(self, budget: int, *, now_ms: int, moved_ms: int) -> int:
        """Returns the rest of the budget. `moved_ms`: when a backlog has last come or gone."""
        if self._weighing_steps is None:
            if self.machine.changes == self._weighed_change_count:
                self.as_of_ms = now_ms
            if self.as_of_ms == now_ms or (now_ms < self._due_ms and self.is_weighed_since(moved_ms)):
                return budget
            self._weighing_steps, self._began_ms, self._weighed_change_count = (
                weigh(self.machine, self._move_unit_of),
                now_ms,
                self.machine.changes,
            )
        try:
            while budget > 0:
                budget -= next(self._weighing_steps)
        except StopIteration as end:
            self.weights, self.as_of_ms, self._weighing_steps = end.value, self._began_ms, None
            self._due_ms = now_ms + WEIGH_INTERVAL_MS + PAUSE_FACTOR * (now_ms - self._began_ms)
        return budget

    def calibrate(self, *, stored_bytes: int, last_bytes: int, is_shrinking: bool) -> int:
        """Returns the bytes of all queues. `last_bytes`: the previous result, perhaps of another leader."""
        if not (total := self.weights.total):
            return 0
        incoming = self.machine.state_of(MoveStates).incoming.by_uid.values()
        own_bytes = max(stored_bytes - sum([copy.head.size_bytes for copy in incoming]), 0)
        factor = min(own_bytes, self.weights.bytes_max) / total
        self.factor = min(factor, max(self.factor or last_bytes / total, 1)) if is_shrinking else factor
        return round(self.factor * total)


class DiskPolicy:
    """Keeps `Usage.live` and `Usage.obstacles` of its shards up to date, and `Usage.unsettled`.

    Args:
        is_backing_off: whether the last move of a queue is too recent for another one.
    """

    def __init__(
        self,
        host: Host,
        metadata: MetadataMachine,
        shards: Mapping[int, QueueMachine],
        mover: MoveCoordinator,
        is_backing_off: Callable[[int], bool],
    ) -> None:
        self._host = host
        self._usage = host.membership.lifecycle.usage
        self._metadata = metadata
        self._shards = shards
        self._mover = mover
        self._is_backing_off = is_backing_off
        self._size_estimators: dict[int, ShardSizeEstimator] = {}
        self._moved_ms: dict[int, int] = {}  # by shard: when a backlog was last on its way to or from it
        # By shard: until when, and its least stored bytes.
        self._shrinking_shards: dict[int, tuple[int, int]] = {}
        self._imbalanced_since_ms: dict[int, int] = {}  # by shard: from when on each review has found moves
        self._review_due_ms = 0

    def note(self, plan: MovePlan, *, has_ended: bool) -> None:
        """Call this in each pass for the plans since the last one."""
        if plan.reason is MoveReason.LOAD:
            return
        now_ms, age_ms = (
            self._host.clock.now_ms,
            self._host.directory.log_time(METADATA_GROUP) - plan.since_ms,
        )
        self._shrinking_shards[plan.source] = (
            now_ms + SHRINK_TIMEOUT_MS,
            self._usage.stored.get(plan.source, 0),
        )
        if plan.reason is MoveReason.DISK or has_ended or age_ms < OTHER_PLAN_WAIT_MS:
            self._moved_ms |= {plan.source: now_ms, plan.target: now_ms}

    def measure(self) -> None:
        """Call this in each pass, also if this node moves no queues: the others need its figures."""
        host, usage, now_ms = self._host, self._usage, self._host.clock.now_ms
        usage.unsettled = frozenset([gid for gid, ms in self._moved_ms.items() if now_ms < ms + SETTLING_MS])
        for gid, (until_ms, least_bytes) in list(self._shrinking_shards.items()):
            if usage.stored.get(gid, 0) < least_bytes:
                self._shrinking_shards[gid] = (now_ms + SHRINK_TIMEOUT_MS, usage.stored[gid])
            elif now_ms >= until_ms:
                del self._shrinking_shards[gid]
        kept = {
            gid: each for gid, each in self._size_estimators.items() if each.machine is self._shards.get(gid)
        }
        led = [gid for gid in self._shards if usage.disks and host.handles[gid].leads]
        self._size_estimators = {gid: kept.get(gid) or self._new_size_estimator(gid) for gid in led}
        budget = URGENT_WEIGHING_BUDGET if usage.recently_low_members else WEIGHING_BUDGET
        for gid, scale in sorted(self._size_estimators.items(), key=lambda each: each[1].as_of_ms or 0):
            moved_ms = self._moved_ms.get(gid, 0)
            if not host.groups[gid].is_mid_apply:
                budget = scale.step(budget, now_ms=now_ms, moved_ms=moved_ms)
            if not scale.is_weighed_since(moved_ms):
                usage.obstacles[gid] = Obstacle.MEASURING
                continue
            if usage.obstacles.get(gid, Obstacle.MEASURING) == Obstacle.MEASURING:
                usage.obstacles[gid] = Obstacle.NONE
            usage.live[gid] = scale.calibrate(
                stored_bytes=usage.stored.get(gid, 0),
                last_bytes=usage.size_of(gid),
                is_shrinking=gid in self._shrinking_shards,
            )

    def _new_size_estimator(self, gid: int) -> ShardSizeEstimator:
        """After a restart, only the last leader's report shows that queues have left."""
        if 0 < self._usage.size_of(gid) < (stored_bytes := self._usage.stored.get(gid, 0)):
            self._shrinking_shards.setdefault(
                gid, (self._host.clock.now_ms + SHRINK_TIMEOUT_MS, stored_bytes)
            )
        return ShardSizeEstimator(self._shards[gid], self._move_unit_of)

    def _move_unit_of(self, uid: int) -> Hashable:
        """A colocation group counts once, and so do all queues that cannot move."""
        return self._metadata.colocation.key_of(uid) or uid if self._metadata.moves.is_movable(uid) else None

    @property
    def is_measured(self) -> bool:
        usage, roster = self._usage, self._host.roster
        obstacles = [usage.obstacles.get(gid, Obstacle.MEASURING) for gid in range(1, len(roster.placements))]
        return not usage.unsettled and Obstacle.MEASURING not in obstacles

    def review(self, *, is_enabled: bool) -> bool:
        """Call this in each pass while the cluster is steady. Returns whether it has planned moves."""
        roster, usage, now_ms = self._host.roster, self._usage, self._host.clock.now_ms
        if now_ms < self._review_due_ms or not self.is_measured:
            return False
        shares = DiskShares(roster, usage)
        overfull, wanted_ms = (
            shares.overfull(),
            self._imbalanced_since_ms if now_ms < self._review_due_ms + DELAY_MS else {},
        )
        self._review_due_ms, self._imbalanced_since_ms = now_ms + BALANCE_CHECK_MS, {}
        usage.obstacles |= dict.fromkeys(
            self._size_estimators, Obstacle.NONE if is_enabled else Obstacle.DISABLED
        )
        for gid in sorted(self._size_estimators, key=usage.size_of, reverse=True) if is_enabled else ():
            if not usage.size_of(gid) or overfull.isdisjoint(shares.holders(roster.placements[gid].voters)):
                continue
            backlogs = list(self._backlogs(gid))
            targets, usage.obstacles[gid] = choose_disk_moves(roster, usage, gid, backlogs)
            if not targets:
                continue
            since_ms = self._imbalanced_since_ms[gid] = wanted_ms.get(gid, now_ms)
            size_bytes = sum([each.size_bytes for each in backlogs if each.uid in targets])
            due_ms = since_ms + DELAY_MS + 1000 * size_bytes // swaps.ASSUMED_COPY_BYTES_PER_S
            if now_ms < due_ms and not is_urgent(roster, usage, gid):
                usage.obstacles[gid] = Obstacle.DELAYED
                continue
            for uid, target in targets.items():
                self._mover.begin(uid, source=gid, target=target, reason=MoveReason.DISK)
            return True
        return False

    def operator_placed_uids(self, gid: int) -> set[int]:
        """The queues that an operator has moved into a shard."""
        since_ms = self._host.directory.log_time(METADATA_GROUP) - OPERATOR_HOLD_MS
        placed, uids = self._metadata.moves.placed, self._metadata.topology.uids_in(gid)
        return {uid for uid, each in placed.items() if uid in uids and each.since_ms > since_ms}

    def _backlogs(self, gid: int) -> Iterator[Backlog]:
        metadata, scale, placed = self._metadata, self._size_estimators[gid], self.operator_placed_uids(gid)
        weights, seen = scale.weights, set[int]()
        can_wait = not is_urgent(self._host.roster, self._usage, gid)
        for uid in weights.sampled:
            if uid in seen or uid not in metadata.topology.uids_in(gid):
                continue
            seen.update(members := metadata.colocation.members(uid))
            obstacle = Obstacle.NONE
            if not metadata.moves.is_movable(uid):
                obstacle = Obstacle.BOUND
            elif weights.sampled[uid]:
                obstacle = Obstacle.SHARED
            elif (placed and can_wait) or not placed.isdisjoint(members) or uid in metadata.moves.plans:
                obstacle = Obstacle.PLACED
            elif len(metadata.colocation.by_shard(uid)) > 1:
                obstacle = Obstacle.SPLIT
            elif self._is_backing_off(uid):
                obstacle = Obstacle.BACKING_OFF
            weight = sum([weights.by_uid.get(each, 0) for each in members])
            yield Backlog(uid, round(scale.factor * weight), obstacle)

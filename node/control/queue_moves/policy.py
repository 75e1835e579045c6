"""Decides when the shards that this node leads give queues away.

The leader of a shard decides, because only a replica knows the sizes of its queues. Backlogs move only to even out the
disks (disk_policy.py). Beyond that, a larger cluster moves busy queues by their clients and their load
(busy_queues.py), and evens out the numbers of queues (queue_placement.py). One in which each member has every shard
packs the queues of each leader.
"""

from collections import deque
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field
from itertools import filterfalse, islice

from cluster.backoff import Backoff
from cluster.membership.disk_shares import DiskShares
from cluster.multiraft.host import Host
from cluster.roster import Placement, State
from cluster.types import METADATA_GROUP
from node.broker.metadata import changes
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.records import MovePlan, MoveReason
from node.broker.queues.machine import QueueMachine
from node.broker.queues.moves.weights import weight_of
from node.control.queue_moves import busy_queues, explanation
from node.control.queue_moves.busy_queues import BusyQueue, QueueBalancer
from node.control.queue_moves.disk_balance import is_as_safe, moves_to_emptier_nodes
from node.control.queue_moves.disk_policy import DiskPolicy
from node.control.queue_moves.gathering import Colocator
from node.control.queue_moves.traffic import TrafficMeter
from node.control.queue_moves.transfers import Activity, Transfer, Transfers
from node.control.queue_placement import (
    MOVES_MAX,
    choose_moves,
    is_fully_replicated,
    large_shards,
    packing_target,
)

MEMBERS_MIN = 4
"""With fewer, the shards are not evened out."""
STEADY_PASSES = 10
"""Passes for which all members must have been well. A queue that is not busy must be as old."""
SHORT_QUEUE_BYTES_MAX = 256 << 10
BUSY_QUEUE_BYTES_MAX = 16 << 20
"""A queue that holds more does not move for the sake of the numbers, or for its clients and its load."""
USELESS_PLAN_TIMEOUT_MS = 30_000
"""A plan of the balancer is cancelled when it has been stuck or needless for so long."""
EXAMINED_MAX = 500
BUSY_EXAMINED_MAX = 16
"""Queues of a shard that one pass examines, and busy ones for which it compares all shards."""
ABORT_COOLDOWN_MS = 10_000
"""After an aborted move, which has paused publishers for a second or more, no short queue moves for so long."""
BACKOFF_MS_MIN = 2 * ABORT_COOLDOWN_MS
BACKOFF_MS_MAX = 3_600_000
"""Until the same queue is tried again. It doubles with each move, whether that succeeds or not."""
CANCEL_BACKOFF_MS = 60_000
"""So much longer it is after the move of a backlog was cancelled."""
ABORTS_MAX = 3
"""After so many in a row, a queue is no longer moved for its clients or its load."""


@dataclass(slots=True)
class _MoveHistory:
    """The moves of one queue since the members have last changed. `place`: see `BusyQueue.last_placement`."""

    backoff: Backoff = field(default_factory=lambda: Backoff(BACKOFF_MS_MIN, BACKOFF_MS_MAX))
    aborts: int = 0
    place: Placement | None = None


class MovePolicy:
    """Every node notes the outcome of every move, so the backoffs outlast a change of leader.

    Attributes:
        is_enabled: the setting `move_queues`. Without it, this node begins no move, but takes part in those of others.
    """

    def __init__(
        self,
        host: Host,
        *,
        metadata: MetadataMachine,
        shards: Mapping[int, QueueMachine],
        transfers: Transfers,
        gathering: Colocator,
        is_enabled: bool,
    ) -> None:
        self.is_enabled = is_enabled
        self._host = host
        self._handles = host.handles
        self._membership = membership = host.membership
        self._metadata = metadata
        self._shards = shards
        self._transfers = transfers
        self._colocator = gathering
        self._mover = transfers.coordinator
        self._disk_policy = DiskPolicy(host, metadata, shards, self._mover, self._is_backing_off)
        # The revisions of the metadata in the last steady passes.
        self._steady_pass_revisions: deque[int] = deque(maxlen=STEADY_PASSES)
        self._meters: dict[int, TrafficMeter] = {}
        self._watched_plans: dict[int, MovePlan] = {}
        self._done_ms: dict[MovePlan, int] = {}  # the moves of the last `SETTLING_MS`
        self._useless_since_ms: dict[MovePlan, int] = {}  # since when
        self._move_histories: dict[int, _MoveHistory] = {}  # by uid
        self._members = set(membership.roster.members)
        self._paused_until_ms = 0
        self._passes = 0

    def watch(self) -> None:
        """Call this in each turn with a cutover: a short move may begin and end between two passes."""
        self._watched_plans |= self._metadata.moves.plans

    def start_pass(self) -> None:
        """Call this about once a second."""
        now_ms = self._host.clock.now_ms
        self._passes += 1
        self._note_outcomes(now_ms)
        self._disk_policy.measure()
        self._cancel_useless_plans(now_ms)
        if explanation.blocker(self._host):
            self._steady_pass_revisions.clear()
        else:
            self._steady_pass_revisions.append(self._metadata.revision)
        if len(self._steady_pass_revisions) >= STEADY_PASSES and self._disk_policy.review(
            is_enabled=self.is_enabled
        ):
            return
        if self.is_enabled and self._steady_pass_revisions and self._has_no_drain_or_alarm():
            self._move_short_queues(now_ms)
        else:
            self._meters.clear()

    def explain(self) -> list[str]:
        """Why no queue moves, and what to do about it, in sentences. There are none while moves are planned."""
        if self._metadata.moves.plans:
            return []
        return self._colocator.explain() + self._explain_balance()

    def _explain_balance(self) -> list[str]:
        roster = self._host.roster
        sentences = [] if self.is_enabled else [explanation.DISABLED_TEXT]
        if len(roster.node_names) <= roster.replicas:
            return [*sentences, explanation.explain_full_replication(self._host)]
        if blocker := explanation.blocker(self._host):
            return [*sentences, blocker]
        if not self._disk_policy.is_measured:
            return sentences or [explanation.MEASURING_TEXT]
        return sentences + explanation.explain_disks(roster, self._membership.lifecycle.usage)

    def choose_target(self, uid: int) -> int:
        """The shard for a queue that an operator moves without naming one. 0: no other shard has room.

        A node without a replica of the queue takes it for an average one of its shard.
        """
        roster, usage, topology = self._host.roster, self._membership.lifecycle.usage, self._metadata.topology
        if (record := topology.queue_by_uid(uid)) is None or record.group not in range(
            1, len(roster.placements)
        ):
            return 0
        source, shares, members = (
            record.group,
            DiskShares(roster, usage),
            self._metadata.colocation.members(uid),
        )
        if source in self._shards:
            size_bytes = sum([self._queue_bytes(source, each) for each in members])
        else:
            size_bytes = usage.size_of(source) * len(members) // len(topology.uids_in(source))

        def rank(gid: int) -> tuple[float, ...]:
            old, new = roster.placements[source], roster.placements[gid]
            gain = shares.gain(shares.change(size_bytes, old.voters, new.voters)) if shares.is_known else 0
            is_safe = is_as_safe(roster, new.voters, old.voters)
            return not is_safe, -gain, new.leader == old.leader, len(topology.uids_in(gid))

        fitting = [
            gid
            for gid, (voters, _) in enumerate(roster.placements)
            if gid not in (METADATA_GROUP, source)
            if all(usage.free[node] > size_bytes for node in voters if node in usage.free)
        ]
        return min(fitting, key=rank, default=0)

    def _move_short_queues(self, now_ms: int) -> None:
        counts = {gid: len(self._metadata.topology.uids_in(gid)) for gid in self._handles if gid}
        led = {gid: machine for gid, machine in self._shards.items() if self._handles[gid].leads}
        if is_packing := is_fully_replicated(self._membership.roster):
            led = {gid: machine for gid, machine in led.items() if self._packing_target(gid, counts)}
        self._meters = {gid: self._meters.get(gid) or TrafficMeter(each, now_ms) for gid, each in led.items()}
        for gid, machine in led.items():
            self._measure_traffic(gid, machine, now_ms)
        moves, sources = self._metadata.moves, sorted(led, key=lambda gid: -counts[gid])
        if now_ms < self._paused_until_ms or any(
            plan.reason is not MoveReason.LOAD for plan in moves.plans.values()
        ):
            return
        busy = {} if is_packing else {queue.uid: queue for gid in sources for queue in self._busy_queues(gid)}
        balancer = self._make_balancer(busy.values()) if busy else None
        has_begun = False
        if balancer is not None:
            for gid in sources:
                has_begun |= self._begin(
                    gid, balancer.choose_moves(gid, self._movable_busy_queues(gid, busy.values()))
                )
        if has_begun or moves.active or moves.plans:
            return
        choices = (
            self._packing_moves(sources, counts)
            if is_packing
            else self._spreading_moves(sources, counts, busy, balancer)
        )
        has_begun = any(self._begin(source, chosen) for source, chosen in choices)
        # What is left may never move, such as backlogs and the queues of persistent sessions.
        if is_packing and not has_begun:
            self._paused_until_ms = now_ms + ABORT_COOLDOWN_MS

    def _measure_traffic(self, gid: int, machine: QueueMachine, now_ms: int) -> None:
        """The smoothed load of a shard that has been idle would stay far too low until after its queues have moved."""
        meter = self._meters[gid]
        was_idle = not meter.has_traffic
        meter.update(machine, now_ms)
        if was_idle and meter.has_traffic:
            self._membership.lifecycle.usage.changed_ms[gid] = now_ms

    def _make_balancer(self, busy: Collection[BusyQueue]) -> QueueBalancer:
        unmeasured = [(plan.source, plan.target) for plan in (*self._watched_plans.values(), *self._done_ms)]
        return QueueBalancer(self._membership.roster, self._membership.lifecycle.usage, busy, unmeasured)

    def _begin(self, source: int, chosen: dict[int, int]) -> bool:
        """Plan the moves that the disks tolerate. Returns whether there are any."""
        tolerated = self._filter_by_disk_balance(source, chosen) if chosen else {}
        for uid, target in tolerated.items():
            self._mover.begin(uid, source=source, target=target)
        return bool(tolerated)

    def _note_outcomes(self, now_ms: int) -> None:
        topology, roster = self._metadata.topology, self._membership.roster
        if roster.members.keys() != self._members:
            self._members, self._move_histories = set(roster.members), {}
        self.watch()
        self._done_ms = {
            plan: ms for plan, ms in self._done_ms.items() if now_ms < ms + busy_queues.SETTLING_MS
        }
        for uid, plan in self._watched_plans.items():
            self._disk_policy.note(plan, has_ended=uid not in self._metadata.moves.plans)
        for uid in [uid for uid in self._watched_plans if uid not in self._metadata.moves.plans]:
            move, record = self._watched_plans.pop(uid), topology.queue_by_uid(uid)
            past = self._move_histories.setdefault(uid, _MoveHistory())
            past.backoff.start(now_ms)
            if record is not None and record.group == move.source:
                past.aborts += 1
                if move.reason is MoveReason.DISK:
                    past.backoff.due_ms += CANCEL_BACKOFF_MS
                self._paused_until_ms = now_ms + ABORT_COOLDOWN_MS
            elif move.target <= roster.shard_count:
                past.aborts, past.place = 0, roster.placements[move.target]
                self._done_ms[move] = now_ms
                self._membership.lifecycle.usage.changed_ms |= {move.source: now_ms, move.target: now_ms}
        for uid in [uid for uid in self._move_histories if topology.queue_by_uid(uid) is None]:
            del self._move_histories[uid]

    def _cancel_useless_plans(self, now_ms: int) -> None:
        """Only the source's leader knows how a copy fares. With one that is stuck go those that wait behind it."""
        plans, running = self._metadata.moves.plans, self._transfers.running
        futile = [each.plan for uid, each in running.items() if self._is_plan_useless(uid, each)]
        self._useless_since_ms = {plan: self._useless_since_ms.get(plan, now_ms) for plan in futile}
        overdue = [
            plan for plan, ms in self._useless_since_ms.items() if now_ms >= ms + USELESS_PLAN_TIMEOUT_MS
        ]
        routes = {(plan.source, plan.target, plan.reason) for plan in overdue}
        for uid, plan in plans.items() if overdue else ():
            if plan in overdue or (uid not in running and (plan.source, plan.target, plan.reason) in routes):
                self._host.directory[METADATA_GROUP].submit(changes.cancel_move_plan(0, uid, plan.id))

    def _is_plan_useless(self, uid: int, transfer: Transfer) -> bool:
        plan, roster = transfer.plan, self._host.roster
        if plan.reason not in (MoveReason.LOAD, MoveReason.DISK):
            return False
        if (
            transfer.activity in (Activity.AWAITS_ROOM, Activity.AWAITS_MEMORY, Activity.AWAITS_REPAIR)
            or plan.target > roster.shard_count
        ):
            return True
        if plan.reason is MoveReason.LOAD:
            return self._queue_bytes(plan.source, uid) > BUSY_QUEUE_BYTES_MAX
        shares = DiskShares(roster, self._membership.lifecycle.usage)
        return not (
            self.is_enabled and moves_to_emptier_nodes(roster, shares, source=plan.source, target=plan.target)
        )

    def _has_no_drain_or_alarm(self) -> bool:
        """Short queues do not move during a drain or an alarm."""
        roster, health = self._host.roster, self._host.health
        if roster.ids(State.LEAVING) or health.shortage or health.detector.shortages():
            return False
        return len(roster.members) >= MEMBERS_MIN or is_fully_replicated(roster)

    def _filter_by_disk_balance(self, source: int, chosen: dict[int, int]) -> dict[int, int]:
        """Those of the moves that undo neither an operator's nor one for the disks."""
        if self._disk_policy.operator_placed_uids(source):
            return {}
        placements, tolerated = self._host.roster.placements, {}
        shares = DiskShares(self._host.roster, self._membership.lifecycle.usage)
        for uid, target in chosen.items():
            change = shares.change(
                self._queue_bytes(source, uid), placements[source].voters, placements[target].voters
            )
            if shares.tolerates(change, negligible=0):
                shares.held.update(change)
                tolerated[uid] = target
        return tolerated

    def _packing_target(self, gid: int, counts: dict[int, int]) -> int:
        membership = self._membership
        return counts[gid] and packing_target(
            membership.roster, gid, counts, large_shards(membership.lifecycle.usage.stored)
        )

    def _packing_moves(
        self, sources: list[int], counts: dict[int, int]
    ) -> Iterator[tuple[int, dict[int, int]]]:
        """Each source, with the target of each queue that it should give away."""
        for gid in sources:
            yield (
                gid,
                dict.fromkeys(
                    islice(self._movable_short_queues(gid), MOVES_MAX), self._packing_target(gid, counts)
                ),
            )

    def _spreading_moves(
        self,
        sources: list[int],
        counts: dict[int, int],
        busy: Mapping[int, BusyQueue],
        balancer: QueueBalancer | None,
    ) -> Iterator[tuple[int, dict[int, int]]]:
        """Like `_packing_moves`. No move for the sake of the numbers undoes that of a busy queue."""
        roster = self._membership.roster

        def stays(uid: int) -> bool:
            has_moved = uid in self._move_histories and self._move_histories[uid].place is not None
            return has_moved or (balancer is not None and uid in busy and balancer.follows_clients(busy[uid]))

        for gid in sources:
            if counts[gid] > 1:
                yield (
                    gid,
                    choose_moves(roster, gid, counts, filterfalse(stays, self._movable_short_queues(gid))),
                )

    def _busy_queues(self, gid: int) -> Iterator[BusyQueue]:
        """A shard's load is divided among its queues by their messages."""
        meter, machine = self._meters[gid], self._shards[gid]
        rates = {uid: sum(windows[-1].published.values()) for uid, windows in meter.busy.items()}
        departed = sum([rate for uid, rate in rates.items() if not machine.has_queue(uid)])
        load, total = self._membership.lifecycle.usage.load.get(gid, 0), meter.published_per_s - departed
        for uid, windows in meter.busy.items():
            if machine.has_queue(uid):
                place = self._move_histories[uid].place if uid in self._move_histories else None
                yield BusyQueue(uid, gid, load * rates[uid] / total, windows, place)

    def _movable_busy_queues(self, gid: int, busy: Collection[BusyQueue]) -> Iterator[BusyQueue]:
        for queue in self._next_to_examine(
            [queue for queue in busy if queue.shard == gid], BUSY_EXAMINED_MAX
        ):
            has_given_up = (
                queue.uid in self._move_histories and self._move_histories[queue.uid].aborts >= ABORTS_MAX
            )
            if not has_given_up and self._is_movable(self._shards[gid], queue.uid, BUSY_QUEUE_BYTES_MAX):
                yield queue

    def _movable_short_queues(self, gid: int) -> Iterator[int]:
        meter, machine = self._meters[gid], self._shards[gid]
        if meter.passes < STEADY_PASSES:
            return iter(())
        examined = self._next_to_examine(self._metadata.topology.uids_in(gid), EXAMINED_MAX)
        newest = self._steady_pass_revisions[0]
        return (
            uid for uid in examined if uid <= newest and self._is_movable(machine, uid, SHORT_QUEUE_BYTES_MAX)
        )

    def _next_to_examine[T](self, queues: Collection[T], count_max: int) -> Iterator[T]:
        """Those whose turn it is in this pass."""
        start = self._passes * count_max % len(queues) if len(queues) > count_max else 0
        return islice(queues, start, start + count_max)

    def _is_movable(self, machine: QueueMachine, uid: int, bytes_max: int) -> bool:
        metadata, record = self._metadata, self._metadata.topology.queue_by_uid(uid)
        if (
            record is None
            or uid in metadata.moves.plans
            or not machine.has_queue(uid)
            or self._is_backing_off(uid)
        ):
            return False
        if (
            not metadata.moves.is_movable(uid)
            or uid in metadata.moves.placed
            or metadata.colocation.key_of(uid)
        ):
            return False
        if record.settings.expires_ms and not machine.counts(uid)[2]:
            return False  # it might expire while a use of it waits
        return weight_of(machine.stored_queues()[uid]) <= bytes_max

    def _is_backing_off(self, uid: int) -> bool:
        return uid in self._move_histories and not self._move_histories[uid].backoff.is_due(
            self._host.clock.now_ms
        )

    def _queue_bytes(self, gid: int, uid: int) -> int:
        queue = self._shards[gid].stored_queues().get(uid) if gid in self._shards else None
        return weight_of(queue) if queue is not None else 0

"""Decides when the shards that this node leads give queues away.

The leader of a shard decides, because only a replica knows which queues are short. A larger cluster moves busy queues
by their clients and their load (busy_queues.py), and evens out the numbers of queues (queue_placement.py). One in which
each member has every shard packs the queues of each leader.
"""

from collections import deque
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field
from itertools import filterfalse, islice
from typing import TypeVar

from cluster.backoff import Backoff
from cluster.membership.manager import MembershipManager
from cluster.multiraft.health_monitor import HealthMonitor
from cluster.replication.group import Handle
from cluster.roster import Placement, State
from cluster.types import METADATA_GROUP
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.records import Move
from node.broker.queues.machine import QueueMachine
from node.broker.version import Behaviour
from node.control.queue_moves.busy_queues import BusyQueue, QueueBalancer
from node.control.queue_moves.coordinator import MoveCoordinator
from node.control.queue_moves.traffic import TrafficMeter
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
"""Passes for which all members must have been well. A queue must be as old."""
WAITING_MAX = 1000
"""A queue with more messages is not tried, nor one with more than its consumers take in a second."""
EXAMINED_MAX = 500
BUSY_EXAMINED_MAX = 16
"""Queues of a shard that one pass examines, and busy ones for which it compares all shards."""
PAUSE_MS = 10_000
"""After an aborted move, which has paused publishers for a second, no queue of the cluster moves for so long."""
BACKOFF_MS_MIN = 2 * PAUSE_MS
BACKOFF_MS_MAX = 3_600_000
"""Until the same queue is tried again. It doubles with each move, whether that succeeds or not."""
ABORTS_MAX = 3
"""After so many in a row, a queue is no longer moved for its clients or its load."""

T = TypeVar("T")


@dataclass(slots=True)
class _Past:
    """The moves of one queue since the members have last changed. `place`: see `BusyQueue.last_place`."""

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
        handles: Mapping[int, Handle],
        membership: MembershipManager,
        health: HealthMonitor,
        *,
        metadata: MetadataMachine,
        shards: Mapping[int, QueueMachine],
        mover: MoveCoordinator,
        is_enabled: bool,
    ) -> None:
        self.is_enabled = is_enabled
        self._handles = handles
        self._membership = membership
        self._health = health
        self._metadata = metadata
        self._shards = shards
        self._mover = mover
        # The revisions of the metadata in the last steady passes.
        self._revisions: deque[int] = deque(maxlen=STEADY_PASSES)
        self._meters: dict[int, TrafficMeter] = {}
        self._watched: dict[int, Move] = {}
        self._pasts: dict[int, _Past] = {}  # by uid
        self._members = set(membership.roster.members)
        self._paused_until_ms = 0
        self._passes = 0

    def watch(self) -> None:
        """Call this in each turn with an active move."""
        self._watched |= self._metadata.moves.active

    def start_pass(self) -> None:
        """Call this about once a second."""
        now_ms = self._health.clock.now_ms
        self._passes += 1
        self._note_outcomes(now_ms)
        if not (self.is_enabled and self._is_steady()):
            self._revisions.clear()
            self._meters.clear()
            return
        self._revisions.append(self._metadata.revision)
        counts = {gid: len(self._metadata.topology.uids_in(gid)) for gid in self._handles if gid}
        led = {gid: machine for gid, machine in self._shards.items() if self._handles[gid].leads}
        if is_packing := is_fully_replicated(self._membership.roster):
            led = {gid: machine for gid, machine in led.items() if self._packing_target(gid, counts)}
        self._meters = {gid: self._meters.get(gid) or TrafficMeter(each, now_ms) for gid, each in led.items()}
        for gid, machine in led.items():
            self._meters[gid].update(machine, now_ms)
        if self._metadata.moves.active or self._metadata.moves.plans or now_ms < self._paused_until_ms:
            return
        sources = sorted(led, key=lambda gid: -counts[gid])
        choices = self._packing(sources, counts) if is_packing else self._spreading(sources, counts, now_ms)
        for source, chosen in choices:
            if chosen:
                for uid, target in chosen.items():
                    self._mover.begin(uid, source=source, target=target)
                return
        if is_packing:  # what is left may never move, such as streams and the queues of kept sessions
            self._paused_until_ms = now_ms + PAUSE_MS

    def _note_outcomes(self, now_ms: int) -> None:
        topology, roster = self._metadata.topology, self._membership.roster
        if roster.members.keys() != self._members:
            self._members, self._pasts = set(roster.members), {}
        for uid in [uid for uid in self._watched if uid not in self._metadata.moves.active]:
            move, record = self._watched.pop(uid), topology.queue_by_uid(uid)
            past = self._pasts.setdefault(uid, _Past())
            past.backoff.start(now_ms)
            if record is not None and record.group == move.source:
                past.aborts += 1
                self._paused_until_ms = now_ms + PAUSE_MS
            elif move.target <= roster.shard_count:
                past.aborts, past.place = 0, roster.placements[move.target]
                self._membership.lifecycle.usage.moved_ms |= {move.source: now_ms, move.target: now_ms}
        for uid in [uid for uid in self._pasts if topology.queue_by_uid(uid) is None]:
            del self._pasts[uid]

    def _is_steady(self) -> bool:
        """A move needs every member. Packing also waits until an upgrade is complete."""
        roster, detector = self._membership.roster, self._health.detector
        members, is_packing = len(roster.members), is_fully_replicated(roster)
        if len(roster.ids(State.ACTIVE)) < members or (members < MEMBERS_MIN and not is_packing):
            return False
        version = Behaviour.RELEASE_1_0 if is_packing else Behaviour.RELEASE_0_4
        return (
            detector.peers.keys() <= set(detector.contacts)
            and not (self._health.shortage or detector.shortages())
            and all(each.leader and each.version >= version for each in self._handles.values())
        )

    def _packing_target(self, gid: int, counts: dict[int, int]) -> int:
        membership = self._membership
        return counts[gid] and packing_target(
            membership.roster, gid, counts, large_shards(membership.lifecycle.usage.stored)
        )

    def _packing(self, sources: list[int], counts: dict[int, int]) -> Iterator[tuple[int, dict[int, int]]]:
        """Each source, with the target of each queue that it should give away."""
        for gid in sources:
            yield gid, dict.fromkeys(islice(self._movable(gid), MOVES_MAX), self._packing_target(gid, counts))

    def _spreading(
        self, sources: list[int], counts: dict[int, int], now_ms: int
    ) -> Iterator[tuple[int, dict[int, int]]]:
        """Like `_packing`. The busy queues come first, and no move for the sake of the numbers undoes theirs."""
        roster, usage = self._membership.roster, self._membership.lifecycle.usage
        # An older release would undo their moves.
        has_version = self._handles[METADATA_GROUP].version >= Behaviour.RELEASE_1_0
        busy = {queue.uid: queue for gid in sources if has_version for queue in self._busy_queues(gid)}
        balancer = QueueBalancer(roster, usage, busy.values(), now_ms) if busy else None
        if balancer is not None:
            for gid in sources:
                yield gid, balancer.choose_moves(gid, self._movable_of(gid, busy.values()))

        def stays(uid: int) -> bool:
            has_moved = uid in self._pasts and self._pasts[uid].place is not None
            return has_moved or (balancer is not None and uid in busy and balancer.follows_clients(busy[uid]))

        for gid in sources:
            if counts[gid] > 1:
                yield gid, choose_moves(roster, gid, counts, filterfalse(stays, self._movable(gid)))

    def _busy_queues(self, gid: int) -> Iterator[BusyQueue]:
        """A shard's load is divided among its queues by their messages."""
        meter, machine = self._meters[gid], self._shards[gid]
        rates = {uid: sum(windows[-1].published.values()) for uid, windows in meter.busy.items()}
        departed = sum([rate for uid, rate in rates.items() if not machine.has_queue(uid)])
        load, total = self._membership.lifecycle.usage.load.get(gid, 0), meter.published_per_s - departed
        for uid, windows in meter.busy.items():
            if machine.has_queue(uid):
                place = self._pasts[uid].place if uid in self._pasts else None
                yield BusyQueue(uid, gid, load * rates[uid] / total, windows, place)

    def _movable_of(self, gid: int, busy: Collection[BusyQueue]) -> Iterator[BusyQueue]:
        for queue in self._examined([queue for queue in busy if queue.shard == gid], BUSY_EXAMINED_MAX):
            has_given_up = queue.uid in self._pasts and self._pasts[queue.uid].aborts >= ABORTS_MAX
            rate = self._meters[gid].delivered_per_s(queue.uid)
            if not has_given_up and self._is_movable(self._shards[gid], queue.uid, rate):
                yield queue

    def _movable(self, gid: int) -> Iterator[int]:
        meter, machine = self._meters[gid], self._shards[gid]
        if meter.passes < STEADY_PASSES:
            return iter(())
        examined = self._examined(self._metadata.topology.uids_in(gid), EXAMINED_MAX)
        return (uid for uid in examined if self._is_movable(machine, uid, meter.delivered_per_s(uid)))

    def _examined(self, queues: Collection[T], count_max: int) -> Iterator[T]:
        """Those whose turn it is in this pass."""
        start = self._passes * count_max % len(queues) if len(queues) > count_max else 0
        return islice(queues, start, start + count_max)

    def _is_movable(self, machine: QueueMachine, uid: int, rate: float) -> bool:
        record = self._metadata.topology.queue_by_uid(uid)
        if (
            record is None
            or uid > self._revisions[0]
            or self._metadata.subscribers.is_session_queue(uid)
            or (uid in self._pasts and not self._pasts[uid].backoff.is_due(self._health.clock.now_ms))
        ):
            return False
        ready, unacked, consumers = machine.counts(uid)
        if record.settings.expires_ms and not consumers:
            return False  # it might expire while a use of it waits
        history = machine.history(uid)  # it may outlast its setting
        if (
            record.settings.is_stream
            or record.settings.retention_ms
            or (history is not None and history.count)
        ):
            # Consumers do not empty a history, so publishers would wait in vain.
            return machine.is_drained(uid)
        return machine.is_drained(uid) or (
            0 < ready + unacked <= min(rate, WAITING_MAX) and not machine.waiting(uid)[0]
        )

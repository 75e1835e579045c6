"""Decides when the shards that this node leads give queues away. queue_placement.py says how many, and where to.

The leader of a shard decides, because only a replica knows which queues are short. A larger cluster evens
out its shards. One in which each member has every shard packs the queues of each leader.
"""

from collections import deque
from collections.abc import Iterator, Mapping
from itertools import islice

from cluster.backoff import Backoff
from cluster.membership.manager import MembershipManager
from cluster.multiraft.health_monitor import HealthMonitor
from cluster.replication.group import Handle
from cluster.roster import State
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.records import Move
from node.broker.queues.machine import QueueMachine
from node.broker.version import Behaviour
from node.control.queue_moves.coordinator import MoveCoordinator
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
"""Passes for which all members must have been well. A queue must be as old, and its rate is measured over them."""
WAITING_MAX = 1000
"""A queue with more messages is not tried, nor one with more than its consumers take in a second."""
EXAMINED_MAX = 500
"""Queues of a shard that one pass examines."""
PAUSE_MS = 10_000
"""After an aborted move, which has paused publishers for a second, no queue of the cluster moves for so long."""
BACKOFF_MS_MIN = 2 * PAUSE_MS
BACKOFF_MS_MAX = 3_600_000
"""Until the same queue is tried again. It doubles with each abort."""


class _Rates:
    """The deliveries a second of a shard's queues."""

    def __init__(self, machine: QueueMachine, now_ms: int) -> None:
        self.by_uid: dict[int, float] | None = None
        self._counts, self._since_ms, self._passes = machine.delivery_counts(), now_ms, 0

    def update(self, machine: QueueMachine, now_ms: int) -> None:
        self._passes += 1
        if self._passes % STEADY_PASSES == 0:
            counts, seconds = machine.delivery_counts(), max(now_ms - self._since_ms, 1) / 1000
            # A queue that has arrived brings its counts along.
            self.by_uid = {
                uid: max(count - self._counts.get(uid, count), 0) / seconds for uid, count in counts.items()
            }
            self._counts, self._since_ms = counts, now_ms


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
        self._rates: dict[int, _Rates] = {}
        self._watched: dict[int, Move] = {}
        self._backoffs: dict[int, Backoff] = {}  # by uid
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
            self._rates.clear()
            return
        self._revisions.append(self._metadata.revision)
        counts = {gid: len(self._metadata.topology.uids_in(gid)) for gid in self._handles if gid}
        led = {gid: machine for gid, machine in self._shards.items() if self._handles[gid].leads}
        if is_packing := is_fully_replicated(self._membership.roster):
            led = {gid: machine for gid, machine in led.items() if self._packing_target(gid, counts)}
        self._rates = {gid: self._rates.get(gid) or _Rates(machine, now_ms) for gid, machine in led.items()}
        for gid, machine in led.items():
            self._rates[gid].update(machine, now_ms)
        if self._metadata.moves.active or now_ms < self._paused_until_ms:
            return
        choose = self._choose_packed if is_packing else self._choose_spread
        for gid in sorted(led, key=lambda gid: -counts[gid]):
            if chosen := choose(gid, counts):
                for uid, target in chosen.items():
                    self._mover.begin(uid, source=gid, target=target)
                return
        if is_packing:  # what is left may never move, such as streams and the queues of kept sessions
            self._paused_until_ms = now_ms + PAUSE_MS

    def _note_outcomes(self, now_ms: int) -> None:
        topology = self._metadata.topology
        for uid in [uid for uid in self._watched if uid not in self._metadata.moves.active]:
            move, record = self._watched.pop(uid), topology.queue_by_uid(uid)
            backoff = self._backoffs.pop(uid, None) or Backoff(BACKOFF_MS_MIN, BACKOFF_MS_MAX)
            if record is not None and record.group == move.source:
                backoff.start(now_ms)
                self._backoffs[uid], self._paused_until_ms = backoff, now_ms + PAUSE_MS
        self._backoffs = {
            uid: each for uid, each in self._backoffs.items() if topology.queue_by_uid(uid) is not None
        }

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

    def _choose_packed(self, gid: int, counts: dict[int, int]) -> dict[int, int]:
        return dict.fromkeys(islice(self._movable(gid), MOVES_MAX), self._packing_target(gid, counts))

    def _choose_spread(self, gid: int, counts: dict[int, int]) -> dict[int, int]:
        return (
            choose_moves(self._membership.roster, gid, counts, self._movable(gid)) if counts[gid] > 1 else {}
        )

    def _movable(self, gid: int) -> Iterator[int]:
        rates, own = self._rates[gid].by_uid, self._metadata.topology.uids_in(gid)
        if rates is None:
            return iter(())
        start = self._passes * EXAMINED_MAX % len(own) if len(own) > EXAMINED_MAX else 0
        examined = islice(own, start, start + EXAMINED_MAX)
        return (uid for uid in examined if self._is_movable(self._shards[gid], uid, rates.get(uid, 0)))

    def _is_movable(self, machine: QueueMachine, uid: int, rate: float) -> bool:
        record = self._metadata.topology.queue_by_uid(uid)
        if (
            record is None
            or uid > self._revisions[0]
            or self._metadata.subscribers.is_session_queue(uid)
            or (uid in self._backoffs and not self._backoffs[uid].is_due(self._health.clock.now_ms))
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

"""Quiescence: an idle group has no ticks and no heartbeats. One `Beat` between two nodes stands for all of them.

Each period, a node tells each peer where their common groups stand:

1. A follower names a group to its leader while it is settled, and has lately heard from that leader.
2. A settled leader whose members all name its own term and last index is quiescent. It names the group to them.
3. A settled follower whose leader names its own term and last index is quiescent. That beat counts as a heartbeat.

Invariant: nothing has to arrive for a group to wake. It stays quiescent only while each period proves all of this
again, and its election timeout runs from the last beat. So a lost message, a restart, a link that works in one
direction, or a member that lags all end in ordinary Raft.
"""

from collections.abc import Collection

from cluster.cluster_time import TICK_MS, Clock
from cluster.interfaces import LogStore
from cluster.membership.failure_detector import FailureDetector
from cluster.multiraft.replica_set import ReplicaSet
from cluster.raft.quiescence import skip_ticks
from cluster.replication.envelope import Beat, Health
from cluster.replication.group import Group
from cluster.replication.messenger import Messenger

BEATS_PER_ELECTION = 4
MISSED_BEATS = 2
"""A beat holds for so many periods. That is noticed within one more, and so before the election timeout."""
assert MISSED_BEATS + 1 < BEATS_PER_ELECTION

Positions = dict[int, tuple[int, int]]
"""Term and last index, by group."""
_EMPTY_BEAT = Beat(())


class Quiescence:
    """Attributes: period_ticks: between two calls of `beat`; at most the period of the health reports."""

    def __init__(
        self,
        replicas: ReplicaSet,
        detector: FailureDetector,
        clock: Clock,
        messenger: Messenger,
        *,
        store: LogStore,
        heartbeat_ticks: int,
        election_ticks: int,
    ) -> None:
        longest = max(heartbeat_ticks, election_ticks // BEATS_PER_ELECTION)
        self.period_ticks = max(1, min(detector.report_period_ms // TICK_MS, longest))
        self._heard_ticks_max = self.period_ticks + max(self.period_ticks, heartbeat_ticks)
        self._groups = replicas.groups
        self._store = store
        self._detector = detector
        self._clock = clock
        self._messenger = messenger
        self._positions_by_peer: dict[int, Positions] = {}  # by peer: its last beat
        self._beat_tick_by_peer: dict[int, int] = {}  # by peer: the tick of that beat
        self._last_sent_beats: dict[int, Beat] = {}  # by peer: the last beat to it, if that named a group
        # By peer: the beat that `_positions_by_peer` was read from.
        self._last_received_beats: dict[int, Beat] = {}
        messenger.on(Beat, self._receive)

    def beat(self, *, is_unchanged: bool) -> None:
        """Send the beats. `is_unchanged`: all groups have been quiescent since the last call."""
        ticks, told = self._clock.ticks, self._last_sent_beats
        for node, named_at in list(self._beat_tick_by_peer.items()):
            if ticks - named_at >= MISSED_BEATS * self.period_ticks:
                del self._positions_by_peer[node], self._beat_tick_by_peer[node]
                is_unchanged = False
        if not is_unchanged:
            self._last_sent_beats = self._sweep()
        for node in self._messenger.peers:
            if node in self._last_sent_beats or node in told:
                self._messenger.send(node, self._last_sent_beats.get(node, _EMPTY_BEAT))

    def _sweep(self) -> dict[int, Beat]:
        """Decide anew which groups are quiescent. Returns the beats that name any, by peer."""
        # A degraded node must be free to ignore heartbeats, and one with a full disk to throttle appends.
        is_fit = Health.DEGRADED not in self._detector.health and not self._store.is_full
        numbers: dict[int, list[int]] = {}
        for gid, group in self._groups.items():
            raft = group.raft
            if group.is_quiescent:
                skip_ticks(raft, self._clock.ticks)
            if not (is_fit and group.is_settled()):
                group.wake()
                continue
            position = (raft.term, raft.log.last_index)
            for node in self._quiesce_or_wake(group, position):
                numbers.setdefault(node, []).extend((gid, *position))
        return {node: Beat(tuple(each)) for node, each in numbers.items()}

    def _quiesce_or_wake(self, group: Group, position: tuple[int, int]) -> Collection[int]:
        """Let a settled group be quiescent, or wake it. Returns the peers to name it to."""
        raft, named = group.raft, self._positions_by_peer
        lead = raft.leadership
        others = (raft.leader,) if lead is None else lead.progress
        for node in others:
            if node not in named or named[node].get(group.id) != position:
                group.wake()
                return others if lead is None and raft.election_elapsed < self._heard_ticks_max else ()
        group.is_quiescent = True
        return others

    def _receive(self, node: int, beat: Beat) -> None:
        self._beat_tick_by_peer[node] = ticks = self._clock.ticks
        if node not in self._positions_by_peer or beat != self._last_received_beats[node]:
            numbers, before = beat.positions, self._positions_by_peer.get(node, {})
            named = dict(zip(numbers[::3], zip(numbers[1::3], numbers[2::3], strict=True), strict=True))
            self._positions_by_peer[node], self._last_received_beats[node] = named, beat
            self._wake([gid for gid, position in before.items() if named.get(gid) != position])
        groups = self._groups
        for gid, (term, _) in self._positions_by_peer[node].items():
            if gid in groups and (raft := groups[gid].raft).leader == node and raft.term == term:
                raft.ticks, raft.election_elapsed = ticks, 0

    def drop_peer(self, node: int) -> None:
        """A link to the peer has come or gone, or the peer has restarted: its last beat proves nothing."""
        self._beat_tick_by_peer.pop(node, None)
        self._wake(self._positions_by_peer.pop(node, ()))

    def _wake(self, gids: Collection[int]) -> None:
        for gid in gids:
            if gid in self._groups:
                self._groups[gid].wake()

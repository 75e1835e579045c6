"""The health of one node. It feeds the detectors of cluster/membership/ in their order, and sends their reports."""

from collections.abc import Callable

from cluster.cluster_time import TICK_MS, Clock
from cluster.interfaces import GroupWrite, LogStore
from cluster.membership.availability import Availability, Readiness
from cluster.membership.failure_detector import FailureDetector
from cluster.membership.leases import Leases
from cluster.membership.metadata_lease import MetadataLease
from cluster.membership.overload import Overload
from cluster.membership.stall_detector import LATE_MS, PAUSE_MS_MAX, StallDetector
from cluster.multiraft.open_turn import OpenTurn
from cluster.multiraft.replica_set import ReplicaSet
from cluster.multiraft.transients import Transients
from cluster.replication.envelope import Health
from cluster.replication.messenger import Messenger
from cluster.replication.relay import Relay
from cluster.types import METADATA_GROUP


class HealthMonitor:
    """Attributes:
    shortage: what this node is low on.
    has_stalled: it stood still for so long that it may count as dead. This lasts until `forget_stall`.
    pause_ms_max: if turns and ticks are further apart, call `resume`.
    healthy_until_ms: if nothing new arrives, `update` finds nothing new before this time. 0: something is amiss.
    report_due_ms: when the next health report is due.
    last_late_tick_ms: when a tick last came late.
    has_news: `update` has run. Whoever follows the readiness and the shortages clears this.
    """

    def __init__(
        self,
        detector: FailureDetector,
        clock: Clock,
        store: LogStore,
        *,
        replicas: ReplicaSet,
        transients: Transients,
        relay: Relay,
        messenger: Messenger,
        open_turn: OpenTurn,
        processor_ms: Callable[[], tuple[int, int]],
    ) -> None:
        self.detector = detector
        self.stalls = StallDetector(detector.grace_ms, usual_ms=self.usual_ms, processor_ms=processor_ms)
        self.overload = Overload()
        self.leases = Leases(replicas.handles, detector)
        metadata = replicas.groups[METADATA_GROUP]
        self.metadata_lease = MetadataLease(
            metadata, detector, self.leases, clock, open_turn.flag_lease_update
        )
        self.availability = Availability(
            replicas.handles,
            detector,
            self.leases,
            self.metadata_lease,
            overload=self.overload,
            now_ms=clock.now_ms,
        )
        self.shortage = Health(0)
        self.has_stalled = self._is_drained = self._is_damaged = self.is_in_maintenance = False
        self.pause_ms_max = min(PAUSE_MS_MAX, detector.grace_ms // 2)
        self.healthy_until_ms = self.report_due_ms = self.last_late_tick_ms = 0
        self.has_news = True
        self.clock = clock
        self._store = store
        self._replicas = replicas
        self._transients = transients
        self._relay = relay
        self._messenger = messenger
        self._open = open_turn

    def set_shortage(self, shortage: Health) -> None:
        if shortage != self.shortage:
            self.shortage, self.healthy_until_ms = shortage, 0

    def set_drained(self, *, is_drained: bool) -> None:
        """Whether this node is leaving or in maintenance, and its clients have gone."""
        self._is_drained = is_drained

    def set_maintenance(self, *, is_on: bool) -> None:
        """In maintenance a node keeps its replicas and votes, but leaves clients and leaderships to the others."""
        self.is_in_maintenance, self.healthy_until_ms = is_on, 0

    def set_damaged(self, *, is_damaged: bool) -> None:
        """Whether this node's store has damage that only a rebuild removes."""
        if is_damaged != self._is_damaged:
            self._is_damaged, self.healthy_until_ms = is_damaged, 0

    def give_up_lease(self) -> None:
        """This process is about to end, and has closed its clients. Tell the peers now."""
        self.metadata_lease.stop()
        self.update()

    def note_absent(self, node: int, *, before_ms: int, after_ms: int) -> None:
        """It is certain that no process of a peer ran at some time between these two readings of the clock.

        If that peer is the metadata's only voter, this node goes on serving without it, as long as such calls go on.
        """
        self.detector.peers[node].is_dead = True
        configuration = self._replicas.groups[METADATA_GROUP].configuration
        if configuration.voters == (node,) and not configuration.outgoing:
            until_ms = self.metadata_lease.extend_without(node, before_ms=before_ms, after_ms=after_ms)
            self.detector.excused_until_ms = until_ms

    def forget_stall(self) -> None:
        self.has_stalled = False

    def usual_ms(self) -> int | None:
        """`FailureDetector.usual_ms` of the metadata's voters."""
        voters = self._replicas.groups[METADATA_GROUP].configuration.voters
        return self.detector.usual_ms(voters, self.clock.now_ms)

    def backlog_ms(self) -> int:
        return self.detector.backlog_ms(self.clock.now_ms)

    def is_slow_from_load(self) -> bool:
        """Whether answers are late because of the load, and not because some group lacks its leader."""
        overload = self.overload
        return overload.is_busy and (overload.extra_grace_ms > 0 or self.leases.are_being_renewed())

    def resume(self, pause_ms: int) -> None:
        """This node stood still. That is no silence of the others, but they may have taken it for dead."""
        now_ms = self.clock.now_ms
        if self.detector.peers and pause_ms > self.detector.grace_ms - 2 * self.detector.report_period_ms:
            self.has_stalled = True
        self.clock.interruptions += 1
        self.availability.resume(now_ms)
        self.update()
        for peer in self.detector.peers.values():
            peer.heard_ms = now_ms
            # The silence before the pause still counts, or a node that pauses often would never find a peer dead.
            peer.alive_ms = min(peer.alive_ms + pause_ms, now_ms)
        for proxy in self._transients.proxies.values():
            proxy.progress_ms = now_ms

    def are_all_healthy(self) -> bool:
        """Whether all nodes are well, as they were at the last `update`."""
        is_leased = self.metadata_lease.is_valid and not self.leases.lapsed
        return is_leased and self.clock.now_ms < self.healthy_until_ms

    def check_progress(self, *, is_periodic: bool) -> None:
        """Time this node's writes and pauses. Call this first in each tick."""
        stalls, detector, now_ms = self.stalls, self.detector, self.clock.now_ms
        if now_ms - stalls.ticked_ms > 2 * TICK_MS and stalls.ticked_ms:
            self.healthy_until_ms, self.last_late_tick_ms = 0, now_ms
        written, durable = self._open.written, self._open.durable
        if (
            now_ms < self.healthy_until_ms
            and written <= durable
            and not (is_periodic or stalls.timed_write_turn)
        ):
            stalls.ticked_ms = now_ms
            return
        stalls.tick(
            now_ms,
            written=written,
            durable=durable,
            backlog_ms=self.backlog_ms(),
            is_behind=self._open.budget.is_behind,
        )
        detector.write_ms, detector.pause_ms = stalls.write_peak.ms, stalls.pause_peak.ms
        voters = self._replicas.groups[METADATA_GROUP].configuration.voters
        self.overload.update(detector, stalls, voters, now_ms)
        if stalls.is_in_doubt:
            self.healthy_until_ms = 0
        if self.healthy_until_ms:
            return
        if stalls.wants_probe_write(
            is_compared=detector.longest_write_ms >= LATE_MS and not self._store.is_full
        ):
            self._open.turn.writes.append(GroupWrite(METADATA_GROUP))

    def tick(self, *, is_pass: bool, are_reports_due: bool) -> None:
        """Call this after the groups have had their tick. A pass makes an `update` even if all is calm."""
        if are_reports_due:  # so that reports and beats stay in step
            for node in self.detector.peers:
                self.detector.make_report_due(node)
        if is_pass or not (self.are_all_healthy() and self.leases.are_valid()):
            self.update()
        elif are_reports_due or self.clock.now_ms >= self.report_due_ms:
            self._send_due_reports()

    def update(self) -> None:
        """Update the contacts, the leases and the readiness, and send the health reports that are due."""
        detector, now_ms = self.detector, self.clock.now_ms
        detector.update(now_ms)
        detector.health = self.stalls.health  # the leases depend on this part, and the rest on them
        self.leases.update()
        self.metadata_lease.update()
        detector.health |= self._health()
        self.availability.update(now_ms)
        if not self.clock.is_serving:
            self.clock.interruptions += 1
        self.clock.is_serving = self.availability.readiness is Readiness.SERVING
        self._send_due_reports()
        self._transients.reroute(detector)
        self.has_news = True

    def _send_due_reports(self) -> None:
        detector = self.detector
        for node, report in detector.due_reports(self.clock.now_ms, self._open.turn.envelopes):
            self._messenger.send(node, self.metadata_lease.with_promise(node, report))
            self._relay.report_to(node)
        self.report_due_ms = detector.report_due_ms()
        is_serving = self.availability.readiness is Readiness.SERVING and self.metadata_lease.is_valid
        self.healthy_until_ms = (
            detector.healthy_until_ms() if is_serving and not self.stalls.is_in_doubt else 0
        )

    def _health(self) -> Health:
        health = self.shortage | Health.DRAINED if self._is_drained else self.shortage
        if self._is_damaged:
            health |= Health.DAMAGED
        if self.is_in_maintenance:
            health |= Health.MAINTENANCE
        is_stuck = self.leases.lapsed and self._store.is_full
        if is_stuck or self._replicas.is_recovering:
            health |= Health.RECOVERING
        return health if self.leases.lapsed else health | Health.LEASED

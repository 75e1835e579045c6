"""Idle mode: while a whole node has nothing to do, it sleeps from one beat (quiescence.py) to the next, twice a second.

The ticks between two beats are counted when the clock is next set, and are not run. The detectors and the control loops
run with the beats. After a while it is deeply idle: most beats then only repeat the last one, and the passes over all
groups wait for the next review. So whatever this module fails to notice is late by a review at most, and never lost.

Work that needs every tick must call `IdleMode.note_activity`.

Nodes do not align their beats with each other, although that would save wake-ups. Election timeouts are drawn in whole
ticks, so two followers sometimes draw the same one. Only the different phases of their ticks then keep them from
splitting the vote, and a second election mostly ends after the clients' grace period.
"""

from operator import attrgetter

from cluster.backup.manager import BackupManager
from cluster.cluster_time import TICK_MS
from cluster.membership.leader_balancer import PEER_STABLE_MS
from cluster.membership.lifecycle import BALANCE_CHECK_MS
from cluster.membership.manager import MembershipManager
from cluster.membership.stall_detector import RECOVERY_MS
from cluster.multiraft.health_monitor import HealthMonitor
from cluster.multiraft.replica_set import ReplicaSet
from cluster.multiraft.transients import Transients
from cluster.raft.quiescence import skip_ticks
from cluster.repair.entry_repair import EntryRepair
from cluster.replication.envelope import (
    FREEZE_MS_MAX,
    Beat,
    DiskReport,
    HealthReport,
    MemoryReport,
    RelayStatus,
    StoredBytes,
    UsageReport,
)

IDLE_AFTER_MS = 2_000
"""After any work, all ticks are full ones for so long."""
assert FREEZE_MS_MAX < IDLE_AFTER_MS, "a freeze ends on time"
DEEP_AFTER_MS = 10_000
"""A node that has been idle for so long is deeply idle."""
assert PEER_STABLE_MS < DEEP_AFTER_MS, "a node that returns gets its leaderships on time"
FULL_PASS_TICKS = 500 // TICK_MS
"""A deeply idle node has a review in each `BALANCE_CHECK_MS`: for so many ticks, all periodic work runs as usual."""
ROUTINE_MESSAGES = frozenset(
    (Beat, HealthReport, MemoryReport, UsageReport, DiskReport, StoredBytes, RelayStatus)
)
"""The peer messages that idle nodes send. Any other one counts as activity."""

_is_quiescent = attrgetter("is_quiescent")


class IdleMode:
    """Args: periods: the host has periodic work in the ticks whose numbers are multiples of one of these.

    Attributes:
        last_active_tick: the tick of the last `note_activity`. On the path of messages, set it directly.
        is_on, is_deep: the node was idle at its last tick, and had been so for `DEEP_AFTER_MS`.
        skips_group_passes: that tick was deeply idle, and in no review.
        ticks_to_sleep: so many of the next ticks are slept through.
    """

    def __init__(
        self,
        replicas: ReplicaSet,
        health: HealthMonitor,
        *,
        transients: Transients,
        membership: MembershipManager,
        backups: BackupManager,
        repair: EntryRepair,
        periods: tuple[int, ...],
    ) -> None:
        self._replicas = replicas
        self._health = health
        self._clock = health.clock
        self._transients = transients
        self._roster_requests = membership.requests
        self._backups = backups
        self._repair = repair
        self._periodic_work_ticks = periods
        self.last_active_tick = self._began_at_tick = self._clock.ticks
        self.is_on = self.is_deep = self.skips_group_passes = False
        self.ticks_to_sleep = 0

    def note_activity(self) -> None:
        """Something has happened that may leave work for the next ticks."""
        self.last_active_tick = self._clock.ticks

    def tick(self) -> None:
        ticks = self._clock.ticks
        self.ticks_to_sleep, self.is_on = 0, self.is_possible()
        if not self.is_on:
            self._began_at_tick = ticks
        self.is_deep = (ticks - self._began_at_tick) * TICK_MS > DEEP_AFTER_MS
        self.skips_group_passes = self.is_deep and ticks % (BALANCE_CHECK_MS // TICK_MS) >= FULL_PASS_TICKS

    def is_possible(self) -> bool:
        """Whether a tick has nothing to do now, unless it is the turn of periodic work."""
        if self._clock.ticks - self.last_active_tick <= IDLE_AFTER_MS // TICK_MS:
            return False
        if not all(map(_is_quiescent, self._replicas.groups.values())):
            return False
        for gateway in self._replicas.gateways.values():
            if gateway.pipeline.pending or gateway.pipeline.has_unbatched:
                return False
        if (
            self._roster_requests.pending
            or self._repair.pending
            or self._backups.running
            or self._backups.served
        ):
            return False
        return not self._health.stalls.timed_write_turn and self._health.are_all_healthy()

    # -- sleep -----------------------------------------------------------------------------------------

    def plan_sleep(self, until_ms: int) -> int:
        """Sleep as long as possible, but have a tick once it is `until_ms`. Returns the time of the next tick."""
        health, ticked_ms = self._health, self._health.stalls.ticked_ms
        self.ticks_to_sleep = 0
        if until_ms > ticked_ms + TICK_MS and self._may_sleep():
            idle_ticks = min([(-self._clock.ticks - 1) % period for period in self._periodic_work_ticks])
            health.metadata_lease.renew_if_ending_by(ticked_ms + idle_ticks * TICK_MS)
            until_ms = min(
                until_ms, health.healthy_until_ms, health.report_due_ms, health.metadata_lease.ends_ms
            )
            self.ticks_to_sleep = max(0, min(idle_ticks, (until_ms - ticked_ms - 1) // TICK_MS))
        return ticked_ms + (self.ticks_to_sleep + 1) * TICK_MS

    def _may_sleep(self) -> bool:
        """A sleep hides the part of a pause that falls into it. So after a late tick, the next pauses are measured."""
        health, now_ms = self._health, self._clock.now_ms
        if now_ms >= health.stalls.ticked_ms + TICK_MS or now_ms < health.last_late_tick_ms + RECOVERY_MS:
            return False
        return self.is_possible() and not self._transients.is_busy

    def add_slept_ticks(self, now_ms: int) -> None:
        """Count the `ticks_to_sleep` that have passed by now."""
        stalls, clock = self._health.stalls, self._clock
        count = min(self.ticks_to_sleep, (now_ms - stalls.ticked_ms) // TICK_MS)
        if count > 0:
            self.ticks_to_sleep -= count
            clock.ticks += count
            stalls.ticked_ms += count * TICK_MS
            for group in self._replicas.groups.values():
                if not group.is_quiescent:  # it has just been woken, by the old count
                    skip_ticks(group.raft, clock.ticks)

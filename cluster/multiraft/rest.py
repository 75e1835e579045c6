"""Rest: while a whole node has nothing to do, most of its ticks only move the clock.

The detectors and the control loops then run together with the beats (quiescence.py), twice a second. So whatever this
module fails to notice is late by that period at most, and never lost.
"""

from operator import attrgetter

from cluster.backup.manager import BackupManager
from cluster.cluster_time import TICK_MS
from cluster.membership.manager import MembershipManager
from cluster.multiraft.health_monitor import HealthMonitor
from cluster.multiraft.replica_set import ReplicaSet
from cluster.repair.entry_repair import EntryRepair
from cluster.replication.envelope import (
    FREEZE_MS_MAX,
    Beat,
    HealthReport,
    MemoryReport,
    RelayStatus,
    StoredBytes,
    UsageReport,
)

IDLE_AFTER_MS = 2_000
"""After any work, all ticks are full ones for so long."""
assert FREEZE_MS_MAX < IDLE_AFTER_MS, "a freeze ends on time"
ROUTINE = frozenset((Beat, HealthReport, MemoryReport, UsageReport, StoredBytes, RelayStatus))
"""The peer messages that idle nodes send. Any other one counts as activity."""

_is_quiescent = attrgetter("is_quiescent")


class Rest:
    """Attributes: active_at: the tick of the last `note_activity`. On the path of messages, set it directly."""

    def __init__(
        self,
        replicas: ReplicaSet,
        health: HealthMonitor,
        *,
        membership: MembershipManager,
        backups: BackupManager,
        repair: EntryRepair,
    ) -> None:
        self._replicas = replicas
        self._health = health
        self._clock = health.clock
        self._requests = membership.requests
        self._backups = backups
        self._repair = repair
        self.active_at = self._clock.ticks

    def note_activity(self) -> None:
        """Something has happened that may leave work for the next ticks."""
        self.active_at = self._clock.ticks

    def is_possible(self) -> bool:
        """Whether the present tick has nothing to do, unless it is the turn of periodic work."""
        if self._clock.ticks - self.active_at <= IDLE_AFTER_MS // TICK_MS:
            return False
        if not all(map(_is_quiescent, self._replicas.groups.values())):
            return False
        for gateway in self._replicas.gateways.values():
            if gateway.pipeline.pending or gateway.pipeline.has_gathered:
                return False
        if self._requests.pending or self._repair.pending or self._backups.running or self._backups.served:
            return False
        return self._health.is_calm()

"""Alarms about nodes that answer but make little progress: a slow disk, or a process that stands still."""

from collections.abc import Callable, Iterator, Mapping

from cluster.membership.stall_detector import LATE_MS
from cluster.multiraft.health_monitor import HealthMonitor
from cluster.replication.envelope import Health, HealthReport
from cluster.roster import node_name_of
from node.management.alarms.context import ConditionStartTimes
from node.management.interfaces import AlarmStatus

REPORT_AGE_MS_MAX = 60_000
"""A starved node is seldom in contact, so its last report counts for so long."""

_DISK_ADVICE = "repair the disk or lift its limit of IO, and thaw its file system if that is frozen"
_PROCESSOR_ADVICE = "raise its limit of CPU, or take load off its machine and keep that from swapping"


class StallAlarms:
    """`names`: of all nodes, by id."""

    def __init__(
        self,
        health: HealthMonitor,
        names: Mapping[int, str],
        onsets: ConditionStartTimes,
        *,
        can_drain: Callable[[list[str]], bool],
    ) -> None:
        self._can_drain = can_drain
        self._health = health
        self._names = names
        self._start_times = onsets

    @property
    def explains_isolation(self) -> bool:
        """Whether it is this node's own slowness if it lacks contacts and leaders: a majority is still heard."""
        detector = self._health.detector
        if Health.STALLED in detector.health:
            return True
        return Health.STARVED in detector.health and self._health.usual_ms() is not None

    def is_starved(self, node: int) -> bool:
        """Whether a node that is not in contact may still run."""
        report = self._reports().get(node)
        return report is not None and Health.STARVED in report.health

    def was_recently_stalled(self, node: int) -> bool:
        """Whether a node has been behind lately. Then its links seem broken, and its clock seems wrong."""
        report = self._reports().get(node)
        return report is not None and (report.pause_ms >= LATE_MS or Health.STARVED in report.health)

    def unready_reason(self) -> str | None:
        """Phrased to follow "this node"; None if it is ready, or if the cause is another."""
        detector = self._health.detector
        is_isolated = self._health.availability.readiness.is_cut_off and self.explains_isolation
        if not (is_isolated or detector.is_stuck(detector.node)):
            return None
        return "is starved of processor time" if Health.STARVED in detector.health else "has a stalled disk"

    def active(self) -> Iterator[AlarmStatus]:
        for node, report in self._reports().items():
            for cause in (Health.SLOW_DISK, Health.STARVED):
                if cause in report.health:
                    yield self._alarm(node, cause, report)

    def _alarm(self, node: int, cause: Health, report: HealthReport) -> AlarmStatus:
        is_own, since_ms = node == self._health.detector.node, self._start_times.note("stall", node, cause)
        name = f"this node ({self._names[node]})" if is_own else self._names[node]
        effect, drain = "no majority of the nodes would do better, so it stays in service", ""
        if Health.DEGRADED in report.health:
            effect = "it gives up its leaderships"
            effect += " and disconnects its clients" if Health.STALLED in report.health else ""
            if self._can_drain([node_name := node_name_of(self._names[node])]):
                drain = f"; or take it out with `warren drain {node_name}`"
        if cause is Health.SLOW_DISK:
            fact = f"the disk of {name} is slow or stalled: writes wait for up to {_format_delay(report.write_ms)}"
            text = f"{fact}; {effect}; {_DISK_ADVICE}{drain}"
            return (
                AlarmStatus("slow_disk", text, since_ms)
                if is_own
                else AlarmStatus("peer_slow_disk", text, since_ms)
            )
        fact = (
            f"{name} is starved of processor time: it falls behind by up to {_format_delay(report.pause_ms)}"
        )
        text = f"{fact}; {effect}; {_PROCESSOR_ADVICE}{drain}"
        return (
            AlarmStatus("starved", text, since_ms) if is_own else AlarmStatus("peer_starved", text, since_ms)
        )

    def _reports(self) -> dict[int, HealthReport]:
        """This node's own state, and the last report of each peer that may still run."""
        detector = self._health.detector
        own = HealthReport(0, (), detector.health, (), detector.write_ms, detector.pause_ms)
        return {detector.node: own} | {
            node: peer.report
            for node, peer in detector.peers.items()
            if peer.report is not None
            and not peer.ended
            and self._health.clock.now_ms - peer.heard_ms <= REPORT_AGE_MS_MAX
        }


def _format_delay(delay_ms: int) -> str:
    """An alarm outlasts the figure by a moment, and then names the least that can have raised it."""
    return f"{max(delay_ms, LATE_MS) / 1000:.1f} s"

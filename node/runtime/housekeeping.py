"""The periodic tasks of a serving node."""

from dataclasses import dataclass, field
from functools import partial

from cluster.driver import Driver
from node.core import NodeCore
from node.management.status import CoreStatus
from node.net.listener import Listener
from node.runtime.monitor import ClusterMonitor
from node.runtime.resource_alarms import ResourceAlarms
from node.runtime.resync import ResyncTask
from node.runtime.startup import Resources
from node.system import logs
from node.system.allocators import CycleCollector, HeapTrimSchedule
from node.system.memory import trim

INTERVAL_MS = 1_000
GC_INTERVAL_MS = 600_000
IDLE_INTERVALS_PER_CHECK = 5
"""A deeply idle node looks for alarms only in one of so many intervals. Most of them would wake it."""


@dataclass(slots=True)
class Housekeeping:
    core: NodeCore
    resources: Resources
    alarms: ResourceAlarms
    resync_task: ResyncTask
    listener: Listener
    monitor: ClusterMonitor
    status: CoreStatus
    _trim_schedule: HeapTrimSchedule = field(init=False, default_factory=lambda: HeapTrimSchedule(trim))
    _skipped_intervals: int = field(init=False, default=0)
    _is_stopped: bool = field(init=False, default=False)

    def start(self, driver: Driver) -> None:
        """Run all tasks now, and then every `INTERVAL_MS`."""
        self._run(driver)
        driver.repeat(INTERVAL_MS, partial(self._run, driver))
        driver.repeat(GC_INTERVAL_MS, CycleCollector().poll)

    def _run(self, driver: Driver) -> None:
        if self._is_stopped:
            return
        tls, frontend, idle_mode = self.resources.tls, self.core.frontend, self.core.host.idle_mode
        tls.reload()
        levels = self.core.metadata.parameters.get("", "", logs.LEVELS_PARAMETER)
        self.resources.levels.follow(levels.value if levels is not None else {})
        self.listener.poll()
        client_bytes = frontend.partial_bytes + frontend.unread_bytes + frontend.pending_bytes
        self._trim_schedule.poll(client_bytes + tls.held_bytes + self.core.host.transients.own.memory_bytes)
        self._skipped_intervals = (
            (self._skipped_intervals + 1) % IDLE_INTERVALS_PER_CHECK if idle_mode.is_deep else 0
        )
        if not self._skipped_intervals:
            self.alarms.reclaim()
            self.resync_task.poll(self.core.host.roster)
            self.monitor.poll(self.status.alarms())
        if not idle_mode.is_on:
            driver.wake()

    def stop(self) -> None:
        self._is_stopped = True

"""The periodic tasks of a serving node."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field

from node.core import NodeCore
from node.management.status import CoreStatus
from node.net.listener import Listener
from node.runtime.monitor import ClusterMonitor
from node.runtime.resource_alarms import ResourceAlarms
from node.runtime.resync import ResyncTask
from node.runtime.startup import Resources
from node.system import logs
from node.system.memory import HeapTrimmer, trim

INTERVAL_S = 1.0


@dataclass(slots=True)
class Housekeeping:
    core: NodeCore
    resources: Resources
    alarms: ResourceAlarms
    resync_task: ResyncTask
    listener: Listener
    monitor: ClusterMonitor
    status: CoreStatus
    wake: Callable[[], None]
    _trimmer: HeapTrimmer = field(init=False, default_factory=lambda: HeapTrimmer(trim))
    _timer: asyncio.TimerHandle | None = field(init=False, default=None)

    def start(self) -> None:
        """Run all tasks now, and then every `INTERVAL_S`."""
        tls, frontend = self.resources.tls, self.core.frontend
        self.alarms.reclaim()
        self.wake()
        self.resync_task.poll()
        tls.reload()
        levels = self.core.metadata.parameters.get("", "", logs.PARAMETER)
        self.resources.levels.follow(levels.value if levels is not None else {})
        self.listener.poll()
        self._trimmer.poll(
            frontend.partial_bytes + frontend.unread_bytes + frontend.pending_bytes + tls.held_bytes
        )
        self.monitor.poll(self.status.alarms())
        self._timer = asyncio.get_running_loop().call_later(INTERVAL_S, self.start)

    def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

"""Process and machine statistics, in the shape of RabbitMQ's `/api/nodes`."""

import gc
import os
import resource
import time
from collections.abc import Callable
from dataclasses import dataclass, field

from cluster.replication.envelope import Health
from node import RABBITMQ_VERSION, __version__
from node.config.rabbitmq_plugins import PLUGINS_BUILT_IN
from node.management.view.node import NodeView
from node.session.clients.client import Row
from node.system.memory import usage
from node.system.procfs import read_fields


@dataclass(slots=True)
class ProcessStats:
    """This node's row in `/api/nodes`: resource usage, and the configured limits that it is given."""

    name: str
    view: NodeView
    sockets_max: int
    memory_bytes_max: int
    disk_bytes_min: int
    disk_free_bytes: Callable[[], int]
    plugins: frozenset[str] = PLUGINS_BUILT_IN
    loop_busy_share: Callable[[], float] = float
    started_s: float = field(default_factory=time.monotonic)

    def row(self) -> Row:
        clients, disk_free_bytes = self.view.clients, self.disk_free_bytes()
        shortage = self.view.health.own_shortage()
        return {
            "name": self.name,
            "type": "disc",
            "running": True,
            "being_drained": False,
            "uptime": int((time.monotonic() - self.started_s) * 1000),
            "os_pid": str(os.getpid()),
            "fd_total": resource.getrlimit(resource.RLIMIT_NOFILE)[0],
            "fd_used": len(os.listdir("/proc/self/fd")),
            "sockets_total": self.sockets_max,
            "sockets_used": clients.connection_count,
            "mem_limit": self.memory_bytes_max,
            "mem_used": usage().resident,
            "mem_alarm": clients.waiting_count > 0 or Health.LOW_ON_MEMORY in shortage,
            "disk_free_limit": self.disk_bytes_min,
            "disk_free": disk_free_bytes,
            "disk_free_alarm": Health.LOW_ON_DISK in shortage,
            "proc_total": threads_max(resource.getrlimit(resource.RLIMIT_NPROC)[0]),
            "proc_used": len(os.listdir("/proc/self/task")),
            "processors": os.cpu_count() or 1,
            "cpu_ms": int(time.process_time() * 1000),
            "loop_busy": round(self.loop_busy_share(), 2),
            "run_queue": 0,
            "gc_num": sum([each["collections"] for each in gc.get_stats()]),
            "rates_mode": "basic",
            "applications": [
                {"name": "warren", "description": "Warren", "version": __version__},
                # Tools read the RabbitMQ version here.
                {"name": "rabbit", "description": "RabbitMQ", "version": RABBITMQ_VERSION},
            ],
            "auth_mechanisms": [],
            "cluster_links": [],
            "contexts": [],
            "enabled_plugins": sorted(self.plugins),
            "exchange_types": [],
            "partitions": [],
        }


def threads_max(limit: int) -> int:
    """The user's thread limit, or the kernel's if that is unlimited."""
    return limit if limit != resource.RLIM_INFINITY else int(read_fields("/proc/sys/kernel/threads-max")[0])


def unreachable_node_row(name: str) -> Row:
    """The row of an unreachable node."""
    return {"name": name, "type": "disc", "running": False, "partitions": [], "being_drained": False}

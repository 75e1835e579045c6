"""Decides when publishers are blocked by a disk or memory alarm of any node."""

from collections.abc import Mapping

from cluster.host import Host
from cluster.replication.envelope import Health
from node.session.frontend import Frontend


def propagate_alarms(host: Host, frontend: Frontend, local_node: int, names: Mapping[int, str]) -> None:
    """Block publishers while any node is low on disk or memory."""
    shortages = {local_node: host.shortage} | host.failure_detector.shortages()
    alarmed = next((node for node, shortage in shortages.items() if shortage), 0)
    reason = None
    if alarmed:
        reason = "low on disk" if shortages[alarmed] & Health.LOW_ON_DISK else "low on memory"
        reason += "" if alarmed == local_node else f" on node {names.get(alarmed, alarmed)}"
    is_low_on_memory = any(shortage & Health.LOW_ON_MEMORY for shortage in shortages.values())
    frontend.set_shortage(reason, is_low_on_memory=is_low_on_memory)
    frontend.set_alarms(
        disk=Health.LOW_ON_DISK in host.shortage, memory=Health.LOW_ON_MEMORY in host.shortage
    )

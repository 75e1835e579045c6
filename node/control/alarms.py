"""Decides when publishers are blocked by a disk or memory alarm of any node."""

from collections.abc import Mapping

from cluster.host import Host
from cluster.replication.envelope import Health
from node.session.frontend import Frontend


def blocking_shortages(host: Host) -> dict[int, Health]:
    """What blocks publishers, by member, this one first. A low disk does not if the shards can do without it."""
    blocking = {}
    for node, shortage in ({host.node: host.shortage} | host.failure_detector.shortages()).items():
        is_spared = Health.LOW_ON_DISK in shortage and not host.membership.lifecycle.needs_disk_of(
            host.roster, node
        )
        if rest := shortage & ~Health.LOW_ON_DISK if is_spared else shortage:
            blocking[node] = rest
    return blocking


def propagate_alarms(host: Host, frontend: Frontend, local_node: int, names: Mapping[int, str]) -> None:
    """Block publishers while any node is low on memory, or on disk space that a shard needs."""
    shortages = blocking_shortages(host)
    alarmed = next(iter(shortages), 0)
    reason = None
    if alarmed:
        reason = "low on disk" if shortages[alarmed] & Health.LOW_ON_DISK else "low on memory"
        reason += "" if alarmed == local_node else f" on node {names.get(alarmed, alarmed)}"
    is_low_on_memory = any(shortage & Health.LOW_ON_MEMORY for shortage in shortages.values())
    frontend.set_shortage(reason, is_low_on_memory=is_low_on_memory)
    frontend.set_alarms(
        disk=Health.LOW_ON_DISK in host.shortage, memory=Health.LOW_ON_MEMORY in host.shortage
    )

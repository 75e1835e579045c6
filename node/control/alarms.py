"""Decides when publishers are blocked by a disk or memory alarm of any node."""

from cluster.membership.manager import MembershipManager
from cluster.multiraft.health_monitor import HealthMonitor
from cluster.replication.envelope import Health
from node.session.frontend import Frontend


def blocking_shortages(health: HealthMonitor, membership: MembershipManager) -> dict[int, Health]:
    """What blocks publishers, by member, this one first. A low disk does not if the shards can do without it."""
    blocking = {}
    for node, shortage in ({membership.node: health.shortage} | health.detector.shortages()).items():
        is_spared = Health.LOW_ON_DISK in shortage and not membership.lifecycle.needs_disk_of(
            membership.roster, node
        )
        if rest := shortage & ~Health.LOW_ON_DISK if is_spared else shortage:
            blocking[node] = rest
    return blocking


def propagate_alarms(health: HealthMonitor, membership: MembershipManager, frontend: Frontend) -> None:
    """Block publishers while any node is low on memory, or on disk space that a shard needs."""
    shortages = blocking_shortages(health, membership)
    alarmed = next(iter(shortages), 0)
    reason = None
    if alarmed:
        reason = "low on disk" if shortages[alarmed] & Health.LOW_ON_DISK else "low on memory"
        reason += "" if alarmed == membership.node else f" on node {membership.names.get(alarmed, alarmed)}"
    memory_alarms = [shortage for shortage in shortages.values() if Health.LOW_ON_MEMORY in shortage]
    is_provisional = bool(memory_alarms) and all(Health.RECLAIMING in each for each in memory_alarms)
    frontend.context.memory.is_alarm_provisional = is_provisional
    frontend.set_shortage(reason, is_low_on_memory=bool(memory_alarms))
    frontend.set_alarms(
        disk=Health.LOW_ON_DISK in health.shortage, memory=Health.LOW_ON_MEMORY in health.shortage
    )

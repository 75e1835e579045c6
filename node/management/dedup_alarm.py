"""The alarm `dedup_window`: x-dedup-max evicts ids before their x-dedup-window ends."""

from node.broker.queue_arguments import DEDUP_IDS_MAX
from node.broker.queues.engine import Engine
from node.core import NodeCore

EVICTION_MS = 600_000
"""The alarm stays on for this time."""


def early_evictions(core: NodeCore) -> str | None:
    """The text, which names one queue of this node's replicas."""
    for group, machine in core.queues.items():
        engine = machine.state_of(Engine)
        for uid in engine.id_timers.evicting:
            limits = engine.queues[uid].dedup_window.limits
            assert limits is not None
            is_recent = (
                core.host.directory.log_time(group) + limits.ahead_ms < limits.evicted_ms + EVICTION_MS
            )
            if is_recent and (record := core.metadata.topology.queue_by_uid(uid)) is not None:
                return (
                    f"queue '{record.name}' of vhost '{record.vhost}' has forgotten deduplication ids after "
                    f"{limits.lasted_ms // 1000} s of its window of {limits.window_ms // 1000} s, as it keeps only "
                    f"{limits.ids_max}, so a resent message can be stored twice: raise its x-dedup-max "
                    f"(up to {DEDUP_IDS_MAX}), or shorten its x-dedup-window"
                )
    return None

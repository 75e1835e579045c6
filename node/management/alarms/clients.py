"""The alarm `dedup_window`: x-dedup-max evicts ids before their x-dedup-window ends."""

from node.broker.queue_arguments import DEDUP_IDS_MAX
from node.core import NodeCore

ALARM_DURATION_MS = 600_000
"""The alarm stays on for this time."""


def early_eviction_text(core: NodeCore) -> str | None:
    """The text, for one queue of this node's replicas."""
    for group, machine in core.queues.items():
        for uid, ids in machine.early_dedup_evictions():
            is_recent = (
                core.host.directory.log_time(group) < (ids.evicted_early_at_ms or 0) + ALARM_DURATION_MS
            )
            if is_recent and core.metadata.topology.queue_by_uid(uid) is not None:
                return (
                    "a queue has forgotten deduplication ids after "
                    f"{(ids.lasted_ms or 0) // 1000} s, before their window ended, as it keeps only "
                    f"{ids.max_ids}, so a resent message can be stored twice: raise its x-dedup-max "
                    f"(up to {DEDUP_IDS_MAX}), or shorten its x-dedup-window; "
                    "the metric warren_queue_dedup_ids_evicted_early_total shows which queue it is"
                )
    return None

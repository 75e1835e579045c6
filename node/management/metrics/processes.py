"""Merges the scrapes of a node's processes, in Prometheus's text format, into one.

A gauge is one series for the node. Counters and histograms get the label `process` instead: their sum would fall
when one process restarts, and Prometheus would take that for a reset of the whole.

The parser of prometheus_client reads a whole family in one step, which pauses a node with 10,000 queues for 0.3 s.
"""

from collections.abc import AsyncIterator, Callable, Mapping
from dataclasses import dataclass, field
from operator import add
from typing import Final

from node.system.cooperative import yield_if_due

_SUMMED_GAUGES: Final = (
    "warren_memory_blocks", "warren_unfinished_message_bytes", "warren_unread_bytes", "warren_connections_waiting",
    "warren_memory_bytes", "warren_shards_held", "warren_relay_cache_bytes",
    "warren_links", "warren_links_stalled", "warren_links_lag_messages",
    "warren_streams_messages", "warren_streams_bytes", "warren_queues_consumers_stuck", "warren_queue_consumers_stuck",
    "warren_mqtt_connections", "warren_mqtt_sessions", "warren_mqtt_subscriptions", "warren_mqtt_backlog_bytes",
    "warren_mqtt_retained_messages", "warren_mqtt_retained_bytes",
    "warren_store_reclaimable_bytes", "warren_queues_messages_limited",
    "warren_scrub_found", "warren_scrub_unrepaired",
    "warren_shards_led", "rabbitmq_connections", "rabbitmq_channels", "rabbitmq_consumers",
    "rabbitmq_channel_consumers", "rabbitmq_global_consumers", "rabbitmq_global_publishers", "rabbitmq_queues",
    "rabbitmq_queue_messages", "rabbitmq_queue_messages_ready", "rabbitmq_queue_messages_unacked",
    "rabbitmq_queue_consumers", "rabbitmq_process_resident_memory_bytes", "rabbitmq_resident_memory_limit_bytes",
    "rabbitmq_process_open_fds", "rabbitmq_process_max_fds", "rabbitmq_queue_messages_bytes",
    "rabbitmq_queue_messages_ready_bytes", "rabbitmq_queue_messages_unacked_bytes",
)  # fmt: skip
_MAX_GAUGES: Final = (
    "warren_raft_log_bytes", "warren_replica_lag_entries", "rabbitmq_alarms_memory_used_watermark",
    "rabbitmq_alarms_free_disk_space_watermark", "rabbitmq_alarms_file_descriptor_limit",
    "rabbitmq_raft_entry_commit_latency_seconds", "rabbitmq_raft_commit_latency_seconds",
    "warren_streams_max_lag_messages", "warren_queues_oldest_unacked_age_seconds",
    "warren_queue_oldest_unacked_age_seconds",
)  # fmt: skip
GAUGE_COMBINERS: Final[Mapping[str, Callable[[float, float], float]]] = {
    **dict.fromkeys(_SUMMED_GAUGES, add),
    **dict.fromkeys(_MAX_GAUGES, max),
    "warren_last_scrub_timestamp_seconds": min,
}
"""Any other gauge describes the cluster or the whole node, and the first process that has the series is right."""


@dataclass(slots=True)
class _Family:
    header: list[str] = field(default_factory=list)
    is_gauge: bool = True
    samples: dict[str, str] = field(default_factory=dict)  # the series with its labels -> the value


async def merge(scrapes: Mapping[str, str]) -> AsyncIterator[bytes]:
    """`scrapes`: by the name of the process, the first one first."""
    families: dict[str, _Family] = {}
    for process, text in scrapes.items():
        name, family = "", _Family()
        for line in filter(None, text.split("\n")):
            if line.startswith("# "):
                _, kind, name, *rest = line.split(" ", 3)
                family = families.setdefault(name, _Family())
                family.header += [line] if line not in family.header else []
                family.is_gauge = rest == ["gauge"] if kind == "TYPE" else family.is_gauge
            else:
                _add_sample(family, line, process, GAUGE_COMBINERS.get(name))
                await yield_if_due()
    for family in families.values():
        lines = [*family.header, *map(" ".join, family.samples.items()), ""]
        yield "\n".join(lines).encode()
        await yield_if_due()


def _add_sample(
    family: _Family, line: str, process: str, combine: Callable[[float, float], float] | None
) -> None:
    series, _, value = line.rpartition(" ")
    if not family.is_gauge:
        opened = f"{series[:-1]}," if series.endswith("}") else f"{series}{{"
        family.samples[f'{opened}process="{process}"}}'] = value
    elif series not in family.samples:
        family.samples[series] = value
    elif combine is not None:
        family.samples[series] = repr(combine(float(family.samples[series]), float(value)))

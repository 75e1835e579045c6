"""Warren's metrics that are not derived from `/status`: memory, replication and latencies."""

import sys

from cluster.replication.histogram import LATENCIES_MS, Histogram
from cluster.types import METADATA_GROUP
from node.core import NodeCore
from node.management.ports import Metric


def core_metrics(core: NodeCore, flushes_ms: Histogram) -> list[Metric]:
    host, groups = core.host, core.host.groups
    applied = [({"group": str(gid)}, float(group.applied)) for gid, group in groups.items()]
    installs = float(sum(group.installs for group in groups.values()))
    led = sum(1 for gid, group in groups.items() if gid != METADATA_GROUP and group.leads)
    return [
        Metric("entries_applied", "Log entries applied, by group.", "counter", applied),
        _gauge(
            "memory_blocks",
            "Blocks allocated by Python; growth over hours indicates a leak.",
            sys.getallocatedblocks(),
        ),
        _gauge(
            "unfinished_message_bytes",
            "Size of the messages that are partially received from clients.",
            core.frontend.partial_bytes,
        ),
        _gauge(
            "unread_bytes",
            "Output buffered for clients, not counting connections with 64 KiB or less.",
            core.frontend.unread_bytes,
        ),
        _gauge(
            "connections_waiting",
            "Connections paused because partially received messages fill the input budget.",
            core.frontend.waiting_count,
        ),
        _gauge("shards_led", "Shards that this node leads.", led),
        Metric("snapshots_installed", "Snapshots installed from other nodes.", "counter", [({}, installs)]),
        Metric(
            "snapshot_received_bytes",
            "Snapshot data received.",
            "counter",
            [({}, host.receivers.received_bytes)],
        ),
        Metric("snapshot_sent_bytes", "Snapshot data sent.", "counter", [({}, host.senders.sent_bytes)]),
        *_latencies(core, flushes_ms),
    ]


def _gauge(name: str, text: str, value: int) -> Metric:
    return Metric(name, text, "gauge", [({}, float(value))])


def _latencies(core: NodeCore, flushes_ms: Histogram) -> list[Metric]:
    groups = [group for gid, group in core.host.groups.items() if gid != METADATA_GROUP]
    confirms, commits = Histogram(LATENCIES_MS), Histogram(LATENCIES_MS)
    for group in groups:
        confirms.join(group.latencies.answers.histogram)
        commits.join(group.latencies.commits.histogram)
    histograms = (
        ("confirm_seconds", "Latency from a publish on this node to its confirm.", confirms),
        ("commit_seconds", "Latency from append to commit, in the shards that this node leads.", commits),
        ("flush_seconds", "Latency of writing and syncing a WAL record.", flushes_ms),
    )
    return [Metric(name, text, "histogram", [], histogram) for name, text, histogram in histograms]

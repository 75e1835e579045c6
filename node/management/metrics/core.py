"""Warren's metrics that are not derived from `/status`: memory, replication and latencies."""

import sys

from cluster.replication.histogram import LATENCIES_MS, Histogram
from cluster.types import METADATA_GROUP
from node.core import NodeCore
from node.management.ports import (
    Metric,
)


def core_metrics(core: NodeCore, flushes_ms: Histogram) -> list[Metric]:
    groups = core.host.groups
    applied = [({"group": str(gid)}, float(group.applied)) for gid, group in groups.items()]
    installs = float(sum(group.installs for group in groups.values()))
    led = sum(1 for gid, group in groups.items() if gid != METADATA_GROUP and group.leads)
    return [
        Metric("entries_applied", "Log entries applied, by group.", "counter", applied),
        Metric(
            "memory_blocks",
            "Pieces of memory that the node's objects take; what rises for hours is a leak.",
            "gauge",
            [({}, float(sys.getallocatedblocks()))],
        ),
        Metric(
            "unfinished_message_bytes",
            "Length of the messages that clients have begun to send and not finished.",
            "gauge",
            [({}, float(core.frontend.partial_bytes))],
        ),
        Metric(
            "unread_bytes",
            "What clients were sent and have not read, but for those with 64 KiB or less.",
            "gauge",
            [({}, float(core.frontend.unread_bytes))],
        ),
        Metric(
            "connections_waiting",
            "Connections that are not read until others have finished their messages.",
            "gauge",
            [({}, float(core.frontend.waiting_count))],
        ),
        Metric("shards_led", "Shards that this node leads.", "gauge", [({}, float(led))]),
        Metric("snapshots_installed", "States taken over from other members.", "counter", [({}, installs)]),
        *_latencies(core, flushes_ms),
    ]


def _latencies(core: NodeCore, flushes_ms: Histogram) -> list[Metric]:
    groups = [group for gid, group in core.host.groups.items() if gid != METADATA_GROUP]
    answers, commits = Histogram(LATENCIES_MS), Histogram(LATENCIES_MS)
    for group in groups:
        answers.join(group.latencies.answers.spread)
        commits.join(group.latencies.commits.spread)
    return [
        Metric(
            "confirm_seconds",
            "From a message that a client of this node publishes until its queues have it and it is confirmed.",
            "histogram", [], answers,
        ),
        Metric(
            "commit_seconds",
            "From an entry in the log of a shard that this node leads until a majority has it on disk.",
            "histogram", [], commits,
        ),
        Metric(
            "flush_seconds", "How long the disk takes to make a record durable.",
            "histogram", [], flushes_ms,
        ),
    ]  # fmt: skip

"""Warren's metrics that are not derived from `/status`: memory, replication, protocols and latencies."""

import sys

from cluster.replication.histogram import LATENCIES_MS, Histogram
from cluster.types import METADATA_GROUP
from node.core import NodeCore
from node.management.interfaces import Metric
from node.management.protocol_stats import PROTOCOL_STATS


class CoreMetrics:
    def __init__(self, core: NodeCore, flushes_ms: Histogram) -> None:
        self._core = core
        self._flushes_ms = flushes_ms
        self._confirms, self._commits = _Cumulative(), _Cumulative()

    def collect(self) -> list[Metric]:
        core = self._core
        of_protocols = [metric for protocol in PROTOCOL_STATS for metric in protocol.metrics(core)]
        return [*_node(core), *_replication(core), *_relay(core), *of_protocols, *self._latencies()]

    def _latencies(self) -> list[Metric]:
        host = self._core.host
        confirms = self._confirms.sum(
            [handle.answers.histogram for gid, handle in host.handles.items() if gid != METADATA_GROUP]
        )
        commits = self._commits.sum(
            [group.latencies.commits.histogram for gid, group in host.groups.items() if gid != METADATA_GROUP]
        )
        histograms = (
            ("confirm_seconds", "Latency from a publish on this node to its confirm.", confirms),
            ("commit_seconds", "Latency from append to commit, in the shards that this node leads.", commits),
            ("flush_seconds", "Latency of writing and syncing a WAL record.", self._flushes_ms),
        )
        return [Metric(name, text, "histogram", [], histogram) for name, text, histogram in histograms]


class _Cumulative:
    """Sums the histograms of replicas and gateways, which come and go. If it fell, Prometheus would see a restart."""

    def __init__(self) -> None:
        self._gone = Histogram(LATENCIES_MS)
        self._last: set[Histogram] = set()

    def sum(self, histograms: list[Histogram]) -> Histogram:
        for histogram in self._last.difference(histograms):
            self._gone.join(histogram)
        self._last = set(histograms)
        total = Histogram(LATENCIES_MS)
        for histogram in (self._gone, *histograms):
            total.join(histogram)
        return total


def _node(core: NodeCore) -> list[Metric]:
    return [
        Metric.gauge(
            "memory_blocks",
            "Blocks allocated by Python; growth over hours indicates a leak.",
            sys.getallocatedblocks(),
        ),
        Metric.gauge(
            "unfinished_message_bytes",
            "Size of the messages that are partially received from clients.",
            core.frontend.partial_bytes,
        ),
        Metric.gauge(
            "unread_bytes",
            "Output buffered for clients, not counting connections with 64 KiB or less.",
            core.frontend.unread_bytes,
        ),
        Metric.gauge(
            "connections_waiting",
            "Connections paused because partially received messages fill the input budget.",
            core.frontend.waiting_count,
        ),
        Metric.counter(
            "messages_overflowed",
            "Oldest messages that full queues have dropped or dead-lettered, in the shards that this node led.",
            core.usage_reports.overflowed,
        ),
        Metric(
            "clients_closed",
            "Clients that this node closed, by cause: it was cut_off, or the others gave it up (session_expired).",
            "counter",
            [({"cause": cause}, count) for cause, count in core.frontend.counters.forced_closes.items()],
        ),
        Metric(
            "queue_moves",
            "Moves of queues out of the shards that this node led, by outcome: moved or aborted.",
            "counter",
            [({"outcome": "moved"}, core.mover.moved), ({"outcome": "aborted"}, core.mover.aborted)],
        ),
    ]


def _replication(core: NodeCore) -> list[Metric]:
    host, groups = core.host, core.host.groups
    applied = [
        ({"group": str(gid)}, float(groups[gid].applied if gid in groups else 0)) for gid in host.handles
    ]
    shards = [group for gid, group in groups.items() if gid != METADATA_GROUP]
    return [
        Metric("entries_applied", "Log entries applied, by group; 0 without a replica.", "counter", applied),
        Metric.gauge("shards", "Shards of the cluster.", host.roster.shard_count),
        Metric.gauge("shards_held", "Shards of which this node has a replica.", len(shards)),
        Metric.gauge("shards_led", "Shards that this node leads.", sum([group.leads for group in shards])),
        Metric.counter(
            "snapshots_installed", "Snapshots installed from other nodes.", host.replicas.installs
        ),
        Metric.counter("snapshot_received_bytes", "Snapshot data received.", host.receivers.received_bytes),
        Metric.counter("snapshot_sent_bytes", "Snapshot data sent.", host.senders.sent_bytes),
        Metric.counter(
            "hollowing_read_bytes", "Old log entries examined for dead messages.", core.hollower.read_bytes
        ),
        Metric.counter(
            "hollowing_freed_bytes", "Dead messages taken out of old log entries.", core.hollower.freed_bytes
        ),
    ]


def _relay(core: NodeCore) -> list[Metric]:
    relay = core.relay
    return [
        Metric.counter(
            "relay_sent_bytes",
            "Deliveries and replies sent to nodes without a replica.",
            relay.frames.sent_bytes,
        ),
        Metric.counter(
            "relay_received_bytes",
            "Deliveries and replies received from other nodes' shards.",
            relay.frames.received_bytes,
        ),
        Metric.counter(
            "relay_fetches", "Requests for messages that had not come with their deliveries.", relay.fetches
        ),
        Metric.gauge(
            "relay_cache_bytes",
            "Relayed messages that wait for this node's consumers.",
            relay.cache.size_bytes,
        ),
    ]

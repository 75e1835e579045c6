"""The metrics that the parts of the core count themselves: clients, replication, relaying and latencies."""

import sys
from collections.abc import Iterator

from cluster.replication.histogram import LATENCY_BUCKETS_MS, Histogram
from cluster.types import METADATA_GROUP
from node.broker.queues.state.books import Exit
from node.core import NodeCore
from node.management.interfaces import HistogramMetric, Metric, samples_by_label


class CoreMetrics:
    def __init__(self, core: NodeCore) -> None:
        self._core = core
        self._confirm_latencies, self._commit_latencies = _CumulativeHistogram(), _CumulativeHistogram()

    def of_parts(self) -> list[Metric]:
        return [
            *_node(self._core),
            *_replication_metrics(self._core),
            *_relay_metrics(self._core),
            *_eviction_metrics(self._core),
        ]

    def of_firehose(self) -> Metric:
        text = "Copies of the firehose that were not made or not stored."
        return Metric.counter("firehose_dropped", text, self._core.frontend.context.firehose.sender.dropped)

    def latencies(self, flushes_ms: Histogram) -> list[HistogramMetric]:
        host = self._core.host
        confirms = self._confirm_latencies.sum(
            [handle.answers.histogram for gid, handle in host.handles.items() if gid != METADATA_GROUP]
        )
        commits = self._commit_latencies.sum(
            [group.latencies.commits.histogram for gid, group in host.groups.items() if gid != METADATA_GROUP]
        )
        histograms = (
            ("confirm_seconds", "Latency from a publish on this node to its confirm.", confirms),
            ("commit_seconds", "Latency from append to commit, in the shards that this node leads.", commits),
            ("flush_seconds", "Latency of writing and syncing a WAL record.", flushes_ms),
        )
        return [HistogramMetric(*each, scale=0.001) for each in histograms]

    def raft_rows(self, siblings: set[int]) -> Iterator[tuple[int, tuple[float, ...]]]:
        """RabbitMQ's gauges of Raft for each shard, unless one of this node's other processes has its replica.

        Without a replica, the log is an empty one at the commit index that the leader has reported. So the
        differences that dashboards show are true: no entry is stored, and none is uncommitted.
        """
        core = self._core
        for gid, handle in core.host.handles.items():
            if gid in core.shards:
                group = core.host.groups[gid]
                raft, latency_s = group.raft, group.latencies.commits.last_ms / 1000
                yield (
                    gid,
                    (
                        raft.commit,
                        raft.log.persisted,
                        raft.log.first_index - 1,
                        latency_s,
                        latency_s,
                        raft.term,
                    ),
                )
            elif gid != METADATA_GROUP and siblings.isdisjoint(handle.configuration.voters):
                yield gid, (handle.applied, handle.applied, handle.applied, 0, 0, handle.term)


class _CumulativeHistogram:
    """Sums the histograms of replicas and gateways, which come and go. If it fell, Prometheus would see a restart."""

    def __init__(self) -> None:
        self._retired_total = Histogram(LATENCY_BUCKETS_MS)
        self._last_histograms: set[Histogram] = set()

    def sum(self, histograms: list[Histogram]) -> Histogram:
        for histogram in self._last_histograms.difference(histograms):
            self._retired_total.join(histogram)
        self._last_histograms = set(histograms)
        total = Histogram(LATENCY_BUCKETS_MS)
        for histogram in (self._retired_total, *histograms):
            total.join(histogram)
        return total


def _node(core: NodeCore) -> list[Metric]:
    mover = core.loops.moves.coordinator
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
            "exclusive_backlog_disk_bytes",
            "Disk space taken by the backlogs of exclusive queues and direct replies.",
            core.loops.exclusive_backlogs.disk_bytes,
        ),
        Metric.gauge(
            "connections_waiting",
            "Connections paused because partially received messages fill the input budget.",
            core.frontend.waiting_count,
        ),
        Metric.counter(
            "messages_overflowed",
            "Oldest messages that full queues have dropped or dead-lettered, in the groups that this node led.",
            core.exit_counts.of(Exit.MAXLEN),
        ),
        Metric.counter(
            "clients_closed",
            "Clients that this node closed, by cause: it was cut_off, or the others gave it up (session_expired).",
            samples_by_label("cause", core.frontend.counters.forced_closes),
        ),
        Metric.counter(
            "internal_errors",
            "Bugs or damage that this node has contained, by the owner that ended: connection, link, request or node.",
            samples_by_label("owner", core.frontend.context.faults.counts),
        ),
        Metric.counter(
            "queue_moves",
            "Moves of queues out of the shards that this node led, by outcome: moved or aborted.",
            samples_by_label("outcome", {"moved": mover.moved, "aborted": mover.aborted}),
        ),
        Metric.gauge(
            "queues_moving",
            "Queues of the cluster that are moving to another shard.",
            len(core.metadata.moves.plans),
        ),
        Metric.counter(
            "queue_move_sent_bytes",
            "Data of moving queues that this node has sent.",
            core.loops.moves.transfers.sent_bytes,
        ),
    ]


def _replication_metrics(core: NodeCore) -> list[Metric]:
    host, groups, hollower = core.host, core.host.groups, core.loops.hollower
    applied = samples_by_label(
        "group", {gid: groups[gid].applied if gid in groups else 0 for gid in host.handles}
    )
    shards = [group for gid, group in groups.items() if gid != METADATA_GROUP]
    return [
        Metric.counter("entries_applied", "Log entries applied, by group; 0 without a replica.", applied),
        Metric.gauge("shards", "Shards of the cluster.", host.roster.shard_count),
        Metric.gauge("shards_held", "Shards of which this node has a replica.", len(shards)),
        Metric.gauge("shards_led", "Shards that this node leads.", sum([group.leads for group in shards])),
        Metric.counter(
            "snapshots_installed", "Snapshots installed from other nodes.", host.replicas.installs
        ),
        Metric.counter("snapshot_received_bytes", "Snapshot data received.", host.receivers.received_bytes),
        Metric.counter("snapshot_sent_bytes", "Snapshot data sent.", host.senders.sent_bytes),
        Metric.counter(
            "hollowing_read_bytes", "Old log entries examined for dead messages.", hollower.read_bytes
        ),
        Metric.counter(
            "hollowing_freed_bytes", "Dead messages taken out of old log entries.", hollower.freed_bytes
        ),
    ]


def _eviction_metrics(core: NodeCore) -> list[Metric]:
    losses, labels = core.loops.eviction.losses, [kind.label for kind in core.loops.eviction.kinds]
    return [
        Metric.counter(name, text, samples_by_label("kind", {label: counts[label] for label in labels}))
        for name, text, counts in (
            (
                "evicted_backlogs",
                "Backlogs that this node has evicted to avert the disk alarm.",
                losses.backlogs,
            ),
            ("evicted_messages", "The messages of those backlogs.", losses.messages),
        )
    ]


def _relay_metrics(core: NodeCore) -> list[Metric]:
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
            "relay_fetches",
            "Requests for messages that had not come with their deliveries.",
            relay.fetch_count,
        ),
        Metric.gauge(
            "relay_cache_bytes",
            "Relayed messages that wait for this node's consumers.",
            relay.cache.size_bytes,
        ),
    ]

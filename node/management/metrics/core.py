"""Warren's metrics of a node: those of its status, memory, replication, protocols and latencies."""

import sys
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from cluster.membership.moves import MoveKind
from cluster.replication.histogram import LATENCY_BUCKETS_MS, Histogram
from cluster.roster import State
from cluster.types import METADATA_GROUP
from node.broker.queues.state.books import Exit
from node.core import NodeCore
from node.management.interfaces import (
    HistogramMetric,
    Metric,
    NodeStatus,
    Samples,
    ShardStatus,
    samples_by_label,
)
from node.management.protocol_stats import PROTOCOL_STATS

SITE_ROLES = ("primary", "standby", "retired")


@dataclass(slots=True)
class SpanCounts:
    """The exporter of spans counts here."""

    exported: int = 0
    dropped: int = 0


class CoreMetrics:
    def __init__(self, core: NodeCore, flushes_ms: Histogram) -> None:
        self._core = core
        self._flushes_ms = flushes_ms
        self.spans = SpanCounts()
        self._confirm_latencies, self._commit_latencies = _CumulativeHistogram(), _CumulativeHistogram()

    def collect(self) -> list[Metric | HistogramMetric]:
        core = self._core
        of_protocols = [metric for protocol in PROTOCOL_STATS for metric in protocol.metrics(core)]
        return [
            *_node(core),
            *_replication_metrics(core),
            *_relay_metrics(core),
            *of_protocols,
            *self._latencies(),
            *self._span_firehose_metrics(),
        ]

    def _span_firehose_metrics(self) -> list[Metric]:
        copies = self._core.frontend.context.firehose.sender.dropped
        return [
            Metric.counter(
                "spans_exported", "Spans that the OpenTelemetry collector has taken.", self.spans.exported
            ),
            Metric.counter(
                "spans_dropped", "Spans that it has refused, or not taken in time.", self.spans.dropped
            ),
            Metric.counter(
                "firehose_dropped", "Copies of the firehose that were not made or not stored.", copies
            ),
        ]

    def _latencies(self) -> list[HistogramMetric]:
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
            ("flush_seconds", "Latency of writing and syncing a WAL record.", self._flushes_ms),
        )
        return [HistogramMetric(*each, scale=0.001) for each in histograms]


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


def status_metrics(status: NodeStatus) -> list[Metric]:
    """A node has these before it has a core."""
    return [
        Metric.gauge("ready", "1 if the node serves clients.", status.is_ready),
        Metric.gauge(
            "failures_tolerated",
            "Further node failures that all queues would survive.",
            status.failures_tolerated,
        ),
        Metric.gauge("uptime_seconds", "Seconds since the node started.", status.uptime_s),
        Metric.gauge("connections", "Open client connections.", status.connections),
        Metric.gauge("channels", "Open channels.", status.channels),
        Metric.gauge("queues", "Queues of the cluster.", status.queue_count),
        Metric.gauge(
            "member_up",
            "1 if the member is reachable from here.",
            samples_by_label("member", {member.name: member.is_up for member in status.members}),
        ),
        Metric.gauge(
            "alarm",
            "1 for each active alarm.",
            samples_by_label("alarm", {alarm.name: 1 for alarm in status.alarms}),
        ),
        *_shard_metrics(status),
        *_membership_metrics(status),
    ]


def _shard_metrics(status: NodeStatus) -> list[Metric]:
    def gauge(name: str, text: str, read: Callable[[ShardStatus], float]) -> Metric:
        return Metric.gauge(
            name, text, samples_by_label("shard", {each.group: read(each) for each in status.shards})
        )

    lags: Samples = [
        ({"shard": str(shard.group), "member": replica.node}, replica.lag)
        for shard in status.shards
        for replica in shard.replicas
        if replica.lag is not None
    ]
    return [
        gauge("shard_leader", "1 if this node leads the shard.", lambda each: each.leader == status.node),
        gauge("shard_has_leader", "1 if this node knows a leader.", lambda each: each.leader is not None),
        gauge("shard_term", "Raft term.", lambda each: each.term),
        gauge("shard_commit_index", "Commit index.", lambda each: each.commit),
        gauge("shard_applied_index", "Index of the last applied entry.", lambda each: each.applied),
        gauge(
            "raft_log_bytes",
            "Size of the shard's Raft log on this node; 0 without a replica.",
            lambda each: each.log_bytes,
        ),
        Metric.gauge(
            "replica_lag_entries", "Replication lag in entries; 100 ms worth of entries is normal.", lags
        ),
    ]


def _membership_metrics(status: NodeStatus) -> list[Metric]:
    states = [member.state for member in status.members]
    own = [member.state for member in status.members if member.name == status.node]
    kinds = [move.kind for move in status.moves]
    return [
        Metric.gauge(
            "members",
            "Members of the cluster, by state.",
            samples_by_label("state", {state: states.count(state) for state in State}),
        ),
        Metric.gauge(
            "node_state",
            "1 for the state of this node: joining, active or leaving.",
            samples_by_label("state", {state: own.count(state) for state in State}),
        ),
        Metric.gauge("replicas", "Voters that each shard should have.", status.replicas),
        Metric.gauge(
            "moves",
            "Moves in flight, by kind: join, drain, replace or rebalance.",
            samples_by_label("kind", {kind: kinds.count(kind) for kind in MoveKind}),
        ),
        Metric.gauge(
            "moves_waiting",
            "Moves that wait for something; `warren nodes` says for what.",
            sum([bool(move.waits_for) for move in status.moves]),
        ),
        Metric.gauge(
            "move_groups_left",
            "Groups that a move has yet to do. Of a join, only that node reports it.",
            [
                ({"kind": move.kind, "member": move.node or ""}, move.groups - move.groups_done)
                for move in status.moves
                if move.groups_done is not None
            ],
        ),
        Metric.gauge(
            "last_backup_timestamp_seconds",
            "Time of the last complete backup; absent before the first.",
            status.last_backup_ms / 1000 if status.last_backup_ms else [],
        ),
        *_standby_metrics(status.standby or {}),
    ]


def _standby_metrics(state: dict[str, Any]) -> list[Metric]:
    copies = [state["following"]] if state.get("following") else state.get("standbys", ())
    ages = {each["name"]: each["age_ms"] / 1000 for each in copies if each["age_ms"] is not None}
    return [
        Metric.gauge(
            "standby_age_seconds",
            "Age of the copy that each `standby` has reported last, or on a standby its own; absent without one.",
            samples_by_label("standby", ages),
        ),
        Metric.gauge(
            "site_role",
            "1 for the role of this node's cluster: primary, standby or retired.",
            samples_by_label("role", {role: int(role == state.get("role")) for role in SITE_ROLES}),
        ),
    ]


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
            samples_by_label(
                "outcome",
                {
                    "moved": core.loops.moves.coordinator.moved,
                    "aborted": core.loops.moves.coordinator.aborted,
                },
            ),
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
    host, groups = core.host, core.host.groups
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
            "hollowing_read_bytes",
            "Old log entries examined for dead messages.",
            core.loops.hollower.read_bytes,
        ),
        Metric.counter(
            "hollowing_freed_bytes",
            "Dead messages taken out of old log entries.",
            core.loops.hollower.freed_bytes,
        ),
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

"""Warren's metrics that are not derived from `/status`: memory, replication, MQTT and latencies."""

import sys

from cluster.replication.histogram import LATENCIES_MS, Histogram
from cluster.types import METADATA_GROUP
from node.broker.queues.mqtt.state import MqttState
from node.core import NodeCore
from node.management.interfaces import Metric
from node.protocols.mqtt.session.client import PROTOCOLS
from node.protocols.mqtt.session.service import MqttService


class CoreMetrics:
    def __init__(self, core: NodeCore, flushes_ms: Histogram) -> None:
        self._core = core
        self._flushes_ms = flushes_ms
        self._confirms, self._commits = _Cumulative(), _Cumulative()

    def collect(self) -> list[Metric]:
        core = self._core
        return [*_node(core), *_replication(core), *_relay(core), *_mqtt(core), *self._latencies()]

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
        _counter(
            "messages_overflowed",
            "Oldest messages that full queues have dropped or dead-lettered, in the shards that this node led.",
            core.usage_reports.overflowed,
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
        _gauge("shards", "Shards of the cluster.", host.roster.shard_count),
        _gauge("shards_held", "Shards of which this node has a replica.", len(shards)),
        _gauge("shards_led", "Shards that this node leads.", sum([group.leads for group in shards])),
        _counter("snapshots_installed", "Snapshots installed from other nodes.", host.replicas.installs),
        _counter("snapshot_received_bytes", "Snapshot data received.", host.receivers.received_bytes),
        _counter("snapshot_sent_bytes", "Snapshot data sent.", host.senders.sent_bytes),
    ]


def _relay(core: NodeCore) -> list[Metric]:
    relay = core.relay
    return [
        _counter(
            "relay_sent_bytes",
            "Deliveries and replies sent to nodes without a replica.",
            relay.frames.sent_bytes,
        ),
        _counter(
            "relay_received_bytes",
            "Deliveries and replies received from other nodes' shards.",
            relay.frames.received_bytes,
        ),
        _counter(
            "relay_fetches", "Requests for messages that had not come with their deliveries.", relay.fetches
        ),
        _gauge(
            "relay_cache_bytes",
            "Relayed messages that wait for this node's consumers.",
            relay.cache.size_bytes,
        ),
    ]


def _mqtt(core: NodeCore) -> list[Metric]:
    """What shards hold is reported by their leaders, so the sum over all nodes is that of the cluster."""
    service, counters, handles = (
        core.service(MqttService),
        core.service(MqttService).counters,
        core.host.handles,
    )
    led = [machine.state_of(MqttState).counts() for gid, machine in core.shards.items() if handles[gid].leads]
    connected = sum([each.connected for each in led])
    protocols = [web + name for web in ("", "Web ") for name in PROTOCOLS.values()]
    kept = core.metadata.mqtt.subscription_count if handles[METADATA_GROUP].leads else 0
    return [
        Metric(
            "mqtt_connections",
            "MQTT clients of this node, by protocol.",
            "gauge",
            [({"protocol": name}, counters.connections[name]) for name in protocols],
        ),
        Metric(
            "mqtt_sessions",
            "MQTT sessions in the shards that this node leads, by state: connected or disconnected.",
            "gauge",
            [
                ({"state": "connected"}, connected),
                ({"state": "disconnected"}, sum([each.sessions for each in led]) - connected),
            ],
        ),
        Metric(
            "mqtt_subscriptions",
            "Topic filters, by session: clean (of this node's clients) or kept (all, at the leader of the metadata).",
            "gauge",
            [({"session": "clean"}, service.subscription_count), ({"session": "kept"}, kept)],
        ),
        _gauge(
            "mqtt_retained_messages",
            "Retained messages in the shards that this node leads.",
            sum([each.retained for each in led]),
        ),
        _gauge(
            "mqtt_retained_bytes",
            "Size of the retained messages in the shards that this node leads.",
            sum([each.retained_bytes for each in led]),
        ),
        _gauge(
            "mqtt_backlog_bytes", "Messages that wait for this node's clean sessions.", counters.backlog_bytes
        ),
        _counter(
            "mqtt_messages_dropped",
            "Messages that found a backlog full at QoS 0, or exceeded a client's packet size.",
            counters.dropped,
        ),
        _counter(
            "mqtt_retained_refused",
            "Retained messages that were not stored, because their vhost was at a limit.",
            counters.retained_refused,
        ),
        _counter(
            "mqtt_wills_sent", "Wills that this node has sent, as the leader of their shard.", counters.wills
        ),
    ]


def _counter(name: str, text: str, value: int) -> Metric:
    return Metric(name, text, "counter", [({}, float(value))])


def _gauge(name: str, text: str, value: int) -> Metric:
    return Metric(name, text, "gauge", [({}, float(value))])

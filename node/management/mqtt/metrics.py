"""The metrics of MQTT, and its field of the overview."""

from cluster.types import METADATA_GROUP
from node.broker.queues.mqtt.state import MqttState
from node.management.interfaces import Metric, samples_by_label
from node.management.view.node import NodeView
from node.protocols.mqtt.session.client import PROTOCOLS


def overview(view: NodeView, ports: list[str]) -> dict[str, object]:
    return {
        "mqtt_enabled": view.metadata.subscribers.shard_count > 0 or any("mqtt" in name for name in ports)
    }


def metrics(view: NodeView) -> list[Metric]:
    """What shards hold is reported by their leaders, so the sum over all nodes is that of the cluster."""
    counters = view.mqtt.counters
    led = [machine.state_of(MqttState).counts() for gid, machine in view.shards.items() if view.leads(gid)]
    connected = sum([each.connected for each in led])
    protocols = [web + name for web in ("", "Web ") for name in PROTOCOLS.values()]
    kept = view.metadata.subscribers.subscription_count if view.leads(METADATA_GROUP) else 0
    return [
        Metric.gauge(
            "mqtt_connections",
            "MQTT clients of this node, by protocol.",
            samples_by_label("protocol", {name: counters.connections[name] for name in protocols}),
        ),
        Metric.gauge(
            "mqtt_sessions",
            "MQTT sessions in the shards that this node leads, by state: connected or disconnected.",
            samples_by_label(
                "state",
                {"connected": connected, "disconnected": sum([each.sessions for each in led]) - connected},
            ),
        ),
        Metric.gauge(
            "mqtt_subscriptions",
            "Topic filters, by session: clean (of this node's clients) or kept (all, at the leader of the metadata).",
            samples_by_label("session", {"clean": view.mqtt.subscription_count, "kept": kept}),
        ),
        Metric.gauge(
            "mqtt_retained_messages",
            "Retained messages in the shards that this node leads.",
            sum([each.retained for each in led]),
        ),
        Metric.gauge(
            "mqtt_retained_bytes",
            "Size of the retained messages in the shards that this node leads.",
            sum([each.retained_bytes for each in led]),
        ),
        Metric.gauge(
            "mqtt_backlog_bytes", "Messages that wait for this node's clean sessions.", counters.backlog_bytes
        ),
        Metric.counter(
            "mqtt_messages_dropped",
            "Messages that found a backlog full at QoS 0, or exceeded a client's packet size.",
            counters.dropped,
        ),
        Metric.counter(
            "mqtt_messages_forbidden",
            "Messages and wills that their client may not publish.",
            counters.forbidden,
        ),
        Metric.counter(
            "mqtt_retained_refused",
            "Retained messages that were not stored, because their vhost was at a limit.",
            counters.retained_refused,
        ),
        Metric.counter(
            "mqtt_wills_sent", "Wills that this node has sent, as the leader of their shard.", counters.wills
        ),
    ]

"""The stats of an MQTT connection and its consumers: JSON values with RabbitMQ's field names."""

from collections.abc import Iterator
from typing import TYPE_CHECKING

from node.protocols.mqtt.session.client import MqttClient

if TYPE_CHECKING:
    from node.protocols.mqtt.session.subscribing.subscriptions import Subscriptions
    from node.session.client import Kind, Row


def rows(session: MqttClient, subscriptions: "Subscriptions | None", kind: "Kind") -> "Iterator[Row]":
    if kind == "connections":
        yield _connection(session, subscriptions)
    elif kind == "consumers" and subscriptions is not None:
        yield from _consumers(session, subscriptions)


def _connection(session: MqttClient, subscriptions: "Subscriptions | None") -> "Row":
    return {
        "user": session.user,
        "vhost": session.vhost,
        "protocol": session.protocol,
        "auth_mechanism": session.mechanism,
        "state": _state(session),
        "channels": 0,
        "channel_max": 0,
        "frame_max": 0,
        "timeout": session.mqtt.keep_alive_s,
        "connected_at": session.connected_ms,
        "client_properties": {"client_id": session.client_id},
        "client_id": session.client_id,
        "clean_session": not session.is_kept,
        "subscriptions": len(subscriptions.filters) if subscriptions is not None else 0,
    }


def _state(session: MqttClient) -> str:
    if session.mqtt.closing:
        return "closing"
    if session.context.pressure.is_blocked(session):
        return "blocked"
    return "flow" if session.node.now_ms() < session.slowed_until_ms else "running"


def _consumers(session: MqttClient, subscriptions: "Subscriptions") -> "Iterator[Row]":
    for consumer in list(subscriptions.consumers()):
        yield {
            "consumer_tag": consumer.tag,
            "consumer_id": consumer.id,
            "ack_required": True,
            "exclusive": False,
            "active": True,
            "activity_status": "up",
            "prefetch_count": min(consumer.window, subscriptions.outbound.window),
            "messages_unacknowledged": consumer.unacked,
            "arguments": {},
            "queue": {"name": consumer.queue, "vhost": session.vhost},
            "channel_number": 0,
            "user": session.user,
        }

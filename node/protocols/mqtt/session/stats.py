"""The stats of an MQTT connection and its consumers: JSON values with RabbitMQ's field names."""

from collections.abc import Iterator

from node.protocols.mqtt.session.client import MqttClient
from node.protocols.mqtt.session.subscribing.subscriptions import Subscriptions
from node.session.channels.holder import ConsumerOptions
from node.session.clients.client import Kind, Row
from node.session.monitoring.stats import connection_row, consumer_row


def rows(session: MqttClient, subscriptions: Subscriptions | None, kind: Kind) -> Iterator[Row]:
    if kind == "connections":
        yield _connection(session, subscriptions)
    elif kind == "consumers" and subscriptions is not None:
        yield from _consumers(session, subscriptions)


def _connection(session: MqttClient, subscriptions: Subscriptions | None) -> Row:
    return connection_row(session, session.protocol, 0, is_closing=session.mqtt.closing) | {
        "client_id": session.client_id,
        "clean_session": not session.is_kept,
        "subscriptions": len(subscriptions.filters) if subscriptions is not None else 0,
    }


def _consumers(session: MqttClient, subscriptions: Subscriptions) -> Iterator[Row]:
    for consumer in list(subscriptions.consumers()):
        row = consumer_row(session, consumer, consumer.queue, ConsumerOptions({}))
        yield row | {"prefetch_count": min(consumer.window, subscriptions.outbound.window)}

"""What a client may do, by the permissions of `amq.topic` and of its queue, as in RabbitMQ.

Each function returns why the client may not, or "".
"""

from typing import TYPE_CHECKING

from node.broker.metadata.subscriptions import session_queue_name, share_queue_name
from node.broker.topics.names import binding_key_of, routing_key_of, split_share
from node.session.access_control import access_error, topic_error
from node.session.publishing.topic_routes import TOPIC_EXCHANGE
from node.session.token_scopes import Identity

if TYPE_CHECKING:
    from node.protocols.mqtt.session.session import MqttSession


def publish_error(session: "MqttSession", vhost: str, topic: str) -> str:
    entered, session.vhost = session.vhost, vhost  # a will is checked before the client has entered
    error = _access_error(session, "write", "exchange", TOPIC_EXCHANGE) or _topic_error(
        session, "write", routing_key_of(topic)
    )
    session.vhost = entered
    return error


def subscribe_error(session: "MqttSession", topic_filter: str, qos: int) -> str:
    """A clean session has no queue, but needs the rights to the one that RabbitMQ would declare."""
    group, matched = split_share(topic_filter)
    queue = share_queue_name(topic_filter) if group else session_queue_name(session.client_id)
    if not (group or qos or session.is_kept):
        queue = queue.removesuffix("1") + "0"
    return (
        _access_error(session, "read", "exchange", TOPIC_EXCHANGE)
        or queue_error(session, queue, "configure", "write", "read")
        or _topic_error(session, "read", binding_key_of(matched))
    )


def read_error(session: "MqttSession", topic_filter: str) -> str:
    """For a filter that a resumed session has. The rights to make its queue are not needed again."""
    group, matched = split_share(topic_filter)
    return (
        _access_error(session, "read", "exchange", TOPIC_EXCHANGE)
        or (group and queue_error(session, share_queue_name(topic_filter), "read"))
        or _topic_error(session, "read", binding_key_of(matched))
    )


def queue_error(session: "MqttSession", queue: str, *actions: str) -> str:
    return next(filter(None, (_access_error(session, action, "queue", queue) for action in actions)), "")


def _access_error(session: "MqttSession", action: str, kind: str, name: str) -> str:
    identity = Identity(session.user, session.grant)
    error = access_error(session.node, identity, session.vhost, action, kind=kind, name=name)
    return "" if error is None else error.text


def _topic_error(session: "MqttSession", action: str, key: str) -> str:
    error = topic_error(session, action, TOPIC_EXCHANGE, (key,))
    return "" if error is None else error.text

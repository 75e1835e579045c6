"""The plugins of RabbitMQ whose features Warren has."""

from collections.abc import Iterable
from typing import Final

PLUGINS_BUILT_IN: Final = frozenset({
    "rabbitmq_auth_backend_oauth2", "rabbitmq_auth_mechanism_ssl", "rabbitmq_consistent_hash_exchange",
    "rabbitmq_delayed_message_exchange", "rabbitmq_event_exchange", "rabbitmq_management",
    "rabbitmq_management_agent", "rabbitmq_prometheus", "rabbitmq_random_exchange", "rabbitmq_rtopic_exchange",
    "rabbitmq_web_dispatch", "rabbitmq_auth_backend_cache", "rabbitmq_auth_backend_http", "rabbitmq_auth_backend_ldap",
    "rabbitmq_shovel", "rabbitmq_shovel_management", "rabbitmq_federation", "rabbitmq_federation_management",
    "rabbitmq_exchange_federation", "rabbitmq_queue_federation", "rabbitmq_federation_common", "rabbitmq_amqp1_0",
    "rabbitmq_peer_discovery_common", "rabbitmq_peer_discovery_k8s",
})  # fmt: skip
"""Always on. Tools search the HTTP API and `rabbitmq-plugins list` for those that they need."""
PLUGIN_PORTS: Final = {"mqtt": 1883, "stomp": 61613, "stream": 5552}
"""RabbitMQ's usual ports. Plugins, keys and settings have these names."""
WEB_PLUGIN_PORTS: Final = {"web_mqtt": (15675, 15676), "web_stomp": (15674, 15673)}
"""The same for WebSocket, without TLS and with it."""
PLUGINS_BY_PROTOCOL: Final = {
    "mqtt": ("rabbitmq_mqtt", "rabbitmq_web_mqtt"),
    "stomp": ("rabbitmq_stomp", "rabbitmq_web_stomp"),
    "stream": ("rabbitmq_stream", "rabbitmq_stream_management"),
}
"""By protocol. The second plugin enables the first one, too."""
PLUGINS_WITH_PORTS: Final = frozenset(name for names in PLUGINS_BY_PROTOCOL.values() for name in names)
"""Built in too, but each opens a port."""


def running_plugins(open_ports: Iterable[str]) -> frozenset[str]:
    """Those of a node whose ports have these settings. A plugin is named as the setting of its port without TLS."""
    named = {f"rabbitmq_{setting.removesuffix('s')}" for setting in open_ports}
    if "rabbitmq_stream" in named:
        named.update(PLUGINS_BY_PROTOCOL["stream"])
    return PLUGINS_BUILT_IN | (PLUGINS_WITH_PORTS & named)

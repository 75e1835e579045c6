"""The table of client protocols: the ports of each, and how a socket of such a port gets its session.

A node serves no protocol that is missing here, and each one here must pass the contract suite (tests/contract/).

The command line and the supervisor need only the ports, and must load without a node's compiled dependencies. So each
factory imports its protocol itself.
"""

import sys
from collections.abc import Callable, Iterator
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

from node import __version__
from node.config.addresses import Address
from node.config.settings import Config

if TYPE_CHECKING:
    from node.core import NodeCore
    from node.net.client_socket import SessionFactory


class ClientPort(NamedTuple):
    """A kind of port. `setting` has its address, and `api_name` is its protocol in the HTTP API."""

    setting: str
    api_name: str
    is_websocket: bool = False
    has_tls: bool = False


class ClientProtocol(NamedTuple):
    """A protocol that clients may speak. `name` is for people, and `sessions` makes the session factory of a port."""

    name: str
    ports: tuple[ClientPort, ...]
    sessions: "Callable[[Config, NodeCore, ClientPort], SessionFactory]"


def amqp_sessions(config: Config, *, takes_passwords: bool = True) -> "SessionFactory":
    """Also for the internal clients of the HTTP API, which have no port, and pass on their caller's password."""
    from node.protocols.amqp091.connection.handshake import AmqpOptions  # noqa: PLC0415
    from node.protocols.amqp091.session.session import AmqpSession  # noqa: PLC0415

    options = AmqpOptions(
        information=f"Warren {__version__}",
        cluster_name=config.cluster_name,
        platform=f"Python {sys.version_info.major}.{sys.version_info.minor}",
        frame_max=config.frame_size_bytes_max,
        channel_max=config.channels_max,
        heartbeat_s=config.heartbeat_s,
        message_size_bytes_max=config.message_size_bytes_max,
        anonymous_user=config.anonymous_user,
        mechanisms=AmqpOptions().mechanisms if takes_passwords else (),
    )
    return partial(AmqpSession, options=options)


def _mqtt_sessions(_config: Config, core: "NodeCore", port: ClientPort) -> "SessionFactory":
    from node.protocols.mqtt.session.session import MqttSession  # noqa: PLC0415

    return partial(MqttSession, service=core.mqtt, is_websocket=port.is_websocket)


PROTOCOLS: Final = {
    "amqp091": ClientProtocol(
        "AMQP",
        (ClientPort("amqp", "amqp"), ClientPort("amqps", "amqp/ssl", has_tls=True)),
        lambda config, _core, _port: amqp_sessions(config, takes_passwords=config.amqp_password_login),
    ),
    "mqtt": ClientProtocol(
        "MQTT",
        (
            ClientPort("mqtt", "mqtt"),
            ClientPort("mqtts", "mqtt/ssl", has_tls=True),
            ClientPort("web_mqtt", "http/web-mqtt", is_websocket=True),
            ClientPort("web_mqtts", "https/web-mqtt", is_websocket=True, has_tls=True),
        ),
        _mqtt_sessions,
    ),
}
"""By the name of its package in node/protocols/."""


def protocol_of(port: ClientPort) -> ClientProtocol:
    return next(protocol for protocol in PROTOCOLS.values() if port in protocol.ports)


def sessions_of(config: Config, core: "NodeCore", port: ClientPort) -> "SessionFactory":
    return protocol_of(port).sessions(config, core, port)


def configured_ports(config: Config) -> Iterator[tuple[ClientPort, Address]]:
    for protocol in PROTOCOLS.values():
        for port in protocol.ports:
            if (address := getattr(config, port.setting)) is not None:
                yield port, address

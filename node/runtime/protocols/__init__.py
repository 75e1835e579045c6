"""The table of client protocols. Each has a module here, which joins its package in node/protocols/ to a node.

A node serves no protocol that is missing here, and each one here must pass the contract suite (tests/contract/).

The command line and the supervisor need only the ports, and must load without a node's compiled dependencies. So each
module imports its protocol lazily.
"""

from collections.abc import Iterator
from typing import Final

from node.config.addresses import Address, ListenAddresses
from node.config.settings import Config
from node.runtime.protocols.amqp091 import AMQP
from node.runtime.protocols.amqp10 import AMQP10
from node.runtime.protocols.client_protocol import ClientPort, ClientProtocol
from node.runtime.protocols.mqtt import MQTT
from node.runtime.protocols.stomp import STOMP
from node.runtime.protocols.stream import STREAM
lazy from node.core import NodeCore
lazy from node.session.clients.client import SessionFactory
lazy from node.session.clients.shared_port import SharedPort
lazy from node.session.control_loop import Service

PROTOCOLS: Final = {"amqp091": AMQP, "amqp10": AMQP10, "mqtt": MQTT, "stomp": STOMP, "stream": STREAM}
"""By the name of its package in node/protocols/."""
LISTENER_SETTINGS: Final = (
    *(port.setting for protocol in PROTOCOLS.values() for port in protocol.ports),
    *("http", "https", "metrics", "metrics_tls"),
)
"""Those of the ports for clients and operators."""


def client_ports() -> list[ClientPort]:
    return [port for protocol in PROTOCOLS.values() for port in protocol.ports]


def protocol_of(port: ClientPort) -> ClientProtocol:
    return next(protocol for protocol in PROTOCOLS.values() if port in protocol.ports)


def session_factory_of(config: Config, core: NodeCore, port: ClientPort) -> SessionFactory:
    own = protocol_of(port).sessions(config, core, port)
    others = {
        header: protocol.sessions(config, core, port)
        for protocol in PROTOCOLS.values()
        if port in protocol.shares.ports
        for header in protocol.shares.headers
    }
    return SharedPort(own, others) if others else own


def internal_session_factory(config: Config, core: NodeCore, scheme: str) -> SessionFactory:
    """For a client inside the node, which needs no open port. A URI's scheme is the setting of its plain port."""
    port = next(port for port in client_ports() if port.setting == scheme)
    return protocol_of(port).sessions(config, core, port._replace(is_internal=True))


def services_of(config: Config, core: NodeCore) -> list[Service]:
    """Also of protocols without a port: the other nodes may have their clients, and this one may lead their shards."""
    return [service for protocol in PROTOCOLS.values() for service in protocol.services(config, core)]


def configured_ports(config: Config) -> Iterator[tuple[ClientPort, ListenAddresses]]:
    for port in client_ports():
        if (addresses := getattr(config, port.setting)) is not None:
            yield port, addresses


def all_listeners(config: Config) -> list[tuple[str, Address]]:
    """Each address for clients and operators, with its setting."""
    return [(setting, address) for setting in LISTENER_SETTINGS for address in getattr(config, setting) or ()]

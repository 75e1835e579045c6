"""The kinds of ports for clients, and which of them a node has."""

from collections.abc import Iterator
from typing import Final, NamedTuple

from node.config.addresses import Address
from node.config.settings import Config


class ClientPort(NamedTuple):
    """A kind of port. `setting` has its address, and `protocol` is its name in the HTTP API."""

    setting: str
    protocol: str
    is_mqtt: bool = False
    is_websocket: bool = False
    has_tls: bool = False


CLIENT_PORTS: Final = (
    ClientPort("amqp", "amqp"),
    ClientPort("amqps", "amqp/ssl", has_tls=True),
    ClientPort("mqtt", "mqtt", is_mqtt=True),
    ClientPort("mqtts", "mqtt/ssl", is_mqtt=True, has_tls=True),
    ClientPort("web_mqtt", "http/web-mqtt", is_mqtt=True, is_websocket=True),
    ClientPort("web_mqtts", "https/web-mqtt", is_mqtt=True, is_websocket=True, has_tls=True),
)


def configured_ports(config: Config) -> Iterator[tuple[ClientPort, Address]]:
    for port in CLIENT_PORTS:
        if (address := getattr(config, port.setting)) is not None:
            yield port, address

"""The ports for clients: which of them a node has, and the layers between the socket and the session on each."""

import socket
from collections.abc import Callable, Iterator, Mapping
from typing import Final, NamedTuple

from node.config.addresses import Address
from node.config.settings import Config
from node.net.client_socket import SessionFactory
from node.net.listener import Listener
from node.net.sockets import listen
from node.net.tls.contexts import TlsContexts
from node.net.tls.transport import ProtocolFactory
from node.net.websocket.transport import WebSockets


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
BoundPorts = Mapping[ClientPort, list[socket.socket]]


def configured_ports(config: Config) -> Iterator[tuple[ClientPort, Address]]:
    for port in CLIENT_PORTS:
        if (address := getattr(config, port.setting)) is not None:
            yield port, address


def bind_ports(config: Config, *, is_shared: bool = False) -> BoundPorts:
    """`is_shared`: with the other processes of this node. Raises StartupError."""
    return {
        port: listen(address, port.setting, is_shared=is_shared) for port, address in configured_ports(config)
    }


class ClientPorts:
    """Opens and closes all ports for clients together. `sessions_of` returns the session factory of a port."""

    def __init__(
        self,
        config: Config,
        listener: Listener,
        tls: TlsContexts,
        sessions_of: Callable[[ClientPort], SessionFactory],
    ) -> None:
        self._listener = listener
        self._tls = tls
        self._sessions_of = sessions_of
        self._websockets = WebSockets(config.web_mqtt_origins)
        # Chromium gives up a WebSocket that asks for a certificate, even for an optional one, unless it has chosen one.
        self._asks_browsers = config.mqtt_certificate_login or config.tls_client_certificate == "required"

    async def start(self, bound: BoundPorts) -> None:
        for port, listening in bound.items():
            await self._listener.start(listening, self._layers_of(port), self._sessions_of(port))

    def stop_accepting(self) -> None:
        self._listener.stop_accepting()
        self._websockets.close()

    def _layers_of(self, port: ClientPort) -> Callable[[ProtocolFactory], ProtocolFactory]:
        def wrap(factory: ProtocolFactory) -> ProtocolFactory:
            if port.is_websocket:
                factory = self._websockets.wrap(factory)
            if not port.has_tls:
                return factory
            asks = self._asks_browsers or not port.is_websocket
            return self._tls.for_clients(factory) if asks else self._tls.for_http(factory)

        return wrap

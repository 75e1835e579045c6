"""Opens the ports for clients, with the layers between the socket and the session on each."""

import logging
import socket
from collections.abc import Callable, Mapping
from contextlib import ExitStack

from node.config.settings import Config
from node.net.layer import ProtocolFactory
from node.net.listener import Listener
from node.net.sockets import check_distinct, listen
from node.net.tls.contexts import TlsContexts
from node.net.websocket.transport import WebSockets
from node.runtime.protocols import all_listeners, configured_ports
from node.runtime.protocols.client_protocol import ClientPort
from node.session.clients.client import SessionFactory

logger = logging.getLogger(__name__)

BoundPorts = Mapping[ClientPort, list[socket.socket]]


def bind_ports(config: Config, *, is_shared: bool = False) -> BoundPorts:
    """`is_shared`: with the other processes of this node. Raises StartupError."""
    check_distinct(all_listeners(config))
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
        sessions_of: Callable[[Config, ClientPort], SessionFactory],
    ) -> None:
        self._config = config
        self._listener = listener
        self._tls = tls
        # A factory imports its protocol. Once the node runs, that would hold up its peers and its health checks.
        self._sessions = {port: sessions_of(config, port) for port, _ in configured_ports(config)}
        self._session_factory_of = sessions_of
        # Empty while the node accepts nobody.
        self._listening_sockets: dict[ClientPort, list[socket.socket]] = {}
        self._websockets = WebSockets()

    async def start(self, bound: BoundPorts) -> None:
        for port, listening in bound.items():
            await self._listener.start(listening, self._sessions[port], self._layers_of(port))
            self._listening_sockets[port] = listening

    async def reopen(self, *, is_shared: bool = False) -> None:
        """Bind all ports and `start`. Raises StartupError."""
        await self.start(bind_ports(self._config, is_shared=is_shared))

    async def change(self, config: Config, *, is_shared: bool) -> None:
        """Open the ports that these settings add, and close those that they lack. It never yields.

        Raises:
            StartupError, CertificateError: nothing has changed.
        """
        check_distinct(all_listeners(config))
        wanted = dict(configured_ports(config))
        added: dict[ClientPort, list[socket.socket]] = {}
        with ExitStack() as sockets:
            for port in [port for port in wanted if port not in self._sessions]:
                bound = listen(wanted[port], port.setting, is_shared=is_shared)
                added[port] = [sockets.enter_context(each) for each in bound]
            if any(port.has_tls for port in added):
                self._tls.configure_clients(config)
            self._config = config
            for port in added:
                self._sessions[port] = self._session_factory_of(config, port)
                logger.info("node %s opens %s (%s)", config.name, wanted[port], port.setting)
            if self._listening_sockets:
                sockets.pop_all()
                await self.start(added)
        for port in [port for port in self._sessions if port not in wanted]:
            self._listener.close_port(self._listening_sockets.pop(port, []), self._sessions.pop(port))
            logger.info("node %s closes its port %s", config.name, port.setting)

    def setting_of(self, new_session: SessionFactory) -> str | None:
        return next((port.setting for port, each in self._sessions.items() if each is new_session), None)

    def sessions_of(self, setting: str) -> SessionFactory | None:
        """None: that port takes no clients now."""
        return next(
            (self._sessions[port] for port in self._listening_sockets if port.setting == setting), None
        )

    def stop_accepting(self) -> None:
        self._listener.stop_accepting()
        self._listening_sockets.clear()
        self._websockets.unfinished.close()

    def _layers_of(self, port: ClientPort) -> Callable[[ProtocolFactory], ProtocolFactory]:
        endpoint = port.websocket(self._config) if port.websocket else None
        # Chromium gives up a WebSocket that asks for a certificate, even for an optional one, unless it has chosen one.
        asks = (
            endpoint is None
            or endpoint.logs_in_by_certificate
            or self._config.tls_client_certificate == "required"
        )

        def wrap(factory: ProtocolFactory) -> ProtocolFactory:
            if endpoint is not None:
                factory = self._websockets.wrap(factory, endpoint)
            if not port.has_tls:
                return factory
            return self._tls.wrap_for_clients(factory) if asks else self._tls.wrap_for_http(factory)

        return wrap

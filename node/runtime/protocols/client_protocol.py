"""What a node must know of a protocol to serve it: a row of `PROTOCOLS`."""

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, NamedTuple

from node.config.settings import Config
from node.net.websocket.endpoint import Endpoint

if TYPE_CHECKING:
    from node.core import NodeCore
    from node.session.clients.client import SessionFactory
    from node.session.control_loop import Service


class ClientPort(NamedTuple):
    """A kind of port. `setting` has its address, and `api_name` is its protocol in the HTTP API."""

    setting: str
    api_name: str
    websocket: Callable[[Config], Endpoint] | None = None
    has_tls: bool = False
    is_internal: bool = False


class SharedPorts(NamedTuple):
    """Another protocol's ports, on which a client chooses this one by beginning with one of the `headers`."""

    ports: tuple[ClientPort, ...] = ()
    headers: tuple[bytes, ...] = ()


class ClientProtocol(NamedTuple):
    """A protocol that clients may speak.

    Args:
        name: for people.
        sessions: makes the session factory of a port.
        services: makes its services while the core is built. By then the core has its groups and its frontend.
        reconfigure: gives its services the settings that a plugin brings to a running node.
    """

    name: str
    ports: tuple[ClientPort, ...]
    sessions: Callable[[Config, NodeCore, ClientPort], SessionFactory]
    services: Callable[[Config, NodeCore], Iterable[Service]] = lambda _config, _core: ()
    shares: SharedPorts = SharedPorts()
    reconfigure: Callable[[Config, NodeCore], None] = lambda _config, _core: None

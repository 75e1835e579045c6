"""Connections from trusted proxies: their PROXY protocol header is read first, before TLS and all else.

The address of a connection decides whether it has a header, never its bytes. So a client cannot name an address for
itself, neither directly nor through a proxy that adds no header.
"""

import asyncio
from collections.abc import Mapping, Sequence
from ipaddress import ip_address
from typing import Any, cast

from node.auth.failed_logins import RejectionLog
from node.config.addresses import Address, Network
from node.net.layer import ProtocolFactory
from node.net.proxy_header import BadHeaderError, parse_header
from node.net.unfinished_handshakes import UnfinishedHandshakes


class TrustedProxies:
    """The trusted proxies of a node, and the connections that still owe their header."""

    def __init__(self, networks: Sequence[Network], rejections: RejectionLog) -> None:
        self._networks = networks
        self.unfinished = UnfinishedHandshakes(
            rejections,
            evicted="it is the oldest of {count} that owe their PROXY protocol header",
            late="its PROXY protocol header has not come within {seconds} s",
        )

    def before(self, factory: ProtocolFactory) -> ProtocolFactory:
        """Wrap a factory, so that the header of a proxy is read before its protocol gets the connection."""
        return (lambda: _HeaderReader(self, factory)) if self._networks else factory

    def is_trusted(self, host: str) -> bool:
        address = ip_address(host)
        return any(address in network for network in self._networks)


class _HeaderReader(asyncio.Protocol):
    """The first protocol of a connection. It hands the socket over, so later bytes do not pass through it."""

    transport: asyncio.Transport
    peer: Address

    def __init__(self, proxies: TrustedProxies, factory: ProtocolFactory) -> None:
        self._proxies = proxies
        self._factory = factory
        self._data = bytearray()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast("asyncio.Transport", transport)  # uvloop's do not derive from asyncio's
        peer = transport.get_extra_info("peername")
        if peer is None:  # a health check has reset the connection already
            self.transport.abort()
            return
        self.peer = Address(*peer[:2])
        if self._proxies.is_trusted(self.peer.host):
            self._proxies.unfinished.add(self.transport)
        else:
            self._switch_protocol(self.transport, b"")

    def data_received(self, data: bytes) -> None:
        self._data += data
        try:
            header = parse_header(self._data)
        except BadHeaderError as error:
            self._proxies.unfinished.abort(self.transport, str(error))
            return
        if header is None:
            self._proxies.unfinished.note_partly_received(self.transport)
            return
        self._proxies.unfinished.remove(self.transport)
        transport = self.transport
        if header.ends is not None:
            source, target = header.ends
            # Without a port, the connection would have no name.
            source = source._replace(port=source.port or self.peer.port)
            extra = {"peername": source, "sockname": target, "proxy_host": self.peer.host}
            transport = cast("asyncio.Transport", _ProxiedTransport(transport, extra))
        self._switch_protocol(transport, bytes(self._data[header.size_bytes :]))

    def connection_lost(self, exc: Exception | None) -> None:  # noqa: ARG002 - why does not matter
        self._proxies.unfinished.remove(self.transport)

    def _switch_protocol(self, transport: asyncio.Transport, rest: bytes) -> None:
        protocol = self._factory()
        self.transport.set_protocol(protocol)
        protocol.connection_made(transport)
        if rest and not transport.is_closing():
            protocol.data_received(rest)


class _ProxiedTransport:
    """A transport that shows the addresses of a header in place of those of its socket."""

    __slots__ = ("_extra", "_transport")

    def __init__(self, transport: asyncio.Transport, extra: Mapping[str, object]) -> None:
        self._transport = transport
        self._extra = extra

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        return self._extra.get(name) or self._transport.get_extra_info(name, default)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._transport, name)

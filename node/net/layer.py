"""A layer between a socket and the protocol that it serves, such as TLS or WebSocket. Layers can be stacked."""

import asyncio
from collections.abc import Callable
from typing import cast

from node.net.remains import salvage_input
from node.net.socketless import LOST_SOCKET
from node.net.unfinished_handshakes import UnfinishedHandshakes

ProtocolFactory = Callable[[], asyncio.Protocol]


class Layer(asyncio.Protocol, asyncio.Transport):
    """A protocol towards the socket, and a transport towards the protocol that `factory` makes after the handshake.

    It passes flow control and the end of the connection on. A subclass has the handshake, and translates the bytes.
    """

    __slots__ = ("_client", "_factory", "_has_ended", "_is_paused", "_socket", "_unfinished")

    def __init__(self, factory: ProtocolFactory, unfinished: UnfinishedHandshakes) -> None:
        self._factory = factory
        self._unfinished = unfinished
        self._socket: asyncio.Transport = LOST_SOCKET
        self._client: asyncio.Protocol | None = None  # from the handshake until it is told of the end
        self._has_ended = False  # True: the end of the stream is sent, what still comes is dropped
        self._is_paused = False  # by the client's protocol

    def is_bare_handshake(self, _data: bytes, /) -> bool:
        """See `paced_input.Handshaker`."""
        return False

    def _serve(self) -> asyncio.Protocol:
        """The handshake is done."""
        self._client = client = self._factory()
        client.connection_made(self)
        return client

    def _release_client(self, exc: Exception | None = None) -> None:
        client, self._client = self._client, None
        if client is not None:
            client.connection_lost(exc)

    def _on_lost(self) -> None:
        """The socket is gone, and nothing is left to read."""

    # asyncio.Protocol, towards the socket

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._socket = cast("asyncio.Transport", transport)  # uvloop's do not derive from asyncio's
        self._unfinished.add(self)

    def pause_writing(self) -> None:
        if self._client is not None:
            self._client.pause_writing()

    def resume_writing(self) -> None:
        if self._client is not None:
            self._client.resume_writing()

    def connection_lost(self, exc: Exception | None) -> None:
        is_broken = exc is not None and self._client is not None and not self._has_ended
        if is_broken and (remains := salvage_input(self._socket, self, is_paused=self._is_paused)):
            self._socket = remains
            return
        self._socket = LOST_SOCKET
        self._unfinished.remove(self)
        self._on_lost()
        self._release_client(exc)

    # asyncio.Transport, towards the client's protocol

    def get_protocol(self) -> asyncio.BaseProtocol:
        """The lowest one, which the socket itself calls."""
        return self._socket.get_protocol()

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        """Replace the client's protocol."""
        self._client = cast("asyncio.Protocol", protocol)

    def is_closing(self) -> bool:
        return self._socket.is_closing()

    def pause_reading(self) -> None:
        self._is_paused = True
        self._socket.pause_reading()

    def resume_reading(self) -> None:
        self._is_paused = False
        self._socket.resume_reading()

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        self._socket.set_write_buffer_limits(high, low)

    def get_write_buffer_size(self) -> int:
        return self._socket.get_write_buffer_size()

    def can_write_eof(self) -> bool:
        return True

    def abort(self) -> None:
        self._socket.abort()

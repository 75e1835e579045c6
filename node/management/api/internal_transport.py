"""What the internal clients of the HTTP API have in place of a socket."""

import asyncio
from abc import ABC, abstractmethod


class InternalTransport(asyncio.Transport, ABC):
    """The transport of `peer`, the node's side of a connection. `host`: the caller's address.

    A subclass is the client. It gets the node's bytes in `writelines`.
    """

    def __init__(self, peer: asyncio.Protocol, host: str) -> None:
        super().__init__({"peername": (host, 0)})
        self._peer = peer
        self._unsent: list[bytes] | None = None  # not None while the node has paused reading
        self._is_closed = False
        peer.connection_made(self)

    def _send(self, *parts: bytes) -> None:
        if self._unsent is not None:
            self._unsent += parts
        elif not self._is_closed:
            self._peer.data_received(b"".join(parts))

    def pause_reading(self) -> None:
        if self._unsent is None:
            self._unsent = []

    def resume_reading(self) -> None:
        unsent, self._unsent = self._unsent, None
        if unsent:
            self._send(*unsent)

    def get_write_buffer_size(self) -> int:
        return 0

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        """There is no buffer."""

    def is_closing(self) -> bool:
        return self._is_closed

    def write_eof(self) -> None:
        self.abort()

    def abort(self) -> None:
        if not self._is_closed:
            self._is_closed = True
            self._on_abort()
            asyncio.get_running_loop().call_soon(self._peer.connection_lost, None)

    @abstractmethod
    def _on_abort(self) -> None:
        """The connection has ended."""

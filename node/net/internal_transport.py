"""What a node's internal clients have in place of a socket: those of the HTTP API, and the local ends of links."""

import asyncio
from abc import ABC, abstractmethod

from node.net.byte_queue import ByteQueue
from node.session.interfaces import ClientKind


class InternalTransport(asyncio.Transport, ABC):
    """The transport of `peer`, the node's side of a connection. `host`: the caller's address.

    A subclass is the client. It gets the node's bytes in `writelines`.
    """

    def __init__(self, peer: asyncio.Protocol, host: str, kind: ClientKind) -> None:
        super().__init__({"peername": (host, 0), "client_kind": kind})
        self._peer = peer
        self._unsent = ByteQueue()
        self._is_paused = self._is_closed = False
        peer.connection_made(self)

    def _send(self, *parts: bytes | memoryview) -> None:
        if not self._is_closed:
            for part in parts:
                self._unsent.add(part)
            self._on_ready()

    def _on_ready(self) -> None:
        """The node may have something to read. A client that must not enter the node now calls `_feed` later."""
        self._feed(self._unsent.size_bytes)

    def _feed(self, read_bytes_max: int) -> None:
        """Let the node read until it pauses."""
        while self._unsent.size_bytes and not (self._is_paused or self._is_closed):
            self._peer.data_received(self._unsent.take(read_bytes_max))

    def pause_reading(self) -> None:
        self._is_paused = True

    def resume_reading(self) -> None:
        self._is_paused = False
        self._on_ready()

    def get_write_buffer_size(self) -> int:
        return 0

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        """A client that can fall behind goes by `BEHIND_BYTES`, as every socket does."""

    def is_closing(self) -> bool:
        return self._is_closed

    def write_eof(self) -> None:
        self.abort()

    def abort(self) -> None:
        if not self._is_closed:
            self._is_closed = True
            self._unsent = ByteQueue()
            self._on_abort()
            asyncio.get_running_loop().call_soon(self._peer.connection_lost, None)

    @abstractmethod
    def _on_abort(self) -> None:
        """The connection has ended."""

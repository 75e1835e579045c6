"""What a node's internal clients have in place of a socket: those of the HTTP API, and the local ends of links."""

import asyncio

from node.net.byte_queue import ByteQueue
from node.net.socketless import NullTransport
from node.session.interfaces import ClientKind


class InternalTransport(NullTransport):
    """The transport of `peer`, the node's side of a connection. `host`: the caller's address.

    A subclass is the client. It gets the node's bytes in `writelines`.
    """

    def __init__(self, peer: asyncio.Protocol, host: str, kind: ClientKind) -> None:
        super().__init__(peer, {"peername": (host, 0), "client_kind": kind})
        self._unsent = ByteQueue()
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
            self._protocol.data_received(self._unsent.take(read_bytes_max))

    def _on_abort(self) -> None:
        self._unsent = ByteQueue()

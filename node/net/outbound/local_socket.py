"""The connection of a link to its own node, in memory.

Each side is called in a later pass of the event loop than the one in which the other has written. So a link never runs
inside a turn of the node, and the node never inside a link.
"""

import asyncio
from collections.abc import Iterable
from typing import Any, Final

from cluster.pacer import Pacer
from node.links.interfaces import Receiver
from node.net.byte_queue import ByteQueue
from node.net.client_socket import LINGER_S, READ_BYTES_MAX, WRITE_HIGH_WATER_BYTES
from node.net.internal_transport import InternalTransport
from node.net.outbound.receiver import GuardedReceiver
from node.session.interfaces import LINK

LINK_HOST: Final = "link"
"""In place of an address. It is not loopback, since the link's creator may be anywhere."""
READ_BYTES: Final = 256 << 10
"""Each side gets so much at a time, as from a socket, and can pause after each read."""


class LocalSocket:
    """A `Socket`. It is not the transport itself, whose `write` and `close` are those of the node's side."""

    def __init__(self, peer: asyncio.Protocol, receiver: Receiver, pacer: Pacer) -> None:
        self._transport = _LinkTransport(peer, receiver, pacer)

    def write(self, data: bytes | memoryview) -> None:
        self._transport.send(data)

    def set_reading(self, *, is_reading: bool) -> None:
        self._transport.set_receiving(is_receiving=is_reading)

    def close(self) -> None:
        self._transport.hang_up()


class _LinkTransport(InternalTransport):
    def __init__(self, peer: asyncio.Protocol, receiver: Receiver, pacer: Pacer) -> None:
        self._pacer = pacer
        self._loop = asyncio.get_running_loop()
        self._receiver = GuardedReceiver(receiver, self.abort)
        self._unread = ByteQueue()
        self._is_receiving = True
        self._is_writing_paused = False  # the node was told to pause writing
        self._is_scheduled = False
        self._linger_timer: asyncio.TimerHandle | None = None
        super().__init__(peer, LINK_HOST, LINK)

    # The link's side

    def send(self, data: bytes | memoryview) -> None:
        if self._receiver.is_attached:
            self._send(data)

    def set_receiving(self, *, is_receiving: bool) -> None:
        self._is_receiving = is_receiving
        self._on_ready()

    def hang_up(self) -> None:
        self._receiver.detach()
        if self._linger_timer is None and not self._is_closed:
            self._linger_timer = self._loop.call_later(LINGER_S, self.abort)
            self.set_receiving(is_receiving=True)

    # The node's side

    def writelines(self, list_of_data: Iterable[Any]) -> None:
        for data in list_of_data:
            self._unread.add(data)
        # At once, as a socket does: the node may write to further links before they can read.
        self._pause_or_resume_writing()
        self._on_ready()

    def get_write_buffer_size(self) -> int:
        return self._unread.size_bytes

    def _on_abort(self) -> None:
        super()._on_abort()
        if self._linger_timer is not None:
            self._linger_timer.cancel()
        self._on_ready()

    # Between them

    def _on_ready(self) -> None:
        if not self._is_scheduled:
            self._is_scheduled = True
            self._loop.call_soon(self._pacer.run, self._exchange)

    @property
    def _is_readable(self) -> bool:
        """The last bytes say why the node has closed, so they reach a link that does not read, too, if they are few."""
        size_bytes = self._unread.size_bytes
        return size_bytes > 0 and (self._is_receiving or (self._is_closed and size_bytes <= READ_BYTES))

    def _exchange(self) -> None:
        left_bytes = READ_BYTES_MAX
        while left_bytes > 0 and self._is_readable:
            data = self._unread.take(READ_BYTES)
            left_bytes -= len(data)
            self._receiver.received(data)
        self._is_scheduled = False  # not earlier: the link's answer goes to the node in this call
        if self._is_readable:
            self._on_ready()
        elif self._is_closed:
            self._receiver.lost("this node has closed the connection")
        if self._is_closed:
            return
        self._pause_or_resume_writing()
        self._feed(READ_BYTES)
        if not (self._receiver.is_attached or self._unsent.size_bytes):
            self.abort()

    def _pause_or_resume_writing(self) -> None:
        if self._is_writing_paused != (self._unread.size_bytes > WRITE_HIGH_WATER_BYTES):
            self._is_writing_paused = not self._is_writing_paused
            (self._protocol.pause_writing if self._is_writing_paused else self._protocol.resume_writing)()

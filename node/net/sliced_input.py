"""Reads a socket in small slices, while a disk or memory alarm of any node blocks publishers.

A client shows that it publishes only by a message, so the node must read it before it can block it. But a read can hold
a thousand messages, and thousands of clients may begin at once. So each gets only a slice through, or the rest of one
large message. What follows stays in the kernel, where it is counted (buffers/budget.py). Consumers are read on.

The event loop lets only a `BufferedProtocol` choose the size of a read, which costs a call and a copy. So one takes the
place of the socket's protocol during the alarm.
"""

import asyncio
from collections.abc import Callable
from typing import Final

SLICE_BYTES: Final = 512
"""Some dozen acks, or as many of the smallest messages."""
SLICE_BYTES_MAX: Final = 16 << 10
"""Within a large message, whose memory is reserved."""


class Slicing:
    """What the sockets of a node share.

    Args:
        awaited_bytes: what is missing of the message that a connection has begun.
    """

    __slots__ = ("_awaited_bytes", "buffer", "is_on")

    def __init__(self, awaited_bytes: Callable[[int], int]) -> None:
        self._awaited_bytes = awaited_bytes
        self.buffer = memoryview(bytearray(SLICE_BYTES_MAX))
        self.is_on = False

    def next_slice_bytes(self, conn: int) -> int:
        """0: the alarm has ended."""
        return min(SLICE_BYTES + self._awaited_bytes(conn), SLICE_BYTES_MAX) if self.is_on else 0


class SlicedInput(asyncio.BufferedProtocol):
    """Takes the place of `upper` on its socket. After its first slice without an alarm, it gives that place back.

    Attributes:
        slice_bytes: of the next read; 0: it has ended.
    """

    __slots__ = ("_conn", "_is_discarding", "_slicing", "_socket", "slice_bytes", "upper")

    def __init__(
        self, socket: asyncio.Transport, upper: asyncio.Protocol, slicing: Slicing, conn: int
    ) -> None:
        self._socket, self._slicing, self._conn = socket, slicing, conn
        self.upper = upper
        self.slice_bytes = SLICE_BYTES
        self._is_discarding = False
        socket.set_protocol(self)

    def discard_all(self) -> None:
        """Drop whatever else comes, for good."""
        self._is_discarding, self.slice_bytes = True, SLICE_BYTES_MAX

    def get_buffer(self, _size_hint: int) -> memoryview:
        return self._slicing.buffer[: self.slice_bytes]

    def buffer_updated(self, size_bytes: int) -> None:
        if not self._is_discarding:
            self.upper.data_received(bytes(self._slicing.buffer[:size_bytes]))
            self.end_slice()

    def end_slice(self) -> None:
        """A layer that has more than a slice at once calls this between them."""
        if self.slice_bytes and not (self._is_discarding or self._socket.is_closing()):
            self.slice_bytes = self._slicing.next_slice_bytes(self._conn)
            if not self.slice_bytes:
                self._socket.set_protocol(self.upper)

    def eof_received(self) -> bool | None:
        return self.upper.eof_received()

    def connection_lost(self, exc: Exception | None) -> None:
        """After an error, the rest of the input would be salvaged. That must not follow a gap."""
        self.slice_bytes = 0
        self.upper.connection_lost(None if self._is_discarding else exc)

    def pause_writing(self) -> None:
        self.upper.pause_writing()

    def resume_writing(self) -> None:
        self.upper.resume_writing()

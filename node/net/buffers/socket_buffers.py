"""The two buffers of one socket, and the sizes that their traffic asks for.

A buffer is checked whenever half of its size has passed through it, so a read or a write costs only a subtraction.
"""

import socket
from time import monotonic
from typing import Final

from node.net.buffers import kernel
from node.net.buffers.kernel import BASE_BYTES, KERNEL_DEFAULT_BYTES, SEND_BYTES_MAX
from node.net.buffers.pool import GROWTH_FACTOR, Buffer, Pool
from node.net.buffers.promises import Promises
from node.net.sockets import unsent_bytes

ROUND_TRIPS_MAX: Final = 3
TURN_S: Final = 0.025
"""If half a buffer arrives within so many round trips and a turn of the node, its window may be what slows the peer."""
TURN_BYTES_MAX: Final = 2 << 20
"""It holds what a turn reads of one client. More helps only a distant peer, and makes the messages of others wait."""
SHUT_BYTES: Final = 4 << 10
"""About the smallest size that the kernel takes."""


class ReceiveBuffer(Buffer):
    """It is locked at the size that its handshake has promised.

    A lock that cannot be lifted would slow a distant peer for good. So then the kernel sizes the buffer and the pool
    only counts it, until the pool makes it shrink, or unless it is one of so many that they alone would fill the pool.
    """

    __slots__ = ("_is_locked", "_pool", "_promises", "_socket")

    def __init__(self, own: socket.socket, pool: Pool, promises: Promises, *, is_one_of_many: bool) -> None:
        super().__init__(monotonic())
        self._socket, self._pool, self._promises, self._is_locked = own, pool, promises, False
        if kernel.limits().can_unlock:
            pool.resize(self, kernel.receive_size(own))
        elif is_one_of_many:
            pool.resize(self, BASE_BYTES)

    def check(self, read_bytes: int) -> None:
        """`read_bytes` are those of the last read. On a busy node, only they show that the buffer was full."""
        if self in self._promises.promised:
            passed_bytes = max(read_bytes, self.size_bytes // 2)
            self._pool.record(self, self.size_bytes + self._promises.end_loan(self))
            self._promises.note_read(self, passed_bytes)
        now_s, wanted_bytes = monotonic(), self.size_bytes
        if not self._is_locked:
            self._pool.record(self, kernel.receive_size(self._socket))
            wanted_bytes = self.size_bytes
        elif self.size_bytes < (bytes_max := kernel.limits().bytes_max):
            wanted_bytes = min(self._wanted_bytes(read_bytes, now_s - self.checked_s), bytes_max)
        self._pool.adjust(self, wanted_bytes, now_s)

    def _wanted_bytes(self, read_bytes: int, elapsed_s: float) -> int:
        size_bytes, round_trips_s = self.size_bytes, ROUND_TRIPS_MAX * kernel.round_trip_s(self._socket)
        larger_bytes = max(GROWTH_FACTOR * size_bytes, KERNEL_DEFAULT_BYTES)
        # If input waits in the buffer, the node slows the peer, and not the window.
        if elapsed_s <= round_trips_s and self.held_bytes() < size_bytes // GROWTH_FACTOR:
            return larger_bytes
        was_full = read_bytes >= size_bytes // GROWTH_FACTOR
        if was_full or elapsed_s <= round_trips_s + TURN_S:
            return max(min(larger_bytes, TURN_BYTES_MAX), size_bytes)
        return size_bytes

    def shut(self) -> None:
        """Its input no longer counts, and so neither does its promise."""
        self._pool.remove(self)
        self._promises.remove(self)
        kernel.lock_receive_size(self._socket, SHUT_BYTES)

    def resize(self, size_bytes: int) -> int:
        self._promises.end_loan(self)
        if size_bytes < self.size_bytes:
            self._promises.note_shrinking(self)
        self._is_locked = True
        return kernel.lock_receive_size(self._socket, size_bytes)

    def held_bytes(self) -> int:
        return kernel.held(self._socket).received


class SendBuffer(Buffer):
    """Its size bounds the output that the kernel has taken and not sent yet."""

    __slots__ = ("_pool", "_socket")

    def __init__(self, own: socket.socket, pool: Pool) -> None:
        super().__init__(monotonic())
        self._socket, self._pool = own, pool
        self.resize(BASE_BYTES)

    def check(self, write_bytes: int) -> bool:
        """Make room for a write that is about to follow. False: the pool has too little."""
        wanted_bytes = self.size_bytes
        needed_bytes = min(2 * (self.held_bytes() + write_bytes), SEND_BYTES_MAX)
        if needed_bytes > self.size_bytes:
            wanted_bytes = min(max(needed_bytes, GROWTH_FACTOR * self.size_bytes), SEND_BYTES_MAX)
        self._pool.adjust(self, wanted_bytes, monotonic())
        return needed_bytes <= self.size_bytes

    def resize(self, size_bytes: int) -> int:
        kernel.limit_unsent(self._socket, size_bytes)
        return size_bytes

    def held_bytes(self) -> int:
        return unsent_bytes(self._socket.fileno())

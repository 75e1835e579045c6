"""Shares out the memory for the buffers of one direction. Each has `BASE_BYTES`, and the pool is for what it has more.

The pool counts sizes and not contents, so it is within its bound even if all its buffers fill up at once. A buffer
gets what it wants while there is room. If one with steady traffic gets less than an equal share, the pool is short:
those above that share shrink as their traffic goes on, and idle ones give up what they have.

A shrunk buffer may need its old size again (promises.py). So bursts take only from the first half of the pool, and
shrink nobody.
"""

import sys
from abc import ABC, abstractmethod
from typing import Final

from node.net.buffers.kernel import BASE_BYTES

GROWTH_FACTOR: Final = 4
SHRINK_DIVISOR: Final = 8
"""A busy buffer loses one of so many parts at a time. What was promised then mostly fits in its room for overhead."""
PERIOD_S: Final = 1.0
"""Traffic is steady after so long without so long a gap. A shortage, and the count of busy buffers, last as long."""
IDLE_S: Final = 2.0
RECLAIMS_PER_POLL_MAX: Final = 200


class Buffer(ABC):
    """One direction of a socket.

    Attributes:
        until_check_bytes: its user subtracts the traffic, and calls the buffer's `check` when this is negative.
    """

    __slots__ = ("busy_since_s", "checked_s", "size_bytes", "until_check_bytes")

    def __init__(self, now_s: float) -> None:
        self.size_bytes = BASE_BYTES
        self.until_check_bytes = BASE_BYTES // 2
        self.busy_since_s = self.checked_s = now_s

    @abstractmethod
    def resize(self, size_bytes: int) -> int:
        """Tell the kernel, and return the size that it has taken."""

    @abstractmethod
    def held_bytes(self) -> int:
        """It cannot shrink below this."""


class Pool:
    """Attributes:
    size_bytes: what all buffers have beyond `BASE_BYTES`.
    """

    def __init__(self, bytes_max: int) -> None:
        self.bytes_max = bytes_max
        self.size_bytes = 0
        self._grown: dict[Buffer, None] = {}
        self._busy: set[Buffer] = set()  # in this period, those that are grown or want to be
        self._busy_before = 0
        self._period_end_s = self._short_until_s = 0.0

    def adjust(self, buffer: Buffer, wanted_bytes: int, now_s: float) -> None:
        """Resize a buffer that has traffic, as far as the pool allows. It shrinks only if the pool is short."""
        if now_s - buffer.checked_s > PERIOD_S:
            buffer.busy_since_s = now_s
        buffer.checked_s, size_bytes = now_s, buffer.size_bytes
        if wanted_bytes > size_bytes or size_bytes > BASE_BYTES:
            self._busy.add(buffer)
        share_bytes = BASE_BYTES + self.bytes_max // (max(len(self._busy), self._busy_before) + 1)
        if self._is_short(now_s):
            wanted_bytes = min(wanted_bytes, share_bytes)
            if size_bytes > share_bytes:
                smaller_bytes = max(
                    size_bytes - size_bytes // SHRINK_DIVISOR, share_bytes, buffer.held_bytes()
                )
                if smaller_bytes < size_bytes:
                    self.resize(buffer, smaller_bytes)
        if wanted_bytes > size_bytes:
            is_steady = now_s - buffer.busy_since_s >= PERIOD_S
            free_bytes = (self.bytes_max if is_steady else self.bytes_max // 2) - self.size_bytes
            granted_bytes = min(wanted_bytes, size_bytes + free_bytes // 2)
            if granted_bytes >= min(wanted_bytes, size_bytes + size_bytes // SHRINK_DIVISOR):
                self.resize(buffer, granted_bytes)
            if is_steady and granted_bytes < min(wanted_bytes, share_bytes):
                self._short_until_s = now_s + PERIOD_S
        buffer.until_check_bytes = buffer.size_bytes // 2

    def _is_short(self, now_s: float) -> bool:
        return now_s < self._short_until_s or self.size_bytes > self.bytes_max

    def resize(self, buffer: Buffer, size_bytes: int) -> None:
        self.record(buffer, buffer.resize(size_bytes))

    def record(self, buffer: Buffer, size_bytes: int) -> None:
        size_bytes = max(size_bytes, BASE_BYTES)
        self.size_bytes += size_bytes - buffer.size_bytes
        buffer.size_bytes = size_bytes
        buffer.until_check_bytes = min(buffer.until_check_bytes, size_bytes // 2)
        if size_bytes > BASE_BYTES:
            self._grown[buffer] = None
        else:
            self._grown.pop(buffer, None)

    def remove(self, buffer: Buffer) -> None:
        self.record(buffer, BASE_BYTES)
        self._busy.discard(buffer)
        buffer.until_check_bytes = sys.maxsize  # its user may still handle what is left

    def poll(self, now_s: float) -> None:
        """Call this a few times a second."""
        if now_s >= self._period_end_s:
            self._period_end_s = now_s + PERIOD_S
            self._busy_before, self._busy = len(self._busy), set()
        if self._is_short(now_s):
            self._reclaim_idle(now_s)

    def _reclaim_idle(self, now_s: float) -> None:
        """The largest go first, so that few peers lose a window. One that holds bytes is blocked, and keeps its own."""
        idle = [each for each in self._grown if now_s - each.checked_s >= IDLE_S]
        for buffer in sorted(idle, key=lambda each: -each.size_bytes)[:RECLAIMS_PER_POLL_MAX]:
            if self.size_bytes <= self.bytes_max // 4:
                return
            if buffer.held_bytes():
                buffer.checked_s = buffer.busy_since_s = now_s  # the next poll looks at others
            else:
                self.resize(buffer, BASE_BYTES)

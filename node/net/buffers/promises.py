"""Keeps the promises of receive buffers that have shrunk.

TCP cannot take back a window. Most peers of a shrunk buffer never use their old one, or do so while the node reads. But
if the node has blocked such a peer, the kernel drops its packets. Its TCP then waits ever longer, up to two minutes,
before it sends them again, and in the end it gives up. So such a buffer grows back, step by step, until it has taken
what was promised. That memory is lent from beyond the pool, so that blocked clients do not slow the others.

The windows of idle peers can add up to any size, so not all can be kept at once. The node lends only what it can spare.
"""

from itertools import islice
from typing import Final

from node.net.buffers.kernel import PACKET_BYTES_MAX
from node.net.buffers.pool import GROWTH_FACTOR, Buffer

UNREAD_S: Final = 0.2
"""A buffer that holds bytes, and has had no check for so long, is not being read."""
CHECKS_PER_POLL_MAX: Final = 1_000
"""One takes some microseconds."""


class Promises:
    """Attributes:
    promised: what the peers of shrunk buffers may still send, at most. Those that are checked next come first.
    lent_bytes: what all buffers have beyond the sizes that their pool knows.
    """

    def __init__(self) -> None:
        self.promised: dict[Buffer, int] = {}
        self.lent_bytes = 0
        self._loans: dict[Buffer, int] = {}

    def note_shrinking(self, buffer: Buffer) -> None:
        """Call this while it still has its old size."""
        self.promised[buffer] = max(self.promised.get(buffer, 0), buffer.size_bytes)

    def note_read(self, buffer: Buffer, read_bytes: int) -> None:
        self.promised[buffer] -= read_bytes
        if self.promised[buffer] <= buffer.size_bytes:
            del self.promised[buffer]

    def end_loan(self, buffer: Buffer) -> int:
        """Returns its size."""
        loan_bytes = self._loans.pop(buffer, 0)
        self.lent_bytes -= loan_bytes
        return loan_bytes

    def remove(self, buffer: Buffer) -> None:
        self.end_loan(buffer)
        self.promised.pop(buffer, None)

    def poll(self, now_s: float, *, lent_bytes_max: int) -> None:
        """Call this a few times a second."""
        for buffer in list(islice(self.promised, CHECKS_PER_POLL_MAX)):
            promised_bytes = self.promised[buffer] = self.promised.pop(buffer)
            size_bytes = buffer.size_bytes + self._loans.get(buffer, 0)
            wanted_bytes = min(GROWTH_FACTOR * size_bytes, promised_bytes)
            is_affordable = 0 < wanted_bytes - size_bytes <= lent_bytes_max - self.lent_bytes
            if buffer in self._loans and not buffer.held_bytes():
                # It was read, and may now stay too idle for a check. Its larger window is within its promise.
                self.end_loan(buffer)
                buffer.resize(buffer.size_bytes)
            elif is_affordable and now_s - buffer.checked_s >= UNREAD_S and _is_full(buffer, size_bytes):
                self.end_loan(buffer)
                loan_bytes = self._loans[buffer] = buffer.resize(wanted_bytes) - buffer.size_bytes
                self.lent_bytes += loan_bytes


def _is_full(buffer: Buffer, size_bytes: int) -> bool:
    """Whether the next packet may not fit. A small buffer must be half full, or any heartbeat would count."""
    return buffer.held_bytes() + min(PACKET_BYTES_MAX, size_bytes // 2) > size_bytes

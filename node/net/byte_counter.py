"""How many bytes have gone over a client's socket, and how many a second."""

from typing import Final

POLL_S: Final = 5.0
"""Somebody who looks again and again sees the rate over the last one to two times as long."""
AGE_S_MIN: Final = 1.0


class ByteCounter:
    """Bytes in one direction.

    Attributes:
        total: since the beginning.
        count: in how many pieces.
    """

    __slots__ = ("_newer", "_older", "count", "total")

    def __init__(self, now_s: float) -> None:
        self.total = self.count = 0
        self._older = self._newer = (now_s, 0)

    def add(self, size_bytes: int) -> None:
        """One more piece."""
        self.total += size_bytes
        self.count += 1

    def rate(self, now_s: float) -> float:
        """Bytes a second, since somebody looked some seconds ago; at the first look since the beginning."""
        if now_s - self._newer[0] >= POLL_S:
            self._older, self._newer = self._newer, (now_s, self.total)
        since_s, before = self._older
        return (self.total - before) / max(now_s - since_s, AGE_S_MIN)

"""Counts the bytes of a client's socket, and their rate."""

from typing import Final

POLL_S: Final = 5.0
"""With frequent polling, the rate is the average over one to two such intervals."""
AGE_S_MIN: Final = 1.0


class ByteCounter:
    """One direction: `total` bytes in `count` reads or writes."""

    __slots__ = ("_newer", "_older", "count", "total")

    def __init__(self, start: tuple[float, int]) -> None:
        """`start` is the time in seconds, and 0. Both directions share it, to save memory."""
        self.total = self.count = 0
        self._older = self._newer = start

    def add(self, size_bytes: int) -> None:
        self.total += size_bytes
        self.count += 1

    def rate(self, now_s: float) -> float:
        """Bytes a second since an earlier call; at the first call, since the socket was opened."""
        if now_s - self._newer[0] >= POLL_S:
            self._older, self._newer = self._newer, (now_s, self.total)
        since_s, before = self._older
        return (self.total - before) / max(now_s - since_s, AGE_S_MIN)

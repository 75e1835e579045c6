"""A token bucket for bytes."""

BURST_MS = 100
"""Unused time counts up to this much. It exceeds a tick, after which a waiting transfer looks again."""


class RateLimit:
    """A message of any size may pass. It leaves a debt, and nothing more should pass until time has paid that off.

    Args:
        bytes_per_s_max: 0 for no limit.
    """

    def __init__(self, bytes_per_s_max: int) -> None:
        self.total_bytes = 0
        self._bytes_per_s_max = bytes_per_s_max
        self._paid_at_us = 0

    def is_exceeded(self, now_ms: int) -> bool:
        return self._paid_at_us > now_ms * 1000

    def charge(self, size_bytes: int, now_ms: int, *, is_exempt: bool = False) -> None:
        self.total_bytes += size_bytes
        if self._bytes_per_s_max and not is_exempt:
            start_us = max(self._paid_at_us, (now_ms - BURST_MS) * 1000)
            self._paid_at_us = start_us + size_bytes * 1_000_000 // self._bytes_per_s_max

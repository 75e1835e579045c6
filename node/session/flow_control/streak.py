"""Detects a client that does nothing but publish to one queue, without confirms."""

from typing import Final

STREAK_MS: Final = 200
STREAK_COUNT: Final = 100
"""A streak is steady if the client has sent at least STREAK_COUNT messages in STREAK_MS."""


class Streak:
    """Messages without confirms that a client sends to one queue, with nothing else between them."""

    __slots__ = ("_count", "_handed_bytes", "_is_steady", "_since_ms", "_uid")

    def __init__(self) -> None:
        self._uid = self._handed_bytes = self._since_ms = self._count = 0
        self._is_steady = False

    def add(self, uid: int, count: int, size_bytes: int, submitted_bytes: int, now_ms: int) -> bool:
        """Add new messages to the streak. Returns whether the streak is steady."""
        goes_on = uid == self._uid and self._handed_bytes + size_bytes == submitted_bytes
        passed_ms = now_ms - self._since_ms
        if passed_ms >= STREAK_MS or not goes_on:
            self._is_steady = goes_on and self._count * STREAK_MS >= STREAK_COUNT * passed_ms
            self._since_ms, self._count = now_ms, 0
        self._uid, self._handed_bytes = uid, submitted_bytes
        self._count += count
        return self._is_steady

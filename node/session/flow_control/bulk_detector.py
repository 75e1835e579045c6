"""Detects a bulk publisher: a client that steadily publishes to one queue, without confirms, and does nothing else.

Its socket can be read in batches, which saves about a quarter of the nodes' CPU time. Celery sends tasks this way.
"""

from typing import Final

WINDOW_MS: Final = 200
WINDOW_MESSAGES_MIN: Final = 100
"""A bulk publisher sends at least so many messages in WINDOW_MS."""


class BulkDetector:
    """Counts the consecutive publishes of one client to one queue."""

    __slots__ = ("_count", "_is_bulk", "_since_ms", "_submitted_bytes", "_uid")

    def __init__(self) -> None:
        self._uid = self._submitted_bytes = self._since_ms = self._count = 0
        self._is_bulk = False

    def add(self, uid: int, count: int, size_bytes: int, submitted_bytes: int, now_ms: int) -> bool:
        """Count new messages. Returns whether the client is a bulk publisher.

        Args:
            submitted_bytes: all that the client has submitted. If it rose by more than `size_bytes`, something else
                came in between.
        """
        is_consecutive = uid == self._uid and self._submitted_bytes + size_bytes == submitted_bytes
        passed_ms = now_ms - self._since_ms
        if passed_ms >= WINDOW_MS or not is_consecutive:
            self._is_bulk = is_consecutive and self._count * WINDOW_MS >= WINDOW_MESSAGES_MIN * passed_ms
            self._since_ms, self._count = now_ms, 0
        self._uid, self._submitted_bytes = uid, submitted_bytes
        self._count += count
        return self._is_bulk

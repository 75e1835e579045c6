"""Heartbeats of one connection: when to send one, and when the client counts as dead (AMQP 0-9-1, 4.2.7).

Clients check for traffic once an interval. So the node sends one after half an interval.
"""

from typing import Final

from node.limits import HEARTBEATS_MISSED_MAX, NEVER_MS

FRAME: Final = b"\x08\x00\x00\x00\x00\x00\x00\xce"


class Heartbeats:
    """The times of the last input and output of a connection. An `interval_ms` of 0 disables heartbeats."""

    __slots__ = ("_checked_ms", "interval_ms", "received_ms", "send_ms", "sent_ms")

    def __init__(self) -> None:
        self.interval_ms = self.send_ms = 0
        self.received_ms = self.sent_ms = self._checked_ms = 0

    def begin(self, interval_ms: int, now_ms: int, send_ms: int = 0) -> None:
        self.send_ms = send_ms
        self.interval_ms = interval_ms
        self.received_ms = self.sent_ms = self._checked_ms = now_ms

    @property
    def due_ms(self) -> int:
        """When the next heartbeat or timeout is due."""
        due_ms = self.sent_ms + self.send_ms // 2 if self.send_ms else NEVER_MS
        if not self.interval_ms:
            return due_ms
        return min(
            due_ms,
            self._checked_ms + self.interval_ms // 2,
            self.received_ms + HEARTBEATS_MISSED_MAX * self.interval_ms,
        )

    def is_due(self, now_ms: int) -> bool:
        return 0 < self.send_ms // 2 <= now_ms - self.sent_ms

    def is_client_dead(self, now_ms: int) -> bool:
        """Whether the client has been silent for too long. Call this at least once in each interval.

        If it was not called for longer, the node itself has stalled, and the client's bytes may still be unread.
        """
        checked_ms, self._checked_ms = self._checked_ms, now_ms
        if now_ms - checked_ms > self.interval_ms:
            self.received_ms = now_ms
        return 0 < HEARTBEATS_MISSED_MAX * self.interval_ms <= now_ms - self.received_ms

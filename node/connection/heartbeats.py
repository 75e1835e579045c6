"""Heartbeats of one connection: when to send one, and when the client counts as dead (AMQP 0-9-1, 4.2.7).

Clients check for traffic once an interval. So the node sends one after half an interval.
"""

from node.limits import HEARTBEATS_MISSED_MAX, NEVER_MS


class Heartbeats:
    """The times of the last input and output of a connection. An interval of 0 disables its heartbeats."""

    __slots__ = ("_checked_ms", "_send_ms", "interval_ms", "received_ms", "sent_ms")

    def __init__(self) -> None:
        self.interval_ms = self._send_ms = 0
        self.received_ms = self.sent_ms = self._checked_ms = 0

    def begin(self, interval_ms: int, now_ms: int, *, send_ms: int | None = None) -> None:
        """`send_ms` is the interval of the node's heartbeats, if it differs from that of the client's."""
        self._send_ms = interval_ms if send_ms is None else send_ms
        self.interval_ms = interval_ms
        self.received_ms = self.sent_ms = self._checked_ms = now_ms

    @property
    def due_ms(self) -> int:
        """When the next heartbeat or timeout is due."""
        due_ms = self.sent_ms + self._send_ms // 2 if self._send_ms else NEVER_MS
        if not self.interval_ms:
            return due_ms
        if not 0 < self._send_ms <= self.interval_ms:  # its own are too rare for `is_client_dead`
            due_ms = min(due_ms, self._checked_ms + self.interval_ms // 2)
        return min(due_ms, self.received_ms + HEARTBEATS_MISSED_MAX * self.interval_ms)

    def is_due(self, now_ms: int) -> bool:
        return self._send_ms > 0 and now_ms - self.sent_ms >= self._send_ms // 2

    def is_client_dead(self, now_ms: int) -> bool:
        """Whether the client has been silent for too long. Call this at least once in each interval.

        If it was not called for longer, the node itself has stalled, and the client's bytes may still be unread.
        """
        checked_ms, self._checked_ms = self._checked_ms, now_ms
        if now_ms - checked_ms > self.interval_ms:
            self.received_ms = now_ms
        return 0 < HEARTBEATS_MISSED_MAX * self.interval_ms <= now_ms - self.received_ms

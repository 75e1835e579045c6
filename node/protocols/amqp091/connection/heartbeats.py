"""Heartbeats of one connection: when to send one, and when the client counts as dead (AMQP 0-9-1, 4.2.7).

Clients look for a heartbeat once in each interval. So the node sends one after half an interval.
"""

from typing import Final

from node.limits import HEARTBEATS_MISSED_MAX, NEVER_MS

FRAME: Final = b"\x08\x00\x00\x00\x00\x00\x00\xce"


class Heartbeats:
    """See the module.

    Attributes:
        interval_ms: the negotiated interval; 0: no heartbeats.
        heard_ms: when the client last sent something.
        told_ms: when the node last sent something to the client.
    """

    __slots__ = ("_looked_ms", "interval_ms", "received_ms", "sent_ms")

    def __init__(self) -> None:
        self.interval_ms = 0
        self.received_ms = self.sent_ms = self._looked_ms = 0

    def begin(self, interval_ms: int, now_ms: int) -> None:
        """Begin to count the time for both sides, with the interval that they have negotiated."""
        self.interval_ms = interval_ms
        self.received_ms = self.sent_ms = self._looked_ms = now_ms

    @property
    def due_ms(self) -> int:
        """The latest time for the next look at the clock."""
        if not self.interval_ms:
            return NEVER_MS
        return min(
            self.sent_ms + self.interval_ms // 2, self.received_ms + HEARTBEATS_MISSED_MAX * self.interval_ms
        )

    def is_due(self, now_ms: int) -> bool:
        """Whether the node must send a heartbeat now."""
        return 0 < self.interval_ms <= 2 * (now_ms - self.sent_ms)

    def is_client_dead(self, now_ms: int) -> bool:
        """Whether the client has been silent for too long. Call this at least once in each interval.

        If it was not called for longer, the node itself stood still. Then it has not read yet what the client sent.
        """
        looked_ms, self._looked_ms = self._looked_ms, now_ms
        if now_ms - looked_ms > self.interval_ms:
            self.received_ms = now_ms
        return 0 < HEARTBEATS_MISSED_MAX * self.interval_ms <= now_ms - self.received_ms

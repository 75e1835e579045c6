"""Heartbeats of one connection: when to send one, and when the client counts as dead (AMQP 0-9-1, 4.2.7).

Clients check for traffic once an interval. So the node sends one after half an interval.
"""

from node.limits import HEARTBEATS_MISSED_MAX, NEVER_MS


class Heartbeats:
    """The times of the last input and output of a connection. There are no heartbeats before `begin`.

    Attributes:
        interval_ms: of the client's heartbeats; 0: it may be silent for ever.
    """

    __slots__ = ("_checked_ms", "_grace_ms", "_send_interval_ms", "interval_ms", "received_ms", "sent_ms")

    def __init__(self) -> None:
        self.begin(0, 0, send_ms=0)

    def begin(self, interval_ms: int, now_ms: int, *, send_ms: int, grace_ms: int = 0) -> None:
        """`send_ms` is the interval of the node's heartbeats. One of the client may come `grace_ms` late."""
        self.interval_ms, self._send_interval_ms = interval_ms, send_ms
        self._grace_ms = grace_ms or (HEARTBEATS_MISSED_MAX - 1) * interval_ms
        self.received_ms = self.sent_ms = self._checked_ms = now_ms

    @property
    def due_ms(self) -> int:
        """When to call `is_due` and `is_client_dead` next. A client that is on time causes one call an interval."""
        due_ms = self.sent_ms + self._send_interval_ms // 2 if self._send_interval_ms else NEVER_MS
        if not self.interval_ms:
            return due_ms
        expected_ms = self.received_ms + self.interval_ms
        check_ms = max(self._checked_ms, expected_ms) + self._grace_ms // 2
        return min(due_ms, check_ms, expected_ms + self._grace_ms)

    def is_due(self, now_ms: int) -> bool:
        return self._send_interval_ms > 0 and now_ms - self.sent_ms >= self._send_interval_ms // 2

    def is_overdue(self, now_ms: int) -> bool:
        return self.interval_ms > 0 and now_ms >= self.received_ms + self.interval_ms + self._grace_ms

    def is_client_dead(self, now_ms: int) -> bool:
        """Whether the client has been silent for too long.

        If a whole grace period has passed without a call, the node itself has stalled, and the client's bytes may
        still be unread. Then the silence begins anew.
        """
        checked_ms, self._checked_ms = self._checked_ms, now_ms
        if now_ms - max(checked_ms, self.received_ms + self.interval_ms) > self._grace_ms:
            self.received_ms = now_ms
        return self.is_overdue(now_ms)

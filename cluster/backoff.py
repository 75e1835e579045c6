"""Exponential backoff: every delay of a node that grows with its failures."""

from dataclasses import dataclass


@dataclass(slots=True)
class Backoff:
    """Each delay is `factor` times the one before, from `first_ms` up to `max_ms`. The caller passes the time.

    Attributes:
        delay_ms: the latest delay; 0: there was none since the last reset.
        due_ms: when the delay ends that `start` has begun.
    """

    first_ms: int
    max_ms: int
    factor: int = 2
    delay_ms: int = 0
    due_ms: int = 0

    def grow(self) -> int:
        """Go on to the next delay, and return it. For a caller that measures the time itself."""
        self.delay_ms = self.bound(self.factor * self.delay_ms)
        return self.delay_ms

    def bound(self, delay_ms: int) -> int:
        return min(max(delay_ms, self.first_ms), self.max_ms)

    def start(self, now_ms: int) -> None:
        """Begin the next delay."""
        self.due_ms = now_ms + self.grow()

    def is_due(self, now_ms: int) -> bool:
        return now_ms >= self.due_ms

    def reset(self) -> None:
        self.delay_ms = self.due_ms = 0

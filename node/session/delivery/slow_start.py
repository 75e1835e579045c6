"""The window of a consumer that has fallen behind its queue, from the return of its unsent messages until it keeps up.

With its full window it would be assigned the whole backlog again, only to return most of it. So the window reopens as
in TCP's slow start: the group may assign a number of messages beyond those that the client holds, and that number
doubles whenever the client has taken them quickly. So a consumer returns hardly more than it takes.
"""

from typing import Final

from node.session.delivery.read_ahead import UNSENT_MS_MAX

QUICK_MS: Final = 250
"""A step doubles if it is used up within this time and a round."""
assert 4 * QUICK_MS <= UNSENT_MS_MAX, "a doubled step is sent in time, even at half the speed"
CAUGHT_UP_MS: Final = 1_000
"""A client has caught up when it has had room for more for this time and a round, and its step has not doubled."""


class SlowStart:
    """It begins with a closed window.

    Attributes:
        window: the most messages that the consumer may have, sent or not; 0: it gets none until `advance`.
    """

    __slots__ = ("_calm_since_ms", "_sent_at_step", "_step", "_stepped_ms", "window")

    def __init__(self) -> None:
        self.window = self._sent_at_step = self._stepped_ms = 0
        self._step = 1
        self._calm_since_ms: int | None = None

    def close(self) -> None:
        """Close the window, because messages have waited for too long again."""
        self.window, self._step, self._calm_since_ms = 0, max(self._step // 2, 1), None

    def note_busy(self) -> None:
        """Record that the client has not caught up: messages wait for it, or it could take none."""
        self._calm_since_ms = None

    def advance(self, *, sent: int, unacked: int, now_ms: int, round_ms: int) -> None:
        """Make room for a further step if the last is used up. Call this when the client could take more than it has.

        Args:
            sent: all messages that the client was ever sent.
            unacked: those of them that it has not settled.
            round_ms: how long the group needs to apply a command of this node.
        """
        if self._calm_since_ms is None:
            self._calm_since_ms = now_ms
        if self.window and sent - self._sent_at_step < self._step:
            return
        if self.window and now_ms - self._stepped_ms <= QUICK_MS + round_ms:
            self._step, self._calm_since_ms = 2 * self._step, now_ms
        self.window = max(self.window, unacked + self._step)
        self._sent_at_step, self._stepped_ms = sent, now_ms

    def has_caught_up(self, *, now_ms: int, round_ms: int) -> bool:
        return self._calm_since_ms is not None and now_ms - self._calm_since_ms >= CAUGHT_UP_MS + round_ms

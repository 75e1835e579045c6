"""The progress of a replay."""

from dataclasses import dataclass, field
from typing import Final

from node.broker.queues.state.history import Extent, History


@dataclass(slots=True)
class Replay:
    """The messages at the positions [start, stop) of a queue's history wait for its consumers.

    A message that is acknowledged again gets a position behind `stop`, so a replay always ends.

    Attributes:
        token: of the request, by which its repeat is known. 0: it had none.
        remaining: how many of `total` still wait. 0: it has ended.
        cancelled: how many waited when it ended.
        by: the user's name in UTF-8. The last character may be truncated.
        is_ranked: the messages go by their ranks, and keep them (`Behaviour.RELEASE_1_0`). Else by their positions.
        upcoming: the next extents by rank, as of `rewrites` of the history. It is a cache, and not saved.
    """

    history: History
    token: int
    start: int
    stop: int
    total: int
    remaining: int
    started_ts: int
    by: bytes
    is_ranked: bool = False
    cancelled: int = 0
    upcoming: list[Extent] = field(default_factory=list)
    upcoming_count: int = 0  # of their messages
    rewrites: int = 0

    @property
    def undelivered(self) -> int:
        return self.remaining + self.cancelled

    def discount_dropped_before(self, position: int) -> None:
        """Call this before the history drops the messages before a position."""
        if self.remaining and self.start < position:
            lost = self.history.count_between(self.start, min(position, self.stop))
            self.remaining, self.total = self.remaining - lost, self.total - lost
            self.upcoming, self.upcoming_count = [], 0
            if not self.remaining:
                self.end()

    def end(self) -> None:
        """This changes nothing in one that has ended."""
        self.remaining, self.cancelled = 0, self.undelivered
        self.stop, self.is_ranked, self.upcoming, self.upcoming_count = self.start, False, [], 0


NO_REPLAY: Final = Replay(History(), 0, 0, 0, 0, 0, 0, b"")
"""Of all queues that have never had one."""

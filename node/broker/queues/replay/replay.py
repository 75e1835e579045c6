"""The progress of a replay. The rules are in `node.broker.queues.replay`."""

from dataclasses import dataclass, field

from node.broker.queues.state.history import Extent


@dataclass(slots=True)
class Replay:
    """The messages at the positions [start, stop) of a queue's history wait for its consumers.

    A message that is acknowledged again gets a position behind `stop`, so a replay always ends.

    Attributes:
        token: of the request, by which its repeat is known. 0: it had none.
        remaining: how many of `total` have not left the history.
        by: the user's name in UTF-8. The last character may be truncated.
        is_ranked: the messages go by their ranks, and keep them (`Behaviour.RELEASE_1_0`). Else by their positions.
        upcoming: the next extents by rank, as of `rewrites` of the history. It is a cache, and not saved.
    """

    token: int
    start: int
    stop: int
    total: int
    remaining: int
    started_ts: int
    by: bytes
    is_ranked: bool = False
    upcoming: list[Extent] = field(default_factory=list)
    upcoming_count: int = 0  # of their messages
    rewrites: int = 0

    @property
    def is_running(self) -> bool:
        return self.start < self.stop

    def end(self) -> None:
        self.stop, self.is_ranked, self.upcoming, self.upcoming_count = self.start, False, [], 0

"""The progress of a replay. The rules are in `node.broker.queues.replay`."""

from dataclasses import dataclass


@dataclass(slots=True)
class Replay:
    """The messages at the positions [start, stop) of a queue's history wait for its consumers.

    A message that is acknowledged again gets a position behind `stop`, so a replay always ends.

    Attributes:
        token: of the request, by which its repeat is known. 0: it had none.
        remaining: how many of `total` have not left the history.
        by: the user's name in UTF-8. The last character may be truncated.
    """

    token: int
    start: int
    stop: int
    total: int
    remaining: int
    started_ts: int
    by: bytes

    @property
    def is_running(self) -> bool:
        return self.start < self.stop

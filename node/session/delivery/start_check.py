"""Finds out whether a stream's reader waits beyond the end, where it skips each new message and looks idle.

The reader's node may have no replica, so it asks the group, and only if the reader has got nothing for a while.
"""

from typing import Final, NamedTuple

from node.broker.queues.streams.commands import NEXT, StreamFacts
from node.limits import NEVER_MS
from node.session.delivery.consumer import ClientConsumer
from node.session.pending_requests import PendingRequests, Script, Task

FIRST_CHECK_MS: Final = 1_000
RECHECK_MS: Final = 30_000
"""Nothing tells the node that a stream has grown, as long as the reader gets no message."""


class BeyondEnd(NamedTuple):
    """Since `since_ms`, a reader waits for `offset`. The stream's `next_offset` was lower at the last check."""

    offset: int
    next_offset: int
    since_ms: int


class StartCheck:
    """The `TimerTarget` of one reader, until its first delivery. The stored offset of a `name` overrides `offset`."""

    __slots__ = (
        "_is_querying",
        "_name",
        "_offset",
        "_reader",
        "_requests",
        "_since_ms",
        "found",
        "timer_due_ms",
    )

    def __init__(self, requests: PendingRequests, reader: ClientConsumer, offset: int, name: bytes) -> None:
        self._requests, self._reader = requests, reader
        self._offset, self._name = offset, name
        self._since_ms = requests.node.now_ms()
        self._is_querying = False
        self.found: BeyondEnd | None = None
        self.timer_due_ms = NEVER_MS
        requests.timers.after(FIRST_CHECK_MS, self)

    def stop(self) -> None:
        self._requests.timers.drop(self)

    def on_timer(self, _now_ms: int) -> None:
        self._requests.timers.after(RECHECK_MS, self)
        is_moving = self._reader.group < 0  # its group is a placeholder then
        if not (is_moving or self._is_querying):
            self._requests.run(self._ask)

    def _ask(self, task: Task) -> Script:
        group, self._is_querying = self._reader.group, True
        try:
            self._requests.node.query_stream(group, self._reader.uid, task.request(group), self._name, NEXT)
            reply = yield
        finally:
            self._is_querying = False
        if not isinstance(reply, bytes):
            return  # the stream is deleted, or has moved
        facts, offset = StreamFacts.unpack(reply), self._offset
        if self._name:
            offset = 0 if facts.last_offset is None else facts.last_offset + 1
        self.found = BeyondEnd(offset, facts.offset, self._since_ms) if offset > facts.offset else None
        if self.found is None:
            self.stop()

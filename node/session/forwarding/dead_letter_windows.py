"""Bounds the dead letters that a node has in flight, over all its queues.

One message may expire in thousands of queues at once, and each queue sends a copy of its own. So the queues share a
window for each target group, and take turns when it is full. The rest waits in the outboxes, which hold no bodies.

A group that does not answer holds up only those that send to it. The exception is the routes to several groups. They
share one window, because a sender that waited for two could starve or block others for good.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import Final

from cluster.types import METADATA_GROUP
from node.session.flow_control.budget import NO_TENANT, Budget, FairQueue
from node.session.pending_requests import Script

WINDOW_BYTES = 4 << 20
"""No batch begins while so many bytes are in flight. A batch that has begun may exceed it."""
_SEVERAL_GROUPS: Final = METADATA_GROUP  # which is the target of no message


def window_of(groups: Sequence[int]) -> int:
    """The key of the window for a route to these groups."""
    return groups[0] if len(groups) == 1 else _SEVERAL_GROUPS


class DeadLetterWindows:
    """The windows of one node. An idle one takes no memory."""

    def __init__(self) -> None:
        self._in_flight: Budget[int] = Budget(WINDOW_BYTES, ())  # the bound is that of each window
        self._waiters: dict[int, FairQueue[object]] = {}

    def is_open(self, window: int, *, has_waited: bool) -> bool:
        """Whether a batch may begin. `has_waited`: the sender's `wait` has just ended, so it goes before all others."""
        return self._has_room(window) and (has_waited or window not in self._waiters)

    def wait(self, window: int, next_turn: Callable[[], Script]) -> Script:
        """Wait until the window has room, and all that began to wait earlier have gone."""
        waiters, ticket = self._waiters.setdefault(window, FairQueue()), object()
        waiters.add(ticket, NO_TENANT)
        try:
            yield from next_turn()
            while not (self._has_room(window) and waiters.first() is ticket):
                yield from next_turn()
        finally:
            waiters.remove(ticket)
            if not waiters.owners:
                del self._waiters[window]

    @contextmanager
    def in_flight(self, window: int, size_bytes: int) -> Iterator[None]:
        """Count a batch until its targets have answered, even if its sender has given it up: it is still on its way."""
        self._in_flight.add(window, NO_TENANT, size_bytes)
        try:
            yield
        finally:
            self._in_flight.add(window, NO_TENANT, -size_bytes)

    def _has_room(self, window: int) -> bool:
        return self._in_flight.held_by(window) < self._in_flight.bytes_max

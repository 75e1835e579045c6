"""Lets clients that declare, bind and consume at the same time share their rounds of consensus.

Such a client waits for each answer, and then sends its next request at once. Left alone, many of them drift apart, and
nearly each request costs an entry, envelopes and a flush of its own. So while several are at work, their commands are
deferred until the last cohort is answered and has had a moment to return. Then they leave together, for all groups.

This only chooses when batches leave. The commands keep their order, and the next tick sends them in any case.
"""

from collections.abc import Generator
from typing import Any, Final

from cluster.types import owner_of
from node.session.interfaces import NodeInterface

CROWD_MIN: Final = 4
"""Fewer clients never wait."""
COHORT_MAX: Final = 64
"""So many requests are worth a round of their own."""
ROUND_MS_MAX: Final = 200
"""Nobody waits for a cohort that takes longer: one of its groups may have no leader."""
RETURN_MS_MIN: Final = 2
"""Clients that were answered are awaited for half the time of their round, and at least so long."""


class Cohorts:
    """Attributes: is_crowded: call `send_if_due` every few milliseconds."""

    def __init__(self, node: NodeInterface) -> None:
        self._node = node
        self.is_crowded = False
        self._in_flight: set[int] = set()  # request ids
        self._deferred: dict[int, int] = {}  # the group of each request
        self._returning = 0  # clients that were answered, and have not asked again
        self._sent_ms = self._due_ms = 0

    def ask(self, group: int, request_id: int, command: tuple[bytes, ...]) -> Generator[None, Any, Any]:
        """Submit the command of an open request, and return its reply."""
        if owner_of(group):  # a transient group takes no round
            self._node.submit(group, command)
            return (yield)
        self._node.submit(group, command, is_deferred=True)
        self._deferred[request_id] = group
        self._returning = max(self._returning - 1, 0)
        self.send_if_due()
        value = yield
        self._deferred.pop(request_id, None)  # it has left with another batch
        self._in_flight.discard(request_id)
        self._returning += 1
        if not self._in_flight:
            now_ms = self._node.now_ms()
            self._due_ms = now_ms + max(min(now_ms - self._sent_ms, ROUND_MS_MAX) // 2, RETURN_MS_MIN)
        return value

    def send_if_due(self) -> None:
        now_ms, count = self._node.now_ms(), len(self._deferred)
        if now_ms >= self._due_ms:
            self._in_flight.clear()
            self._returning = 0
        awaited = len(self._in_flight) + self._returning
        self.is_crowded = count + awaited >= CROWD_MIN
        if not count or (self.is_crowded and awaited and count < COHORT_MAX):
            return
        for group in dict.fromkeys(self._deferred.values()):
            self._node.hurry(group)
        if not self._in_flight:
            self._sent_ms, self._due_ms = now_ms, now_ms + ROUND_MS_MAX
        self._in_flight.update(self._deferred)
        self._deferred.clear()

"""Spreads a burst over several turns if its keys are costly to match.

One message visits each word of the topic bindings at most once. But bindings with many wildcards can make it visit all
of them, and one read from a socket has hundreds of messages.
"""

from collections import Counter
from typing import Final

from node.session.interfaces import NodeInterface
from node.session.topology.moving_queues import MovingQueues

VISITS_PER_TURN_MAX: Final = 20_000
"""For one connection: some milliseconds. The message that exceeds it is still routed."""


class MatchBudget:
    """Each connection has its own, so that one with costly keys delays no other."""

    __slots__ = ("_last_asker", "_moves", "_node", "_turn_ms", "_visits_by_conn")

    def __init__(self, node: NodeInterface, moves: MovingQueues) -> None:
        self._node = node
        self._moves = moves
        self._last_asker = (0, "")  # its connection and its vhost
        self._turn_ms = 0
        self._visits_by_conn: Counter[int] = Counter()

    def must_wait(self, conn: int, vhost: str) -> bool:
        """Ask before a message is routed without a cached plan. If so, `MovingQueues.ended` fires soon.

        What was matched since the last question counts for whoever asked that one.
        """
        (last_conn, last_vhost), self._last_asker = self._last_asker, (conn, vhost)
        if visits := self._node.metadata.topology.take_costly_visits(last_vhost):
            self._visits_by_conn[last_conn] += visits
        if self._turn_ms != self._node.clock.now_ms:
            self._turn_ms = self._node.clock.now_ms
            self._visits_by_conn.clear()
        if self._visits_by_conn.get(conn, 0) < VISITS_PER_TURN_MAX:
            return False
        self._moves.retry_soon()
        return True

"""Bounds the backlogs of a node's clean sessions together, at the cost of those that cause the shortage.

The beginning of each backlog is free, so a broadcast to a whole fleet is never cut. The rest is its excess. When the
excess of all exceeds the node's budget, the backlogs that stand still are cut first, and then those that move. Within
each of the two kinds, messages at QoS 0 go before any session ends, and the largest backlog goes first.
"""

from typing import Final, Protocol

from node.session.context import SessionContext

FREE_BYTES: Final = 256 << 10
"""The messages that a backlog takes until it has this size do not count for the budget."""
STANDSTILL_MS: Final = 1_000
"""A backlog stands still if its client has taken nothing for so long."""
SPARE_DIVISOR: Final = 8
"""A cut frees one of so many parts of the budget, so that not every message needs one."""


class LongBacklog(Protocol):
    """The backlog of a clean session, as its budget sees it.

    Attributes:
        moved_ms: when it began, or its client last took a message of it.
    """

    moved_ms: int

    def drop_qos0(self, size_bytes: int) -> None:
        """Drop its newest messages at QoS 0, until it has freed so many bytes or has no more of them."""

    def disconnect(self) -> None:
        """End its session. It has no excess from now on."""


class BacklogBudget:
    """Counts the excess of each backlog, and chooses which ones to cut."""

    __slots__ = ("_context", "_excess_by_backlog", "_size_bytes")

    def __init__(self, context: SessionContext) -> None:
        self._context = context
        self._excess_by_backlog: dict[LongBacklog, int] = {}
        self._size_bytes = 0

    def set(self, backlog: LongBacklog, excess_bytes: int) -> None:
        self._size_bytes -= self._excess_by_backlog.pop(backlog, 0)
        if excess_bytes > 0:
            self._excess_by_backlog[backlog] = excess_bytes
            self._size_bytes += excess_bytes

    def enforce(self) -> None:
        """Cut backlogs if they exceed the budget. Call this when one has grown."""
        bytes_max, excess = self._context.options.budget_bytes_max, self._excess_by_backlog
        if self._size_bytes <= bytes_max:
            return
        now_ms, target_bytes = self._context.node.now_ms(), bytes_max - bytes_max // SPARE_DIVISOR
        # Among those that stand still, the time counts too: a client that has just paused may well go on.
        ranked = sorted(excess, key=lambda each: -excess[each] * max(now_ms - each.moved_ms, STANDSTILL_MS))
        standing = [each for each in ranked if now_ms - each.moved_ms >= STANDSTILL_MS]
        for backlogs in (standing, ranked):
            for backlog in backlogs:
                if self._size_bytes > target_bytes and backlog in excess:
                    backlog.drop_qos0(min(excess[backlog], self._size_bytes - target_bytes))
            for backlog in backlogs:
                if self._size_bytes > target_bytes and backlog in excess:
                    backlog.disconnect()

"""Foresees which new messages an empty queue with keys or delivery limits would deliver at once. It changes nothing."""

from node.broker.queues.ordering import key_order, selection
from node.broker.queues.ordering.selection import OrderingState
from node.broker.queues.state.queue import Queue


class Forecast:
    """Follows `dispatch.serve`, for messages that arrive one by one at the time `now`, while consumers have credit."""

    __slots__ = ("_left", "_limits", "_now_ns", "_order", "_taken_by_key")

    def __init__(self, queue: Queue, schedule: OrderingState, now: int) -> None:
        self._order, self._limits = schedule.order, schedule.limits
        self._now_ns = self._limits.ns_at(now)
        self._left = selection.deliverable_count(queue, schedule, self._now_ns)
        if self._order.is_ordered:
            self._left = min(self._left, key_order.BUSY_KEYS_MAX - len(self._order.busy))
        self._taken_by_key: dict[int, int] = {}

    def try_deliver(self, key: int) -> bool:
        """Count the next message as delivered, unless it would be held back."""
        taken = self._taken_by_key.get(key, 0)
        if self._left <= 0 or (self._order.is_counting and taken >= self._allowance_of(key)):
            return False
        self._left -= 1
        self._taken_by_key[key] = taken + 1
        return True

    def _allowance_of(self, key: int) -> int:
        limits = self._limits
        count = limits.key_unacked_max - self._order.busy.get(key, 0)
        if limits.key_rate:
            return min(count, limits.key_rate.available(limits.buckets.states.get(key, 0), self._now_ns))
        return count

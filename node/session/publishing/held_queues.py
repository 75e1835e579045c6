"""The queues whose publishers must wait: their waiting dead letters are at the bound.

The node that leads such a queue tells every node (node/control/publisher_holds.py). That is a lease, so it ends with
its sender. A client's message for the queue gets no plan meanwhile, and so is neither stored nor confirmed.

A node of release 1.3 also holds an exclusive queue whose backlog fills its memory.
"""

from collections.abc import Collection
from typing import Final

from node.broker.metadata.records import QueueRecord
from node.session.publishing.route_cache import RoutePlan

HOLD_MS: Final = 2_000


class HeldQueues(set[int]):
    """Their uids. Callers test it first, so that they pay nothing while it is empty."""

    __slots__ = ("_by_leader",)

    def __init__(self) -> None:
        super().__init__()
        self._by_leader: dict[int, tuple[int, Collection[int]]] = {}  # until when, and the uids

    def replace(self, leader: int, uids: Collection[int], now_ms: int) -> bool:
        """Take all holds of one node. Returns whether a queue is new here."""
        has_new = not self.issuperset(uids)
        if uids:
            self._by_leader[leader] = (now_ms + HOLD_MS, uids)
        else:
            self._by_leader.pop(leader, None)
        self._merge()
        return has_new

    def expire(self, now_ms: int) -> None:
        if expired := [leader for leader, (until_ms, _) in self._by_leader.items() if until_ms <= now_ms]:
            for leader in expired:
                del self._by_leader[leader]
            self._merge()

    def _merge(self) -> None:
        self.clear()
        self.update(*[uids for _, uids in self._by_leader.values()])

    def backlogged_in(self, plan: RoutePlan) -> list[QueueRecord]:
        """The held exclusive queues of a plan. The node itself sends them nothing either."""
        if self.isdisjoint(plan.uids):
            return []
        return [each for each in plan.records if each.owner is not None and each.uid in self]

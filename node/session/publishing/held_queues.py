"""The queues whose publishers must wait: their waiting dead letters, or their backlog in memory, are at the bound.

The node that leads such a queue tells every node (node/control/publisher_holds.py). That is a lease, so it ends with
its sender. A client's message for the queue gets no plan meanwhile, and so is neither stored nor confirmed.
"""

from collections.abc import Collection, Iterable, Mapping
from typing import Final

from node.broker.metadata.records import QueueRecord
from node.session.clients.connection import ClientConnection
from node.session.publishing.route_cache import RoutePlan

HOLD_MS: Final = 2_000


class HeldQueues(set[int]):
    """Their uids. Callers test it first, so that they pay nothing while it is empty.

    Attributes:
        has_room_for_owners: by uid, for the held queues in this node's memory.
    """

    __slots__ = ("_by_leader", "_owner_allowance_bytes", "_owner_marks", "has_room_for_owners")

    def __init__(self) -> None:
        super().__init__()
        self._by_leader: dict[int, tuple[int, Collection[int]]] = {}  # until when, and the uids
        self._owner_marks: dict[
            int, int | None
        ] = {}  # by session: its applied bytes when it first met a hold
        self._owner_allowance_bytes = 0
        self.has_room_for_owners: Mapping[int, bool] = {}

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
        """The exclusive queues among those of a plan. The node itself sends them nothing either."""
        if self.isdisjoint(plan.uids):
            return []
        return [each for each in plan.records if each.owner is not None and each.uid in self]

    def set_owners(self, sessions: Iterable[int], allowance_bytes: int) -> None:
        """Name the clients of this node that own a held queue, and what they may add to held queues elsewhere."""
        self._owner_marks = {each: self._owner_marks.get(each) for each in sessions}
        self._owner_allowance_bytes = allowance_bytes // max(len(self._owner_marks), 1)

    def spares(self, session: ClientConnection, plan: RoutePlan) -> bool:
        """Whether it owns a held queue, and may still publish this. Its acks end the hold, and would wait behind it.

        Of a queue in this node's memory, only the growth counts, so one that consumes as much as it adds never waits.
        """
        uids, has_room = self & plan.uids, self.has_room_for_owners
        if session.id not in self._owner_marks or not all(has_room.get(uid, True) for uid in uids):
            return False
        if uids <= has_room.keys():
            return True
        applied_bytes = session.submitted_bytes - session.pending_bytes
        if (mark := self._owner_marks[session.id]) is None:
            mark = self._owner_marks[session.id] = applied_bytes
        return applied_bytes - mark <= self._owner_allowance_bytes

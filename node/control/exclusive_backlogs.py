"""Bounds the messages that wait in this node's transient queues. Their bodies have no disk, so they take memory.

The queues share a pool, which is half of the memory that the node has to spare. A queue may take as much as is still
free in the pool, which is the dynamic threshold of a switch's shared buffer. So one stalled subscriber gets half of the
pool, and however many stall, some is left for those that keep up. Beyond that, the publishers of the queue are held up
(publisher_holds.py).

Other nodes still send what they have routed before they learn of a hold. In a large cluster that can be more than this
node has left. Then it takes nothing from them until it has room again, and they keep it meanwhile.

The memory is taken by entries, each of which stays while any queue needs one of its messages. Their sum is exact. The
weight of a queue is that of the entries which it keeps, so each queue of a fanout weighs as much as all together.
"""

from collections.abc import Mapping
from heapq import nlargest
from typing import Final

from cluster.replication.transient_group import ENTRY_BYTES, TransientGroup
from cluster.types import Entry
from node.broker.queues.transient import TransientQueueMachine
from node.session.flow_control.memory_guard import MemoryGuard

RELEASE_SHARE: Final = 0.875
"""A hold ends below this share of the threshold."""
REVIEW_STEP_DIVISOR: Final = 16
"""The queues are reviewed again as soon as they have taken one of so many parts of what was free."""
OWNER_ALLOWANCE_DIVISOR: Final = 4
"""One of so many parts of the pool is for what the owners of held queues still add to them."""
WEIGHED_QUEUES_MAX: Final = 32
"""In one review, those that have changed most. The others are taken to have messages like their earlier ones."""


class ExclusiveBacklogs:
    """Decides which transient queues hold up their publishers. While all are short, it looks at none of them.

    Attributes:
        held: the weight of each such queue in bytes, by uid.
        has_room_for_owners: by uid, whether it has grown by less than its allowance since its hold began.
    """

    def __init__(self, group: TransientGroup, machine: TransientQueueMachine, guard: MemoryGuard) -> None:
        self._group = group
        self._machine = machine
        self._guard = guard
        self.held: dict[int, int] = {}
        self.has_room_for_owners: dict[int, bool] = {}
        self._first_weights: dict[int, int] = {}  # of `held`
        self._weighed: dict[int, tuple[int, int]] = {}  # by uid: so many messages have weighed so many bytes
        self._room = guard.own_room
        self._measured_bytes = 0  # the part of `size_bytes` that `_room` has seen

    @property
    def size_bytes(self) -> int:
        """Of all queues together."""
        return self._group.memory_bytes

    @property
    def entries(self) -> Mapping[int, Entry]:
        """What `size_bytes` counts."""
        return self._group.entries

    @property
    def owner_allowance_bytes(self) -> int:
        return self._pool_bytes // OWNER_ALLOWANCE_DIVISOR

    def review(self) -> None:
        """Bring `held` up to date, and tell the group at which size that is due again."""
        if self._room is not self._guard.own_room:
            self._room, self._measured_bytes = self._guard.own_room, self.size_bytes
        size_bytes, reserve_bytes = self.size_bytes, self._room.reserve_bytes
        free_bytes = self._pool_bytes - size_bytes
        if size_bytes <= free_bytes * RELEASE_SHARE:  # no queue weighs more than all
            self.held, self._weighed = {}, {}
        else:
            weights = self._weigh_all()
            # Whatever has filled the pool, a subscriber that keeps up gets its share of a reserve.
            threshold = max(free_bytes, reserve_bytes // max(len(weights), 1))
            self.held = {
                uid: weight
                for uid, weight in weights.items()
                if weight > (threshold * RELEASE_SHARE if uid in self.held else threshold)
            }
        self._review_allowances()
        self._group.is_full = free_bytes < 0 and size_bytes - self._measured_bytes >= self._room.free_bytes
        self._group.report_growth(max(free_bytes, reserve_bytes) // REVIEW_STEP_DIVISOR)

    def _review_allowances(self) -> None:
        first = {uid: self._first_weights.get(uid, weight) for uid, weight in self.held.items()}
        self._first_weights = first
        allowance_bytes = self.owner_allowance_bytes // max(len(first), 1)
        self.has_room_for_owners = {uid: self.held[uid] - first[uid] <= allowance_bytes for uid in first}

    def heaviest(self) -> tuple[int, int]:
        """The weight and the uid of a queue, for operators. Zeros: all are empty."""
        weights = self.held or self._machine.stored_bytes_by_uid()
        weight, uid = max(zip(weights.values(), weights, strict=True), default=(0, 0))
        return min(weight, self.size_bytes), uid

    @property
    def _pool_bytes(self) -> int:
        return max((self._room.spare_bytes + self._measured_bytes) // 2, self._room.reserve_bytes)

    def _weigh_all(self) -> dict[int, int]:
        """By uid, for the queues that have messages."""
        machine, size_bytes = self._machine, self.size_bytes
        counts, body_bytes = machine.message_counts(), machine.stored_bytes_by_uid()
        weighed = self._weighed = {uid: self._weighed.get(uid, (0, 0)) for uid in counts}
        changes = {
            uid: change
            for uid, count in counts.items()
            if (change := abs(count - weighed[uid][0])) or uid not in self.held
        }
        for uid in nlargest(WEIGHED_QUEUES_MAX, changes, key=changes.__getitem__):
            weighed[uid] = (counts[uid], machine.kept_bytes(uid, self._entry_bytes))
        return {
            uid: min(max(weight * counts[uid] // max(count, 1), body_bytes.get(uid, 0)), size_bytes)
            for uid, (count, weight) in weighed.items()
        }

    def _entry_bytes(self, indexes: set[int]) -> int:
        entries = self._group.entries
        return sum([len(entries[index].data) + ENTRY_BYTES for index in indexes if index in entries])

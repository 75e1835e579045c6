"""What each node stores, against its fair share: the part of all bytes that would make the disks equally full.

The planner, the swaps and the moves of queues all judge by this, so that none undoes the work of another. Queues leave
a node only if it exceeds its share by a tolerance, and nothing that can wait takes it beyond half of that.
"""

from collections import Counter
from collections.abc import Iterable, Mapping

from cluster.membership.usage import SPARE_SHARE, Usage
from cluster.roster import Roster, State

TOLERANCE = 0.15
"""Of a fair share."""
TOLERATED_BYTES = 1 << 30
TOLERATED_FILL = 0.1
"""The tolerance is at least so many bytes, or so much of a smaller disk. It shrinks as the disks fill up."""
TOLERATED_FILL_MIN = 0.02
"""Of a disk. The tolerance shrinks no further."""
NEGLIGIBLE_FRACTION = 1 / 32
"""Of the tolerance. Even an empty shard stores a little."""
SIZE_ERROR_FACTOR = 1.3
"""A change must help even if it turns out so many times as large, for the sizes are estimates."""
LEAVING_PSEUDO_NODE = ""
"""In place of a node's name, for all members that leave. They have no share."""

BytesDelta = Mapping[str, int]
"""The bytes that nodes would gain or lose, by name."""


class DiskShares:
    """Goes by the wanted voters, and leaves out the bytes that are about to be freed.

    Attributes:
        is_known: all members have reported their disks. Otherwise no node is overfull, and all changes are tolerated.
        capacity, held: by node.
    """

    def __init__(self, roster: Roster, usage: Usage) -> None:
        self._node_names = {
            node: LEAVING_PSEUDO_NODE if member.state is State.LEAVING else member.profile.node_name
            for node, member in roster.members.items()
        }
        active = roster.ids(State.ACTIVE)
        self.is_known = bool(active) and all(node in usage.disks for node in active)
        self.capacity = dict.fromkeys(self._node_names.values(), 1)
        for name in roster.node_names_of(active) if self.is_known else ():
            disks = [usage.disks[each.id] for each in roster.processes_of(name) if each.id in usage.disks]
            free_bytes = min([disk.capacity_bytes - disk.stored_bytes for disk in disks])
            self.capacity[name] = max(free_bytes + sum([disk.stored_bytes for disk in disks]), 1)
        self.held: Counter[str] = Counter()
        for gid, placement in enumerate(roster.placements):
            for node in placement.voters:
                if node in roster.members:  # a recovery plans without the lost ones
                    self.add(node, usage.size_of(gid))
        self.mean_fill = self.held.total() / sum(self.capacity.values())

    def add(self, node: int, size_bytes: int) -> None:
        self.held[self._node_names[node]] += size_bytes

    def holders(self, members: Iterable[int]) -> set[str]:
        return {self._node_names[node] for node in members}

    def fill_of(self, members: Iterable[int]) -> float:
        """The sum over their disks, of which a full one counts 1."""
        return sum([self.held[name] / self.capacity[name] for name in sorted(self.holders(members))])

    def has_room(self, node: int, added_bytes: int = 0) -> bool:
        """Whether a member is known to keep its spare space."""
        name = self._node_names[node]
        return self.is_known and self.held[name] + added_bytes <= (1 - SPARE_SHARE) * self.capacity[name]

    def excess(self, name: str) -> float:
        """The bytes above its share."""
        return self.held[name] - self.mean_fill * self.capacity[name]

    def tolerance(self, name: str) -> float:
        capacity, fill = self.capacity[name], self.mean_fill
        usual = max(TOLERANCE * fill * capacity, min(TOLERATED_BYTES, TOLERATED_FILL * capacity))
        return min(usual, max((1 - fill) / 2, TOLERATED_FILL_MIN) * capacity)

    def overfull(self) -> set[str]:
        return {name for name in self.capacity if self.is_known and self.excess(name) > self.tolerance(name)}

    def change(self, size_bytes: int, old: Iterable[int], new: Iterable[int]) -> dict[str, int]:
        """If so many bytes went from some members to others. A node that is among both is left out."""
        losers, gainers = self.holders(old), self.holders(new)
        return {name: size_bytes if name in gainers else -size_bytes for name in sorted(losers ^ gainers)}

    def gain(self, change: BytesDelta) -> float:
        """How much the sum of held * fill would fall, at least. That sum is least when all disks are equally full."""
        return -sum(
            [
                size * (2 * self.held[name] + SIZE_ERROR_FACTOR * size) / self.capacity[name]
                for name, size in change.items()
            ]
        )

    def is_negligible(self, change: BytesDelta) -> bool:
        return any(abs(size) <= NEGLIGIBLE_FRACTION * self.tolerance(name) for name, size in change.items())

    def tolerates(self, change: BytesDelta, *, negligible: float = NEGLIGIBLE_FRACTION) -> bool:
        """Whether a change that has another purpose gives no reason for a move of queues."""
        if not self.is_known or self.gain(change) > 0:
            return True
        return all(
            size <= max(negligible * self.tolerance(name), self.tolerance(name) / 2 - self.excess(name))
            for name, size in change.items()
        )

    def allows_swap(self, change: BytesDelta) -> bool:
        """Whether a swap of two shards leaves the other balancers nothing to undo.

        Queues move and spillover shards are placed only while a node is overfull, and each move lowers the sum in
        `gain`. So no swap raises that sum meanwhile, however little and on whichever nodes. No swap makes a node
        overfull either, so once none is, only the swaps go on.
        """
        if not self.is_known:
            return True
        overfull = self.overfull()
        if overfull and self.gain(change) < 0:
            return False
        return self.tolerates(change) and all(
            name in overfull or self.excess(name) + size <= self.tolerance(name)
            for name, size in change.items()
        )

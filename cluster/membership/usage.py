"""How busy and how large the shards are, and how much room the nodes have for them.

The figures are not replicated. Each node has what the others reported last (node/control/usage_reports.py).
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from cluster.roster import Roster

SPARE_SHARE = 0.2
"""A move that could wait leaves this share of a node's space free."""
SMALL_SHARD_BYTES_MAX = 64 << 20
"""A shard up to this size is cheap to copy."""


class Disk(NamedTuple):
    """Args:
    stored_bytes: by the replicas of a member.
    capacity_bytes: what they may store before its disk alarm.
    headroom_bytes: like `Usage.free`, with the space below the alarm that a move may borrow.
    """

    stored_bytes: int
    capacity_bytes: int
    headroom_bytes: int


@dataclass(slots=True)
class Usage:
    """What is missing is unknown.

    Args:
        load: by shard: messages a second, in which an entry counts as several; smoothed.
        stored: by shard: the bytes of one replica.
        stored_at_leader: by shard that another member leads: what a copy of it would take.
        free: by member: the bytes that it can store before its disk alarm.
        evacuating: the members that should give up their votes, because they are low on disk (low_disks.py).
        recently_low_members: the members that are low on disk, or were lately. They get no replica that could wait.
        changed_ms: by shard: when it last became busy, or a queue came or went. Its load is smoothed only since then.
        disks: by member. This and the next two are reported only if there are more nodes than replicas.
        live: like `stored`, without the bytes that are about to be freed.
        obstacles: by shard: why its leader moves no queue for the sake of the disks.
        unsettled: the shards between which a backlog moves, or has just moved.
        own_messages_per_s: that have come into the replicas of this member lately; not smoothed.
    """

    load: dict[int, int] = field(default_factory=dict)
    stored: dict[int, int] = field(default_factory=dict)
    free: dict[int, int] = field(default_factory=dict)
    evacuating: frozenset[int] = frozenset()
    recently_low_members: frozenset[int] = frozenset()
    changed_ms: dict[int, int] = field(default_factory=dict)
    disks: dict[int, Disk] = field(default_factory=dict)
    live: dict[int, int] = field(default_factory=dict)
    obstacles: dict[int, int] = field(default_factory=dict)
    unsettled: frozenset[int] = frozenset()
    own_messages_per_s: int = 0
    stored_at_leader: dict[int, int] = field(default_factory=dict)

    def size_of(self, gid: int) -> int:
        return self.live.get(gid, self.stored.get(gid, 0))


class DiskHeadroom:
    """The space of each node, less that for the replicas which it has yet to copy. Its processes share one disk.

    Args:
        voting: the actual voters of each group.

    Attributes:
        capacity: by node, for replicas. A node that has not reported is missing, and has room for everything.
    """

    def __init__(self, roster: Roster, usage: Usage, voting: Mapping[int, Collection[int]]) -> None:
        self._stored_bytes = usage.stored
        self._recently_low_members = usage.recently_low_members
        self._actual_voters = voting
        self._node_of = {n: each.profile.node_name for n, each in roster.members.items() if n in usage.free}
        self._free_bytes: dict[str, int] = {}
        for node, name in self._node_of.items():
            self._free_bytes[name] = min(usage.free[node], self._free_bytes.get(name, usage.free[node]))
        self.capacity = dict(self._free_bytes)
        for gid, voters in voting.items():
            for node in voters:
                if node in self._node_of:
                    self.capacity[self._node_of[node]] += usage.stored.get(gid, 0)
        for gid, placement in enumerate(roster.placements):
            for node in placement.voters:
                self.reserve(gid, node)

    def fits(self, gid: int, node: int, *, is_needed: bool = False) -> bool:
        """Whether a member can take a replica. `is_needed`: otherwise the shard lacks one, or a drain waits."""
        if node in self._recently_low_members and not is_needed:
            return False
        if not (size_bytes := self._bytes_to_copy(gid, node)):
            return True
        name = self._node_of[node]
        return size_bytes <= self._free_bytes[name] - (0 if is_needed else SPARE_SHARE * self.capacity[name])

    def members_without_room(self, gid: int, *, is_needed: bool = False) -> frozenset[int]:
        """The members on which a replica does not fit."""
        members = {*self._recently_low_members, *(self._node_of if self._stored_bytes.get(gid) else ())}
        return frozenset([node for node in members if not self.fits(gid, node, is_needed=is_needed)])

    def is_cheap_to_copy(self, gid: int) -> bool:
        """Whether a shard is known to be small, and fits everywhere."""
        return (
            gid in self._stored_bytes
            and self._stored_bytes[gid] <= SMALL_SHARD_BYTES_MAX
            and not self.members_without_room(gid)
        )

    def reserve(self, gid: int, node: int) -> None:
        if size_bytes := self._bytes_to_copy(gid, node):
            self._free_bytes[self._node_of[node]] -= size_bytes

    def release(self, gid: int, node: int) -> None:
        """Undo `reserve`. The space of a replica that exists is free only after its move."""
        if size_bytes := self._bytes_to_copy(gid, node):
            self._free_bytes[self._node_of[node]] += size_bytes

    def _bytes_to_copy(self, gid: int, node: int) -> int:
        return (
            self._stored_bytes.get(gid, 0)
            if node in self._node_of and node not in self._actual_voters.get(gid, ())
            else 0
        )

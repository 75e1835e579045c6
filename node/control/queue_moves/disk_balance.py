"""Chooses the queues that leave a shard for the sake of the disks, as a pure function.

Each move lowers the sum in `DiskShares.gain`, so the moves come to rest. They begin when a node is overfull, and go on
until it has its share.
"""

from collections import Counter
from collections.abc import Iterable
from enum import IntEnum
from typing import NamedTuple

from cluster.membership.disk_shares import LEAVING_PSEUDO_NODE, NEGLIGIBLE_FRACTION, DiskShares
from cluster.membership.planner import colocated_pairs
from cluster.membership.usage import Usage
from cluster.roster import Roster

CHOSEN_QUEUES_MAX = 64
ROOM_FRACTION_MAX = 0.9
"""Of a node's room, by the copies that are planned at once."""


class Obstacle(IntEnum):
    """Why a shard gives no queue away. Nodes send each other the numbers."""

    NONE = 0
    MEASURING = 1
    DISABLED = 2
    DELAYED = 3  # the imbalance has not lasted yet
    NO_TARGET = 4  # no shard is on emptier nodes
    NO_ROOM = 5
    TOO_LARGE = 6
    SHARED = 7  # with other queues, so its messages would stay as well
    BOUND = 8  # to a session
    PLACED = 9  # by an operator
    BACKING_OFF = 10
    SPLIT = 12  # its colocation group is in several shards


class Backlog(NamedTuple):
    """A queue, with all that are kept with it. `obstacle`: why it must stay."""

    uid: int
    size_bytes: int
    obstacle: Obstacle = Obstacle.NONE


class Choice(NamedTuple):
    """The target of each queue, by uid. If there are none, `obstacle` is what keeps most bytes in place."""

    targets: dict[int, int]
    obstacle: Obstacle = Obstacle.NONE


def choose_disk_moves(roster: Roster, usage: Usage, source: int, backlogs: Iterable[Backlog]) -> Choice:
    """The shards must have the voters that the roster wants, and no other backlog may be on its way."""
    balancer = _DiskBalancer(roster, usage, source)
    if not balancer.has_excess():
        return Choice({})
    kept: Counter[Obstacle] = Counter()
    for backlog in sorted(backlogs, key=lambda each: (-each.size_bytes, each.uid)):
        kept[backlog.obstacle or balancer.place(backlog)] += backlog.size_bytes
        if len(balancer.chosen) == CHOSEN_QUEUES_MAX or not balancer.has_excess():
            break
    return Choice(balancer.chosen) if balancer.chosen or not kept else Choice({}, kept.most_common(1)[0][0])


def is_urgent(roster: Roster, usage: Usage, source: int) -> bool:
    """Whether a voter of a shard is low on disk, was so lately, or waits to leave."""
    voters = roster.placements[source].voters
    return any(node in usage.recently_low_members or roster.members[node].departure for node in voters)


def moves_to_emptier_nodes(roster: Roster, shares: DiskShares, *, source: int, target: int) -> bool:
    """Whether the nodes that a move relieves are fuller than those that it burdens."""
    placements = roster.placements
    return shares.gain(shares.change(1, placements[source].voters, placements[target].voters)) > 0


def room_for_copy(roster: Roster, usage: Usage, source: int, node: int) -> int:
    """The bytes that a member can take from a shard that gives queues away for the sake of the disks.

    A node with a replica of the source gets them back after the move. So in a shortage it may go below its alarm.
    Otherwise one new node could not relieve three full ones.
    """
    voters = roster.placements[source].voters
    is_repaid = node in roster.members and roster.node_names_of([node]) <= roster.node_names_of(voters)
    if is_repaid and node in usage.disks and not usage.recently_low_members.isdisjoint(voters):
        return usage.disks[node].headroom_bytes
    return usage.free.get(node, 0)


def is_as_safe(roster: Roster, voters: tuple[int, ...], former: tuple[int, ...]) -> bool:
    return len(voters) >= len(former) and colocated_pairs(roster, voters) <= colocated_pairs(roster, former)


class _DiskBalancer:
    """Adds its own choices to the figures at once."""

    def __init__(self, roster: Roster, usage: Usage, source: int) -> None:
        self._roster = roster
        self._shares = shares = DiskShares(roster, usage)
        self._voters = roster.placements[source].voters
        self._overfull = shares.overfull() & shares.holders(self._voters)
        self._free_bytes_by_node = {
            node: ROOM_FRACTION_MAX * room_for_copy(roster, usage, source, node) for node in roster.members
        }
        self._planned_bytes_by_node: Counter[str] = Counter()
        self._targets = self._find_targets(usage, source) if self._overfull else {}
        self.chosen: dict[int, int] = {}

    def _find_targets(self, usage: Usage, source: int) -> dict[tuple[int, ...], int]:
        """One shard of each copyset. It is the largest, because the planner evens out the votes with the empty ones.

        As for the planner, a disk alarm weighs more than hosts and zones.
        """
        roster, shares, own = self._roster, self._shares, self._voters
        shards = sorted(range(1, len(roster.placements)), key=lambda gid: (usage.size_of(gid), -gid))
        barred = shares.holders(usage.recently_low_members & roster.members.keys()) - shares.holders(own) | {
            LEAVING_PSEUDO_NODE
        }
        targets = {
            voters: gid
            for voters, gid in {roster.placements[gid].voters: gid for gid in shards}.items()
            if len(voters) >= len(own) and barred.isdisjoint(shares.holders(voters))
            if self._overfull - shares.holders(voters)
            and moves_to_emptier_nodes(roster, shares, source=source, target=gid)
        }
        safe = {voters: gid for voters, gid in targets.items() if is_as_safe(roster, voters, own)}
        return safe if safe or usage.evacuating.isdisjoint(own) else targets

    def has_excess(self) -> bool:
        shares = self._shares
        self._overfull = {
            n for n in self._overfull if shares.excess(n) > NEGLIGIBLE_FRACTION * shares.tolerance(n)
        }
        return bool(self._overfull)

    def place(self, backlog: Backlog) -> Obstacle:
        shares, size_bytes = self._shares, backlog.size_bytes
        changes = {voters: shares.change(size_bytes, self._voters, voters) for voters in self._targets}
        gains = {
            v: shares.gain(change) for v, change in changes.items() if not self._overfull.isdisjoint(change)
        }
        if not (helpful := [voters for voters, gain in gains.items() if gain > 0]):
            return Obstacle.TOO_LARGE if gains else Obstacle.NO_TARGET
        if not (fitting := [voters for voters in helpful if self._fits(size_bytes, voters)]):
            return Obstacle.NO_ROOM
        # During a drain room is scarce, so none is spent on the relief of other nodes.
        best = max(
            fitting,
            key=lambda each: (-len(changes[each]) * (LEAVING_PSEUDO_NODE in self._overfull), gains[each]),
        )
        self.chosen[backlog.uid] = self._targets[best]
        shares.held.update(changes[best])
        self._planned_bytes_by_node.update(dict.fromkeys(shares.holders(best), size_bytes))
        return Obstacle.NONE

    def _fits(self, size_bytes: int, voters: tuple[int, ...]) -> bool:
        members = self._roster.members
        return all(
            self._planned_bytes_by_node[members[n].profile.node_name] + size_bytes
            <= self._free_bytes_by_node[n]
            for n in voters
        )

"""The planner: decides which members should vote in each group, and which should lead it.

It is a pure function of the roster, and moves as little as it can. In the order of their weight, its aims are: enough
voters, none on a node that leaves; different hosts; different zones; equal shares of votes; equal shares of
leaderships. It never gives a new vote to a node that is unavailable, and takes none away because a node is down: that
is decided in lifecycle.py. Its result is a fixed point, so a cluster at rest stays at rest.
"""

from collections import Counter, deque
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace

from cluster.membership.placement import METADATA_VOTERS_MAX
from cluster.roster import Placement, Roster, State
from cluster.types import METADATA_GROUP

SHARDS_PER_MEMBER = 3
"""So many shards each member should lead: enough to even out their load, and few enough to keep batches full."""
FORMED_SHARE = 6
"""A cluster that was formed with few shards keeps few: one for each member, for every so many of them."""


def plan(
    roster: Roster, available: Collection[int], voting: Mapping[int, Collection[int]]
) -> tuple[Placement, ...]:
    """The placements that the roster should have.

    Args:
        available: the members that could take a vote now.
        voting: the actual voters of each group.
    """
    planner = _VoterPlanner(roster, available, voting)
    voters = planner.plan()
    leaders = _plan_leaders(roster, voters)
    return tuple(
        [Placement(tuple(sorted(each)), leader) for each, leader in zip(voters, leaders, strict=True)]
    )


def add_shards(roster: Roster, voting: Mapping[int, Collection[int]]) -> Roster:
    """The roster with as many shards as its members can keep busy. All of them must be available."""
    active = roster.ids(State.ACTIVE)
    per_member = min(SHARDS_PER_MEMBER, -(-roster.formation.shards // FORMED_SHARE))
    missing = per_member * len(active) - roster.shard_count
    if missing <= 0 or len(active) <= SHARDS_PER_MEMBER or len(active) < len(roster.members):
        return roster
    known = len(roster.placements)
    unplaced = replace(roster, placements=roster.placements + (Placement((), 0),) * missing)
    placements = plan(unplaced, active, {**voting, **dict.fromkeys(range(known, known + missing), ())})
    added = tuple([placement.voters for placement in placements[known:]])
    return replace(roster, placements=placements, added_shards=roster.added_shards + added)


def crowding(roster: Roster, voters: Collection[int]) -> tuple[int, int]:
    """How many pairs of these members share a host, and how many a zone."""
    profiles = [roster.members[node].profile for node in voters]
    hosts = Counter([profile.host for profile in profiles if profile.host])
    zones = Counter([profile.zone for profile in profiles])
    return _pairs(hosts), _pairs(zones)


def _pairs(counts: Mapping[str, int]) -> int:
    return sum([count * (count - 1) // 2 for count in counts.values()])


class _VoterPlanner:
    def __init__(
        self, roster: Roster, available: Collection[int], voting: Mapping[int, Collection[int]]
    ) -> None:
        self._roster = roster
        self._active = roster.ids(State.ACTIVE)
        self._candidates = [node for node in self._active if node in available]
        # Two voters survive no failure. If a third is on its way, a group goes from one to three in one change.
        is_growing = any(node in available for node in roster.ids(State.JOINING))
        self._awaits_third = is_growing and len(self._active) == 2 and roster.replicas > 2
        self._voting = voting
        self._crowdings: dict[frozenset[int], tuple[int, int]] = {}
        self._voters = [
            [node for node in placement.voters if self._keeps(gid, node)]
            for gid, placement in enumerate(roster.placements)
        ]
        self._load = Counter([node for voters in self._voters for node in voters])

    def plan(self) -> list[list[int]]:
        groups = [gid for gid, voters in enumerate(self._voters) if not self._waits(gid, voters)]
        for gid in groups:
            self._resize(gid)
        while any([self._improve(gid) for gid in groups]):  # noqa: C419 - each group gets a step in each pass
            pass
        return self._voters

    def _keeps(self, gid: int, node: int) -> bool:
        """A vote that a node has not got yet does not wait for its return."""
        return node in self._candidates or (node in self._active and node in self._voting[gid])

    def _waits(self, gid: int, voters: list[int]) -> bool:
        return self._awaits_third and len(voters) == 1 and voters == list(self._voting[gid])

    def _count(self, gid: int) -> int:
        wanted = self._metadata_voters() if gid == METADATA_GROUP else self._roster.replicas
        return max(1, min(wanted, len(self._active)))

    def _metadata_voters(self) -> int:
        """Five, but three if there are fewer nodes, or if only that survives a lost zone. Never below a shard's."""
        zones = Counter([self._roster.members[node].profile.zone for node in self._active])
        spread = sum([min(count, METADATA_VOTERS_MAX // 2) for count in zones.values()])
        is_lopsided = len(zones) >= 3 and spread < METADATA_VOTERS_MAX
        count = 3 if is_lopsided or len(self._active) < METADATA_VOTERS_MAX else METADATA_VOTERS_MAX
        return max(count, self._roster.replicas)

    def _resize(self, gid: int) -> None:
        voters, count, roster = self._voters[gid], self._count(gid), self._roster
        while len(voters) < count:
            # Without a candidate, the vote stays where it is, even on a node that leaves.
            spare = [node for node in self._candidates if node not in voters] or [
                node for node in self._voting[gid] if node in roster.members and node not in voters
            ]
            if not spare:
                break
            self._add(
                voters,
                min(
                    spare,
                    key=lambda n: (
                        self._crowding([*voters, n]),
                        self._load[n],
                        n not in self._voting[gid],
                        n,
                    ),
                ),
            )
        if not voters:  # this replica of the group is behind, and knows only voters that are gone
            for node in roster.placements[gid].voters:
                self._add(voters, node)
        while len(voters) > count:
            self._remove(voters, min(voters, key=lambda node: self._worth(gid, node)))

    def _worth(self, gid: int, node: int) -> tuple[object, ...]:
        """Orders the voters of a group by how much it would miss them."""
        rest = [each for each in self._voters[gid] if each != node]
        is_leader = node == self._roster.placements[gid].leader
        return node in self._candidates, self._crowding(rest), -self._load[node], is_leader, -node

    def _improve(self, gid: int) -> bool:
        """Make the best swap that spreads the group better, or as well and with more equal shares."""
        voters, roster, load = self._voters[gid], self._roster, self._load
        leader = roster.placements[gid].leader
        swaps = [
            (
                self._crowding([new, *(v for v in voters if v != old)]),
                load[new] - load[old],
                old == leader,
                old,
                new,
            )
            for old in voters
            if old in self._candidates
            for new in self._candidates
            if new not in voters
        ]
        if not swaps or (best := min(swaps))[:2] >= (self._crowding(voters), -1):
            return False
        self._remove(voters, best[3])
        self._add(voters, best[4])
        return True

    def _crowding(self, voters: list[int]) -> tuple[int, int]:
        key = frozenset(voters)
        if key not in self._crowdings:
            self._crowdings[key] = crowding(self._roster, voters)
        return self._crowdings[key]

    def _add(self, voters: list[int], node: int) -> None:
        voters.append(node)
        self._load[node] += 1

    def _remove(self, voters: list[int], node: int) -> None:
        voters.remove(node)
        self._load[node] -= 1


def _plan_leaders(roster: Roster, voters: Sequence[Sequence[int]]) -> list[int]:
    """Give each node the same number of shards to lead, as far as the votes allow. The metadata does not count."""
    choices = [
        sorted([node for node in each if roster.members[node].state is State.ACTIVE] or each)
        for each in voters
    ]
    leaders = [placement.leader for placement in roster.placements]
    shards = range(METADATA_GROUP + 1, len(leaders))
    load = Counter([leaders[gid] for gid in shards if leaders[gid] in choices[gid]])
    for gid in shards:
        if leaders[gid] not in choices[gid]:
            leaders[gid] = min(choices[gid], key=lambda node: load[node])
            load[leaders[gid]] += 1
    while any(
        _shift_lead(node, leaders, choices, load) for node in sorted(load, key=lambda n: (-load[n], n))
    ):
        pass
    if leaders[METADATA_GROUP] not in choices[METADATA_GROUP]:
        leaders[METADATA_GROUP] = min(choices[METADATA_GROUP], key=lambda node: load[node])
    return leaders


def _shift_lead(start: int, leaders: list[int], choices: Sequence[Sequence[int]], load: Counter[int]) -> bool:
    """Pass one leadership from `start` to a node with two fewer, along the shortest chain of shards that allows it."""
    reached_by: dict[int, int] = {start: METADATA_GROUP}  # node -> the shard that it would take over
    queue = deque([start])
    while queue:
        node = queue.popleft()
        if load[node] <= load[start] - 2:
            load[start] -= 1
            load[node] += 1
            while node != start:
                gid = reached_by[node]
                leaders[gid], node = node, leaders[gid]
            return True
        for gid in range(METADATA_GROUP + 1, len(leaders)):
            if leaders[gid] == node:
                others = [each for each in choices[gid] if each not in reached_by]
                reached_by.update(dict.fromkeys(others, gid))
                queue.extend(others)
    return False

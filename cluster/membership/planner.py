"""The planner: decides which members should vote in each group, and which should lead it.

It is a pure function of the roster, and moves as little as it can. No two voters of a group are processes of one node.
In the order of their weight, its other aims are: enough voters, none on a member that leaves; none on a member that is
low on disk; different hosts; different zones; equal shares of votes; equal shares of leaderships. The metadata counts
for no share, since every member keeps it. The planner never gives a new vote to a member that is unavailable or lacks
the room, and takes none away because a member is down: that is decided in lifecycle.py. A move waits for an unavailable
member if the group would be spread worse without it. The result is a fixed point, so a cluster at rest stays at rest.

Equal shares of votes give way to equally full disks (disk_shares.py), so the small shards even them out. They also
give way to the shards that overfull nodes need for their queues (`find_spillover_shards`).
"""

from collections import Counter, defaultdict, deque
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from itertools import combinations, product

from cluster.membership.copysets import gather
from cluster.membership.disk_shares import LEAVING_PSEUDO_NODE, NEGLIGIBLE_FRACTION, DiskShares
from cluster.membership.placement import METADATA_VOTERS_MAX
from cluster.membership.usage import DiskHeadroom, Usage
from cluster.roster import Placement, Roster, State
from cluster.types import METADATA_GROUP

SHARDS_PER_MEMBER = 3
"""So many shards each member should lead: enough to even out their load, and few enough to keep batches full."""
INITIAL_SHARDS_DIVISOR = 6
"""A cluster that was formed with few shards keeps few: one for each member, for every so many of them."""
FIXED_SHARDS_MEMBERS_MAX = 3
"""Up to so many members, a cluster keeps the shards that it was formed with."""
Voters = tuple[int, ...]


def plan(
    roster: Roster,
    available: Collection[int],
    voting: Mapping[int, Collection[int]],
    usage: Usage | None = None,
) -> tuple[Placement, ...]:
    """The placements that the roster should have.

    Args:
        available: the members that could take a vote now.
        voting: the actual voters of each group.
    """
    return _with_leaders(roster, _VoterPlanner(roster, available, voting, usage or Usage()).plan())


def add_and_regroup_shards(roster: Roster, voting: Mapping[int, Collection[int]], usage: Usage) -> Roster:
    """A planned roster with as many shards as its members can keep busy, on few copysets. All must be running.

    Only small shards are copied for the sake of fewer copysets.
    """
    active = roster.ids(State.ACTIVE)
    if len(active) <= FIXED_SHARDS_MEMBERS_MAX or len(active) < len(roster.members):
        return roster
    known = len(roster.placements)
    per_member = min(SHARDS_PER_MEMBER, -(-roster.formation.shards // INITIAL_SHARDS_DIVISOR))
    if missing := range(known, per_member * len(active) + 1):
        roster = replace(roster, placements=roster.placements + (Placement((), 0),) * len(missing))
        voting = {**voting, **dict.fromkeys(missing, ())}
        roster = replace(roster, placements=plan(roster, active, voting, usage))

    def may_replace(voters: Collection[int], old: int, new: int) -> bool:
        changed = [new if node == old else node for node in voters]
        is_apart = len(roster.node_names_of(changed)) == len(changed)
        return is_apart and colocated_pairs(roster, changed) <= colocated_pairs(roster, voters)

    shards = {gid: each.voters for gid, each in enumerate(roster.placements) if gid != METADATA_GROUP}
    room = DiskHeadroom(roster, usage, voting)
    dear = [gid for gid in range(1, known) if not room.is_cheap_to_copy(gid)]
    shares = DiskShares(roster, usage)

    def fits_anywhere(gid: int) -> bool:
        is_tolerated = all(shares.tolerates({name: usage.size_of(gid)}) for name in shares.capacity)
        return is_tolerated and not room.members_without_room(gid)

    # A vote that has yet to be granted can go to another member at no cost, unless it could overfill that one.
    pinned = {gid: voting[gid] if fits_anywhere(gid) else shards[gid] for gid in dear}
    held = {*usage.unsettled, *find_spillover_shards(roster, usage, active)}
    pinned |= {gid: voters for gid, voters in shards.items() if gid in held}
    gathered = gather(shards, pinned, may_replace)
    placements = _with_leaders(roster, [roster.placements[METADATA_GROUP].voters, *gathered.values()])
    added = tuple([placement.voters for placement in placements[known:]])
    return replace(roster, placements=placements, added_shards=roster.added_shards + added)


def colocated_pairs(roster: Roster, voters: Collection[int]) -> tuple[int, int]:
    """How many pairs of these members share a host, and how many a zone."""
    profiles = [roster.members[node].profile for node in voters]
    hosts = Counter([profile.host for profile in profiles if profile.host])
    zones = Counter([profile.zone for profile in profiles])
    return _count_pairs(hosts), _count_pairs(zones)


def _would_spread(roster: Roster, voters: Collection[int], new: int) -> bool:
    """Whether a group would be spread better with a member in place of one of its voters."""
    swaps = [[new if node == old else node for node in voters] for old in voters]
    present = colocated_pairs(roster, voters)
    return any(
        len(roster.node_names_of(each)) == len(each) and colocated_pairs(roster, each) < present
        for each in swaps
    )


def _count_pairs(counts: Mapping[str, int]) -> int:
    return sum([count * (count - 1) // 2 for count in counts.values()])


class _VoterPlanner:
    def __init__(
        self, roster: Roster, available: Collection[int], voting: Mapping[int, Collection[int]], usage: Usage
    ) -> None:
        self._roster = roster
        self._active = roster.ids(State.ACTIVE)
        self._nodes = roster.node_names_of(self._active)
        self._node_of = {node: member.profile.node_name for node, member in roster.members.items()}
        self._candidates = dict.fromkeys([node for node in self._active if node in available])
        # Two voters survive no failure. If a third is on its way, a group goes from one to three in one change.
        arriving = roster.node_names_of([node for node in roster.ids(State.JOINING) if node in available])
        self._awaits_third_node = (
            bool(arriving - self._nodes) and len(self._nodes) == 2 and roster.replicas > 2
        )
        self._available = available
        self._actual_voters = voting
        self._usage = usage
        self._disk_headroom = room = DiskHeadroom(roster, usage, voting)
        self._disk_shares = DiskShares(roster, usage)
        self._disk_shares.held.clear()
        self._spillover_shards = find_spillover_shards(roster, usage, self._candidates)
        self._best_fits_cache: dict[tuple[frozenset[int], frozenset[int]], list[int]] = {}
        self._planned_voters: list[list[int]] = [[] for _ in roster.placements]
        self._vote_counts = dict.fromkeys(roster.members, 0)
        for gid, placement in enumerate(roster.placements):
            for node in placement.voters:
                room.release(gid, node)
            for node in self._spillover_shards.get(gid, placement.voters):
                if self._keeps_vote(gid, node) and self._is_on_separate_node(node, self._planned_voters[gid]):
                    self._add(gid, node)

    def plan(self) -> list[list[int]]:
        groups = [
            gid
            for gid, voters in enumerate(self._planned_voters)
            if not self._waits_for_third_voter(gid, voters)
        ]
        for gid in groups:
            if len(self._planned_voters[gid]) != self._wanted_voter_count(gid):
                self._resize(gid)
                self._keep_spread(gid)
            self._undo_overfilling_copies(gid)
        if self._usage.evacuating:
            for gid in sorted(groups, key=lambda gid: -self._usage.stored.get(gid, 0)):
                self._evacuate(gid)
        while any([self._make_best_swap(gid) for gid in groups]):  # noqa: C419 - each group gets a step in each pass
            pass
        return self._planned_voters

    def _keeps_vote(self, gid: int, node: int) -> bool:
        """A vote that a node has not got yet does not wait for its return."""
        return node in self._candidates or (node in self._active and node in self._actual_voters[gid])

    def _waits_for_third_voter(self, gid: int, voters: list[int]) -> bool:
        return self._awaits_third_node and len(voters) == 1 and voters == list(self._actual_voters[gid])

    def _wanted_voter_count(self, gid: int) -> int:
        wanted = self._metadata_voter_count() if gid == METADATA_GROUP else self._roster.replicas
        return max(1, min(wanted, len(self._nodes)))

    def _metadata_voter_count(self) -> int:
        """Five, but three if there are fewer nodes, or if only that survives a lost zone. Never below a shard's."""
        zone_of = {self._node_of[node]: self._roster.members[node].profile.zone for node in self._active}
        zones = Counter(zone_of.values())
        spread = sum([min(count, METADATA_VOTERS_MAX // 2) for count in zones.values()])
        is_lopsided = len(zones) >= 3 and spread < METADATA_VOTERS_MAX
        count = 3 if is_lopsided or len(self._nodes) < METADATA_VOTERS_MAX else METADATA_VOTERS_MAX
        return max(count, self._roster.replicas)

    def _resize(self, gid: int) -> None:
        voters, count, roster = self._planned_voters[gid], self._wanted_voter_count(gid), self._roster
        voting = self._actual_voters[gid]
        while len(voters) < count:
            # Without a candidate, the vote stays where it is, even on a member that leaves.
            spare = self._best_fits(
                voters, self._disk_headroom.members_without_room(gid, is_needed=True)
            ) or self._least_colocated(voters, [node for node in voting if node in roster.members])
            if not spare:
                break
            self._add(gid, min(spare, key=lambda node: (self._vote_counts[node], node not in voting, node)))
        if not voters:  # this replica of the group is behind, and knows only voters that are gone
            for node in roster.placements[gid].voters:
                self._add(gid, node)
        while len(voters) > count:
            self._remove(gid, min(voters, key=lambda node: self._voter_rank(gid, node)))

    def _keep_spread(self, gid: int) -> None:
        """Leave votes where they are, if that spreads the group better than the available members can."""
        voters, roster, evacuating = self._planned_voters[gid], self._roster, self._usage.evacuating
        present = [node for node in self._actual_voters[gid] if node not in voters and node not in evacuating]
        staying = [node for node in present if node in self._active]
        best = self._best_spread(gid, staying)
        absent = [node for node in self._active if node not in self._candidates and node not in evacuating]
        if any(_would_spread(roster, best, node) for node in absent):  # a drain waits for that member
            best = self._best_spread(
                gid, [node for node in present if node in staying or node in self._available]
            )
        for node in sorted({*voters} - {*best}):
            self._remove(gid, node)
        for node in sorted({*best} - {*voters}):
            self._add(gid, node)

    def _best_spread(self, gid: int, others: list[int]) -> tuple[int, ...]:
        """The planned voters, with `others` in place of as few as possible. A majority must be available."""
        voters, roster = self._planned_voters[gid], self._roster
        choices = [
            each
            for each in combinations([*voters, *others], len(voters))
            if len(roster.node_names_of(each))
            == len(each)
            < 2 * sum([node in self._available for node in each])
        ]

        def cost(choice: tuple[int, ...]) -> tuple[object, ...]:
            return (
                colocated_pairs(roster, choice),
                len({*choice} - {*voters}),
                len({*choice} - {*self._actual_voters[gid]}),
            )

        return min([tuple(voters), *choices], key=cost)

    def _undo_overfilling_copies(self, gid: int) -> None:
        """Undo planned copies that would overfill a member. Its disk may have been unknown when they were planned."""
        voters, voting, shares, size_bytes = (
            self._planned_voters[gid],
            self._actual_voters[gid],
            self._disk_shares,
            self._usage.size_of(gid),
        )
        for new, old in product(sorted({*voters} - {*voting}), sorted({*voting} - {*voters})):
            rest = [node for node in voters if node != new]
            is_up = old in self._candidates or (old in self._active and old in self._usage.evacuating)
            if not (
                gid != METADATA_GROUP and new in voters and is_up and self._is_on_separate_node(old, rest)
            ):
                continue
            change = shares.change(size_bytes, [new], [old])
            if (
                shares.gain(change) > 0
                and shares.has_room(old, size_bytes)
                and not shares.is_negligible(change)
                and shares.holders([new]) <= shares.overfull()
                and colocated_pairs(self._roster, [*rest, old]) <= colocated_pairs(self._roster, voters)
            ):
                self._remove(gid, new)
                self._add(gid, old)

    def _evacuate(self, gid: int) -> None:
        """Move the votes of members that are low on disk. One for which no other node has room to spare stays.

        If not all can go, the members take turns. So each is missing from some shard, to which queues can then move.
        A member that has given away enough gives no more to one that would become overfull.
        """
        voters, usage, shares = self._planned_voters[gid], self._usage, self._disk_shares
        if gid != METADATA_GROUP and gid not in usage.stored:
            return
        for old in sorted(
            usage.evacuating.intersection(voters), key=lambda node: (-self._vote_counts[node], node)
        ):
            unfit = [
                node
                for node in self._candidates
                if node not in usage.free
                or self._node_of[node] == self._node_of[old]
                or (
                    shares.has_room(old)
                    and not shares.tolerates(shares.change(usage.size_of(gid), [old], [node]))
                )
            ]
            rest = [node for node in voters if node != old]
            if spare := self._best_fits(rest, self._disk_headroom.members_without_room(gid).union(unfit)):
                self._remove(gid, old)
                self._add(gid, min(spare, key=lambda node: (self._vote_counts[node], node)))

    def _voter_rank(self, gid: int, node: int) -> tuple[object, ...]:
        """Orders the voters of a group by how much it would miss them."""
        rest = [each for each in self._planned_voters[gid] if each != node]
        is_leader = node == self._roster.placements[gid].leader
        return (
            node in self._candidates,
            colocated_pairs(self._roster, rest),
            -self._vote_counts[node],
            is_leader,
            -node,
        )

    def _make_best_swap(self, gid: int) -> bool:
        """Make the best swap that spreads the group better, or as well and with more equal shares."""
        voters, roster, load = self._planned_voters[gid], self._roster, self._vote_counts
        swaps, cramped = [], self._disk_headroom.members_without_room(gid).difference(voters)
        for old in voters:
            if old in self._candidates:
                rest = [node for node in voters if node != old]
                fits = self._best_fits(rest, cramped)
                new = min(fits, key=load.__getitem__)
                if old in fits and load[old] - load[new] > 1:
                    new = next(
                        n
                        for n in sorted(fits, key=load.__getitem__)
                        if self._keeps_disks_balanced(gid, old, n)
                    )
                if old not in fits or (gid != METADATA_GROUP and load[old] - load[new] > 1):
                    is_leader = old == roster.placements[gid].leader
                    swaps.append(
                        (colocated_pairs(roster, [*rest, new]), load[new] - load[old], is_leader, old, new)
                    )
        if swaps:
            *_, old, new = min(swaps)
            self._remove(gid, old)
            self._add(gid, new)
        return bool(swaps)

    def _keeps_disks_balanced(self, gid: int, old: int, new: int) -> bool:
        usage, shares = self._usage, self._disk_shares
        if old == new or gid in self._spillover_shards:
            return old == new
        if not usage.stored.get(gid):
            return True
        if gid in usage.unsettled:
            return False
        change = shares.change(usage.size_of(gid), [old], [new])
        if self._spillover_shards and not shares.is_negligible(change):
            # Spillover shards follow the large ones, which must not follow them in turn to even out the votes.
            return shares.gain(change) > 0 and shares.holders([old]) <= shares.overfull()
        return shares.tolerates(change)

    def _best_fits(self, voters: list[int], cramped: frozenset[int]) -> list[int]:
        key = (frozenset(voters), cramped)
        if key not in self._best_fits_cache:
            self._best_fits_cache[key] = self._least_colocated(
                voters, [n for n in self._candidates if n not in cramped]
            )
        return self._best_fits_cache[key]

    def _least_colocated(self, voters: list[int], members: Iterable[int]) -> list[int]:
        """Those of `members` that may vote beside `voters`, and share the fewest hosts and zones with them."""
        roster, node_of = self._roster, self._node_of
        taken = {node_of[node] for node in voters}
        hosts = {roster.members[node].profile.host for node in voters}
        alike: dict[tuple[str, str], list[int]] = {}  # members that crowd equally
        for node in members:
            if node_of[node] not in taken:
                profile = roster.members[node].profile
                alike.setdefault((profile.host if profile.host in hosts else "", profile.zone), []).append(
                    node
                )
        ranked = [(colocated_pairs(roster, [*voters, nodes[0]]), nodes) for nodes in alike.values()]
        least = min([rank for rank, _ in ranked], default=None)
        return sorted([node for rank, nodes in ranked if rank == least for node in nodes])

    def _is_on_separate_node(self, node: int, voters: list[int]) -> bool:
        return all(self._node_of[node] != self._node_of[each] for each in voters)

    def _add(self, gid: int, node: int) -> None:
        self._planned_voters[gid].append(node)
        self._disk_headroom.reserve(gid, node)
        self._disk_shares.add(node, self._usage.size_of(gid))
        self._vote_counts[node] += gid != METADATA_GROUP

    def _remove(self, gid: int, node: int) -> None:
        self._planned_voters[gid].remove(node)
        self._disk_headroom.release(gid, node)
        self._disk_shares.add(node, -self._usage.size_of(gid))
        self._vote_counts[node] -= gid != METADATA_GROUP


def _with_leaders(roster: Roster, voters: Sequence[Sequence[int]]) -> tuple[Placement, ...]:
    leaders = _plan_leaders(roster, voters)
    return tuple(
        [Placement(tuple(sorted(each)), leader) for each, leader in zip(voters, leaders, strict=True)]
    )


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
    while _shift_lead(leaders, choices, load):
        pass
    if leaders[METADATA_GROUP] not in choices[METADATA_GROUP]:
        leaders[METADATA_GROUP] = min(choices[METADATA_GROUP], key=lambda node: load[node])
    return leaders


def _shift_lead(leaders: list[int], choices: Sequence[Sequence[int]], load: Counter[int]) -> bool:
    """Pass one leadership to a member with two fewer, along the shortest chain of shards that allows it."""
    led = defaultdict(list)
    for gid in range(METADATA_GROUP + 1, len(leaders)):
        led[leaders[gid]].append(gid)
    # By member: the shard that it would take over. What a busier member has reached in vain is of no use to the next.
    reached_by: dict[int, int] = {}
    for start in sorted(load, key=lambda node: (-load[node], node)):
        queue = deque([] if start in reached_by else [start])
        reached_by.setdefault(start, METADATA_GROUP)
        while queue:
            node = queue.popleft()
            if load[node] <= load[start] - 2:
                load[start] -= 1
                load[node] += 1
                while node != start:
                    gid = reached_by[node]
                    leaders[gid], node = node, leaders[gid]
                return True
            for gid in led[node]:
                others = [each for each in choices[gid] if each not in reached_by]
                reached_by.update(dict.fromkeys(others, gid))
                queue.extend(others)
    return False


def find_spillover_shards(roster: Roster, usage: Usage, able: Collection[int]) -> dict[int, Voters]:
    """The voters of each spillover shard: one on the emptiest nodes, to which the queues of overfull nodes can move.

    A queue can go only where a shard is, and the planner keeps the shards on few copysets. So while a node is
    overfull, one shard is held where it helps most. An empty one is put there if need be, which copies nothing.
    `able`: the members that could take a vote now.
    """
    shares, spillover = DiskShares(roster, usage), dict[int, Voters]()
    shards = {gid: each.voters for gid, each in enumerate(roster.placements) if gid}
    able = sorted(set(able) - usage.recently_low_members, key=lambda node: (shares.fill_of([node]), node))
    for name in sorted(shares.overfull()):
        source = shards[max([g for g in shards if name in shares.holders(shards[g])], key=usage.size_of)]
        best = _best_voters(roster, shares, source, able)
        if name in shares.holders(best) or not {*best} <= {*able} or len(best) != roster.voter_count:
            continue
        if colocated_pairs(roster, best) > max(
            [colocated_pairs(roster, each) for each in shards.values() if each != source], default=(0, 0)
        ):
            continue  # the planner would spread it again
        # The fills change all the time, so a shard that is nearly as good will do.
        tolerance = min([shares.tolerance(each) / shares.capacity[each] for each in shares.holders(best)])
        source_nodes = shares.holders(source)
        existing = [
            gid
            for gid, voters in shards.items()
            if name not in shares.holders(voters)
            if len(shares.holders(voters) & source_nodes) == len(shares.holders(best) & source_nodes)
            if len(voters) == len(best) and {*voters} <= {*able}
            if shares.fill_of(voters) <= shares.fill_of(best) + tolerance / 2
            if colocated_pairs(roster, voters) <= colocated_pairs(roster, best)
        ]
        bytes_max = NEGLIGIBLE_FRACTION * min(map(shares.tolerance, shares.holders(best)))
        empty = [
            gid for gid in shards if gid not in spillover and usage.stored.get(gid, bytes_max) < bytes_max
        ]
        if existing:
            gid = max(existing, key=usage.size_of)
            spillover[gid] = shards[gid]
        elif empty and not usage.unsettled:
            gid = min(empty, key=lambda gid: (usage.load.get(gid, 0), len({*best} - {*shards[gid]})))
            spillover[gid] = shards[gid] = best
    return spillover


def _best_voters(roster: Roster, shares: DiskShares, voters: Voters, able: Sequence[int]) -> Voters:
    """With the emptiest members in place of the overfull ones, or during a drain only of those that leave."""
    relieved = (
        {LEAVING_PSEUDO_NODE}
        if LEAVING_PSEUDO_NODE in shares.holders(voters)
        else shares.overfull() - {LEAVING_PSEUDO_NODE}
    )
    for old in sorted(voters, key=lambda node: -shares.fill_of([node])):
        for new in able if shares.holders([old]) <= relieved else ():
            changed = tuple(sorted([new if node == old else node for node in voters]))
            is_apart = len(roster.node_names_of(changed)) == len(changed)
            is_emptier = LEAVING_PSEUDO_NODE in relieved or shares.fill_of([new]) < shares.mean_fill
            if (
                is_emptier
                and is_apart
                and colocated_pairs(roster, changed) <= colocated_pairs(roster, voters)
            ):
                voters = changed
                break
    return voters

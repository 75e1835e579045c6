"""Spillover shards: those on the emptiest nodes, to which the queues of overfull nodes can move.

A queue can go only where a shard is, and the planner keeps the shards on few copysets. So while a node is overfull, one
shard is held where it helps most. An empty one is put there if need be, which copies nothing.
"""

from collections.abc import Callable, Collection, Sequence

from cluster.membership.disk_shares import LEAVING_PSEUDO_NODE, NEGLIGIBLE_FRACTION, DiskShares
from cluster.membership.usage import Usage
from cluster.roster import Roster

Voters = tuple[int, ...]
CountColocatedPairs = Callable[[Roster, Collection[int]], tuple[int, int]]


def find_spillover_shards(
    roster: Roster, usage: Usage, able: Collection[int], crowding: CountColocatedPairs
) -> dict[int, Voters]:
    """The voters that each spillover shard should have, by shard. `able`: the members that could take a vote now."""
    shares, spillover = DiskShares(roster, usage), dict[int, Voters]()
    shards = {gid: each.voters for gid, each in enumerate(roster.placements) if gid}
    able = sorted(set(able) - usage.recently_low_members, key=lambda node: (shares.fill_of([node]), node))
    for name in sorted(shares.overfull()):
        source = shards[max([g for g in shards if name in shares.holders(shards[g])], key=usage.size_of)]
        best = _best_voters(roster, shares, source, able, crowding)
        if name in shares.holders(best) or not {*best} <= {*able} or len(best) != roster.voter_count:
            continue
        if crowding(roster, best) > max(
            [crowding(roster, each) for each in shards.values() if each != source], default=(0, 0)
        ):
            continue  # the planner would spread it again
        # The fills change all the time, so a shard that is nearly as good will do.
        tolerance = min([shares.tolerance(each) / shares.capacity[each] for each in shares.holders(best)])
        existing = [
            gid
            for gid, voters in shards.items()
            if shares.holders(voters) & shares.holders(source)
            == shares.holders(best) & shares.holders(source)
            if len(voters) == len(best) and {*voters} <= {*able}
            if shares.fill_of(voters) <= shares.fill_of(best) + tolerance / 2
            if crowding(roster, voters) <= crowding(roster, best)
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


def _best_voters(
    roster: Roster, shares: DiskShares, voters: Voters, able: Sequence[int], crowding: CountColocatedPairs
) -> Voters:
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
            if is_emptier and is_apart and crowding(roster, changed) <= crowding(roster, voters):
                voters = changed
                break
    return voters

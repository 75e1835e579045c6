"""Copysets: shards that have the same voters share their envelopes, so the fewer sets of voters, the fuller these are.

Two shards exchange one voter each, which leaves every member its share of votes. An exchange must raise the sum, over
all pairs of members, of the squared number of shards that they have in common. That sum is bounded, so the search ends.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping
from itertools import combinations

PAIRS_KEPT_SHARE_MAX = 0.8
"""Replicas are copied only if at most this share of the pairs of voters remains."""

MayReplace = Callable[[Collection[int], int, int], bool]
"""Whether, among these voters, the first member may give way to the second."""


def gather(
    shards: Mapping[int, tuple[int, ...]], pinned: Mapping[int, Collection[int]], may_replace: MayReplace
) -> Mapping[int, tuple[int, ...]]:
    """The voters of each shard on fewer copysets, or as they are. `pinned`: by shard, the voters that must stay."""
    search = _Search(shards, pinned, may_replace)
    while any([search.improve(gid) for gid in shards]):  # noqa: C419 - each shard gets a step in each pass
        pass
    gathered = {gid: tuple(sorted(voters)) for gid, voters in search.voters.items()}
    return (
        gathered
        if count_voter_pairs(gathered.values()) <= PAIRS_KEPT_SHARE_MAX * count_voter_pairs(shards.values())
        else shards
    )


def count_voter_pairs(copysets: Iterable[tuple[int, ...]]) -> int:
    """How many pairs of members have a shard in common. Each copyset is ascending."""
    return len({pair for voters in copysets for pair in combinations(voters, 2)})


class _Search:
    def __init__(
        self,
        shards: Mapping[int, tuple[int, ...]],
        pinned: Mapping[int, Collection[int]],
        may_replace: MayReplace,
    ) -> None:
        self._pinned_voters = pinned
        self._may_replace = may_replace
        self.voters: dict[int, list[int]] = {gid: [] for gid in shards}
        self._shards_of: defaultdict[int, list[int]] = defaultdict(list)
        # Shards, by pair of members.
        self._shared_shard_counts: defaultdict[int, Counter[int]] = defaultdict(Counter)
        for gid, voters in shards.items():
            for node in voters:
                self._add(gid, node)

    def improve(self, gid: int) -> bool:
        """Make the best exchange that gives this shard a voter which has more in common with its others."""
        voters, exchanges = self.voters[gid], []
        for old in voters:
            if old in self._pinned_voters.get(gid, ()):
                continue
            ties: dict[int, int] = {}
            for node in voters:
                if node != old:
                    for partner, count in self._shared_shard_counts[node].items():
                        ties[partner] = ties.get(partner, 0) + count
            for new, count in ties.items():
                if count + len(voters) - 1 > ties[old] and new not in voters:
                    exchanges += [
                        (-gain, old, new, other)
                        for other in self._shards_of[new]
                        if (gain := self._gain(gid, old, other, new)) > 0
                    ]
        for _, old, new, other in sorted(exchanges):
            if self._may_replace(voters, old, new) and self._may_replace(self.voters[other], new, old):
                self._remove(gid, old)
                self._remove(other, new)
                self._add(gid, new)
                self._add(other, old)
                return True
        return False

    def _gain(self, gid: int, old: int, other: int, new: int) -> int:
        """Half of what the sum gains if `old` goes from `gid` to `other`, and `new` the opposite way."""
        ours, theirs = self.voters[gid], self.voters[other]
        if old in theirs or new in self._pinned_voters.get(other, ()):
            return 0
        with_old, with_new, gain = self._shared_shard_counts[old], self._shared_shard_counts[new], 0
        for node in ours:
            if node != old and node not in theirs:
                gain += with_new.get(node, 0) - with_old.get(node, 0) + 1
        for node in theirs:
            if node != new and node not in ours:
                gain += with_old.get(node, 0) - with_new.get(node, 0) + 1
        return gain

    def _add(self, gid: int, node: int) -> None:
        for each in self.voters[gid]:
            self._shared_shard_counts[each][node] += 1
        self._shared_shard_counts[node].update(self.voters[gid])
        self.voters[gid].append(node)
        self._shards_of[node].append(gid)

    def _remove(self, gid: int, node: int) -> None:
        self.voters[gid].remove(node)
        self._shards_of[node].remove(gid)
        for each in self.voters[gid]:
            self._shared_shard_counts[each] -= Counter([node])
        self._shared_shard_counts[node] -= Counter(self.voters[gid])

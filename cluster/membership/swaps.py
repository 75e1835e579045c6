"""Balances load and disk: two shards swap their leaders, or all their places.

A swap leaves each member its numbers of votes and leaderships, and keeps the copysets, so the planner has nothing to
undo. The cost of a placement is the sum of the squares of each member's load and each node's stored bytes, both
relative to a fair share. Each swap lowers it by a margin. So under a steady load the swaps end.

The disks come first: a swap must leave the moves of queues and the planner nothing to undo (`DiskShares.allows_swap`).
"""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from heapq import nlargest

from cluster.membership.disk_shares import DiskShares
from cluster.membership.usage import DiskHeadroom, Usage
from cluster.roster import Placement, Roster

GAIN_MIN = 0.04
"""Of the cost of the members that a swap concerns."""
LEADER_WEIGHT = 2
"""A shard is about so many times as much work for its leader as for a follower."""
FAIR_LOAD_MIN = 10_000
FAIR_BYTES_MIN = 1 << 30
FAIR_FILL_MIN = 0.1
"""A fair share is at least this load, and so many bytes or so much of the disk. Smaller differences are no trouble."""
CANDIDATES_MAX = 6
"""Shards for which a partner is sought, for each swap. This bounds the time of a search."""
SWAPS_MAX = 4
"""At a time."""
IMBALANCE_MS_MIN = 30_000
ASSUMED_COPY_BYTES_PER_S = 32 << 20
"""An imbalance must last for `IMBALANCE_MS_MIN`, and a second more for each so many bytes that its swaps would copy."""

Swap = dict[int, Placement]
"""The new placements of two shards."""


class Swapper:
    """The hysteresis in time: a burst, or a backlog that soon goes, moves nothing."""

    def __init__(self) -> None:
        self._imbalanced_since_ms: int | None = None  # from when on each check has found a swap

    def check(self, roster: Roster, usage: Usage, now_ms: int) -> Roster:
        """The roster with the swaps that are due. The cluster must be as the roster wants it."""
        swapped = swap(roster, usage)
        if swapped == roster:
            self.reset()
            return roster
        self._imbalanced_since_ms = now_ms if self._imbalanced_since_ms is None else self._imbalanced_since_ms
        copied_bytes = sum(
            [
                usage.stored.get(gid, 0) * len({*new.voters} - {*old.voters})
                for gid, (old, new) in enumerate(zip(roster.placements, swapped.placements, strict=True))
            ]
        )
        if (
            now_ms - self._imbalanced_since_ms
            < IMBALANCE_MS_MIN + 1000 * copied_bytes // ASSUMED_COPY_BYTES_PER_S
        ):
            return roster
        self.reset()
        return swapped

    def reset(self) -> None:
        self._imbalanced_since_ms = None


def swap(roster: Roster, usage: Usage) -> Roster:
    """The roster after the next few swaps. There are none without all figures, or if each member has each shard."""
    shards = range(1, len(roster.placements))
    is_known = all(gid in usage.load and gid in usage.stored for gid in shards)
    if (
        not (is_known and usage.free.keys() >= roster.members.keys())
        or len(roster.members) <= roster.voter_count
    ):
        return roster
    market = _SwapSearch(roster, usage)
    for _ in range(SWAPS_MAX):
        candidates = market.candidates()
        best = market.best(market.leader_swaps(candidates)) or market.best(market.placement_swaps(candidates))
        if best is None:
            break
        market.carry_out(best)
    return replace(roster, placements=(roster.placements[0], *market.placements.values()))


class _Resource[Holder]:
    """Load, which members hold, or bytes, which nodes hold.

    Args:
        amounts: by shard.
        shares: how many times each holder bears the amount of a shard with this placement.
        weights: by holder: the cost of an amount is its square times this.
    """

    def __init__(
        self,
        amounts: Mapping[int, int],
        shares: Callable[[Placement], Mapping[Holder, int]],
        weights: Mapping[Holder, float],
        placements: Mapping[int, Placement],
    ) -> None:
        self._amounts = amounts
        self._shares = {placement: shares(placement) for placement in placements.values()}
        self._find_shares = shares
        self._weights = weights
        self._weight_min = min(weights.values())
        self._placements = placements
        self._amount_by_holder: Counter[Holder] = Counter()
        for gid, placement in placements.items():
            self._amount_by_holder.update(
                {holder: share * amounts[gid] for holder, share in shares(placement).items()}
            )

    def gain_max(self, gid: int) -> float:
        """The most that the cost could fall if a shard went elsewhere."""
        total = 0.0
        for holder, share in self._shares_of(self._placements[gid]).items():
            amount = share * self._amounts[gid]
            total += amount * (
                self._weights[holder] * (2 * self._amount_by_holder[holder] - amount)
                - self._weight_min * amount
            )
        return total

    def weigh(self, offer: Swap) -> tuple[float, float]:
        """How much the cost would fall, and how much would be worth a swap."""
        gain = margin = 0.0
        for holder, change in self.changes(offer).items():
            if change:
                weight, held = self._weights[holder], self._amount_by_holder[holder]
                gain -= weight * change * (2 * held + change)
                margin += GAIN_MIN * max(weight * held * held, 1)
        return gain, margin

    def carry_out(self, offer: Swap) -> None:
        """Call this before the placements change."""
        self._amount_by_holder.update(self.changes(offer))

    def changes(self, offer: Swap) -> dict[Holder, int]:
        changes: dict[Holder, int] = {}
        for gid, new in offer.items():
            for placement, amount in (
                (self._placements[gid], -self._amounts[gid]),
                (new, self._amounts[gid]),
            ):
                for holder, share in self._shares_of(placement).items():
                    changes[holder] = changes.get(holder, 0) + share * amount
        return changes

    def _shares_of(self, placement: Placement) -> Mapping[Holder, int]:
        return self._shares.get(placement) or self._find_shares(placement)


class _SwapSearch:
    def __init__(self, roster: Roster, usage: Usage) -> None:
        self.placements = {gid: placement for gid, placement in enumerate(roster.placements) if gid}
        self._disk_headroom = DiskHeadroom(
            roster, usage, {gid: each.voters for gid, each in self.placements.items()}
        )
        self._shares = DiskShares(roster, usage)
        self._resources = (self._load_resource(roster, usage), self._disk(roster, usage))

    def _load_resource(self, roster: Roster, usage: Usage) -> _Resource[int]:
        def shares(placement: Placement) -> dict[int, int]:
            return dict.fromkeys(placement.voters, 1) | {placement.leader: LEADER_WEIGHT}

        total = sum([usage.load[gid] * sum(shares(each).values()) for gid, each in self.placements.items()])
        fair = max(total / len(roster.members), FAIR_LOAD_MIN)
        return _Resource(usage.load, shares, dict.fromkeys(roster.members, 1 / fair**2), self.placements)

    def _disk(self, roster: Roster, usage: Usage) -> _Resource[str]:
        """The cost is least when all disks are equally full."""

        def shares(placement: Placement) -> dict[str, int]:
            return {roster.members[node].profile.node_name: 1 for node in placement.voters}

        capacities = {name: max(capacity, 1) for name, capacity in self._disk_headroom.capacity.items()}
        mean = sum(capacities.values()) / len(capacities)
        sizes = {gid: usage.size_of(gid) for gid in self.placements}
        total = sum([sizes[gid] * len(each.voters) for gid, each in self.placements.items()])
        fair = max(total / len(capacities), min(FAIR_BYTES_MIN, FAIR_FILL_MIN * mean))
        weights = {name: mean / capacity / fair**2 for name, capacity in capacities.items()}
        return _Resource(sizes, shares, weights, self.placements)

    def candidates(self) -> list[int]:
        """The shards whose move promises most."""
        reliefs = {gid: sum([each.gain_max(gid) for each in self._resources]) for gid in self.placements}
        return [
            gid
            for gid in nlargest(CANDIDATES_MAX, reliefs, key=reliefs.__getitem__)
            if reliefs[gid] > GAIN_MIN
        ]

    def leader_swaps(self, candidates: list[int]) -> Iterator[Swap]:
        for gid in candidates:
            ours = self.placements[gid]
            for other, theirs in self.placements.items():
                if (
                    ours.leader != theirs.leader
                    and ours.leader in theirs.voters
                    and theirs.leader in ours.voters
                ):
                    yield {
                        gid: ours._replace(leader=theirs.leader),
                        other: theirs._replace(leader=ours.leader),
                    }

    def placement_swaps(self, candidates: list[int]) -> Iterator[Swap]:
        for gid in candidates:
            ours = self.placements[gid]
            for other, theirs in self.placements.items():
                if ours.voters != theirs.voters and len(ours.voters) == len(theirs.voters):
                    yield {gid: theirs, other: ours}

    def best(self, offers: Iterator[Swap]) -> Swap | None:
        """The one that gains most, if that is worth it by the margin of the resource that it helps most."""
        best, best_gain = None, 0.0
        for offer in offers:
            weighed = [each.weigh(offer) for each in self._resources]
            gain = sum([each for each, _ in weighed])
            if gain > max(best_gain, max(weighed)[1]) and self._fits(offer):
                best, best_gain = offer, gain
        return best

    def _fits(self, offer: Swap) -> bool:
        """Two processes of one node may each get a replica, so the first one counts against the second."""
        incoming, fits = (
            self._new_replicas(offer),
            self._shares.allows_swap(self._resources[1].changes(offer)),
        )
        for gid, node in incoming:
            fits = fits and self._disk_headroom.fits(gid, node)
            self._disk_headroom.reserve(gid, node)
        for gid, node in incoming:
            self._disk_headroom.release(gid, node)
        return fits

    def carry_out(self, offer: Swap) -> None:
        self._shares.held.update(self._resources[1].changes(offer))
        for resource in self._resources:
            resource.carry_out(offer)
        for gid, node in self._new_replicas(offer):
            self._disk_headroom.reserve(gid, node)
        self.placements.update(offer)

    def _new_replicas(self, offer: Swap) -> list[tuple[int, int]]:
        return [
            (gid, node)
            for gid, new in offer.items()
            for node in new.voters
            if node not in self.placements[gid].voters
        ]

"""Chooses the shard of a busy queue: near its clients, and under a leader that is not overloaded (ADR 78).

A queue comes only to a leader with at most `RATIO_TO_MEAN_MAX` times the mean load. It leaves one for its load only if
the other busy queues there have more than `OVERLOAD_FACTOR` times the mean. So only the arrival of a busier queue
drives a queue away, and the moves come to rest, from the busiest queue down.

A swap (cluster/membership/swaps.py) may take a shard away from its clients. So a move towards the clients must also
improve on the place to which the queue has moved last.
"""

from collections.abc import Collection, Iterable, Sequence
from typing import NamedTuple

from cluster.membership.usage import Usage
from cluster.roster import Placement, Roster
from node.control.queue_moves.disk_balance import is_as_safe
from node.control.queue_moves.traffic import Traffic
from node.control.queue_placement import MOVES_MAX, RATIO_TO_MEAN_MAX, large_shards

LOCALITY_GAIN_MIN = 0.25
"""By so much a move must lower `Traffic.extra_hop_share`, in each window."""
OVERLOAD_FACTOR = 1.5
MEAN_LOAD_MIN = 2_500
"""The mean load of a leader counts as at least this. Smaller differences are no trouble."""
SETTLING_MS = 4_000
"""For so long after a queue has come or gone, the other members may not know the load of its leader."""


class BusyQueue(NamedTuple):
    """Args:
    load: its part of `Usage.load`.
    windows: oldest first.
    last_placement: of the shard to which it has moved last, at that time.
    """

    uid: int
    shard: int
    load: float
    windows: Sequence[Traffic]
    last_placement: Placement | None = None


class QueueBalancer:
    """Places the `busy` queues of one leader by the loads of all members, to which it adds its own choices at once.

    Args:
        unmeasured: the source and the target of each move that the loads may not show yet; see `SETTLING_MS`.
    """

    def __init__(
        self,
        roster: Roster,
        usage: Usage,
        busy: Iterable[BusyQueue],
        unmeasured: Collection[tuple[int, int]] = (),
    ) -> None:
        self._roster = roster
        self._usage = usage
        self._placements = places = {gid: place for gid, place in enumerate(roster.placements) if gid}
        self._leader_load = dict.fromkeys(roster.members, 0.0)
        self._replica_load = dict.fromkeys(roster.members, 0.0)
        for gid, place in places.items():
            self._add_load(place, usage.load.get(gid, 0))
        self._mean_leader_load = max(sum(self._leader_load.values()) / len(self._leader_load), MEAN_LOAD_MIN)
        self._busy_load = sum([queue.load for queue in busy])
        self._settling_leaders = {places[gid].leader for move in unmeasured for gid in move if gid in places}
        # Their loads may be higher than reported. Those of the other settling leaders can only be lower.
        self._receiving_leaders = {places[gid].leader for _, gid in unmeasured if gid in places}

    def follows_clients(self, queue: BusyQueue) -> bool:
        """Whether a queue is about to go to its clients, or would return to them if it were moved away."""
        place = self._placements[queue.shard]
        has_room = self._leader_load[place.leader] - queue.load <= RATIO_TO_MEAN_MAX * self._mean_leader_load
        is_near = has_room and queue.windows[-1].extra_hop_share(place) <= 1 - LOCALITY_GAIN_MIN
        return is_near or bool(self._shard_nearer_clients(queue, self._targets(queue.shard)))

    def choose_moves(self, source: int, movable: Iterable[BusyQueue]) -> dict[int, int]:
        """The target of each queue that should leave the shard `source`, by uid."""
        chosen, targets = dict[int, int](), list[int]()
        for queue in movable:
            targets = targets or self._targets(source)
            target = self._shard_nearer_clients(queue, targets) or self._offload_target(queue, targets)
            if target and self._is_ready(self._placements[source], self._placements[target]):
                chosen[queue.uid] = target
                self._add_load(self._placements[source], -queue.load)
                self._add_load(self._placements[target], queue.load)
                self._busy_load -= queue.load
                if len(chosen) == MOVES_MAX:
                    break
        return chosen

    def _is_ready(self, old: Placement, new: Placement) -> bool:
        """Whether a queue can go to the chosen place now. Otherwise it waits until the load there is known."""
        if new.leader in self._receiving_leaders:
            return False
        return new.leader not in self._settling_leaders or self._can_take_load(old, new)

    def _targets(self, source: int) -> list[int]:
        """The shards that are as safe as `source` and have room, the busiest first, whose rounds a queue shares."""
        roster, usage, own = self._roster, self._usage, self._placements[source].voters
        large = large_shards(usage.stored)
        safe = {
            voters
            for voters in {place.voters for place in self._placements.values()}
            if is_as_safe(roster, voters, own)
            if usage.recently_low_members.isdisjoint(voters)
        }
        usable = [gid for gid, place in self._placements.items() if place.voters in safe and gid not in large]
        return sorted([gid for gid in usable if gid != source], key=lambda gid: -usage.load.get(gid, 0))

    def _shard_nearer_clients(self, queue: BusyQueue, targets: list[int]) -> int:
        """A shard that is clearly nearer to the queue's clients; 0: none. A leader that settles is waited for."""
        places, own, traffic = self._placements, self._placements[queue.shard], queue.windows[-1]
        if traffic.extra_hop_share(own) < LOCALITY_GAIN_MIN:
            return 0
        best = min(
            [
                gid
                for gid in targets
                if places[gid].leader in self._settling_leaders or self._can_take_load(own, places[gid])
            ],
            key=lambda gid: (traffic.extra_hop_share(places[gid]), self._leader_load[places[gid].leader]),
            default=0,
        )
        is_worth_it = best and all(
            window.extra_hop_share(places[best]) <= window.extra_hop_share(former) - LOCALITY_GAIN_MIN
            for window in queue.windows
            for former in (own, queue.last_placement or own)
        )
        return best if is_worth_it else 0

    def _can_take_load(self, old: Placement, new: Placement) -> bool:
        """Whether no member that would get more work has clearly more than its share already."""
        share = RATIO_TO_MEAN_MAX * self._mean_leader_load
        return (new.leader == old.leader or self._leader_load[new.leader] <= share) and all(
            node in old.voters or self._replica_load[node] <= len(new.voters) * share for node in new.voters
        )

    def _offload_target(self, queue: BusyQueue, targets: list[int]) -> int:
        """A shard of the least loaded leader, if the queue's own leader is overloaded even without it; 0: none."""
        places, led = self._placements, self._leader_load
        if (
            self._busy_load - queue.load <= OVERLOAD_FACTOR * self._mean_leader_load
            or places[queue.shard].leader in self._settling_leaders
        ):
            return 0

        def rank(gid: int) -> tuple[float, ...]:
            voters, leader = place = places[gid]
            replicated = sum([self._replica_load[node] for node in voters])
            return (
                leader in self._settling_leaders,
                led[leader],
                replicated,
                queue.windows[-1].extra_hop_share(place),
            )

        return min(
            [gid for gid in targets if led[places[gid].leader] <= self._mean_leader_load], key=rank, default=0
        )

    def _add_load(self, place: Placement, load: float) -> None:
        self._leader_load[place.leader] += load
        for node in place.voters:
            self._replica_load[node] += load

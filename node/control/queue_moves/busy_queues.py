"""Chooses the shard of a busy queue: near its clients, and under a leader that is not overloaded (ADR 78).

A queue comes only to a leader with at most `SHARE_MAX` times the mean load. It leaves one for its load only if the
other busy queues there have more than `OVERLOAD` times the mean. So only the arrival of a busier queue drives a queue
away, and the moves come to rest, from the busiest queue down.

A swap (cluster/membership/swaps.py) may take a shard away from its clients. So a move towards the clients must also
improve on the place to which the queue has moved last.
"""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from cluster.membership.usage import Usage
from cluster.roster import Placement, Roster
from node.control.queue_moves.disk_balance import is_as_safe
from node.control.queue_moves.traffic import Traffic
from node.control.queue_placement import MOVES_MAX, SHARE_MAX, large_shards

GAIN_MIN = 0.25
"""By so much a move must lower `Traffic.distance`, in each window."""
OVERLOAD = 1.5
MEAN_LOAD_MIN = 2_500
"""The mean load of a leader counts as at least this. Smaller differences are no trouble."""
SETTLING_MS = 4_000
"""For so long after a queue has come or gone, the other members may not know the load of its leader."""


class BusyQueue(NamedTuple):
    """Args:
    load: its part of `Usage.load`.
    windows: oldest first.
    last_place: of the shard to which it has moved last, at that time.
    """

    uid: int
    shard: int
    load: float
    windows: Sequence[Traffic]
    last_place: Placement | None = None


class QueueBalancer:
    """Places the `busy` queues of one leader by the loads of all members, to which it adds its own choices at once."""

    def __init__(self, roster: Roster, usage: Usage, busy: Iterable[BusyQueue], now_ms: int) -> None:
        self._roster = roster
        self._usage = usage
        self._places = places = {gid: place for gid, place in enumerate(roster.placements) if gid}
        self._leader_load = dict.fromkeys(roster.members, 0.0)
        self._replica_load = dict.fromkeys(roster.members, 0.0)
        for gid, place in places.items():
            self._add(place, usage.load.get(gid, 0))
        self._mean = max(sum(self._leader_load.values()) / len(self._leader_load), MEAN_LOAD_MIN)
        self._busy_load = sum([queue.load for queue in busy])
        self._settling_leaders = {
            places[gid].leader for gid, ms in usage.moved_ms.items() if now_ms < ms + SETTLING_MS
        }

    def follows_clients(self, queue: BusyQueue) -> bool:
        """Whether a queue is about to go to its clients, or would return to them if it were moved away."""
        place = self._places[queue.shard]
        has_room = self._leader_load[place.leader] - queue.load <= SHARE_MAX * self._mean
        is_near = has_room and queue.windows[-1].distance(place) <= 1 - GAIN_MIN
        return is_near or bool(self._nearer(queue, self._targets(queue.shard)))

    def choose_moves(self, source: int, movable: Iterable[BusyQueue]) -> dict[int, int]:
        """The target of each queue that should leave the shard `source`, by uid."""
        chosen, targets = dict[int, int](), list[int]()
        for queue in movable:
            targets = targets or self._targets(source)
            target = self._nearer(queue, targets) or self._offload_target(queue, targets)
            if target and self._places[target].leader not in self._settling_leaders:
                chosen[queue.uid] = target
                self._add(self._places[source], -queue.load)
                self._add(self._places[target], queue.load)
                self._busy_load -= queue.load
                if len(chosen) == MOVES_MAX:
                    break
        return chosen

    def _targets(self, source: int) -> list[int]:
        """The shards that are as safe as `source` and have room, the busiest first, whose rounds a queue shares."""
        roster, usage, own = self._roster, self._usage, self._places[source].voters
        large = large_shards(usage.stored)
        safe = {
            voters
            for voters in {place.voters for place in self._places.values()}
            if is_as_safe(roster, voters, own)
            if usage.backing_off.isdisjoint(voters)
        }
        usable = [gid for gid, place in self._places.items() if place.voters in safe and gid not in large]
        return sorted([gid for gid in usable if gid != source], key=lambda gid: -usage.load.get(gid, 0))

    def _nearer(self, queue: BusyQueue, targets: list[int]) -> int:
        """A shard that is clearly nearer to the queue's clients; 0: none. A leader that settles is waited for."""
        places, own, traffic = self._places, self._places[queue.shard], queue.windows[-1]
        if traffic.distance(own) < GAIN_MIN:
            return 0
        best = min(
            [
                gid
                for gid in targets
                if places[gid].leader in self._settling_leaders or self._has_room(own, places[gid])
            ],
            key=lambda gid: (traffic.distance(places[gid]), self._leader_load[places[gid].leader]),
            default=0,
        )
        is_worth_it = best and all(
            window.distance(places[best]) <= window.distance(former) - GAIN_MIN
            for window in queue.windows
            for former in (own, queue.last_place or own)
        )
        return best if is_worth_it else 0

    def _has_room(self, old: Placement, new: Placement) -> bool:
        """Whether no member that would get more work has clearly more than its share already."""
        share = SHARE_MAX * self._mean
        return (new.leader == old.leader or self._leader_load[new.leader] <= share) and all(
            node in old.voters or self._replica_load[node] <= len(new.voters) * share for node in new.voters
        )

    def _offload_target(self, queue: BusyQueue, targets: list[int]) -> int:
        """A shard of the least loaded leader, if the queue's own leader is overloaded even without it; 0: none."""
        places, led = self._places, self._leader_load
        if (
            self._busy_load - queue.load <= OVERLOAD * self._mean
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
                queue.windows[-1].distance(place),
            )

        return min([gid for gid in targets if led[places[gid].leader] <= self._mean], key=rank, default=0)

    def _add(self, place: Placement, load: float) -> None:
        self._leader_load[place.leader] += load
        for node in place.voters:
            self._replica_load[node] += load

"""Which queues a shard gives to which others.

The moves come to rest. Each move of a busy queue to an idle shard adds a busy shard, and no move takes one away. Each
other move narrows the gap between two shards' numbers of queues.
"""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

BATCH_MAX = 8
"""Queues that move at once."""
BUSY_PER_S = 100
"""A queue is busy from so many deliveries a second, and a shard from this load."""
SHARE_MAX = 1.25
SHARE_MIN = 0.75
"""A shard with between so many times the mean number of queues has about its share."""


class Shard(NamedTuple):
    """Its first fields rank it as a target.

    Args:
        leader_load: of all shards that its leader leads.
    """

    queues: int
    leader_load: float
    load: float
    shard: int


def choose(
    own: Shard, mean: float, rates: Mapping[int, float], movable: Sequence[int], targets: Sequence[Shard]
) -> dict[int, int]:
    """Return the target of each queue that should leave a shard, by uid.

    Args:
        own: the shard.
        mean: the number of queues of all shards.
        rates: deliveries a second of its queues that have any.
        movable: the uids of those that would probably drain, the best first.
    """
    busy = {uid for uid, rate in rates.items() if rate >= BUSY_PER_S}
    total = sum(rates.values()) + 1
    left, chosen = list(targets), dict[int, int]()
    for uid in sorted(movable, key=lambda uid: uid not in busy):
        if len(chosen) >= BATCH_MAX:
            break
        rate = rates.get(uid, 0)
        if busy == {uid}:
            continue
        idle = [each for each in left if each.load < BUSY_PER_S and uid in busy]
        emptier = [
            each
            for each in left
            if _is_uneven(own.queues, each.queues, mean) and (uid not in busy or each.load < own.load)
        ]
        if not idle and not emptier:
            continue
        target = min(idle, key=lambda each: (each.leader_load, each)) if idle else min(emptier)
        chosen[uid] = target.shard
        busy.discard(uid)
        own = own._replace(queues=own.queues - 1, load=own.load * (1 - rate / total))
        total -= rate
        left[left.index(target)] = Shard(
            target.queues + 1, target.leader_load + rate, target.load + rate, target.shard
        )
    return chosen


def _is_uneven(source: int, target: int, mean: float) -> bool:
    is_short = target < SHARE_MIN * mean and source - 1 >= mean
    return source >= target + 2 and (source > SHARE_MAX * mean or is_short)

"""Which queues move, and that the moves come to rest."""

import random

import pytest

from node.control.queue_moves.choice import BATCH_MAX, BUSY_PER_S, Shard, choose

Shards = dict[int, dict[int, float]]
"""By shard and uid, the rate of each queue."""


def settle(shards: Shards, stuck: frozenset[int] = frozenset()) -> int:
    """Move queues until no shard wants to. Returns the number of moves."""
    mean, moves = sum(map(len, shards.values())) / len(shards), 0
    while moves < 10_000:
        before = moves
        for source, rates in shards.items():
            described = {gid: Shard(len(each), 0, sum(each.values()), gid) for gid, each in shards.items()}
            own, movable = described.pop(source), [uid for uid in rates if uid not in stuck]
            chosen = choose(own, mean, rates, movable, list(described.values()))
            assert len(chosen) <= BATCH_MAX and not stuck & chosen.keys()
            for uid, target in chosen.items():
                shards[target][uid] = rates.pop(uid)
            moves += len(chosen)
        if moves == before:
            return moves
    raise AssertionError("no rest")


def grown(queues: int, rate: float) -> Shards:
    return {gid: dict.fromkeys(range(gid, queues, 16) if gid < 16 else (), rate) for gid in range(27)}


@pytest.mark.parametrize("rate", [0, 10 * BUSY_PER_S])
@pytest.mark.parametrize(("queues", "counts"), [(16, {0, 1}), (27, {1}), (160, {5, 6, 7})])
def test_new_shards_get_their_share(queues, counts, rate):
    shards = grown(queues, rate)
    assert settle(shards) <= queues * 11 / 27
    assert set(map(len, shards.values())) <= counts


def test_busy_queues_get_apart_although_the_counts_are_even():
    shards: Shards = {1: {1: 500, 2: 500}, 2: {3: 0, 4: 0}}
    settle(shards)
    assert [sum(rates.values()) for rates in shards.values()] == [500, 500]


def test_shard_keeps_its_only_busy_queue():
    shards: Shards = {1: {1: 500, 2: 0, 3: 0, 4: 0}, 2: {}}
    assert settle(shards, stuck=frozenset({2, 3, 4})) == 0


@pytest.mark.parametrize("seed", range(50))
def test_moves_come_to_rest(seed):
    rng = random.Random(seed)
    shards: Shards = {gid: {} for gid in range(rng.randint(2, 12))}
    count = rng.randint(1, 80)
    for uid in range(count):
        shards[rng.randrange(rng.randint(1, len(shards)))][uid] = rng.choice((0, 0, 60, 150, 5000))
    assert settle(shards, frozenset(rng.sample(range(count), count // 4))) <= 2 * count

"""The index of parked messages answers like a plain list, and is stored from `Behaviour.RELEASE_1_0` on."""

import random
from array import array
from collections import Counter

import pytest

from cluster.replication.steps import finish
from node.broker.queues.checkpoint.layout import LANE_KEY
from node.broker.queues.ordering import rows as key_orders
from node.broker.queues.state import packed, parked_loops, parked_reference
from node.broker.queues.state.key_index import KeyIndex
from node.broker.queues.state.parked import ParkedRuns
from node.broker.queues.state.runs import KEY_SHIFT, key_of
from node.broker.version import Behaviour
from tests.counting import counted
from tests.multiplying.work_scenes import SHARD_SCENES, Q
from tests.sweeps import sweep

KEYS = (1, 2, 3, (1 << 56) - 1)
(PARKED,) = [scene for scene in SHARD_SCENES if scene.name == "parked"]


def restored(parked: ParkedRuns, *, with_index: bool) -> ParkedRuns:
    other = ParkedRuns()
    other.end = parked.end
    other.restore(parked.all_blocks(), parked.by_key.pack() if with_index and parked.count else None)
    return other


@pytest.mark.usefixtures("_small")
@pytest.mark.parametrize("seed", sweep(range(15), sample=range(2)))
def test_index_finds_what_a_search_of_all_messages_finds(seed: int) -> None:
    draw, parked = random.Random(seed), ParkedRuns()
    for index in range(1, 200):
        chance = draw.random()
        if chance < 0.4 or not parked.count:
            (key,) = draw.choices(KEYS, (10, 4, 1, 1))
            parked.extend([(index, 0, 0, draw.randint(1, 3), 0, 0, (key << KEY_SHIFT, 0, 0))])
        elif chance < 0.6:
            parked.take_at(draw.choice([position for position, _ in parked.items()]))
        elif chance < 0.8:
            if (position := parked.by_key.first_of(draw.choice(KEYS))) >= 0:
                parked.take_at(position)
        elif chance < 0.88 and parked.packed:
            parked.take_block()
        else:
            parked = restored(parked, with_index=chance < 0.96)
        key = draw.choice(KEYS)  # not all: a key forgets dropped blocks when it is asked for
        positions = [position for position, run in parked.items() if key_of(run) == key]
        assert parked.by_key.count_of(key) == len(positions)
        assert parked.by_key.first_of(key) == min(positions, default=-1)
        assert all(key_of(parked.run_at(position)) == key for position in positions)
        assert dict(finish(parked.by_key.count_all())) == Counter([key_of(run) for _, run in parked.items()])


def test_large_and_small_keys_are_counted_in_steps_while_the_index_changes() -> None:
    draw, index = random.Random(1), KeyIndex()
    keys = [7] * 50 + [draw.choice([500, draw.randrange(1_000)]) for _ in range(5_000)]
    for position, key in enumerate(keys):
        index.extend([key], position)
    index.drop_before(256)
    steps = index.count_all()
    for position in range(1_000, 1_008):
        next(steps)
        index.remove(keys[position], position)
    assert dict(finish(steps)) == Counter(keys[256:])


def test_rows_of_the_last_release_have_no_index_and_give_the_same_one() -> None:
    shard = PARKED.build(640)
    with_index = shard.machine._queues[Q].kind.order.parked.by_key
    shard.machine.version = Behaviour.RELEASE_0_5
    older = shard.machine.checkpoint(full=True)
    added = [LANE_KEY.unpack(key)[2:4] for key, _ in set(shard.rows) - set(older)]
    assert sorted(added) == [key_orders.KEY_SPANS_PART, key_orders.KEY_SEGMENTS_PART]
    shard.rows = older
    shard.start()
    built = shard.machine._queues[Q].kind.order.parked.by_key
    assert len(list(built)) == 128
    assert {key: (built.first_of(key), built.count_of(key)) for key in built} == {
        key: (with_index.first_of(key), with_index.count_of(key)) for key in with_index
    }
    assert set(shard.machine.checkpoint(full=True)) > set(older)


def test_key_without_further_messages_is_forgotten_without_a_search(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("node.broker.queues.state.key_index.SEGMENT_POSITIONS", 2)
    index = KeyIndex()
    index.extend([0] + [1] * 999, 0)
    with counted() as work:
        index.remove(0, 0)
    assert (list(index), work.lines < 50) == ([1], True)


def test_row_that_is_cut_short_is_refused() -> None:
    index = KeyIndex()
    index.extend([1], 0)
    spans, segments = index.pack()
    for rows in ((spans[:-8], segments), (spans, {0: segments[0][:-1]})):
        with pytest.raises(ValueError, match="cut short"):
            KeyIndex().restore(*rows, start=0)


@pytest.mark.parametrize("seed", range(10))
def test_compiled_loops_agree_with_their_reference(seed: int) -> None:
    def outcomes(loops):
        draw, keys, slots = random.Random(seed), array("Q"), array("H")
        for first in range(0, 400, 20):
            loops.add_records(keys, slots, draw.choices(KEYS, k=draw.randint(3, 20)), first)
            loops.remove_records(keys, slots, dict(draw.sample(list(zip(slots, keys, strict=True)), 3)))
            yield keys[:], slots[:], loops.find_slot(keys, slots, draw.choice(KEYS), draw.randint(-99, 400))
        widths = draw.choices((0, 8, 16, 32, 63), k=packed.RUN_COLUMN_COUNT)
        runs = [packed.run_of([7 + draw.getrandbits(bits) for bits in widths]) for _ in range(256)]
        blocks, tail = {0: parked_reference.Block(packed.pack(runs), bytes(range(256)))}, {0: runs[0]}
        yield loops.pack_runs(runs)
        left = draw.sample(range(257), 257)
        while some := sorted(left[: draw.randint(1, 40)]):
            del left[: len(some)]
            assert loops.take_runs(blocks, tail, some, 256) == [runs[position % 256] for position in some]
            yield dict(blocks)
        hashes, busy, ranks = (0, 1, 5, 77, (1 << 32) - 1), {}, parked_reference.Ranks({}, [], {})
        for _ in range(20):
            runs = loops.cut_by_key((1, 2, 3, 6, 0, 0, (259, 4, 5)), draw.choices(hashes, k=6))
            loops.rank_keys(
                ranks, [9, *loops.count_keys(busy, runs, 1)], [9, *draw.sample(hashes, 4)], busy, 3
            )
            turns = loops.pop_equals(ranks, 2, draw.choice(hashes).__ne__)
            ranks.cursors.update({rank >> parked_reference.BUSY_SHIFT: rank for rank in turns.values()})
            yield runs, turns, dict(ranks.by_key), dict(busy), loops.count_keys(busy, runs, -1), dict(busy)

    assert parked_loops.loops is not parked_reference
    assert list(outcomes(parked_loops.loops)) == list(outcomes(parked_reference))

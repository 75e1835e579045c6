"""Spilled entries come back as they were, take little memory, and leave nothing behind."""

import random
import tracemalloc
from collections import Counter

import pytest

from cluster.interfaces import LostEntry
from cluster.replication.spill import PAGE_BYTES, SpilledEntries
from cluster.types import BATCH, Entry
from tests.sim.spill_file import SimSpillFile
from tests.sweeps import sweep


def entry(index: int, data: bytes) -> Entry:
    return Entry(index, 0, BATCH, 1_700_000_000_000 + index, data)


@pytest.mark.parametrize("seed", sweep(range(3), sample=[0]))
def test_it_behaves_as_a_dict_of_entries(seed: int) -> None:
    rng, file = random.Random(seed), SimSpillFile()
    spilled, model = SpilledEntries(file), dict[int, Entry]()
    for _ in range(300):
        first = spilled.last_index + 1
        if rng.random() < 0.3:
            indexes = sorted(rng.sample(range(first, first + 40), rng.randint(1, 20)))
            new = [entry(index, rng.randbytes(rng.choice((1, 100, 9_000)))) for index in indexes]
            spilled.add(new)
            model |= {each.index: each for each in new}
        for index in rng.sample(range(first + 1), min(first, 30)):  # also dead ones, and some that never were
            spilled.drop(index)
            model.pop(index, None)
        for key in spilled.age():
            spilled.rewrite(key, {})
        if model:
            index = rng.choice(list(model))
            model[index] = entry(index, b"hollow")
            spilled.rewrite(spilled.segment_of(index), {index: model[index]})
        assert {index: spilled.read(index) for index in model} == model
        with pytest.raises(KeyError):
            spilled.read(rng.choice([index for index in range(first + 50) if index not in model]))
    for index in model:
        spilled.drop(index)
    assert (spilled.size_bytes, file.extents, spilled.has_sparse_segments) == (0, {}, False)


def test_segment_that_is_being_consumed_is_not_copied() -> None:
    spilled = SpilledEntries(SimSpillFile())
    spilled.add([entry(index, bytes(PAGE_BYTES)) for index in range(1, 21)])
    for index in range(1, 19):
        spilled.drop(index)
        assert spilled.age() == []
    assert spilled.age() == [1]


@pytest.mark.parametrize("part", [0, 1], ids=["head", "data"])
def test_damage_is_noticed_even_after_a_rewrite(part: int) -> None:
    spilled = SpilledEntries(file := SimSpillFile())
    spilled.add([entry(1, b"first"), entry(2, b"second")])
    (parts,) = file.extents.values()
    parts[part] = b"?" + parts[part][1:]
    spilled.rewrite(1, {})
    with pytest.raises(LostEntry):
        spilled.read(1)
    assert (spilled.read(2), spilled.failed_reads) == (entry(2, b"second"), 1)


def test_an_entry_takes_ten_bytes_of_memory() -> None:
    spilled = SpilledEntries(file := SimSpillFile())
    tracemalloc.start()
    try:
        for first in range(1, 20_000, 5_000):
            spilled.add([entry(index, b"tiny") for index in range(first, first + 5_000)])
        file.extents.clear()
        traces = tracemalloc.take_snapshot().filter_traces(
            [tracemalloc.Filter(True, "*/replication/spill.py")]
        )
    finally:
        tracemalloc.stop()
    assert 0 < sum([each.size for each in traces.traces]) <= 10 * 20_000


def test_samples_follow_the_bytes_even_of_entries_that_take_turns() -> None:
    spilled = SpilledEntries(SimSpillFile())
    for first in range(2, 2_050, 64):
        spilled.add(
            [entry(index, bytes(3_000 if index % 2 else 1_000)) for index in range(first, first + 64)]
        )
    counts = Counter([index % 2 for indexes in spilled.samples(1_024) for index in indexes])
    assert counts == pytest.approx({0: 256, 1: 768}, abs=40)

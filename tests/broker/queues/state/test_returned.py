"""The packed containers of returned runs and of keys behave like the plain ones that they stand for."""

import random

import pytest

from node.broker.queues.state import returned, sorted_records
from node.broker.queues.state.returned import ReturnedRuns
from node.broker.queues.state.runs import COUNT, FIRST, PLAIN_TRAITS
from node.broker.queues.state.sorted_records import KeyTable, SortedRecords


def messages(runs):
    return [(*run[:FIRST], run[FIRST] + at, 1, *run[4:]) for run in runs for at in range(run[COUNT])]


@pytest.mark.parametrize("block_runs", [1, 8])
def test_returned_runs_keep_their_order_through_changes_anywhere_and_restarts(block_runs, monkeypatch):
    monkeypatch.setattr(returned, "BLOCK_RUNS", block_runs)
    rng, runs, model = random.Random(1), ReturnedRuns(), []
    everything = messages(
        [(300**index, 9 * at, 0, 12, 1, 0, PLAIN_TRAITS) for index in range(4) for at in range(3)]
    )
    for _ in range(250):
        some = sorted(rng.sample(everything, rng.choice((1, 1, 12))))
        if rng.random() < 0.5 and (new := [each for each in some if each not in model]):
            runs.add(new)
            model = sorted(model + new)
        else:
            for each in some:
                position = runs.find(each[:COUNT], 1)
                assert bool(position) == (each in model)
                if position:
                    model.remove(runs.take_at(position, 1))
        if rng.random() < 0.1:
            blocks, runs = runs.pack(), ReturnedRuns()
            for number in sorted(blocks):
                runs.restore(number, blocks[number])
        assert messages(runs) == model
        assert (len(runs), runs.message_count) == (sum(1 for _ in runs), len(model))
        assert messages(runs.runs_from(some[0][:COUNT])) == [each for each in model if each >= some[0]]


def test_key_table_is_a_sorted_dict(monkeypatch):
    monkeypatch.setattr(sorted_records, "PAGE_RECORDS", 8)
    rng, table, model = random.Random(1), KeyTable({}), {}
    keys = [0, 2**32 - 1, *[rng.getrandbits(32) for _ in range(60)]]
    for step in range(1_000):
        key = rng.choice(keys)
        if rng.randrange(800) > step:
            table[key] = model[key] = rng.getrandbits(64)
        else:
            assert table.pop(key, None) == model.pop(key, None)
        assert (list(table.pairs()), len(table)) == (sorted(model.items()), len(model))


def test_records_below_a_bound_are_taken_page_by_page(monkeypatch):
    monkeypatch.setattr(sorted_records, "PAGE_RECORDS", 4)
    records = SortedRecords(1)
    for value in [*range(20), 3]:
        records.put(bytes([value]))
    assert b"".join(iter(lambda: records.take_below(b"\x0d"), b"")) == bytes(range(13))
    assert (records.count, records.ceiling(b""), records.ceiling(b"\x14")) == (7, b"\x0d", b"")

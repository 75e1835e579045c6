"""Counts that lag behind a restore or a deletion, against a plain counter."""

import random
import sys
from collections import Counter

import pytest

from node.broker.queues.commands import QueueConfig
from node.broker.queues.state import packed, refcounts
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.refcounts import EntryRefCounts, LiveSnapshot
from node.broker.queues.state.runs import COUNT, LOG_INDEX, PLAIN_TRAITS, Run
from tests.broker.queues.tiny_blocks import use_tiny_blocks
from tests.counting import counted
from tests.sweeps import sweep


def queue_of(runs: list[Run]) -> Queue:
    queue = Queue(1, QueueConfig())
    queue.put_all(runs)
    queue.base.pack()
    return queue


@pytest.mark.parametrize("seed", sweep(range(8), sample=range(3)))
def test_live_entry_never_counts_as_dead_and_each_dead_one_is_reported(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    use_tiny_blocks(monkeypatch)
    monkeypatch.setattr(refcounts, "DEAD_PER_TAKE_MAX", 3)
    rng = random.Random(seed)
    indexes = rng.sample(range(1, 30_000), 25)
    runs = [
        (rng.choice(indexes), 0, 0, rng.choice((1, 1, 2, 1 << 19)), 0, 0, PLAIN_TRAITS) for _ in range(50)
    ]
    queue, dead, ever = queue_of(runs), set(), {run[LOG_INDEX] for run in runs}
    counts = EntryRefCounts([queue])
    while runs:
        rng.shuffle(runs)
        match rng.randrange(4):
            case 0:
                counts.release(queue, [runs.pop()])
            case 1:
                counts.release_block(packed.pack([runs.pop() for _ in runs[:3]]))
            case 2:  # a stream's reader
                runs.append(runs[0])
                counts.recent[runs[0][LOG_INDEX]] += runs[0][COUNT]
            case _:
                counts.count_more()
        model: Counter[int] = Counter()
        for run in runs:
            model[run[LOG_INDEX]] += run[COUNT]
        dead.update(counts.take_dead())
        assert all(index in counts and index not in dead for index in model)
        exact = counts.copy()
        exact.count_all()
        assert (
            dict(item for each in exact.sections(8, 0) for item in exact.counts_in_section(8, each).items())
            == model
        )
        snapshot = LiveSnapshot(counts)
        assert (list(snapshot.indexes()), sum(snapshot.uses())) == (sorted(model), model.total())
    counts.count_all()
    while counts.has_dead_to_take:
        dead.update(counts.take_dead())
    assert (dead, len(counts)) == (ever, 0)


def test_restore_and_release_cost_a_few_lines_a_block() -> None:
    queue = queue_of([(index, 0, 0, 1, 0, 0, PLAIN_TRAITS) for index in range(1, 20_000)])
    with counted() as work:
        counts = EntryRefCounts([queue])
        for block in queue.blocks():
            counts.release_block(block)
        LiveSnapshot(counts)
    assert work.lines < 2_000


def test_entries_far_apart_take_a_few_bytes_each() -> None:
    """As those of a merged stream do."""
    counts = EntryRefCounts()
    counts.recent.update({300 * number: 300 for number in range(1, 10_001)})
    counts.pack()
    pages = counts.recent.pages
    assert sum(map(sys.getsizeof, [counts.recent, pages, *pages, *pages.values()])) < 15 * len(counts)


def test_equal_blocks_are_counted_together() -> None:
    counts, indexes = EntryRefCounts(), list(range(1, 101))
    counts.recent.update(dict.fromkeys(indexes, 100))
    for block in [packed.pack([(index, 0, 0, 1, 0, 0, PLAIN_TRAITS) for index in indexes])] * 100:
        counts.release_block(block)
    counts.count_more()
    assert not counts.is_counting
    assert counts.take_dead() == indexes

"""A lane with packed runs behaves like one with loose runs."""

from typing import Any

import hypothesis.strategies as st
from hypothesis import given

from node.broker.queues.state import packed
from node.broker.queues.state.lane import Lane
from node.broker.queues.state.runs import PLAIN_TRAITS, Run, size_of

counts = st.lists(st.integers(1, 3) | st.integers(1, 2**32 - 1), max_size=8)


def runs_from(first: int, sizes: list[int]) -> list[Run]:
    return [(first + place, 7, 1, size, 0, 0, PLAIN_TRAITS) for place, size in enumerate(sizes)]


def view(lane: Lane) -> Any:
    return list(lane.runs()), list(lane.returned), lane.head, lane.end, lane.is_empty


@given(st.lists(counts.filter(bool), max_size=4), st.data())
def test_packed_runs_are_as_others(chunks: list[list[int]], data: st.DataObject) -> None:
    lazy, eager = Lane(0), Lane(0)
    index = 1
    for sizes in chunks:
        runs = runs_from(index, sizes)
        lazy.put_packed(index, packed.pack(runs))
        eager.tail.extend(runs)
        index += len(sizes)
    for _ in range(data.draw(st.integers(0, 30))):
        match data.draw(st.sampled_from(("put", "take", "give back", "peek", "pack", "clear"))):
            case "put":
                new = runs_from(index, data.draw(counts))
                index += len(new)
                lazy.tail.extend(new)
                eager.tail.extend(new)
            case "take" if not eager.is_empty:
                limit = data.draw(st.integers(1, 4))
                assert lazy.take(limit) == eager.take(limit)
            case "give back" if not eager.is_empty:
                taken = [lane.take(2) for lane in (lazy, eager)]
                lazy.requeue(taken[:1])
                eager.requeue(taken[1:])
            case "peek":
                assert lazy.next_run() == eager.next_run()
                ready = list(eager.runs())
                for count in range(1, len(ready) + 1):
                    assert lazy.last_runs(count) == ready[-count:]
            case "clear" if data.draw(st.integers(0, 3)) == 0:
                lazy.clear()
                eager.clear()
            case "pack":
                lazy.pack()
        assert view(lazy) == view(eager)


@given(
    counts.filter(bool),
    st.sets(st.integers(0, 7)),
    st.tuples(st.integers(0, 255), st.integers(0, 9), st.integers(0, 9)),
)
def test_summaries_of_packed_runs(sizes: list[int], others: set[int], traits: tuple[int, int, int]) -> None:
    runs = [
        (*run[:6], traits) if place in others else run for place, run in enumerate(runs_from(2**40, sizes))
    ]
    raw = packed.pack(runs)
    assert packed.unpack(raw) == runs
    assert (packed.first_run(raw), packed.last_run(raw)) == (runs[0], runs[-1])
    assert packed.message_count(raw) == sum(sizes)
    assert packed.size_of(raw) == size_of(runs)
    assert list(packed.counts_by_log_index(raw)) == [(run[0], run[3]) for run in runs]

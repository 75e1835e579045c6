"""Browses a queue by the places of its messages in the log, whatever their states.

A message keeps its place while it is delivered, returned, delayed, overtaken or a dead letter. So this order meets each
message once, however the queue changes between two steps, and on whichever replica it goes on.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Container, Iterator
from functools import partial
from operator import attrgetter, itemgetter
from typing import Final, NamedTuple

from cluster.replication.steps import Steps
from node.broker.queues.browse import (
    LETTER_STATES,
    RUNS_AT_ONCE,
    BrowsedRun,
    MessageState,
    browsed_letters,
    browsed_run,
    empty_steps,
    held_chunks,
    letter_lines,
    without_first,
)
from node.broker.queues.sequence import SKIPPED_AT_ONCE, Chunk, ascends, chunks_of, sequence_of
from node.broker.queues.state import columns, packed
from node.broker.queues.state.dead_letter_outbox import LetterLine, letters_of_entries
from node.broker.queues.state.delayed import DUE_COLUMN, BlockRemainder
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.returned import Place
from node.broker.queues.state.runs import LOG_INDEX, Run

WINDOW_RUNS_MIN = 512
WINDOW_RUNS_MAX = 12_288
"""About so many runs are sorted at once. The first window is small, because a page may need only a few."""
WINDOW_GROWTH: Final = 24
WINDOW_RUNS_PER_SOURCE: Final = 64
"""A window passes over all blocks that overlap, so it should have about so many runs for each."""
_LAST_INDEX: Final = 1 << 64


class _Source(NamedTuple):
    """Some runs whose log indexes lie from `low` to `high`. `read` returns those from one index to another."""

    low: int
    high: int
    indexes: Callable[[], list[int]]
    read: Callable[[int, int], list[BrowsedRun]]


def browse_by_place(
    queue: Queue, states: Container[MessageState], start: Place, runs_needed: Callable[[], int]
) -> Iterator[list[BrowsedRun]]:
    """Like `browse`. Only the place, the due time and the holder in a position mean something.

    `runs_needed` estimates how many more the caller will take, so that no window reaches far beyond those.
    """
    first, runs_max = start[LOG_INDEX], WINDOW_RUNS_MIN
    while first < _LAST_INDEX:
        sources = yield from empty_steps(_sources_from(queue, states, first))
        overlapping = bisect_right(sources, sources[0].high, key=attrgetter("low")) if sources else 0
        runs_max = max(runs_max, overlapping * WINDOW_RUNS_PER_SOURCE)
        runs_max = min(runs_max, runs_needed() + WINDOW_RUNS_MIN, WINDOW_RUNS_MAX)
        last = yield from empty_steps(_end_of_window(sources, first, runs_max))
        window: list[tuple[tuple[int, ...], BrowsedRun]] = []
        for source in sources:
            if source.low > last:
                break
            window += [(each.position[3:], each) for each in source.read(first, last)]
            yield []
        window.sort(key=itemgetter(0))
        at = bisect_left(window, start, key=itemgetter(0))
        if at:
            place, before = window[at - 1]
            if place[:2] == start[:2] and start[2] - place[2] < before.messages:
                yield [without_first(before, start[2] - place[2])]
        for begin in range(at, len(window), RUNS_AT_ONCE):
            yield [each for _, each in window[begin : begin + RUNS_AT_ONCE]]
        first, runs_max = last + 1, runs_max * WINDOW_GROWTH


def is_in_log_order(queue: Queue, states: Container[MessageState]) -> Steps[bool]:
    """Whether it is known that `browse` finds the messages in these states by ascending places.

    Not while consumers hold some: those may be settled or come back, so it is better to look at them last.
    """
    if queue.unacked_count:
        return False
    if MessageState.DELAYED in states and queue.delayed.count:
        return False
    chunks = _ready_chunks(queue) if MessageState.READY in states else []
    match _lines_in(queue, states):
        case [(_, line)]:
            chunks += [
                [each.run for _, each in part] if isinstance(part, list) else part[1] for part in line.parts()
            ]
        case [_, _, *_]:
            return False
    return (yield from ascends(chunks))


def _lines_in(queue: Queue, states: Container[MessageState]) -> list[tuple[MessageState, LetterLine]]:
    return [
        (state, line) for state in LETTER_STATES if state in states for line in letter_lines(queue, state)
    ]


def _ready_chunks(queue: Queue) -> list[Chunk]:
    chunks: list[Chunk] = []
    for lane in queue.in_order:
        chunks += [*chunks_of(lane.returned.unpacked_runs()), *lane.returned.blocks()]
        chunks += [segment.chunk for segment in sequence_of(queue, lane)]
    return chunks


def _sources_from(queue: Queue, states: Container[MessageState], first: int) -> Steps[list[_Source]]:
    """All as of the first step, so that a message that changes its state is in exactly one. They ascend by `low`."""
    makers: list[partial[_Source]] = []
    if MessageState.HELD in states:
        makers += [partial(_loose_source, read) for read in held_chunks(queue)]
    if MessageState.READY in states:
        makers += [partial(_ready_source, chunk) for chunk in _ready_chunks(queue)]
    if MessageState.DELAYED in states:
        makers += [partial(_delayed_source, each) for each in queue.delayed.remainders()]
    for state, line in _lines_in(queue, states):
        for part in line.parts():
            if isinstance(part, list):
                makers.append(partial(_loose_source, partial(browsed_letters, part, state)))
            else:
                makers.append(partial(_letter_source, state, part[1]))
    sources = []
    for made, make in enumerate(makers, 1):
        if (source := make()).high >= first:
            sources.append(source)
        if make.func is _loose_source or not made % SKIPPED_AT_ONCE:
            yield
    return sorted(sources, key=attrgetter("low"))


def _end_of_window(sources: list[_Source], first: int, runs_max: int) -> Steps[int]:
    """The log index at which there are `runs_max` runs from `first` on."""
    lowest: list[int] = []
    last = _LAST_INDEX
    for source in sources:
        if source.low >= last:
            break
        lowest += [index for index in source.indexes() if first <= index < last]
        if len(lowest) >= (2 * runs_max if last < _LAST_INDEX else runs_max):
            lowest = sorted(lowest)[:runs_max]
            last = lowest[-1]
        yield
    return min(last, sorted(lowest)[runs_max - 1]) if len(lowest) >= runs_max else last


def _loose_source(list_runs: Callable[[], list[BrowsedRun]]) -> _Source:
    indexes = [each.position[3] for each in list_runs()]

    def read(first: int, last: int) -> list[BrowsedRun]:
        return [each for each in list_runs() if first <= each.position[3] <= last]

    return _Source(min(indexes, default=0), max(indexes, default=0), indexes.copy, read)


def _ready_source(chunk: Chunk) -> _Source:
    block = chunk if isinstance(chunk, bytes) else packed.pack(chunk)

    def read(first: int, last: int) -> list[BrowsedRun]:
        return list(map(_browsed_ready, packed.runs_of_entries(block, first, last).values()))

    return _Source(*columns.bounds(block, LOG_INDEX), partial(columns.column, block, LOG_INDEX), read)


def _browsed_ready(run: Run) -> BrowsedRun:
    return browsed_run((0, 0, 0, *run[:3]), MessageState.READY, run)


def _delayed_source(remainder: BlockRemainder) -> _Source:
    def indexes() -> list[int]:
        return columns.column(remainder.as_block(), LOG_INDEX)

    def read(first: int, last: int) -> list[BrowsedRun]:
        block = remainder.as_block()
        dues = columns.column(block, DUE_COLUMN)
        return [
            browsed_run((dues[at], 0, 0, *run[:3]), MessageState.DELAYED, run)
            for at, run in packed.runs_of_entries(block, first, last).items()
        ]

    return _Source(*columns.bounds(remainder.block, LOG_INDEX), indexes, read)


def _letter_source(state: MessageState, block: bytes) -> _Source:
    def read(first: int, last: int) -> list[BrowsedRun]:
        return browsed_letters([(0, each) for each in letters_of_entries(block, first, last)], state)

    return _Source(*columns.bounds(block, LOG_INDEX), partial(columns.column, block, LOG_INDEX), read)

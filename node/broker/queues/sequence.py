"""The ready runs of a lane that are neither returned nor assigned, as of one moment, for a reader who pauses.

They mostly stand in the order of the log, but not if they were delayed. Positions shift when messages are removed, and
differ between replicas. So a reader resumes at a message, and takes a position only as a hint where to look for it.
"""

from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain
from typing import Final, NamedTuple

from cluster.replication.steps import Steps
from node.broker.queues.state import columns, packed
from node.broker.queues.state.lane import BLOCK_RUNS, Lane
from node.broker.queues.state.parked import BLOCK_POSITIONS
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.returned import Place
from node.broker.queues.state.runs import COUNT, FIRST, LOG_INDEX, Run

PARKED: Final = 0
IN_LANE: Final = 1
"""The sections of a sequence, in their order."""
SKIPPED_AT_ONCE: Final = 200
"""Blocks that one step passes by their bounds."""

Chunk = bytes | Sequence[Run]
"""A block, or a few loose runs."""


class Segment(NamedTuple):
    """`start` is the position of its first slot in its section. Without `slots`, its runs have consecutive ones."""

    section: int
    start: int
    chunk: Chunk
    slots: bytes = b""


class Spot(NamedTuple):
    """The index of a segment, and that of a run in it."""

    segment: int
    run: int


FIRST_SPOT: Final = Spot(0, 0)


def sequence_of(queue: Queue, lane: Lane) -> list[Segment]:
    """The parked runs stand before those of the base lane. Blocks never change, so only loose runs are copied."""
    segments = []
    if not lane.priority:
        for parked in queue.kind.parked:
            segments += [
                Segment(PARKED, number * BLOCK_POSITIONS + 1, *block)
                for number, block in parked.all_blocks().items()
            ]
    chunks: list[Chunk] = [*chunks_of(lane.ready), *[block for _, block in lane.packed]]
    if lane.packed:
        chunks += chunks_of(lane.tail)
    position = lane.head
    for chunk in chunks:
        segments.append(Segment(IN_LANE, position, chunk))
        position += columns.record_count(chunk) if isinstance(chunk, bytes) else len(chunk)
    return segments


def chunks_of(runs: Iterable[Run]) -> list[list[Run]]:
    loose = list(runs)
    return [loose[start : start + BLOCK_RUNS] for start in range(0, len(loose), BLOCK_RUNS)]


def runs_of(chunk: Chunk) -> Sequence[Run]:
    return packed.unpack(chunk) if isinstance(chunk, bytes) else chunk


def resume(segments: list[Segment], hint: tuple[int, int], place: Place, behind: Place | None) -> Steps[Spot]:
    """Where to go on: with the message at a place, else with what follows the run that ends there or at `behind`.

    If these are gone, and the order of the log does not tell what came next, that is the head: no message is skipped.
    """
    if not segments or not place[LOG_INDEX]:
        return FIRST_SPOT
    if (spot := (yield from _find(segments, hint, place))) is not None:
        return spot
    if behind is not None and (spot := (yield from _find(segments, hint, behind, is_end=True))) is not None:
        return spot
    if _places_of(segments[0].chunk)[0] > place or not (
        yield from ascends([each.chunk for each in segments])
    ):
        return FIRST_SPOT
    at = max(bisect_right(segments, place, key=lambda each: _places_of(each.chunk)[0]) - 1, 0)
    return Spot(at, bisect_right(_places_of(segments[at].chunk), place))


def ascends(chunks: Iterable[Chunk]) -> Steps[bool]:
    """Whether their runs stand in the order of the log."""
    places: list[Place] = []
    for chunk in chunks:
        places = places[-1:] + _places_of(chunk)
        if places != sorted(places):
            return False
        yield
    return True


def _find(
    segments: list[Segment], hint: tuple[int, int], place: Place, *, is_end: bool = False
) -> Steps[Spot | None]:
    """The run with the message at a place, else the spot behind a run that ends there. `is_end`: only that."""
    following = None
    for passed, at in enumerate(_nearest_first(segments, hint), 1):
        runs = _runs_of_entry(segments[at].chunk, place[LOG_INDEX])
        for index, run in runs.items():
            if run[:FIRST] != place[:FIRST]:
                continue
            if not is_end and run[FIRST] <= place[FIRST] < run[FIRST] + run[COUNT]:
                return Spot(at, index)
            if run[FIRST] + run[COUNT] == place[FIRST]:
                following = Spot(at, index + 1)
        if runs or not passed % SKIPPED_AT_ONCE:
            yield
    return following


def _nearest_first(segments: list[Segment], hint: tuple[int, int]) -> Iterator[int]:
    middle = max(bisect_right(segments, hint, key=lambda each: each[:2]) - 1, 0)
    yield middle
    around = chain.from_iterable((middle - step, middle + step) for step in range(1, len(segments)))
    yield from (at for at in around if 0 <= at < len(segments))


def _runs_of_entry(chunk: Chunk, index: int) -> dict[int, Run]:
    """By their index in the chunk."""
    if not isinstance(chunk, bytes):
        return {at: run for at, run in enumerate(chunk) if run[LOG_INDEX] == index}
    return packed.runs_of_entries(chunk, index, index) if packed.may_have_entries([index], chunk) else {}


def _places_of(chunk: Chunk) -> list[Place]:
    if isinstance(chunk, bytes):
        indexes, offsets, firsts = columns.decode(chunk, COUNT)
        return list(zip(indexes, offsets, firsts, strict=True))
    return [run[:COUNT] for run in chunk]

"""Browses a queue without changing it: its messages in their order, and who holds them.

A queue may have millions of messages, and clients wait while it is browsed. So `browse` is a generator that does a
little at a time. The queue may change in between: each step resumes from a `Position`. A message that
changes its state meanwhile may be found twice or not at all; log_order.py has an order in which it cannot.
"""

from bisect import bisect_right
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from enum import IntEnum
from functools import partial
from heapq import heappop, heappush, heapreplace, merge
from itertools import islice
from operator import itemgetter
from typing import Final, NamedTuple

from cluster.replication.steps import Steps
from node.broker.queues.sequence import Segment, resume, runs_of, sequence_of
from node.broker.queues.state.consumer import HELD_SHIFT, Consumer, read_ahead_count
from node.broker.queues.state.dead_letter_outbox import LetterLine, NumberedDeadLetter
from node.broker.queues.state.delayed import DueRun
from node.broker.queues.state.lane import Lane
from node.broker.queues.state.queue import TIME_MAX, Queue
from node.broker.queues.state.returned import Place
from node.broker.queues.state.runs import (
    COUNT,
    FIRST,
    Run,
    expiry_of,
    first_part,
    last_part,
    returns_of,
)

Position = tuple[int, int, int, int, int, int]
"""A cursor: the place of a message among all in the same state. Browsing yields ascending positions.

The last three numbers name the message: log index, command offset, record. Before them stand

- held messages: origin and id of the consumer, delivery id
- ready messages: 255 - urgency, then 0 and 0 if they came back from a consumer, else 1 and the position in the lane
- parked messages: 255, 0, and their position + 1
- delayed messages: when they are due, 0, 0
- dead letters in the outbox: 0, 0, their number
- messages in the history: 0, 0, the position in the history
"""
START_POSITION: Position = (0, 0, 0, 0, 0, 0)
RUNS_AT_ONCE = 250
"""Runs that one step finds."""
BLOCKS_AT_ONCE = 20
"""Blocks of delayed runs in which one step looks for the first run."""


class MessageState(IntEnum):
    """Where a message is."""

    HELD = 0  # a client has it
    AHEAD = 1  # it is assigned to a consumer, and was not sent yet
    READY = 2
    DELAYED = 3
    RETAINED = 4  # the word of the API for a history, which is read by position, without `browse`
    OUTBOX = 5  # anywhere in the outbox: one of the next two, or a message that is being moved
    WAITING = 6  # a dead letter that cannot go now
    LEAVING = 7  # a dead letter that is being forwarded. It waits if that fails


LETTER_STATES: Final = (MessageState.WAITING, MessageState.LEAVING)


class BrowsedRun(NamedTuple):
    """Consecutive messages of a run.

    Args:
        position: of the first message.
        messages: how many they are.
        returns: how often they came back from a consumer.
        expires_ms: when they expire, 0: never.
        since_ms: when the consumer got them. 0: unknown, because the consumer has no timeout.
            For dead letters, when they died.
        death_reason: the `DeathReason` of dead letters in one of the `LETTER_STATES`, else 0.
    """

    position: Position
    state: MessageState
    messages: int
    returns: int
    expires_ms: int
    since_ms: int = 0
    death_reason: int = 0


def cursor_after(browsed: BrowsedRun, skipped: int) -> Position:
    """The position of the message that comes `skipped` messages after the first one."""
    first, second, third, index, offset, record = browsed.position
    if browsed.state <= MessageState.AHEAD or browsed.state >= MessageState.RETAINED:
        third += skipped
    return first, second, third, index, offset, record + skipped


def without_first(browsed: BrowsedRun, skipped: int) -> BrowsedRun:
    return browsed._replace(position=cursor_after(browsed, skipped), messages=browsed.messages - skipped)


def browse(
    queue: Queue, state: MessageState, start: Position, behind: Place | None = None
) -> Iterator[list[BrowsedRun]]:
    """Yield messages from a position on, in steps. A step may be empty. HELD includes read-ahead.

    `behind` is where the run before a ready message has ended, in case that this message has left the queue.
    """
    if state == MessageState.DELAYED:
        yield from _browse_delayed(queue, start)
        return
    if state == MessageState.READY:
        yield from _browse_ready(queue, start, behind)
        return
    if state >= MessageState.OUTBOX:
        yield from _browse_outbox(queue, state, start[2])
        return
    while batch := _browse_held(queue, start):
        start = cursor_after(batch[-1], batch[-1].messages)
        yield batch


def first_waiting(queue: Queue) -> Run | None:
    """Return the oldest run at the head of a lane. None: no message waits.

    Read-ahead was in the queue a moment ago. So it counts only if nothing else waits.
    """
    if queue.ready_count:
        return min([run for lane in queue.ready_sources if (run := lane.first_run)])
    ahead = [
        run for consumer in queue.consumers.reading_ahead.values() if (run := _first_read_ahead(consumer)[1])
    ]
    return min(ahead, default=None)


def empty_steps[T](steps: Steps[T]) -> Generator[list[BrowsedRun], None, T]:
    """Run work that finds no messages within a browse."""
    try:
        while True:
            next(steps)
            yield []
    except StopIteration as end:
        result: T = end.value
        return result


def browsed_run(position: Position, state: MessageState, run: Run, since_ms: int = 0) -> BrowsedRun:
    return BrowsedRun(position, state, run[COUNT], returns_of(run), expiry_of(run), since_ms)


# --- ready messages ----------------------------------------------------------------------------------


def _browse_ready(queue: Queue, start: Position, behind: Place | None) -> Iterator[list[BrowsedRun]]:
    for lane in list(queue.in_order):
        rank = 255 - queue.lane_rank(lane.priority)
        if rank >= start[0]:
            yield from _browse_lane(queue, lane, rank, start if rank == start[0] else START_POSITION, behind)


def _browse_lane(
    queue: Queue, lane: Lane, rank: int, start: Position, behind: Place | None
) -> Iterator[list[BrowsedRun]]:
    if start[1:3] == START_POSITION[1:3]:
        place = start[3:]
        while runs := list(islice(lane.returned.runs_from(place), RUNS_AT_ONCE)):
            yield [browsed_run((rank, 0, 0, *run[:3]), MessageState.READY, run) for run in runs]
            place = _run_end(runs[-1])
        start = START_POSITION
    segments, place = sequence_of(queue, lane), start[3:]
    spot = yield from empty_steps(resume(segments, start[1:3], place, behind))
    for at in range(spot.segment, len(segments)):
        batch = _browsed_segment(segments[at], rank)
        if at == spot.segment and (batch := batch[spot.run :]):
            first = batch[0].position[3:]
            if first[:2] == place[:2] and 0 < place[2] - first[2] < batch[0].messages:
                batch[0] = without_first(batch[0], place[2] - first[2])
        if batch:
            yield batch


def _browsed_segment(segment: Segment, rank: int) -> list[BrowsedRun]:
    runs = runs_of(segment.chunk)
    return [
        browsed_run((rank, segment.section, segment.start + slot, *run[:3]), MessageState.READY, run)
        for slot, run in zip(segment.slots or range(len(runs)), runs, strict=True)
    ]


# --- messages of consumers ---------------------------------------------------------------------------


def held_chunks(queue: Queue) -> list[Callable[[], list[BrowsedRun]]]:
    """What the consumers have now, in small parts that can be listed later."""
    parts: list[Callable[[], list[BrowsedRun]]] = []
    for consumer in queue.consumers.by_key.values():
        ahead_id = _first_ahead_id(queue, consumer)
        parts += [
            partial(_browsed_chunk, consumer, chunk[:], 0, ahead_id) for chunk in consumer.chunks.values()
        ]
    return parts


def _browse_held(queue: Queue, start: Position) -> list[BrowsedRun]:
    for key in sorted(queue.consumers.by_key):
        if key < start[:2]:
            continue
        first_id = start[2] if key == start[:2] else 0
        consumer = queue.consumers.by_key[key]
        ahead_id = _first_ahead_id(queue, consumer)
        for number, chunk in consumer.chunks.items():
            if number >= first_id >> HELD_SHIFT and (
                batch := _browsed_chunk(consumer, chunk, first_id, ahead_id)
            ):
                return batch
    return []


def _first_ahead_id(queue: Queue, consumer: Consumer) -> int:
    is_reading_ahead = consumer.key in queue.consumers.reading_ahead
    return _first_read_ahead(consumer)[0] if is_reading_ahead else consumer.next_id


def _browsed_chunk(
    consumer: Consumer, chunk: Sequence[tuple[int, Run]], first_id: int, ahead_id: int
) -> list[BrowsedRun]:
    batch: list[BrowsedRun] = []
    for run_id, run in chunk:
        batch += _browsed_held(consumer, max(run_id, first_id), ahead_id, run_id, run)
    return batch


def _browsed_held(consumer: Consumer, low: int, ahead_id: int, run_id: int, run: Run) -> Iterator[BrowsedRun]:
    """The parts of a run from delivery id `low` on: what the client holds, and what is read-ahead."""
    end = run_id + run[COUNT]
    middle = min(max(ahead_id, low), end)
    for state, first, last in ((MessageState.HELD, low, middle), (MessageState.AHEAD, middle, end)):
        if first < last:
            part = first_part(last_part(run, first - run_id), last - first)
            yield browsed_run(
                (*consumer.key, first, *part[:3]), state, part, _assigned_at_ms(consumer, first)
            )


def _assigned_at_ms(consumer: Consumer, delivery_id: int) -> int:
    index = bisect_right(consumer.assigned_at, (delivery_id, TIME_MAX))
    return consumer.assigned_at[index - 1][1] if index else 0


def _first_read_ahead(consumer: Consumer) -> tuple[int, Run | None]:
    """Return the first delivery id of a consumer's read-ahead (its newest messages), and that message's run."""
    left = read_ahead_count([consumer])
    if not left:
        return consumer.next_id, None
    for chunk in reversed(consumer.chunks.values()):
        for run_id, run in reversed(chunk):
            if left <= run[COUNT]:
                return run_id + run[COUNT] - left, run
            left -= run[COUNT]
    return 0, None


# --- dead letters ------------------------------------------------------------------------------------


def letter_lines(queue: Queue, state: MessageState) -> list[LetterLine]:
    """The lines of the outbox that have the messages in a state. That of LEAVING has moved messages too."""
    if state == MessageState.OUTBOX:
        return queue.outbox.lines
    if state == MessageState.LEAVING:
        return [queue.outbox] if queue.outbox.run_count else []
    waiting = queue.outbox.waiting
    return [] if waiting is None else [waiting.lines[key] for key in waiting.keys_of_unmoved()]


def browsed_letters(letters: Iterable[NumberedDeadLetter], state: MessageState) -> list[BrowsedRun]:
    """Those of some runs of its `letter_lines` that are in a state."""
    if state == MessageState.OUTBOX:
        return [browsed_run((0, 0, first, *each.run[:3]), state, each.run) for first, each in letters]
    return [
        browsed_run((0, 0, first, *each.run[:3]), state, each.run, each.ts)._replace(
            expires_ms=0, death_reason=each.as_new().reason
        )
        for first, each in letters
        if not each.target
    ]


def _browse_outbox(queue: Queue, state: MessageState, number: int) -> Iterator[list[BrowsedRun]]:
    while True:
        lines = [line.runs_from_number(number) for line in letter_lines(queue, state)]
        if not (letters := list(islice(merge(*lines, key=itemgetter(0)), RUNS_AT_ONCE))):
            return
        first, letter = letters[0]
        if first < number:
            letters[0] = (number, letter._replace(run=last_part(letter.run, number - first)))
        yield browsed_letters(letters, state)
        number = letters[-1][0] + letters[-1][1].run[COUNT]


# --- delayed messages --------------------------------------------------------------------------------


def _browse_delayed(queue: Queue, start: Position) -> Iterator[list[BrowsedRun]]:
    """Yield the runs in the order in which they are due, by merging the blocks as of the first step."""
    begin = (start[0], *start[3:])
    heads: list[tuple[DueRun, int, Iterator[DueRun]]] = []
    for number, remainder in enumerate(queue.delayed.remainders(), 1):
        items = remainder.items_from(begin)
        if (head := next(items, None)) is not None:
            heappush(heads, (head, number, items))
        if number % BLOCKS_AT_ONCE == 0:
            yield []
    while heads:
        batch: list[BrowsedRun] = []
        while heads and len(batch) < RUNS_AT_ONCE:
            head, number, items = heads[0]
            batch.append(_browsed_delayed(*head, begin))
            if (following := next(items, None)) is None:
                heappop(heads)
            else:
                heapreplace(heads, (following, number, items))
        yield batch


def _run_end(run: Run) -> tuple[int, int, int]:
    return run[0], run[1], run[FIRST] + run[COUNT]


def _browsed_delayed(due: int, run: Run, begin: tuple[int, ...]) -> BrowsedRun:
    if (due, *run[:2]) == begin[:3] and run[FIRST] < begin[3]:
        run = last_part(run, begin[3] - run[FIRST])
    return browsed_run((due, 0, 0, *run[:3]), MessageState.DELAYED, run)

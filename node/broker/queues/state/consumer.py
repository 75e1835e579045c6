"""A consumer in the queue machine: its credit and its unacked deliveries."""

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable, Iterator, MutableSequence
from dataclasses import dataclass, field
from enum import IntEnum
from itertools import accumulate, chain
from operator import itemgetter
from typing import NamedTuple

from node.broker.queues.commands.consuming import range_pairs
from node.broker.queues.commands.links import Sequences
from node.broker.queues.state.runs import COUNT, PLAIN_TRAITS, Run, count_of, first_part, last_part
from node.broker.queues.state.unused import EMPTY_LIST, as_fifo
from node.sizes import CountedByOwner

HeldRun = tuple[int, Run]
"""The first delivery id, and the run. Delivery `first_id + k` is message `first_record + k` of the command."""
ConsumerKey = tuple[int, int]
"""A node, and the id that this node has given to a session or a consumer."""
NO_NODE = 0
"""The node in the key of a holder of reserved deliveries; see reservations.py."""

HELD_SHIFT = 10
"""The deliveries of a consumer are kept and saved in chunks of 2 ** HELD_SHIFT delivery ids. So to settle one of a
million deliveries changes one chunk only."""
PORTION_RUNS = 1 << HELD_SHIFT
"""See `UNPORTIONED_MAX`. Each portion is sorted by itself, so both numbers are part of `Behaviour.RELEASE_1_3`."""

_NO_RUN: Run = (-1, 0, 0, 0, 0, 0, PLAIN_TRAITS)
_run_of: Callable[[HeldRun], Run] = itemgetter(1)


class ActivationState(IntEnum):
    """Where a member of a group stands; see streams/groups.py. The numbers are stored."""

    WAITING = 0
    STARTING = 1  # it is to say where it begins
    ACTIVE = 2
    STOPPING = 3  # it is to say that it has stopped


class Member(NamedTuple):
    """A reader's place in its group.

    Args:
        partition: the index of the stream in its super stream; -1: the group knows of none.
        due_ts: when it must have answered; 0: it is not asked.
    """

    partition: int
    turn: ActivationState = ActivationState.WAITING
    due_ts: int = 0


@dataclass(slots=True, eq=False)
class Consumer(CountedByOwner):
    """A consumer of a queue, or the holder of what a basic.get took. A holder is never attached.

    The machine removes a consumer that is not attached, holds nothing and waits for nothing, not even its link.
    """

    key: ConsumerKey
    session: ConsumerKey
    window: int  # most messages that the client may hold; 0 for a holder of basic.get
    attached: bool
    no_ack: bool = False
    settles_on_send: bool = False  # its node may settle a message by sending it, in whichever protocol
    exclusive: bool = False
    priority: int = 0
    timeout_ms: int = 0  # how long it may hold a message; 0: for ever
    queue_uid: int = 0  # set by the `ConsumerRegistry`
    number: int = 0  # the queue numbers its consumers from 1, in the order in which they came
    next_id: int = 1
    unacked: int = 0
    has_credit: bool = False  # it is in `ConsumerSet.with_credit`
    read_ahead: int = 0  # how many messages it may be assigned beyond `window`
    has_read_ahead_credit: bool = False  # it is in `ConsumerSet.with_read_ahead_credit`
    has_unsent: bool = False  # its node has reported that messages within `window` wait for the client
    purged: int = 0  # a purge drops the messages up to this delivery id, if they come back unsent
    request_id: int = 0  # of a basic.get that waits for the read-ahead of others; 0: none waits
    link: int = 0  # the key of the link that consumes; see handlers/link_consumers.py
    sequences: Sequences = ()  # of a link. The last one is its own, the others are inherited
    name: bytes = b""  # under which a stream stores its offset; see streams/readers.py
    is_standby: bool = False  # it waits for another reader of that name
    is_pinned: bool = False  # it is cancelled before its stream begins another incarnation
    is_dated: bool = False  # it gets the times of its messages
    member: Member | None = None  # its name is that of a group
    first_returned_id: int = 0  # the first delivery that a named reader has returned; 0: none
    prepared_id: int = 0  # a delivery that a running commit will settle. Until then there is no timeout
    # Ascending numbers, each list ascending ids.
    chunks: dict[int, list[HeldRun]] = field(default_factory=dict)
    dirty_chunks: dict[int, None] = field(default_factory=dict)
    saved_chunks: tuple[int, ...] | None = None  # their numbers in the store; None: it has no row there
    assigned_at: MutableSequence[tuple[int, int]] = EMPTY_LIST  # (first id, when), with a timeout

    def hold(self, run: Run) -> int:
        """Give a run to the consumer. Returns the delivery id of its first message."""
        first_id = self.next_id
        self.next_id = end = first_id + run[COUNT]
        self.unacked += run[COUNT]
        start = first_id
        while True:
            # Cut the run where a chunk ends. So the id of a delivery determines its chunk.
            number = start >> HELD_SHIFT
            stop = (number + 1) << HELD_SHIFT
            held = (start, run if end <= stop else first_part(run, stop - start))
            self.dirty_chunks[number] = None
            if number in self.chunks:
                self.chunks[number].append(held)
            else:
                self.chunks[number] = [held]
            if end <= stop:
                return first_id
            run, start = last_part(run, stop - start), stop

    def hold_all(self, runs: list[Run]) -> int:
        """Like `hold` for each of the runs. Returns the delivery id of the first message."""
        first_id = self.next_id
        ids = list(accumulate(map(count_of, runs), initial=first_id))
        start = 0
        while start < len(runs):
            self.hold(runs[start])
            number = (self.next_id - 1) >> HELD_SHIFT
            # The runs before it end in this chunk.
            stop = bisect_right(ids, (number + 1) << HELD_SHIFT, start + 1) - 1
            self.chunks[number] += zip(ids[start + 1 : stop], runs[start + 1 : stop], strict=True)
            self.unacked += ids[stop] - self.next_id
            self.next_id, start = ids[stop], stop
        return first_id

    def release(self, first: int, last: int) -> list[Run]:
        """Take the deliveries `first..last` from the consumer. Returns those that it held, in order."""
        low, high, chunks = first >> HELD_SHIFT, last >> HELD_SHIFT, self.chunks
        released: list[Run] = []
        if first <= self.prepared_id <= last:
            self.prepared_id = 0
        # A client may name any range, however long. The work must not exceed what the consumer holds.
        numbers: Iterable[int]
        if low == high:
            numbers = (low,)
        elif high - low < len(chunks):
            numbers = range(low, high + 1)
        else:
            numbers = [number for number in chunks if low <= number <= high]
        for number in numbers:
            if number not in chunks:
                continue
            held = chunks[number]
            stop = bisect_left(held, (last + 1, _NO_RUN))
            if stop and first <= held[0][0] and held[stop - 1][0] + held[stop - 1][1][COUNT] <= last + 1:
                released += map(_run_of, held[:stop])  # its oldest runs, whole: a client that acks in order
                del held[:stop]
                if not held:
                    del chunks[number]
            elif part := _cut_out_id_range(held, first, last, stop):
                released += part
            else:
                continue
            self.dirty_chunks[number] = None
        for run in released:
            self.unacked -= run[COUNT]
        return released

    def release_all(self) -> None:
        """The caller has disposed of the runs, and removes the consumer."""
        self.chunks, self.unacked = {}, 0

    def portions(self, ranges: tuple[int, ...]) -> Iterator[tuple[int, ...]]:
        """Cut ranges of ids into portions of about a chunk. The last one ends as the ranges do."""
        portion: list[int] = []
        id_count = 0
        for start, last in range_pairs(ranges):
            if id_count >= PORTION_RUNS:
                yield tuple(portion)
                portion, id_count = [], 0
            first, low, high = start, start >> HELD_SHIFT, last >> HELD_SHIFT
            if high - low > 1:
                for number in [each for each in self.chunks if low <= each < high]:
                    end = (number + 1) << HELD_SHIFT
                    yield (*portion, first, end - 1)
                    portion, id_count, first = [], 0, end
            portion += (first, last)
            id_count += max(last - first, 0) + 1
        yield tuple(portion)

    def oldest_ids(self, runs_max: int) -> tuple[int, int]:
        """The first and the last id of some of its oldest runs. It must hold one."""
        chunk = next(iter(self.chunks.values()))
        first_id, run = chunk[min(runs_max, len(chunk)) - 1]
        return chunk[0][0], first_id + run[COUNT] - 1

    def all_runs(self) -> Iterator[Run]:
        return map(_run_of, chain.from_iterable(self.chunks.values()))

    def held_runs(self, first: int, last: int) -> list[Run]:
        """The deliveries `first..last`, as far as it holds them."""
        runs: list[Run] = []
        for number, chunk in self.chunks.items():
            if first >> HELD_SHIFT <= number <= last >> HELD_SHIFT:
                stop = bisect_left(chunk, (last + 1, _NO_RUN))
                runs += _cut_out_id_range(chunk.copy(), first, last, stop)
        return runs

    def first_unacked_id(self, first: int) -> int:
        """The lowest id from `first` on that it holds. 0: there is none."""
        for number, chunk in self.chunks.items():
            if number >= first >> HELD_SHIFT:
                at = max(bisect_left(chunk, (first, _NO_RUN)) - 1, 0)
                for first_id, run in chunk[at : at + 2]:
                    if first_id + run[COUNT] > first:
                        return max(first_id, first)
        return 0

    def place_of(self, delivery_id: int) -> tuple[int, int, int]:
        """The log index, the command offset and the record of a delivery that it holds."""
        chunk = self.chunks[delivery_id >> HELD_SHIFT]
        first_id, run = chunk[bisect_left(chunk, (delivery_id + 1, _NO_RUN)) - 1]
        index, offset, first = run[:COUNT]
        return index, offset, first + delivery_id - first_id

    def rewind_next_id(self, next_id: int) -> None:
        """Use the ids from `next_id` on again. It must hold none of them."""
        self.next_id = next_id
        while self.assigned_at and self.assigned_at[-1][0] >= next_id:
            self.assigned_at.pop()

    def note_assigned(self, first_id: int, now: int) -> None:
        """Record when the deliveries from `first_id` on were assigned, and forget the times of settled ones.

        Replicas differ in when they ask for the `deadline`, so the result must not depend on that.
        """
        if not self.chunks or next(iter(self.chunks.values()))[0][0] >= first_id:
            self.assigned_at = [(first_id, now)]
        elif not self.assigned_at or self.assigned_at[-1][1] != now:
            self.assigned_at += ((first_id, now),)
            self.deadline()

    def deadline(self) -> int:
        """Return when the time for its oldest delivery ends. 0: it holds none, or may keep them."""
        assigned_at = self.assigned_at
        if not self.unacked:
            assigned_at.clear()
        if not assigned_at:
            return 0
        oldest = next(iter(self.chunks.values()))[0][0]
        while len(assigned_at) > 1 and assigned_at[1][0] <= oldest:
            assigned_at = self.assigned_at = as_fifo(assigned_at)
            del assigned_at[0]
        return 0 if self.prepared_id else assigned_at[0][1] + self.timeout_ms

    def mark_saved(self) -> None:
        """Record that the store has its present state, and give up the room of the tables that are empty."""
        self.saved_chunks, self.dirty_chunks = tuple(self.chunks), {}
        if not self.chunks:
            self.chunks, self.assigned_at = {}, EMPTY_LIST


def read_ahead_count(consumers: Iterable[Consumer]) -> int:
    """How many messages these consumers hold as read-ahead, as far as the group knows."""
    return sum(
        [min(each.unacked - each.window, each.read_ahead) for each in consumers if each.unacked > each.window]
    )


def _cut_out_id_range(held: list[HeldRun], first: int, last: int, stop: int) -> list[Run]:
    """Remove the ids `first..last` from a chunk, and return their runs. Runs that are only partly in it are cut.

    The runs from index `stop` on begin after `last`. The chunk must keep something.
    """
    start = bisect_left(held, (first, _NO_RUN))
    if start and held[start - 1][0] + held[start - 1][1][COUNT] > first:
        start -= 1
    if start >= stop or first > last:
        return []
    part = held[start:stop]
    kept: list[HeldRun] = []
    head_id, run = part[0]
    if head_id < first:
        kept.append((head_id, first_part(run, first - head_id)))
        part[0] = (first, last_part(run, first - head_id))
    tail_id, run = part[-1]
    if tail_id + run[COUNT] > last + 1:
        size = last + 1 - tail_id
        part[-1] = (tail_id, first_part(run, size))
        kept.append((last + 1, last_part(run, size)))
    held[start:stop] = kept
    return list(map(_run_of, part))

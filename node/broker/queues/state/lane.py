"""A lane: the ready messages of a queue that have the same priority.

Messages that came back from consumers go first, in their old order. Then come the messages that were never delivered.
A poison message joins those at their end, and counts as one of them (poison.py).
Each run has a position. Before version 18, the rows in the store are named by it.
"""

from collections import deque
from collections.abc import Iterable, Iterator, MutableSequence
from dataclasses import dataclass, field
from itertools import chain, islice, repeat, starmap
from math import ceil
from operator import itemgetter
from typing import Final, NamedTuple

from node.broker.queues.state import columns, packed
from node.broker.queues.state.returned import NO_RETURNED, ReturnedRuns
from node.broker.queues.state.rewrite import BackfillStep
from node.broker.queues.state.runs import (
    COUNT,
    EXPIRES_AT,
    FIRST,
    LOG_INDEX,
    OFFSET,
    RETURNS,
    RUN_MEMORY_BYTES,
    TRAITS,
    Run,
    attempted,
    first_part,
    last_part,
)
from node.broker.queues.state.unused import EMPTY_LIST, as_fifo

BLOCK_RUNS = 256
"""Runs in a block. Blocks are small, because each checkpoint of a busy queue writes the first and the last one."""
_DEQUE_CHECK_INTERVAL: Final = 64
"""Once in so many runs, a lane looks whether `ready` has grown too long for a list."""


class SavedLane(NamedTuple):
    """Which rows of ready runs the store has, before version 18. A checkpoint writes only what differs from them."""

    ready_chunk_start: int = 0  # chunk numbers [ready_chunk_start, ready_chunk_stop)
    ready_chunk_stop: int = 0
    tail: int = 0  # the position after the last ready run that is saved


NOTHING_SAVED: Final = SavedLane()


@dataclass(slots=True, eq=False)
class Lane:
    """Invariant: the runs that were never delivered are those of `ready`, `packed` and `tail`, in this order.

    Attributes:
        packed: blocks of runs, with ascending numbers. If there are none, `tail` and `ready` are the same object.
        tail: new runs are added here.
        head: position of the next run. Positions count all runs that were ever put into the lane.
    """

    priority: int
    ready: MutableSequence[Run] = field(default_factory=list)
    packed: MutableSequence[tuple[int, bytes]] = EMPTY_LIST
    packed_count: int = 0  # runs
    ready_number: int = 0  # of the block that `ready` came from
    tail: MutableSequence[Run] = field(init=False)
    head: int = 0
    returned: ReturnedRuns = NO_RETURNED
    is_head_taken: bool = False  # runs have left `ready` since the last checkpoint
    dirty_end_position: int = 0  # runs before this position may have changed since then
    returned_saved_count: int = 0  # the runs that the store has in the rows of `legacy.returned`
    saved: SavedLane = NOTHING_SAVED

    def __post_init__(self) -> None:
        self.tail = self.ready

    @property
    def is_empty(self) -> bool:
        return not (self.ready or self.returned.run_count or self.packed)

    @property
    def first_index(self) -> int:
        """The log index of the next message, 0 if the lane is empty."""
        run = self.first_run
        return run[LOG_INDEX] if run is not None else 0

    @property
    def first_run(self) -> Run | None:
        """Like `next_run`, but packed runs stay packed."""
        if self.returned.run_count:
            return self.returned.oldest
        if self.ready:
            return self.ready[0]
        return packed.first_run(self.packed[0][1]) if self.packed else None

    @property
    def end(self) -> int:
        """The position after the last run that was put in."""
        return self.head + len(self.ready) + (self.packed_count + len(self.tail) if self.packed else 0)

    def put_packed(self, number: int, block: bytes) -> None:
        """Add a block at the end. All runs that were put in before must have been packed, too."""
        if not self.packed:
            self.tail = []
        self.packed += ((number, block),)
        self.packed_count += columns.record_count(block)

    def pack(self) -> None:
        """Pack all runs that were never delivered."""
        if self.packed and self.ready:
            self.packed.insert(0, (self.ready_number, packed.pack_shared(b"", tuple(self.ready))))
            self.packed_count += len(self.ready)
            self.ready.clear()
        if not self.tail:
            return
        runs, start = tuple(self.tail), 0
        self.tail.clear()
        number = self.packed[-1][0] + 1 if self.packed else self.ready_number
        if self.packed and columns.record_count(self.packed[-1][1]) < BLOCK_RUNS:
            number, block = self.packed.pop()
            self.packed_count -= columns.record_count(block)
            start = BLOCK_RUNS - columns.record_count(block)
            self.put_packed(number, packed.pack_shared(block, runs[:start]))
            number += 1
        for each, at in enumerate(range(start, len(runs), BLOCK_RUNS), number):
            self.put_packed(each, packed.pack_shared(b"", runs[at : at + BLOCK_RUNS]))

    def _unpack_next_block(self) -> None:
        """Fill `ready`, which is empty, with the runs that come next."""
        self.ready += packed.unpack_shared(self._pop_block())
        self._merge_tail_into_ready()

    def _pop_block(self) -> bytes:
        self.packed = as_fifo(self.packed)
        self.ready_number, block = self.packed[0]
        del self.packed[0]
        self.packed_count -= columns.record_count(block)
        return block

    def _merge_tail_into_ready(self) -> None:
        """Make `ready` and `tail` one object if the last block between them has just gone."""
        if not self.packed:
            self.ready += self.tail
            self.tail = self.ready

    def repack(self, blocks: Iterable[tuple[int, bytes]]) -> None:
        """Replace the blocks. The lane must have had some."""
        self.packed = list(blocks)
        self.packed_count = sum([columns.record_count(block) for _, block in self.packed])
        self._merge_tail_into_ready()

    def next_block(self) -> bytes | None:
        """Return the block that begins with the next run. None: the next run is not packed, or there is none."""
        if self.returned.run_count:
            return self.returned.next_block()
        return self.packed[0][1] if self.packed and not self.ready else None

    def take_block(self) -> bytes:
        """Remove and return the block that `next_block` has returned."""
        if self.returned.run_count:
            return self.returned.take_block()
        before = self.packed_count
        block = self._pop_block()
        if not self.packed:
            self._merge_tail_into_ready()
        self.head += before - self.packed_count
        self.is_head_taken = True
        return block

    def record_removal(self, first: int, last: int, removed: int) -> None:
        """Record that runs were removed between two positions, which were changed themselves.

        The runs before them or those behind them now have other positions, whichever are fewer. So the store gets few
        rows if messages are removed near an end of the lane.
        """
        if removed >= 0 and last - self.head < self.end + removed - first:
            self.head += removed
            self.dirty_end_position = max(self.dirty_end_position, last + 1)
            self.is_head_taken = True
        elif self.saved.tail:
            self.saved = self.saved._replace(tail=min(self.saved.tail, max(first - 1, 0)))

    def next_run(self) -> Run | None:
        """Return the next run, None if the lane is empty."""
        if self.returned.run_count:
            return self.returned.oldest
        if self.packed and not self.ready:
            self._unpack_next_block()
        return self.ready[0] if self.ready else None

    def take(self, limit: int) -> Run:
        """Remove and return the next run, or its first `limit` (>= 1) messages. The lane must not be empty."""
        if self.returned.run_count:
            return self.returned.take_at((0, 0), limit)
        self.is_head_taken = True
        if self.packed and not self.ready:
            self._unpack_next_block()
        run = self.ready[0]
        if run[COUNT] > limit:
            self.ready[0] = last_part(run, limit)
            return first_part(run, limit)
        del self.ready[0]
        self.head += 1
        if not self.head % _DEQUE_CHECK_INTERVAL:
            self._make_ready_deque_if_long()
        return run

    def _make_ready_deque_if_long(self) -> None:
        self.ready = as_fifo(self.ready)
        if not self.packed:
            self.tail = self.ready

    def peek_undelivered(self) -> Run | None:
        """Like `next_run`, without the returned runs."""
        if self.packed and not self.ready:
            self._unpack_next_block()
        return self.ready[0] if self.ready else None

    def take_undelivered(self, limit: int) -> Run:
        """Like `take`, for the run that `peek_undelivered` has returned."""
        self.is_head_taken = True
        run = self.ready[0]
        if run[COUNT] > limit:
            self.ready[0] = last_part(run, limit)
            return first_part(run, limit)
        del self.ready[0]
        self.head += 1
        if not self.head % _DEQUE_CHECK_INTERVAL:
            self._make_ready_deque_if_long()
        return run

    def put_back(self, runs: list[Run]) -> None:
        """Like `prepend`, for a few runs that are about to be taken."""
        if self.packed and not self.ready:
            self._unpack_next_block()
        self.ready = [*runs, *self.ready]
        self._make_ready_deque_if_long()

    def prepend(self, blocks: list[bytes]) -> None:
        """Put runs before all that were never delivered. All get new positions."""
        self.pack()
        self._replace_blocks(blocks + [block for _, block in self.packed])

    def insert(self, runs: list[Run]) -> None:
        """Put each run before the first undelivered one that is later in the log. All get new positions."""
        self.pack()
        left, blocks = deque(sorted(runs)), []
        for _, block in self.packed:
            if not left or columns.bounds(block, LOG_INDEX)[1] < left[0][LOG_INDEX]:
                blocks.append(block)
                continue
            merged = []
            for run in packed.unpack(block):
                while left and left[0] < run:
                    merged.append(left.popleft())
                merged.append(run)
            blocks += _blocks_of(merged)
        self._replace_blocks([*blocks, *_blocks_of(list(left))])

    def _replace_blocks(self, blocks: list[bytes]) -> None:
        returned = self.returned
        self.clear()
        self.returned = returned
        for number, block in enumerate(blocks):
            self.put_packed(number, block)

    def rewrite(self, step: BackfillStep) -> None:
        """Replace the runs of a backfill's step by their parts.

        All runs get new positions, as if they were taken out and put in again.
        """
        self.returned.rewrite(lambda runs: list(chain.from_iterable(map(step.change, runs))), step.may_change)
        self.pack()
        self.head, self.is_head_taken = self.end, True
        blocks, count = list(self.packed), len(self.packed)
        for at in reversed(step.affected_blocks(map(itemgetter(1), blocks))):
            number, block = blocks[at]
            changed = step.apply(block)
            if isinstance(changed, bytes):
                blocks[at] = (number, changed)
                continue
            runs = list(chain.from_iterable(changed))
            # Into equal parts: a block that grows by a run in each step must not shed as many small ones.
            size = ceil(len(runs) / ceil(len(runs) / BLOCK_RUNS))
            blocks[at : at + 1] = [
                (number, packed.pack(runs[cut : cut + size])) for cut in range(0, len(runs), size)
            ]
            self.packed_count += len(runs) - columns.record_count(block)
        for at in range(1, len(blocks)) if len(blocks) > count else ():
            if blocks[at][0] <= blocks[at - 1][0]:
                blocks[at] = (blocks[at - 1][0] + 1, blocks[at][1])
        self.packed = blocks

    def adjacent_count(self, count_max: int, expiry_min: int) -> int:
        """Return the number of messages in the next adjacent runs, up to one that expires before `expiry_min`.

        Adjacent runs follow each other in one command: only their traits keep them apart. The next run must
        be one that was never delivered. Counting stops at the first run that reaches `count_max`.
        """
        runs = self.runs() if self.packed else iter(self.ready)
        index, offset, first, count, returns, _, _ = next(runs)
        for run in runs:
            if (
                count >= count_max
                or run[FIRST] != first + count
                or run[OFFSET] != offset
                or run[LOG_INDEX] != index
                or returns
                or run[RETURNS]
            ):
                break
            if 0 < run[TRAITS][EXPIRES_AT] < expiry_min:
                break
            count += run[COUNT]
        return count

    def take_adjacent(self, count: int) -> list[Run]:
        """Remove and return up to `count` of the messages that were never delivered, such as those of adjacent runs."""
        runs: list[Run] = []
        while count and (self.ready or self.packed):
            if not self.ready:
                self._unpack_next_block()
            runs.append(self.take_undelivered(count))
            count -= runs[-1][COUNT]
            whole = 0
            for run in self.ready:
                if run[COUNT] > count:
                    break
                count -= run[COUNT]
                whole += 1
            if isinstance(self.ready, deque):
                runs += starmap(self.ready.popleft, repeat((), whole))
            else:
                runs += self.ready[:whole]
                del self.ready[:whole]
                self._make_ready_deque_if_long()
            self.head += whole
        return runs

    def requeue(self, runs: list[Run]) -> None:
        """Make runs (ascending, not empty) ready again, in their old order."""
        self.ensure_returned().add(runs)

    def ensure_returned(self) -> ReturnedRuns:
        if self.returned is NO_RETURNED:
            self.returned = ReturnedRuns()
        return self.returned

    def clear(self) -> None:
        self.is_head_taken = True
        self.head = self.end
        self.packed_count = 0
        self.tail = self.ready = []
        self.packed.clear()
        self.returned = NO_RETURNED

    def shrink(self) -> None:
        """Give up the tables that are empty."""
        self.returned = self.returned if self.returned.run_count else NO_RETURNED
        if not self.ready:
            self.ready = EMPTY_LIST if self.packed else []
        if not self.packed:
            self.packed, self.tail = EMPTY_LIST, self.ready

    def unpacked_runs(self) -> list[Run]:
        """Return all runs that are not packed, also those that came back."""
        return [
            *self.unpacked_new_runs(),
            *(self.returned.unpacked_runs() if self.returned.run_count else ()),
        ]

    def unpacked_new_runs(self) -> Iterable[Run]:
        return chain(self.ready, self.tail) if self.packed else self.ready

    @property
    def unpacked_bytes(self) -> int:
        """The memory of its runs that are not packed."""
        returned_bytes = 0 if self.returned is NO_RETURNED else self.returned.unpacked_bytes
        return returned_bytes + RUN_MEMORY_BYTES * (len(self.ready) + (len(self.tail) if self.packed else 0))

    def blocks(self) -> list[bytes]:
        """Return all other runs."""
        return [
            *(self.returned.blocks() if self.returned.run_count else ()),
            *map(itemgetter(1), self.packed),
        ]

    def runs(self) -> Iterator[Run]:
        """Iterate over the runs that were never delivered, in their order."""
        unpacked = chain.from_iterable(packed.unpack(block) for _, block in self.packed)
        return chain(self.ready, unpacked, self.tail if self.packed else ())

    def last_runs(self, count: int) -> list[Run]:
        """Return the last `count` (>= 1) of the runs that were never delivered, in their order."""
        parts = [list(islice(reversed(self.tail), count))]
        parts[0].reverse()
        collected = len(parts[0])
        for _, block in reversed(self.packed):
            if collected >= count:
                break
            parts.append(packed.unpack(block))
            collected += len(parts[-1])
        if self.packed and collected < count:
            parts.append(list(self.ready))
        return list(chain.from_iterable(reversed(parts)))[-count:]

    def part(self, start: int, count: int) -> list[Run]:
        """Return up to `count` of the runs that were never delivered, without the first `start` ones."""
        runs = _slice_runs(self.ready, start, count)
        start = max(start - len(self.ready), 0)
        for _, block in self.packed:
            if len(runs) == count:
                return runs
            size = columns.record_count(block)
            if start < size:
                runs += packed.unpack(columns.select(block, [(start, min(start + count - len(runs), size))]))
            start = max(start - size, 0)
        return runs + _slice_runs(self.tail, start, count - len(runs)) if self.packed else runs


def with_returns_counted(runs: list[Run], *, failed: bool, returns_max: int) -> list[Run]:
    """Sort runs that have come back, and count one more return for each. If `failed`, count a failure too."""
    return sorted(map(attempted, runs, repeat(failed), repeat(returns_max)))


def _blocks_of(runs: list[Run]) -> list[bytes]:
    return [packed.pack(runs[at : at + BLOCK_RUNS]) for at in range(0, len(runs), BLOCK_RUNS)]


def _slice_runs(runs: MutableSequence[Run], start: int, count: int) -> list[Run]:
    """Return up to `count` runs, without the first `start` ones."""
    if not isinstance(runs, deque):
        return list(runs[start : start + count])
    count = min(count, len(runs) - start)
    if count <= 1:
        return [runs[start]] if count == 1 else []
    # In the middle of a long deque indexing is slow. Rotating there and back costs less than ten look-ups.
    runs.rotate(-start)
    part = list(islice(runs, count))
    runs.rotate(start)
    return part

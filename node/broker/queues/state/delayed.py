"""The delayed runs of a queue.

New runs go into a heap. When they are `BLOCK_RUNS`, or at a checkpoint, they are sorted and packed into a block that
never changes. A second heap has the first run of each block, so the runs come out as from a merge sort. A new run thus
touches no older block, and a checkpoint writes only new blocks and how far the others are taken.

Replicas may differ in which run is in which block: nothing depends on it.
"""

from bisect import bisect_right
from collections.abc import Callable, Iterator, Sequence
from functools import lru_cache
from heapq import heapify, heappop, heappush, heapreplace
from itertools import filterfalse
from typing import Any, Final, NamedTuple

from node.broker.queues.state import columns, packed
from node.broker.queues.state.runs import COUNT, FIRST, LOG_INDEX, OFFSET, RETURNS, SIZE, TRAITS, Run, size_of

DueRun = tuple[int, Run]
"""When a run is due, in ms since the epoch, and the run."""

BLOCK_RUNS = 1024
"""Most runs in a block. To sort and pack them takes some 2 ms."""
SHARED_RUNS_MAX: Final = 16
"""The queues of a fanout share a block of up to so many runs."""
DUE_COLUMN: Final = packed.RUN_COLUMN_COUNT
"""The column that says when a run is due."""


class BlockRemainder(NamedTuple):
    """The runs of a sorted block that still wait: all but the first `taken`. There is at least one."""

    block: bytes
    taken: int = 0

    @property
    def run_count(self) -> int:
        return columns.record_count(self.block) - self.taken

    @property
    def last_due(self) -> int:
        return _due_run_at(self.block, columns.record_count(self.block) - 1)[0]

    def as_block(self) -> bytes:
        """Return a block that has only these runs."""
        if not self.taken:
            return self.block
        return columns.select(self.block, [(self.taken, columns.record_count(self.block))])

    def items(self) -> list[DueRun]:
        block = self.as_block()
        return list(zip(columns.column(block, DUE_COLUMN), packed.unpack(block), strict=True))

    def items_from(self, begin: tuple[int, ...]) -> Iterator[DueRun]:
        """Yield in order the runs with messages from a due time and a place on. No earlier one is unpacked."""
        block = self.block

        def end_of(at: int) -> tuple[int, ...]:
            due, run = _due_run_at(block, at)
            return due, *run[:FIRST], run[FIRST] + run[COUNT]

        positions = range(self.taken, columns.record_count(block))
        if end_of(positions[-1]) <= begin:
            return iter(())
        skipped = 0 if end_of(positions[0]) > begin else bisect_right(positions, begin, key=end_of)
        return (_due_run_at(block, at) for at in positions[skipped:])


class Split(NamedTuple):
    """The runs that leave a block, the block of the others, and the first of these, if there is one."""

    taken: list[DueRun]
    rest: bytes
    head: DueRun | None

    @staticmethod
    def of(block: bytes, positions: list[int]) -> Split | None:
        """Take the runs at some ascending positions. None: there are none."""
        if not positions:
            return None
        rest = _without_records(block, positions)
        taken = BlockRemainder(columns.select(block, [(at, at + 1) for at in positions])).items()
        return Split(taken, rest, _due_run_at(rest, 0) if rest else None)


class DelayedRuns:
    """Invariant: each run is in `fresh` or in one block, and `_block_head_heap` has the first remaining run
    of each block.

    Attributes:
        count, size_bytes: messages, and the bytes of their bodies.
        fresh: a heap of the runs that are not packed yet.
        blocks: by ascending numbers.
    """

    __slots__ = (
        "_block_head_heap",
        "_last_due",
        "_next_block_number",
        "blocks",
        "count",
        "fresh",
        "size_bytes",
    )

    def __init__(self) -> None:
        self.count = self.size_bytes = 0
        self.fresh: list[DueRun] = []
        self.blocks: dict[int, BlockRemainder] = {}
        self._block_head_heap: list[tuple[DueRun, int]] = []  # a heap of (first run, block number)
        self._next_block_number = 0
        self._last_due = 0  # it has no meaning while there is no run

    def __iter__(self) -> Iterator[DueRun]:
        """In no order."""
        yield from self.fresh
        for remainder in self.blocks.values():
            yield from remainder.items()

    def remainders(self) -> list[BlockRemainder]:
        """All runs, with the fresh ones as one more block. The list stays valid while they change."""
        found = list(self.blocks.values())
        if self.fresh:
            dues, runs = zip(*sorted(self.fresh), strict=True)
            found.append(BlockRemainder(packed.pack(runs, dues)))
        return found

    def retries(self) -> Iterator[DueRun]:
        """Yield the runs that came back from consumers, in no order."""
        yield from [item for item in self.fresh if item[1][RETURNS]]
        for remainder in self.blocks.values():
            if columns.bounds(remainder.block, RETURNS)[1]:
                yield from [item for item in remainder.items() if item[1][RETURNS]]

    def add(self, due: int, run: Run) -> None:
        assert self is not NO_DELAYED
        if due > self._last_due or not self.count:
            self._last_due = due
        self.count += run[COUNT]
        self.size_bytes += run[COUNT] * run[TRAITS][SIZE]
        heappush(self.fresh, (due, run))
        if len(self.fresh) >= BLOCK_RUNS:
            self.pack()

    def share_newest(self, index: int, offset: int, equal: dict[Any, Any]) -> None:
        """Replace the items of the last command by those in `equal`, or add them to it."""
        fresh, last = self.fresh, len(self.fresh)
        while last:
            at = last  # an item that was pushed here has risen towards the root, if it has moved
            while at and fresh[at - 1][1][: OFFSET + 1] != (index, offset):
                at >>= 1
            if not at:
                return
            fresh[at - 1] = equal.setdefault(fresh[at - 1], fresh[at - 1])
            last = last - 1 if at == last else 0

    def restore(self, number: int, remainder: BlockRemainder) -> None:
        """Add a block that was saved. Numbers must come in ascending order."""
        count, size_bytes = packed.count_and_bytes(remainder.as_block())
        self._last_due = max(self.last_due(), remainder.last_due)
        self.count += count
        self.size_bytes += size_bytes
        self._next_block_number = number
        self._add_block(remainder, _due_run_at(remainder.block, remainder.taken))

    def pack(self) -> None:
        """Pack the fresh runs. Smaller blocks before them are merged in, as in a binary counter."""
        items, self.fresh = self.fresh, []
        if not items:
            return
        while self.blocks:
            number = next(reversed(self.blocks))
            if self.blocks[number].run_count > min(len(items), BLOCK_RUNS - len(items)):
                break
            items += self.blocks.pop(number).items()
        if len(self._block_head_heap) > len(self.blocks):
            self._block_head_heap = [head for head in self._block_head_heap if head[1] in self.blocks]
            heapify(self._block_head_heap)
        self._add_block(
            *(_shared_block if len(items) <= SHARED_RUNS_MAX else _block_of)(tuple(sorted(items)))
        )

    def next_due(self) -> int:
        """When the next run is due, 0: never."""
        dues = [due for due, _ in self.fresh[:1]] + [due for (due, _), _ in self._block_head_heap[:1]]
        return max(min(dues), 1) if dues else 0

    def last_due(self) -> int:
        """When the last run is due, 0: there is none."""
        return max(self._last_due, 1) if self.count else 0

    def take(self, now: int) -> DueRun | None:
        """Remove and return the run that is due first, if its time has come."""
        fresh, heads = self.fresh, self._block_head_heap
        if fresh and not (heads and heads[0][0] < fresh[0]):
            item = heappop(fresh) if fresh[0][0] <= now else None
        else:
            item = self._take_head() if heads and heads[0][0][0] <= now else None
        if item is not None:
            self.count -= item[1][COUNT]
            self.size_bytes -= item[1][COUNT] * item[1][TRAITS][SIZE]
        return item

    def take_runs_of_entries(
        self, indexes: Sequence[int], may_match: Callable[[bytes], bool]
    ) -> list[DueRun]:
        """Remove and return the runs of some log entries, in no order.

        Args:
            indexes: of the entries, ascending.
            may_match: false of a `BlockRemainder.as_block` that is known to have none of them.
        """
        index_set = set(indexes)  # never iterated: its order differs between replicas

        def split(remainder: BlockRemainder) -> Split | None:
            if not (
                packed.may_have_entries(indexes, remainder.block) and may_match(block := remainder.as_block())
            ):
                return None
            of_block = columns.column(block, LOG_INDEX)
            return Split.of(block, [at for at, index in enumerate(of_block) if index in index_set])

        return self.take_matching(lambda item: item[1][LOG_INDEX] in index_set, split)

    def take_matching(
        self, is_match: Callable[[DueRun], bool], split: Callable[[BlockRemainder], Split | None]
    ) -> list[DueRun]:
        """Remove and return the fresh runs that match, and those that `split` takes from each block, in no order."""
        matches = list(filter(is_match, self.fresh))
        self.fresh = list(filterfalse(is_match, self.fresh))
        heapify(self.fresh)
        heads = {number: item for item, number in self._block_head_heap}
        for number, remainder in list(self.blocks.items()):
            if (parts := split(remainder)) is None:
                continue
            matches += parts.taken
            if parts.head is not None:
                self.blocks[number], heads[number] = BlockRemainder(parts.rest), parts.head
            else:
                del self.blocks[number], heads[number]
        self._block_head_heap = [(item, number) for number, item in heads.items()]
        heapify(self._block_head_heap)
        self.count -= sum([run[COUNT] for _, run in matches])
        self.size_bytes -= size_of([run for _, run in matches])
        if any(due == self._last_due for due, _ in matches):
            dues = [due for due, _ in self.fresh] + [each.last_due for each in self.blocks.values()]
            self._last_due = max(dues, default=0)
        return matches

    def _add_block(self, remainder: BlockRemainder, head: DueRun) -> None:
        self.blocks[self._next_block_number] = remainder
        heappush(self._block_head_heap, (head, self._next_block_number))
        self._next_block_number += 1

    def _take_head(self) -> DueRun:
        item, number = self._block_head_heap[0]
        remainder = self.blocks[number]
        block, taken = remainder.block, remainder.taken + 1
        size = columns.record_count(block)
        if taken == size:
            del self.blocks[number]
            heappop(self._block_head_heap)
            return item
        if taken * 2 >= size:
            # So the memory follows what still waits, and all copies together are no larger than the block.
            block, taken = columns.select(block, [(taken, size)]), 0
        self.blocks[number] = BlockRemainder(block, taken)
        heapreplace(self._block_head_heap, (_due_run_at(block, taken), number))
        return item


NO_DELAYED: Final = DelayedRuns()
"""Shared by the queues that have never had a delayed run; see `Queue.ensure_delayed`."""


def _block_of(items: tuple[DueRun, ...]) -> tuple[BlockRemainder, DueRun]:
    """Pack sorted runs. Also returns the first."""
    dues, runs = zip(*items, strict=True)
    return BlockRemainder(packed.pack(runs, dues)), items[0]


_shared_block = lru_cache(maxsize=16)(_block_of)


def _due_run_at(block: bytes, position: int) -> DueRun:
    values = columns.record(block, position)
    return values[DUE_COLUMN], packed.run_of(values)


def _without_records(block: bytes, positions: list[int]) -> bytes:
    """Return the block without the records at some ascending positions; empty if none is left."""
    gaps = zip([-1, *positions], [*positions, columns.record_count(block)], strict=True)
    ranges = [(before + 1, after) for before, after in gaps if before + 1 < after]
    return columns.select(block, ranges) if ranges else b""

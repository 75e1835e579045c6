"""The runs of a lane that came back from consumers, in the order of publishing.

A whole backlog can come back, and a fair queue takes and returns its messages anywhere in it. So the runs are in the
leaves of a B-tree of two levels. Each leaf is a packed block, and a change touches only its own leaf.

Replicas may differ in which run is in which leaf: nothing depends on it.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterator, Sequence
from functools import lru_cache
from itertools import chain, islice
from typing import Final

from node.broker.queues.state import columns, packed
from node.broker.queues.state.parked_loops import loops
from node.broker.queues.state.runs import (
    COUNT,
    FIRST,
    RUN_MEMORY_BYTES,
    TRAITS,
    Run,
    are_joinable,
    count_of,
    first_part,
    join_adjacent,
    last_part,
)
from node.sizes import NUMBER_BYTES, PAIR_BYTES, shallow_bytes

BLOCK_RUNS = 256
"""Most runs in a leaf."""
_SPLICED_RUNS_MAX: Final = 4
"""For more new runs than these, it is quicker to pack their leaf anew."""

Place = tuple[int, int, int]
"""Log index, command offset, record."""
Position = tuple[int, int]
"""The index of a leaf, and that of a run in it. It is valid until the next change."""
_Leaf = bytes | list[Run]


class ReturnedRuns:
    """Invariant: no leaf is empty, and only the first may be unpacked.

    Attributes:
        run_count: its length, for the paths that can afford no call.
    """

    __slots__ = ("_leaves", "_next_number", "_numbers", "_starts", "_unchanged_leaf_count", "run_count")

    def __init__(self) -> None:
        self.run_count = self._next_number = 0
        self._leaves: list[_Leaf] = []
        self._starts: list[Place] = []  # of each leaf. That of the first one may be outdated
        self._numbers: list[int] = []  # they name the rows of the leaves, and have no order
        self._unchanged_leaf_count = 0  # packed ones at the end, since `mark_saved`

    # --- reading ---

    def __len__(self) -> int:
        return self.run_count

    def __iter__(self) -> Iterator[Run]:
        return chain.from_iterable(map(_runs_of, self._leaves))

    def snapshot(self) -> Iterator[Run]:
        """The present runs, for a reader who pauses."""
        return chain.from_iterable(map(_runs_of, [leaf[:] for leaf in self._leaves]))

    @property
    def oldest(self) -> Run:
        leaf = self._leaves[0]
        return leaf[0] if isinstance(leaf, list) else packed.first_run(leaf)

    @property
    def newest(self) -> Run:
        return _run_at(self._leaves[-1], _length_of(self._leaves[-1]) - 1)

    @property
    def message_count(self) -> int:
        return sum(map(count_of, self.unpacked_runs())) + sum(map(packed.message_count, self.blocks()))

    def position_of(self, skipped: int) -> Position:
        """That of the run behind so many older ones."""
        index = 0
        while skipped >= (length := _length_of(self._leaves[index])):
            index, skipped = index + 1, skipped - length
        return index, skipped

    def find(self, place: Place, count: int) -> Position | None:
        """That of the oldest run that has one of `count` messages, which begin at a place."""
        for position in self._around(place) if self.run_count else ():
            run = self._run_at(position)
            if run[:FIRST] == place[:FIRST] and -run[COUNT] < run[FIRST] - place[FIRST] < count:
                return position
        return None

    def runs_from(self, place: Place) -> Iterator[Run]:
        """The messages from a place on. The first run may be a part."""
        index, at = next(self._around(place)) if self.run_count else (0, 0)
        for run in islice(chain.from_iterable(map(_runs_of, self._leaves[index:])), at, None):
            if run[:COUNT] >= place:
                yield run
            elif run[:FIRST] == place[:FIRST] and place[FIRST] - run[FIRST] < run[COUNT]:
                yield last_part(run, place[FIRST] - run[FIRST])

    def _around(self, place: Place) -> Iterator[Position]:
        """The last run that begins at or before a place, and the next one, as far as they exist."""
        index, at = self._behind(place)
        if at:
            yield index, at - 1
        if at < _length_of(self._leaves[index]):
            yield index, at
        elif index + 1 < len(self._leaves):
            yield index + 1, 0

    def _behind(self, place: Place) -> Position:
        """Where a run belongs that begins at a place. That may be the end of a leaf."""
        index = bisect_right(self._starts, place, 1) - 1
        leaf = self._leaves[index]
        if isinstance(leaf, list):
            return index, bisect_left(leaf, (*place[:FIRST], place[FIRST] + 1))
        return index, columns.position_behind(leaf, place)

    def _run_at(self, position: Position) -> Run:
        return _run_at(self._leaves[position[0]], position[1])

    # --- changes ---

    def add(self, runs: list[Run]) -> None:
        """`runs` are ascending, and at least one. Only if they are one run are they joined with their neighbours."""
        assert self is not NO_RETURNED
        runs = join_adjacent(runs) if runs[1:] else runs[:]
        if not self.run_count:
            if (length := len(runs)) <= BLOCK_RUNS:  # the usual case, in few calls
                self._leaves, self._starts, self._numbers = [runs], [runs[0][:COUNT]], [0]
                self.run_count, self._next_number = length, 1
            else:
                self._replace(0, 0, runs)
            return
        if len(runs) == 1:
            self._add_joined(runs[0])
            return
        while runs:
            index = bisect_right(self._starts, runs[-1][:COUNT], 1) - 1
            cut = bisect_left(runs, self._starts[index]) if index else 0
            if index and len(runs) - cut <= _SPLICED_RUNS_MAX:
                self._insert(runs.pop())
            else:
                self._replace(index, index + 1, sorted([*_runs_of(self._leaves[index]), *runs[cut:]]))
                del runs[cut:]

    def _add_joined(self, run: Run) -> None:
        for other in list(map(self._run_at, self._around(run[:COUNT]))):
            older, newer = sorted((run, other))
            if are_joinable(older, newer):
                self.take_at(next(self._around(other[:COUNT])), other[COUNT])
                run = first_part(older, older[COUNT] + newer[COUNT])
        if self.run_count:
            self._insert(run)
        else:
            self._replace(0, 0, [run])

    def _insert(self, run: Run) -> None:
        index, at = self._behind(run[:COUNT])
        leaf = self._leaves[index]
        if _length_of(leaf) < BLOCK_RUNS:
            if isinstance(leaf, list):
                leaf.insert(at, run)
                self._put_leaf(index, leaf, 1)
                return
            if longer := columns.with_record(leaf, (*run[:TRAITS], *run[TRAITS]), at):
                self._put_leaf(index, longer, 1)
                return
        runs = _runs_of(leaf)
        self._replace(index, index + 1, [*runs[:at], run, *runs[at:]])

    def take_at(self, position: Position, limit: int) -> Run:
        """Remove and return a run, or its first `limit` messages."""
        index, at = position
        leaf = self._leaves[index]
        if isinstance(leaf, list):
            run = leaf[at]
            if run[COUNT] > limit:
                leaf[at], run = last_part(run, limit), first_part(run, limit)
            else:
                del leaf[at]
                self.run_count -= 1
                if not leaf:
                    del self._leaves[0], self._starts[0], self._numbers[0]
            return run
        length = _length_of(leaf) if index else 0  # the first leaf is unpacked, because more takes follow
        if length > BLOCK_RUNS // 4 + 1 and (run := _run_at(leaf, at))[COUNT] <= limit:
            self._put_leaf(index, shorter := columns.select(leaf, [(0, at), (at + 1, length)]), -1)
            if not at:
                self._starts[index] = packed.first_run(shorter)[:COUNT]
            return run
        run = (runs := _runs_of(leaf))[at]
        rest = [last_part(run, limit)] if run[COUNT] > limit else []
        self._replace(index, index + 1, [*runs[:at], *rest, *runs[at + 1 :]])
        return first_part(run, limit) if rest else run

    def rewrite(
        self, change: Callable[[Sequence[Run]], list[Run]], may_change: Callable[[bytes], bool]
    ) -> None:
        """Replace the runs by parts of them, leaf by leaf from the oldest. `change` sees no run twice."""
        for left in range(len(self._leaves), 0, -1):
            index = len(self._leaves) - left
            leaf = self._leaves[index]
            if isinstance(leaf, list) or may_change(leaf):
                runs = list(_runs_of(leaf))
                if (changed := change(runs)) != runs:
                    self._replace(index, index + 1, changed)

    def _put_leaf(self, index: int, leaf: _Leaf, growth: int) -> None:
        self._leaves[index] = leaf
        self.run_count += growth
        if self._unchanged_leaf_count:
            self._unchanged_leaf_count = min(self._unchanged_leaf_count, len(self._leaves) - index - 1)

    def _replace(self, start: int, stop: int, runs: list[Run]) -> None:
        """Replace some leaves. A few runs are merged into the leaf before, and many are cut into equal parts."""
        leaves = self._leaves
        if start and 0 < len(runs) <= BLOCK_RUNS // 4:
            start, runs = start - 1, [*_runs_of(leaves[start - 1]), *runs]
        length = len(runs)
        count = -(-length // BLOCK_RUNS)
        parts = [runs[each * length // count : (each + 1) * length // count] for each in range(count)]
        self.run_count += length - sum(map(_length_of, leaves[start:stop]))
        self._unchanged_leaf_count = min(self._unchanged_leaf_count, len(leaves) - stop)
        leaves[start:stop] = [
            loops.pack_runs(part) if index else part for index, part in enumerate(parts, start)
        ]
        self._starts[start:stop] = [part[0][:COUNT] for part in parts]
        if count != stop - start:
            self._numbers[start:stop] = range(self._next_number, self._next_number + count)
            self._next_number += count

    # --- blocks; see `Lane` ---

    def next_block(self) -> bytes | None:
        leaf = self._leaves[0]
        return leaf if isinstance(leaf, bytes) else None

    def take_block(self) -> bytes:
        block = self.next_block()
        assert block is not None
        self._replace(0, 1, [])
        return block

    def unpacked_runs(self) -> Sequence[Run]:
        return leaf if self.run_count and isinstance(leaf := self._leaves[0], list) else ()

    def blocks(self) -> list[bytes]:
        return [leaf for leaf in self._leaves if isinstance(leaf, bytes)]

    @property
    def unpacked_bytes(self) -> int:
        """Its memory beside `blocks`."""
        index_bytes = shallow_bytes(self) + (PAIR_BYTES + NUMBER_BYTES) * len(self._leaves)
        return index_bytes + RUN_MEMORY_BYTES * len(self.unpacked_runs())

    # --- checkpoints ---

    def pack(self) -> dict[int, bytes]:
        """Pack all runs. Returns the blocks by their numbers."""
        if runs := self.unpacked_runs():
            self._leaves[0] = loops.pack_runs(list(runs))
        return dict(zip(self._numbers, self.blocks(), strict=True))

    def restore(self, number: int, block: bytes) -> None:
        """Take one of the blocks that `pack` has returned, in any order, and before any change."""
        index = bisect_left(self._starts, start := packed.first_run(block)[:COUNT])
        self._leaves.insert(index, block)
        self._starts.insert(index, start)
        self._numbers.insert(index, number)
        self._next_number = max(self._next_number, number + 1)
        self.run_count += columns.record_count(block)

    # --- for the rows of `legacy.returned` ---

    def newest_first(self, skipped: int) -> Iterator[Run]:
        for leaf in reversed(self._leaves):
            if (left := _length_of(leaf) - skipped) > 0:
                yield from reversed(_runs_of(leaf)[:left])
            skipped = max(-left, 0)

    @property
    def unchanged_count(self) -> int:
        """At least so many of the newest runs are as at `mark_saved`."""
        return sum(map(_length_of, islice(reversed(self._leaves), self._unchanged_leaf_count)))

    def mark_saved(self) -> None:
        self._unchanged_leaf_count = len(self._leaves) - bool(self.unpacked_runs())


NO_RETURNED: Final = ReturnedRuns()
"""Shared by the lanes that have none; see `Lane.ensure_returned`."""


def _length_of(leaf: _Leaf) -> int:
    return len(leaf) if isinstance(leaf, list) else columns.record_count(leaf)


def _run_at(leaf: _Leaf, at: int) -> Run:
    return leaf[at] if isinstance(leaf, list) else packed.run_of(columns.record(leaf, at))


def _runs_of(leaf: _Leaf) -> Sequence[Run]:
    return leaf if isinstance(leaf, list) else _unpack(leaf)


_unpack: Final = lru_cache(maxsize=16)(packed.unpack)
"""An ordered queue looks through its oldest leaves again for each delivery."""

"""A history: runs that a queue keeps although nobody waits for them, each with a position and a time.

Positions count messages, and neither they nor the times ever fall. So a seek is a binary search. A history does not
count references: its owner does, for what it adds and for what it gets back.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import lru_cache
from itertools import chain
from operator import attrgetter
from typing import Any, Final, NamedTuple

from node.broker.queues.state import columns, packed
from node.broker.queues.state.lane import BLOCK_RUNS
from node.broker.queues.state.rewrite import BackfillStep
from node.broker.queues.state.runs import (
    COUNT,
    EXPIRES_AT,
    FIRST,
    LOG_INDEX,
    RUN_MEMORY_BYTES,
    SIZE,
    TRAITS,
    Run,
    are_joinable,
    first_part,
    last_part,
    rank_of,
)
from node.sizes import PAIR_BYTES, shallow_bytes

START_COLUMN, TS_COLUMN, BODY_BYTES_COLUMN, EQUAL_SIZES_COLUMN, HEAD_BYTES_COLUMN = range(
    packed.RUN_COLUMN_COUNT, packed.RUN_COLUMN_COUNT + 5
)
"""The columns of a block behind those of the runs. The last one is left out if it is 0 throughout."""
UNPACKED_TAIL_BLOCKS: Final = 4
"""So many blocks at the end stay unpacked between checkpoints: readers and merges work there."""
_REPACK_EVERY_MESSAGES: Final = 16
"""Messages. Retention may open a block again with each one."""


class Extent(NamedTuple):
    """A run in a history.

    Args:
        start: the position of its first message.
        ts: when its last message was added, in ms since 1970.
        size_bytes: of all its bodies.
        is_even: its bodies have the same size.
        head_bytes: what its messages take beside their bodies, by the average of their batch. Only a stream counts
            them, from `Behaviour.RELEASE_1_0` on.
    """

    run: Run
    start: int
    ts: int
    size_bytes: int
    is_even: bool
    head_bytes: int = 0

    @property
    def end(self) -> int:
        return self.start + self.run[COUNT]

    @property
    def log_index(self) -> int:
        return self.run[LOG_INDEX]

    @property
    def rank(self) -> int:
        """The position that its first message had before any replay."""
        return rank_of(self.run, self.start)

    def split(self, position: int) -> tuple[Extent, Extent]:
        """Cut it before a position inside. Unless it `is_even`, the bytes of each part are an estimate."""
        run, start, ts, size_bytes, is_even, head_bytes = self
        count = position - start
        bodies, heads = size_bytes * count // run[COUNT], head_bytes * count // run[COUNT]
        front = Extent(first_part(run, count), start, ts, bodies, is_even, heads)
        return front, Extent(
            last_part(run, count), position, ts, size_bytes - bodies, is_even, head_bytes - heads
        )


class ByteMeasure(NamedTuple):
    """A way to count the bytes of a history.

    Args:
        of_extent: its bytes, and whether they are taken to be the same for each message.
    """

    of_block: Callable[[bytes], int]
    of_extent: Callable[[Extent], tuple[int, bool]]


def _size_of(block: bytes) -> int:
    return sum(columns.column(block, BODY_BYTES_COLUMN))


def has_head_bytes_column(block: bytes) -> bool:
    """Whether it has the column `HEAD_BYTES_COLUMN`."""
    return columns.is_valid(block, HEAD_BYTES_COLUMN + 1)


def _head_bytes_of(block: bytes) -> int:
    return sum(columns.column(block, HEAD_BYTES_COLUMN)) if has_head_bytes_column(block) else 0


BODY_MEASURE: Final = ByteMeasure(_size_of, attrgetter("size_bytes", "is_even"))
HEAD_MEASURE: Final = ByteMeasure(_head_bytes_of, lambda extent: (extent.head_bytes, True))
ACKED_MEASURE: Final = ByteMeasure(
    packed.size_of, lambda extent: (extent.run[COUNT] * extent.run[TRAITS][SIZE], True)
)


_Block = bytes | list[Extent]
"""Packed, or open since it has changed. It is never empty."""

_start_of, _ts_of, _order_of = attrgetter("start"), attrgetter("ts"), attrgetter("rank", "start")


@dataclass(slots=True, eq=False, repr=False)
class History:
    """Invariant: where blocks are cut follows from the changes alone. Replicas differ only in which are packed.

    Attributes:
        end: the position of the next message.
        count: messages.
        size_bytes, head_bytes: of a stream's messages; the measures `BODY_MEASURE` and `HEAD_MEASURE`.
        acked_bytes: of the bodies of a queue's messages, as far as their runs know them; the measure `ACKED_MEASURE`.
        rewrites: how often `rewrite` was called on this replica.
        saved: the blocks in the last checkpoint, by their first position.
    """

    end: int = 0
    count: int = 0
    size_bytes: int = 0
    head_bytes: int = 0
    acked_bytes: int = 0
    rewrites: int = 0
    saved: dict[int, bytes] = field(default_factory=dict)
    _blocks: list[_Block] = field(default_factory=list)
    _block_starts: list[int] = field(default_factory=list)
    _stays_packed: bool = False  # see `keep_packed`
    # The messages of each block: a replay leaves gaps between positions.
    _counts: list[int] = field(default_factory=list)

    # --- reading ---

    @property
    def start(self) -> int:
        """The position of the oldest message, or `end` if there is none."""
        return self._block_starts[0] if self._block_starts else self.end

    @property
    def first_ts(self) -> int:
        """0: there is no message."""
        if not self._blocks:
            return 0
        block = self._blocks[0]
        return block[0].ts if isinstance(block, list) else columns.bounds(block, TS_COLUMN)[0]

    @property
    def last_ts(self) -> int:
        return _last_ts(self._blocks[-1]) if self._blocks else 0

    def extents(self, position: int) -> Iterator[Extent]:
        """Yield the extents that end behind a position. The history must not change meanwhile."""
        for number in range(max(bisect_right(self._block_starts, position) - 1, 0), len(self._blocks)):
            for extent in _extents_from(self._blocks[number], position):
                if extent.end > position:
                    yield extent

    def window(self, start: int, stop: int, count_max: int) -> list[Extent]:
        """The first extents that begin in [start, stop). Their blocks stay open, for one who looks again and again."""
        found: list[Extent] = []
        for number in range(
            max(bisect_right(self._block_starts, start) - 1, 0), bisect_left(self._block_starts, stop)
        ):
            block = self._open(number)
            found += block[bisect_left(block, start, key=_start_of) : bisect_left(block, stop, key=_start_of)]
            if len(found) >= count_max:
                break
        return found[:count_max]

    def lowest_ranked(self, start: int, stop: int, count_max: int) -> list[Extent]:
        """The extents of the lowest ranks at the positions [start, stop), in that order.

        It looks at each block in the range, so ask for many at once.
        """
        numbers = range(
            max(bisect_right(self._block_starts, start) - 1, 0), bisect_left(self._block_starts, stop)
        )
        found: list[Extent] = []
        for rank, number in sorted([(self._lowest_rank(number), number) for number in numbers]):
            if len(found) == count_max and found[-1].rank < rank:
                break
            found += _split(_split(self._open(number), start)[1], stop)[0]
            if len(found) >= count_max:
                found = sorted(found, key=_order_of)[:count_max]
        return sorted(found, key=_order_of)

    def _lowest_rank(self, number: int) -> int:
        """No message of a block has a lower one."""
        block = self._blocks[number]
        if isinstance(block, list):
            return min([rank_of(extent.run, extent.start) for extent in block])
        return _lowest_packed_rank(block, self._block_starts[number])

    def position_at_time(self, ts: int) -> int:
        """The position of the first extent of this time or a later one, or `end`."""
        number = bisect_left(self._blocks, ts, key=_last_ts)
        if number == len(self._blocks):
            return self.end
        block = self._blocks[number]
        if isinstance(block, list):
            return block[bisect_left(block, ts, key=_ts_of)].start
        return columns.record(block, bisect_left(columns.column(block, TS_COLUMN), ts))[START_COLUMN]

    def position_after_bytes(self, excess: int, measure: ByteMeasure, *, rounds_up: bool = False) -> int:
        """The lowest position before which the messages take `excess` bytes, which is above 0. Or `end`.

        If that lies within an extent that is not even, it is the start of this extent, or its end if it `rounds_up`.
        """
        for block in self._blocks:
            if isinstance(block, bytes) and (whole := measure.of_block(block)) < excess:
                excess -= whole
                continue
            for extent in _extents_from(block, 0):
                size_bytes, is_even = measure.of_extent(extent)
                if size_bytes >= excess:
                    if is_even:
                        return extent.start - (-excess * extent.run[COUNT] // size_bytes)
                    return extent.end if rounds_up or size_bytes == excess else extent.start
                excess -= size_bytes
        return self.end

    def count_between(self, start: int, stop: int) -> int:
        """The messages at the positions [start, stop)."""
        return max(self._count_before(stop) - self._count_before(start), 0)

    def _count_before(self, position: int) -> int:
        if position >= self.end:  # most periods end now, and a block takes long to decode
            return sum(self._counts)
        number = bisect_left(self._block_starts, position) - 1
        if number < 0:
            return 0
        extents = _extents_from(self._blocks[number], 0)
        inside = [min(each.end, position) - each.start for each in extents if each.start < position]
        return sum(self._counts[:number]) + sum(inside)

    def unpacked_runs(self) -> list[Run]:
        return [extent.run for extent in self.unpacked_extents()]

    def unpacked_extents(self) -> Iterator[Extent]:
        return chain.from_iterable([block for block in self._blocks if isinstance(block, list)])

    @property
    def unpacked_bytes(self) -> int:
        """Its memory beside `blocks` and `saved`."""
        extents = sum([len(block) for block in self._blocks if isinstance(block, list)])
        return shallow_bytes(self) + (RUN_MEMORY_BYTES + PAIR_BYTES) * extents

    def blocks(self) -> list[bytes]:
        """The blocks with all other runs."""
        return [block for block in self._blocks if isinstance(block, bytes)]

    # --- changing ---

    def append(self, run: Run, now: int, size_bytes: int, *, is_even: bool, head_bytes: int = 0) -> None:
        extent = Extent(run, self.end, max(now, self.last_ts), size_bytes, is_even, head_bytes)
        blocks = self._blocks
        if blocks and _extent_count(blocks[-1]) < BLOCK_RUNS:
            if not (self._stays_packed and self._append_packed(extent)):
                self._open(-1).append(extent)
        else:
            if len(blocks) > UNPACKED_TAIL_BLOCKS:
                blocks[-UNPACKED_TAIL_BLOCKS] = _pack_extents(blocks[-UNPACKED_TAIL_BLOCKS])
            blocks.append([extent])
            self._block_starts.append(self.end)
            self._counts.append(0)
        self._counts[-1] += run[COUNT]
        self.end += run[COUNT]
        self.count += run[COUNT]
        self.size_bytes += size_bytes
        self.head_bytes += head_bytes
        self.acked_bytes += run[COUNT] * run[TRAITS][SIZE]

    def _append_packed(self, extent: Extent) -> bool:
        block, self._stays_packed = self._blocks[-1], False
        if isinstance(block, list):
            return False
        values = (*extent.run[:TRAITS], *extent.run[TRAITS], *extent[1:])
        longer = columns.with_record(block, values if extent.head_bytes else values[:-1])
        self._blocks[-1] = longer or block
        return longer is not None

    def keep_packed(self) -> None:
        """Trade time for memory, up to the next append. Streams at different offsets cannot share their extents."""
        self._stays_packed = True
        last = self._blocks[-1] if self._blocks else None
        if isinstance(last, list) and self.end % _REPACK_EVERY_MESSAGES < last[-1].run[COUNT]:
            self.pack_tail()

    def pack_tail(self) -> None:
        """Pack the newest blocks, without waiting for a checkpoint."""
        self._blocks[-UNPACKED_TAIL_BLOCKS:] = map(_pack_extents, self._blocks[-UNPACKED_TAIL_BLOCKS:])

    def share_newest(self, equal: dict[Any, Any]) -> None:
        """Replace the last extent by the one in `equal`, or add it to that."""
        if self._blocks and isinstance(block := self._blocks[-1], list):
            block[-1] = equal.setdefault(block[-1], block[-1])

    def append_joined(self, run: Run, now: int) -> None:
        """Append a run without counting its bytes. It joins the last one if it continues that in the same second."""
        if self._blocks:
            block = self._open(-1)
            last = block[-1]
            if are_joinable(last.run, run) and last.end == self.end and last.ts // 1000 == now // 1000:
                whole = first_part(last.run, last.run[COUNT] + run[COUNT])
                block[-1] = Extent(whole, last.start, max(now, last.ts), 0, is_even=False)
                self._counts[-1] += run[COUNT]
                self.end += run[COUNT]
                self.count += run[COUNT]
                self.acked_bytes += run[COUNT] * run[TRAITS][SIZE]
                return
        self.append(run, now, 0, is_even=False)

    def rewrite(self, step: BackfillStep) -> None:
        """Replace the runs of a backfill's step by their parts."""
        self.rewrites += 1
        for number, block in reversed(list(enumerate(self._blocks))):
            if isinstance(block, list):
                self._split_block_extents(number, [step.change(extent.run) for extent in block])
            elif step.may_change(block):
                changed = step.apply(block)
                if isinstance(changed, bytes):
                    self.acked_bytes += packed.size_of(changed) - packed.size_of(block)
                    self._blocks[number] = changed
                else:
                    self._split_block_extents(number, changed)

    def _split_block_extents(self, number: int, runs_by_extent: list[list[Run]]) -> None:
        parts = []
        for extent, runs in zip(self._open(number), runs_by_extent, strict=True):
            if runs == [extent.run]:
                parts.append(extent)
                continue
            first, rest = len(parts), extent
            for run in runs:
                part, rest = rest.split(rest.start + run[COUNT])
                parts.append(part._replace(run=run))
            self._adjust_totals([extent], -1)
            self._adjust_totals(parts[first:], 1)
        self._replace_blocks(number, number + 1, parts)
        for at in range(number, number - (-len(parts) // BLOCK_RUNS)):
            self._blocks[at] = _pack_extents(self._blocks[at])

    def drop_before(self, position: int) -> tuple[list[Run], list[bytes]]:
        """Remove the messages before a position. Returns their runs, and blocks with more of them."""
        if position <= self.start:
            return [], []
        whole = len(self._blocks) if position >= self.end else bisect_right(self._block_starts, position) - 1
        blocks = [block for block in self._blocks[:whole] if isinstance(block, bytes)]
        dropped = [extent for block in self._blocks[:whole] if isinstance(block, list) for extent in block]
        self.count -= sum([self._counts[at] for at in range(whole) if isinstance(self._blocks[at], bytes)])
        self.size_bytes -= sum(map(_size_of, blocks)) if self.size_bytes else 0
        self.head_bytes -= sum(map(_head_bytes_of, blocks)) if self.head_bytes else 0
        self.acked_bytes -= sum(map(packed.size_of, blocks)) if self.acked_bytes else 0
        del self._blocks[:whole], self._block_starts[:whole], self._counts[:whole]
        if self._blocks:
            front, rest = _split(self._open(0), position)
            dropped += front
            self._replace_blocks(0, 1, rest)
        self._adjust_totals(dropped, -1)
        return [extent.run for extent in dropped], blocks

    def replace(self, start: int, stop: int, extents: list[Extent]) -> list[Extent]:
        """Put extents, or none, in place of the positions [start, stop). Returns those that were there."""
        low = max(bisect_right(self._block_starts, start) - 1, 0)
        if (
            low and _extent_count(self._blocks[low - 1]) < BLOCK_RUNS
        ):  # or shrinking would leave many small blocks
            low -= 1
        high = max(bisect_left(self._block_starts, stop), low)
        before, rest = _split([extent for at in range(low, high) for extent in self._open(at)], start)
        replaced, behind = _split(rest, stop)
        self._replace_blocks(low, high, before + extents + behind)
        self._adjust_totals(replaced, -1)
        self._adjust_totals(extents, 1)
        return replaced

    def take_extent_prefixes(self, counts: Mapping[int, int]) -> list[Extent]:
        """Remove and return the first messages of extents. `counts` has their number by the extent's `start`."""
        taken: list[Extent] = []
        for number in sorted({bisect_right(self._block_starts, start) - 1 for start in counts}, reverse=True):
            left = []
            for extent in self._open(number):
                if extent.start not in counts:
                    left.append(extent)
                    continue
                front, rest = extent.split(extent.start + counts[extent.start])
                taken.append(front)
                left += [rest] if rest.run[COUNT] else []
            self._replace_blocks(number, number + 1, left)
        self._adjust_totals(taken, -1)
        return taken

    def _open(self, number: int) -> list[Extent]:
        block = self._blocks[number]
        if isinstance(block, bytes):
            block = self._blocks[number] = list(_unpack_extents(block))
        return block

    def _replace_blocks(self, low: int, high: int, extents: list[Extent]) -> None:
        cuts = range(0, len(extents), BLOCK_RUNS)
        self._blocks[low:high] = [extents[at : at + BLOCK_RUNS] for at in cuts]
        self._block_starts[low:high] = [extents[at].start for at in cuts]
        self._counts[low:high] = [
            sum([each.run[COUNT] for each in extents[at : at + BLOCK_RUNS]]) for at in cuts
        ]

    def _adjust_totals(self, extents: Iterable[Extent], sign: int) -> None:
        for extent in extents:
            self.count += sign * extent.run[COUNT]
            self.size_bytes += sign * extent.size_bytes
            self.head_bytes += sign * extent.head_bytes
            self.acked_bytes += sign * extent.run[COUNT] * extent.run[TRAITS][SIZE]

    # --- checkpoints ---

    def pack(self) -> dict[int, bytes]:
        """Pack all blocks, and return them in the form of `saved`."""
        blocks = [block if isinstance(block, bytes) else _pack_extents(block) for block in self._blocks]
        self._blocks[:] = blocks
        return dict(zip(self._block_starts, blocks, strict=True))

    def restore(self, start: int, block: bytes) -> None:
        """Add the next block of a checkpoint."""
        self._blocks.append(block)
        self._block_starts.append(start)
        self._counts.append(packed.message_count(block))
        self.count += self._counts[-1]
        self.size_bytes += _size_of(block)
        self.head_bytes += _head_bytes_of(block)
        self.acked_bytes += packed.size_of(block)


def _extent_count(block: _Block) -> int:
    return len(block) if isinstance(block, list) else columns.record_count(block)


def _last_ts(block: _Block) -> int:
    return block[-1].ts if isinstance(block, list) else columns.bounds(block, TS_COLUMN)[1]


def _pack_extents(block: _Block) -> bytes:
    if isinstance(block, bytes):
        return block
    runs, *more, heads = zip(*block, strict=True)
    return packed.pack(runs, *more, heads) if any(heads) else packed.pack(runs, *more)


@lru_cache(maxsize=UNPACKED_TAIL_BLOCKS)  # the streams of a fanout open equal blocks, and share their extents
def _unpack_extents(block: bytes) -> tuple[Extent, ...]:
    more = [columns.column(block, field) for field in (START_COLUMN, TS_COLUMN, BODY_BYTES_COLUMN)]
    evens = map(bool, columns.column(block, EQUAL_SIZES_COLUMN))
    heads = [columns.column(block, HEAD_BYTES_COLUMN)] if has_head_bytes_column(block) else []
    return tuple(map(Extent, packed.unpack(block), *more, evens, *heads))


def _lowest_packed_rank(block: bytes, start: int) -> int:
    """That of a run with the lowest value of each column. A run without a rank has 0 in that of the expiry."""
    low, high = packed.expiry_bounds(block)
    if not high:
        return start
    if not low:
        low = min(filter(None, columns.column(block, TRAITS + EXPIRES_AT)))
    return min(start, rank_of((0, 0, columns.bounds(block, FIRST)[0], 0, 0, 0, (0, low, 0)), start))


def _extents_from(block: _Block, position: int) -> Iterator[Extent]:
    """Begin with the last extent that starts at or before a position. A packed block is decoded only as far as read."""
    if isinstance(block, list):
        yield from block[max(bisect_right(block, position, key=_start_of) - 1, 0) :]
        return
    for values in columns.records_from(block, max(columns.count_up_to(block, START_COLUMN, position) - 1, 0)):
        yield Extent(
            packed.run_of(values),
            values[START_COLUMN],
            values[TS_COLUMN],
            values[BODY_BYTES_COLUMN],
            bool(values[EQUAL_SIZES_COLUMN]),
            *values[HEAD_BYTES_COLUMN:],
        )


def _split(extents: list[Extent], position: int) -> tuple[list[Extent], list[Extent]]:
    at = bisect_left(extents, position, key=_start_of)
    front, back = extents[:at], extents[at:]
    if front and front[-1].end > position:
        front[-1], rest = front[-1].split(position)
        back.insert(0, rest)
    return front, back

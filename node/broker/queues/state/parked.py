"""The parked messages of an ordered queue: ready ones that were passed over, because their key was busy.

They stay in one sequence, so the oldest is at hand for expiry and length limits, as in a lane. An index finds those of
a key. Each is a run of its own and has a position, which also names its block. So all replicas have the same blocks.
"""

import struct
from array import array
from bisect import bisect_left
from collections import OrderedDict, defaultdict, deque
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from itertools import repeat
from operator import add, attrgetter, rshift
from typing import Final, NamedTuple

from node.broker.queues.state import columns, packed
from node.broker.queues.state.runs import KEY_SHIFT, LOG_INDEX, PRIORITY, TRAITS, Run, key_of

BLOCK_POSITIONS: Final = 256
_POSITION: Final = struct.Struct("Q")  # as in an array


class Block(NamedTuple):
    """Packed runs, and for each a byte with its position in the block."""

    runs: bytes
    slots: bytes


class ParkedRuns:
    """Invariant: `by_key` has the position of each message in `packed` and `_tail`, and no empty value.

    It may also have positions before `_start`. Their blocks have left whole, and a key forgets them at its next use.

    Attributes:
        end: the next position. It begins again at 0 when nothing is parked.
        packed: by ascending numbers. The block of `end` is not among them: its runs are loose.
        by_key: ascending positions. A bytearray takes 8 bytes for each, and drops the first in constant time.
    """

    __slots__ = ("_start", "_tail", "by_key", "count", "end", "packed")

    def __init__(self) -> None:
        self.clear()

    def clear(self) -> None:
        self.end = self.count = self._start = 0
        self.packed: OrderedDict[int, Block] = OrderedDict()
        self.by_key: dict[int, bytearray] = {}
        self._tail: dict[int, Run] = {}  # by slot

    def append(self, run: Run) -> None:
        index, offset, first, count, returns, failures, traits = run
        if self._start:
            self.first_of(key_of(run))
        positions = self.by_key.setdefault(key_of(run), bytearray())
        self.count += count
        for record in range(first, first + count):
            number, slot = divmod(self.end, BLOCK_POSITIONS)
            self._tail[slot] = (index, offset, record, 1, returns, failures, traits)
            positions += _POSITION.pack(self.end)
            self.end += 1
            if slot == BLOCK_POSITIONS - 1:
                self.packed[number], self._tail = self._packed_tail(), {}

    def first_of(self, key: int) -> int:
        """The position of the oldest message of a key. -1: it has none."""
        if key not in self.by_key:
            return -1
        position: int = _POSITION.unpack_from(self.by_key[key])[0]
        if position >= self._start:
            return position
        self._unlist(key, 0, self._count_before(key, self._start))
        return self.first_of(key)

    def count_of(self, key: int) -> int:
        return len(self.by_key[key]) // _POSITION.size if self.first_of(key) >= 0 else 0

    def take_at(self, position: int) -> Run:
        number, slot = divmod(position, BLOCK_POSITIONS)
        if number in self.packed:
            runs, slots = self.packed[number]
            at = slots.index(slot)
            run = packed.run_of(columns.record(runs, at))
            if len(slots) == 1:
                del self.packed[number]
            else:
                rest = columns.select(runs, [(0, at), (at + 1, len(slots))])
                self.packed[number] = Block(rest, slots[:at] + slots[at + 1 :])
        else:
            run = self._tail.pop(slot)
        key = key_of(run)
        self._unlist(key, 0 if self.first_of(key) == position else self._count_before(key, position), 1)
        self.count -= 1
        if not self.count:
            self.clear()
        return run

    def _count_before(self, key: int, position: int) -> int:
        positions = self.by_key[key]
        offsets = range(0, len(positions), _POSITION.size)
        return bisect_left(offsets, (position,), key=partial(_POSITION.unpack_from, positions))

    def _unlist(self, key: int, skipped: int, count: int) -> None:
        del self.by_key[key][skipped * _POSITION.size : (skipped + count) * _POSITION.size]
        if not self.by_key[key]:
            del self.by_key[key]

    # --- the oldest messages; see `Lane` ---

    @property
    def is_empty(self) -> bool:
        return not self.count

    @property
    def first_index(self) -> int:
        run = self.next_run()
        return run[LOG_INDEX] if run is not None else 0

    def next_run(self) -> Run | None:
        block = self.next_block()
        return packed.first_run(block) if block is not None else next(iter(self._tail.values()), None)

    def take(self, _limit: int) -> Run:
        for number, block in self.packed.items():
            return self.take_at(number * BLOCK_POSITIONS + block.slots[0])
        return self.take_at(self.end - self.end % BLOCK_POSITIONS + next(iter(self._tail)))

    def next_block(self) -> bytes | None:
        return next(iter(self.packed.values())).runs if self.packed else None

    def take_block(self) -> bytes:
        number, block = self.packed.popitem(last=False)
        self._start = (number + 1) * BLOCK_POSITIONS
        self.count -= len(block.slots)
        if not self.count:
            self.clear()
        return block.runs

    # --- all messages ---

    def loose_runs(self) -> list[Run]:
        return list(self._tail.values())

    def blocks(self) -> list[bytes]:
        return list(map(attrgetter("runs"), self.packed.values()))

    def items(self, start: int = 0, may_match: Callable[[bytes], bool] = bool) -> Iterator[tuple[int, Run]]:
        """Yield positions and runs in order: those of the blocks that may match, from the block of `start` on."""
        for number, (runs, slots) in self.all_blocks().items():
            if number >= start // BLOCK_POSITIONS and may_match(runs):
                positions = [number * BLOCK_POSITIONS + slot for slot in slots]
                yield from zip(positions, packed.unpack(runs), strict=True)

    def rewrite(self, change: Callable[[Run], list[Run]], first: int, last: int) -> None:
        """Like `Lane.rewrite`. The runs keep their positions, and must keep their keys."""
        self._tail = {slot: change(run)[0] for slot, run in self._tail.items()}
        numbers = list(self.packed)
        for at in packed.referring(self.blocks(), first, last):
            runs, slots = self.packed[numbers[at]]
            self.packed[numbers[at]] = Block(
                packed.pack([change(run)[0] for run in packed.unpack(runs)]), slots
            )

    def all_blocks(self) -> dict[int, Block]:
        """By number, with the loose runs as the last one."""
        tail = {self.end // BLOCK_POSITIONS: self._packed_tail()} if self._tail else {}
        return {**self.packed, **tail}

    def restore(self, blocks: Iterable[tuple[int, Block]]) -> None:
        """Take the items of `all_blocks`, in their order. `end` must be set."""
        by_key: defaultdict[int, array[int]] = defaultdict(partial(array, "Q"))
        for number, block in blocks:
            if number == self.end // BLOCK_POSITIONS:
                self._tail = dict(zip(block.slots, packed.unpack(block.runs), strict=True))
            else:
                self.packed[number] = block
            self.count += len(block.slots)
            # Iterators instead of a loop: this runs for each of millions of messages.
            keys = map(rshift, columns.column(block.runs, TRAITS + PRIORITY), repeat(KEY_SHIFT))
            positions = map(add, block.slots, repeat(number * BLOCK_POSITIONS))
            deque(map(array.append, map(by_key.__getitem__, keys), positions), maxlen=0)
        self.by_key = {key: bytearray(by_key.pop(key)) for key in list(by_key)}

    def _packed_tail(self) -> Block:
        return Block(packed.pack(self._tail.values()), bytes(self._tail))

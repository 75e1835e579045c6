"""The parked messages of an ordered queue: ready ones that were passed over, because their key was busy.

They stay in one sequence, so the oldest is at hand for expiry and length limits, as in a lane. An index finds those of
a key. Each is a run of its own and has a position, which also names its block. So all replicas have the same blocks.
"""

import struct
from bisect import bisect_left
from collections import Counter, OrderedDict
from collections.abc import Callable, Iterator
from typing import Final, NamedTuple

from node.broker.queues.state import columns, packed
from node.broker.queues.state.runs import KEY_SHIFT, LOG_INDEX, PRIORITY, TRAITS, Run, key_of

BLOCK_POSITIONS: Final = 256
_POSITION: Final = struct.Struct(">Q")


class Block(NamedTuple):
    """Packed runs, and for each a byte with its position in the block."""

    runs: bytes
    slots: bytes


class ParkedRuns:
    """Invariant: `by_key` has the position of each message in `packed` and `_tail`, and no empty value.

    Attributes:
        end: the next position. It begins again at 0 when nothing is parked.
        packed: by ascending numbers. The block of `end` is not among them: its runs are loose.
        by_key: ascending positions. A bytearray takes 8 bytes for each, and drops the first in constant time.
    """

    __slots__ = ("_tail", "by_key", "count", "end", "packed")

    def __init__(self) -> None:
        self.clear()

    def clear(self) -> None:
        self.end = self.count = 0
        self.packed: OrderedDict[int, Block] = OrderedDict()
        self.by_key: dict[int, bytearray] = {}
        self._tail: dict[int, Run] = {}  # by slot

    def append(self, run: Run) -> None:
        index, offset, first, count, returns, failures, traits = run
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
        return _POSITION.unpack_from(self.by_key[key])[0] if key in self.by_key else -1

    def count_of(self, key: int) -> int:
        return len(self.by_key.get(key, b"")) // _POSITION.size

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
        key, skipped = key_of(run), 0
        if self.first_of(key) != position:
            positions = self.by_key[key]
            offsets = range(0, len(positions), _POSITION.size)
            skipped = bisect_left(offsets, (position,), key=lambda at: _POSITION.unpack_from(positions, at))
        self._unlist(key, skipped, 1)
        return run

    def _unlist(self, key: int, skipped: int, count: int) -> None:
        del self.by_key[key][skipped * _POSITION.size : (skipped + count) * _POSITION.size]
        if not self.by_key[key]:
            del self.by_key[key]
        self.count -= count
        if not self.count:
            self.end = 0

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
        _, block = self.packed.popitem(last=False)
        for key, count in Counter(_keys_of(block)).items():
            self._unlist(key, 0, count)
        return block.runs

    # --- all messages ---

    def loose_runs(self) -> list[Run]:
        return list(self._tail.values())

    def blocks(self) -> list[bytes]:
        return [block.runs for block in self.packed.values()]

    def items(self, start: int = 0, may_match: Callable[[bytes], bool] = bool) -> Iterator[tuple[int, Run]]:
        """Yield positions and runs in order: those of the blocks that may match, from the block of `start` on."""
        for number, (runs, slots) in self.all_blocks().items():
            if number >= start // BLOCK_POSITIONS and may_match(runs):
                positions = [number * BLOCK_POSITIONS + slot for slot in slots]
                yield from zip(positions, packed.unpack(runs), strict=True)

    def rewrite(self, change: Callable[[Run], Run], first: int, last: int) -> None:
        """Replace the runs that may be of the log entries from `first` to `last`. They must keep their keys."""
        self._tail = {slot: change(run) for slot, run in self._tail.items()}
        for number, (runs, slots) in list(self.packed.items()):
            if packed.may_refer(runs, first, last):
                self.packed[number] = Block(packed.pack(map(change, packed.unpack(runs))), slots)

    def all_blocks(self) -> dict[int, Block]:
        """By number, with the loose runs as the last one."""
        tail = {self.end // BLOCK_POSITIONS: self._packed_tail()} if self._tail else {}
        return {**self.packed, **tail}

    def restore(self, number: int, block: Block) -> None:
        """Add one of `all_blocks`, in their order. `end` must be set."""
        if number == self.end // BLOCK_POSITIONS:
            self._tail = dict(zip(block.slots, packed.unpack(block.runs), strict=True))
        else:
            self.packed[number] = block
        self.count += len(block.slots)
        for slot, key in zip(block.slots, _keys_of(block), strict=True):
            self.by_key.setdefault(key, bytearray()).extend(_POSITION.pack(number * BLOCK_POSITIONS + slot))

    def _packed_tail(self) -> Block:
        return Block(packed.pack(self._tail.values()), bytes(self._tail))


def _keys_of(block: Block) -> list[int]:
    return [value >> KEY_SHIFT for value in columns.column(block.runs, TRAITS + PRIORITY)]

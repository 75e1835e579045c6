"""The parked messages of a queue with keys: ready ones that others may overtake.

They stay in one sequence, so the oldest is at hand for expiry and length limits, as in a lane. An index finds those of
a key. Each is a run of its own and has a position, which also names its block. So all replicas have the same blocks.
"""

from collections import OrderedDict
from collections.abc import Callable, Iterable, Iterator, Mapping
from operator import attrgetter
from typing import Final

from node.broker.queues.state import columns, packed
from node.broker.queues.state.key_index import KeyIndex
from node.broker.queues.state.parked_loops import loops
from node.broker.queues.state.parked_reference import Block
from node.broker.queues.state.returned import NO_RETURNED
from node.broker.queues.state.rewrite import BackfillStep
from node.broker.queues.state.runs import (
    COUNT,
    KEY_SHIFT,
    LOG_INDEX,
    PRIORITY,
    RUN_MEMORY_BYTES,
    TRAITS,
    Run,
    count_of,
)
from node.sizes import NUMBER_BYTES, PAIR_BYTES, shallow_bytes

BLOCK_POSITIONS: Final = 256


class ParkedRuns:
    """Invariant: `by_key` has the position of each message in `packed` and `_tail`.

    Attributes:
        end: the next position. It begins again at 0 when nothing is parked.
        packed: by ascending numbers. The block of `end` is not among them: its runs are loose.
    """

    __slots__ = ("_tail", "by_key", "count", "end", "packed")
    returned: Final = NO_RETURNED  # they stay in their lanes

    def __init__(self) -> None:
        self.clear()

    def clear(self) -> None:
        self.end = self.count = 0
        self.packed: OrderedDict[int, Block] = OrderedDict()
        self.by_key = KeyIndex()
        self._tail: dict[int, Run] = {}  # by slot

    def extend(self, runs: list[Run]) -> list[int]:
        """Returns the key of each message."""
        if sum(map(count_of, runs)) > len(runs):
            runs = [
                each for run in runs for each in ((run,) if run[COUNT] == 1 else _single_message_runs(run))
            ]
        self.by_key.extend(keys := [run[TRAITS][PRIORITY] >> KEY_SHIFT for run in runs], self.end)
        self.count += len(runs)
        start = self.end
        while part := runs[
            self.end - start : self.end - start + BLOCK_POSITIONS - self.end % BLOCK_POSITIONS
        ]:
            number, slot = divmod(self.end, BLOCK_POSITIONS)
            self._tail.update(enumerate(part, slot))
            self.end += len(part)
            if not self.end % BLOCK_POSITIONS:
                self.packed[number], self._tail = self._packed_tail(), {}
        return keys

    def run_at(self, position: int) -> Run:
        number, slot = divmod(position, BLOCK_POSITIONS)
        if number not in self.packed:
            return self._tail[slot]
        runs, slots = self.packed[number]
        return packed.run_of(columns.record(runs, slots.index(slot)))

    def take_at(self, position: int) -> Run:
        by_key = self.by_key
        (run,) = self._take([position])
        by_key.remove(run[TRAITS][PRIORITY] >> KEY_SHIFT, position)
        return run

    def take_oldest_per_key(self, keys: Iterable[int]) -> list[Run]:
        """The oldest message of each key. `KeyIndex.first_of` must have found them.

        The newest of them comes first, as it is most likely of a quiet key. The others keep the order of the log.
        """
        runs = self._take(sorted(self.by_key.pop_oldest_per_key(keys)))
        return runs[-1:] + runs[:-1]

    def take_all(self) -> list[Run]:
        slots = [(number, block.slots) for number, block in self.packed.items()]
        slots.append((self.end // BLOCK_POSITIONS, bytes(self._tail)))
        return self._take([number * BLOCK_POSITIONS + slot for number, some in slots for slot in some])

    def _take(self, positions: list[int]) -> list[Run]:
        runs = loops.take_runs(self.packed, self._tail, positions, BLOCK_POSITIONS)
        self.count -= len(runs)
        if not self.count:
            self.clear()
        return runs

    # --- the oldest messages; see `Lane` ---

    @property
    def is_empty(self) -> bool:
        return not self.count

    @property
    def first_index(self) -> int:
        run = self.next_run()
        return run[LOG_INDEX] if run is not None else 0

    @property
    def first_run(self) -> Run | None:
        return self.next_run()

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
        self.by_key.drop_before((number + 1) * BLOCK_POSITIONS)
        self.count -= len(block.slots)
        if not self.count:
            self.clear()
        return block.runs

    # --- all messages ---

    def unpacked_runs(self) -> list[Run]:
        return list(self._tail.values())

    @property
    def unpacked_bytes(self) -> int:
        """Its memory beside `blocks`."""
        tail_bytes = (RUN_MEMORY_BYTES + NUMBER_BYTES) * len(self._tail)
        slots_bytes = (BLOCK_POSITIONS + PAIR_BYTES) * len(self.packed)
        return shallow_bytes(self) + tail_bytes + slots_bytes + self.by_key.memory_bytes

    def blocks(self) -> list[bytes]:
        return list(map(attrgetter("runs"), self.packed.values()))

    def items(self, start: int = 0, may_match: Callable[[bytes], bool] = bool) -> Iterator[tuple[int, Run]]:
        """Yield positions and runs in order: those of the blocks that may match, from the block of `start` on."""
        for number, (runs, slots) in self.all_blocks().items():
            if number >= start // BLOCK_POSITIONS and may_match(runs):
                positions = [number * BLOCK_POSITIONS + slot for slot in slots]
                yield from zip(positions, packed.unpack(runs), strict=True)

    def rewrite(self, step: BackfillStep) -> None:
        """Like `Lane.rewrite`. The runs keep their positions, and must keep their keys."""
        self._tail = {slot: step.change(run)[0] for slot, run in self._tail.items()}
        numbers = list(self.packed)
        for at in step.affected_blocks(self.blocks()):
            runs, slots = self.packed[numbers[at]]
            changed = step.apply(runs)
            assert isinstance(changed, bytes), "a run of one message is not cut"
            self.packed[numbers[at]] = Block(changed, slots)

    def all_blocks(self) -> dict[int, Block]:
        """By number, with the loose runs as the last one."""
        tail = {self.end // BLOCK_POSITIONS: self._packed_tail()} if self._tail else {}
        return {**self.packed, **tail}

    def restore(self, blocks: Mapping[int, Block], index: tuple[bytes, Mapping[int, bytes]] | None) -> None:
        """Take the results of `all_blocks` and `KeyIndex.pack`. `end` must be set. None: the index is built anew."""
        self.packed.update(blocks)
        self.count = sum([len(block.slots) for block in blocks.values()])
        if (tail := self.packed.pop(self.end // BLOCK_POSITIONS, None)) is not None:
            self._tail = dict(zip(tail.slots, packed.unpack(tail.runs), strict=True))
        if index is not None:
            self.by_key.restore(*index, start=min(blocks) * BLOCK_POSITIONS)
        else:
            self.by_key.build(
                (
                    [value >> KEY_SHIFT for value in columns.column(runs, TRAITS + PRIORITY)],
                    [number * BLOCK_POSITIONS + slot for slot in slots],
                )
                for number, (runs, slots) in blocks.items()
            )

    def _packed_tail(self) -> Block:
        return Block(loops.pack_runs(list(self._tail.values())), bytes(self._tail))


def _single_message_runs(run: Run) -> list[Run]:
    index, offset, first, count, returns, failures, traits = run
    return [(index, offset, record, 1, returns, failures, traits) for record in range(first, first + count)]

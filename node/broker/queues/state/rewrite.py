"""One step of a backfill, in the blocks of a queue: it changes the runs of a range of log entries.

Mostly they are next to each other. But after random delays, each block has a few runs of every range. So a step
remembers which blocks it can skip, and changes a block without unpacking it.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from typing import Final, NamedTuple

from node.broker.queues.state import columns, packed
from node.broker.queues.state.runs import LOG_INDEX, TRAITS, Run

_NO_INDEX: Final = 1 << 64


class BackfillFloors:
    """For each block, a log index before which it has nothing left to backfill. It is a cache, and not saved.

    Attributes:
        extended_index: up to this entry, `extend_expiries` has followed the present settings.
    """

    __slots__ = ("_first_pending_index", "_floor_by_block", "extended_index")

    def __init__(self) -> None:
        self.extended_index = 0
        self._floor_by_block: dict[bytes, int] = {}
        self._first_pending_index = 0

    def blocks(self) -> Collection[bytes]:
        return self._floor_by_block.keys()

    def of(self, blocks: Iterable[bytes], first: int) -> Mapping[bytes, int]:
        """`first` is the first entry that is left. Only the blocks that had runs before it are read again."""
        known = self._floor_by_block if first >= self._first_pending_index else {}
        self._first_pending_index = first
        self._floor_by_block = {
            block: floor
            if (floor := known.get(block, -1)) >= first
            else columns.lowest_from(block, LOG_INDEX, first) or _NO_INDEX
            for block in blocks
        }
        return self._floor_by_block


class BackfillStep(NamedTuple):
    """The entries from `first` to `last` are in the range.

    Args:
        change: returns a run in parts with new traits, and any run outside the range as it is. It counts their bytes,
            so it is called only once for a run.
        floors: see `BackfillFloors`. A block that is missing may have any runs.
    """

    change: Callable[[Run], list[Run]]
    first: int
    last: int
    floors: Mapping[bytes, int]

    def may_change(self, block: bytes) -> bool:
        return self.floors.get(block, 0) <= self.last

    def affected_blocks(self, blocks: Iterable[bytes]) -> list[int]:
        """Return the positions of the blocks that it may change."""
        floors, last = self.floors, self.last
        return [at for at, block in enumerate(blocks) if floors.get(block, 0) <= last]

    def apply(self, block: bytes) -> bytes | list[list[Run]]:
        """Return the changed block. If a run is cut, return the parts of each of its runs instead."""
        before = packed.runs_of_entries(block, self.first, self.last)
        after = {at: self.change(run) for at, run in before.items()}
        if sum(map(len, after.values())) > len(after):
            return [after.get(at) or [run] for at, run in enumerate(packed.unpack(block))]
        for trait in range(packed.RUN_COLUMN_COUNT - TRAITS):
            values = {
                at: run[TRAITS][trait]
                for at, (run,) in after.items()
                if run[TRAITS][trait] != before[at][TRAITS][trait]
            }
            if values:
                block = columns.with_values(block, TRAITS + trait, values)
        return block

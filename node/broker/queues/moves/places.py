"""The table from the places of messages in the source's log to those of their copies in the target's log.

Spans are copied in the order of their places, so sorted runs stay sorted. Spans that touch are copied as one, and a
dead message never revives, so each live run lies within one span.
"""

from array import array
from bisect import bisect_right
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from node.broker.queues.state import columns, packed
from node.broker.queues.state.lane import BLOCK_RUNS
from node.broker.queues.state.runs import NO_ENTRY, PLAIN_TRAITS, REPLAY_RANK_RANGE, Run

Place = tuple[int, int, int]
"""Log index, command offset, record."""
Span = tuple[int, int, int, int]
"""A place, and the number of messages from there on."""

FIRST_PLACE: Final = (NO_ENTRY + 1, 0, 0)
COLUMN_COUNT: Final = 6
"""The columns of a block: a span of the source, and the log index and the command offset of its copy."""
_COUNT_COLUMN, _NEW_INDEX_COLUMN = 3, 4


@dataclass(slots=True, eq=False, repr=False)
class PlaceTable:
    """`blocks` has one for each command `copy_messages`, and `end` is the place behind the last span."""

    blocks: list[bytes] = field(default_factory=list)
    end: Place = (0, 0, 0)
    _block_start_places: list[list[int]] = field(default_factory=list)
    # Of the entries with the copies, ascending.
    _indexes: array[int] = field(default_factory=lambda: array("Q"))
    _counts: array[int] = field(default_factory=lambda: array("Q"))  # of their `pins`
    # Packed as they come, because clients wait for their release.
    _packed_pins: list[bytes] = field(default_factory=list)
    _last_found_position: int = 0  # mostly the next run is there, or beside it

    def add(self, block: bytes) -> None:
        self.blocks.append(block)
        self._indexes.append(columns.bounds(block, _NEW_INDEX_COLUMN)[0])
        self._counts.append(columns.column_sum(block, _COUNT_COLUMN) + 1)
        if not len(self.blocks) % BLOCK_RUNS:
            self._packed_pins.append(packed.pack(self.pins(-BLOCK_RUNS)))
        self._block_start_places.append(_place_at(block, 0))
        index, offset, first, count, *_ = columns.record(block, columns.record_count(block) - 1)
        self.end = (index, offset, first + count)

    def pins(self, start: int = 0) -> list[Run]:
        """For each block from `start` on, the references that keep the entry of its copies alive.

        They outnumber its messages. So the entry's count stays above 0 while an imported queue releases messages whose
        own references are not counted yet; see `EntryRefCounts.add`.
        """
        pairs = zip(self._indexes[start:], self._counts[start:], strict=True)
        return [(index, 0, 0, count, 0, 0, PLAIN_TRAITS) for index, count in pairs]

    def packed_pins(self) -> list[bytes]:
        rest = self.pins(len(self._packed_pins) * BLOCK_RUNS)
        return self._packed_pins + ([packed.pack(rest)] if rest else [])

    def has_copies_in(self, index: int) -> bool:
        following = bisect_right(self._indexes, index)
        return following > 0 and self._indexes[following - 1] == index

    def translate(self, run: Run) -> Run:
        """A run whose messages were not copied, because they had died, gets the log index `NO_ENTRY`."""
        index, offset, first, count, returns, failures, traits = run
        row = self._find(index, offset, first, count)
        if row is None:
            return (NO_ENTRY, offset, first, count, returns, failures, traits)
        _, _, start, _, index, offset = row
        priority, expires_at, size = traits
        if expires_at in REPLAY_RANK_RANGE:  # a rank counts from record 0
            traits = (priority, expires_at + start, size)
        return (index, offset, first - start, count, returns, failures, traits)

    def _find(self, index: int, offset: int, first: int, count: int) -> list[int] | None:
        place = [index, offset, first]
        if not (following := bisect_right(self._block_start_places, place)):
            return None
        block = self.blocks[following - 1]
        positions = range(columns.record_count(block))
        for guess in (
            self._last_found_position + 1,
            self._last_found_position,
            self._last_found_position - 1,
            None,
        ):
            at = bisect_right(positions, place, key=partial(_place_at, block)) - 1 if guess is None else guess
            row = columns.record(block, at % len(positions))
            if row[:2] == place[:2] and row[2] <= first <= row[2] + row[_COUNT_COLUMN] - count:
                self._last_found_position = at % len(positions)
                return row
        return None


def _place_at(block: bytes, position: int) -> list[int]:
    return columns.record(block, position)[:_COUNT_COLUMN]

"""Writes one group of a new backup, and takes over the parts of the previous one that are still needed."""

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from itertools import groupby
from typing import NamedTuple

from cluster.backup.stream import Position
from cluster.types import Entry
from node.backup.errors import DamagedBackup
from node.backup.manifest import Group, Part
from node.backup.parts import PartReader, PartWriter, Row
from node.backup.targets.target import Target

SMALL_PART_BYTES = 256 << 10
"""Before compression, as `PART_BYTES` is: a full part is never small, however well it compresses."""
SMALL_PARTS_MAX = 8
"""So many small parts in a row are merged. Else each backup of a growing queue would leave one more for ever."""


class IncrementalBase(NamedTuple):
    """What a target has of a group already: `parts` hold every entry up to `since` that may be live, but the lost."""

    since: int = 0
    parts: tuple[Part, ...] = ()
    lost: tuple[int, ...] = ()


def count_worth_keeping(parts: Sequence[Part]) -> int:
    """How many of a group's encrypted parts, from the first, the next backup should build on.

    Their writer cannot read them, so it cannot repack them. But the node sends all that is live above an index. So
    the last parts are given up if that frees at least as much as it copies, where a file itself counts as
    `SMALL_PART_BYTES`. Those that stay had more live bytes than dead ones together, and are not small on average.
    """
    count, gain, gain_max = len(parts), 0, 0
    for place, part in reversed(list(enumerate(parts))):
        dead_bytes = part.records_bytes * part.dead // max(1, part.records)
        gain += SMALL_PART_BYTES + dead_bytes - (part.records_bytes - dead_bytes)
        if gain >= gain_max:
            count, gain_max = place, gain
    return count


class GroupWriter:
    def __init__(
        self,
        target: Target,
        prefix: str,
        position: Position,
        base: IncrementalBase,
        recipients: Sequence[str],
    ) -> None:
        """The parts of `base` must be encrypted to just these `recipients`, or be plain if there are none."""
        self._is_encrypted = bool(recipients)
        self._reader = PartReader(target)
        self._cut_position = position
        self._base = base
        self._row_writer = PartWriter(target, f"{prefix}-rows", recipients)
        self._live_index_writer = PartWriter(target, f"{prefix}-live", recipients)
        self._entry_writer = PartWriter(target, f"{prefix}-entries", recipients)
        self._base_last_indexes = [part.last for part in base.parts]
        self._live_counts = [0] * len(base.parts)
        self._lost_in_base = set(base.lost)
        self._lost_indexes: list[int] = []
        self._awaited_entry_count = 0  # live entries that no part has yet

    def add_rows(self, rows: Iterable[Row]) -> None:
        for key, value in rows:
            self._row_writer.add_row(key, value)

    def add_live_indexes(self, indexes: Iterable[int]) -> None:
        for index in indexes:
            self._live_index_writer.add_index(index)
            place = bisect_left(self._base_last_indexes, index)
            if index in self._lost_in_base:
                self._lost_indexes.append(index)
            elif place < len(self._base_last_indexes) and self._base.parts[place].first <= index:
                self._live_counts[place] += 1
            else:
                self._awaited_entry_count += 1

    def add_entries(self, entries: Iterable[Entry]) -> None:
        for entry in entries:
            self._entry_writer.add_entry(entry)
            self._awaited_entry_count -= 1

    def add_lost_index(self, index: int) -> None:
        self._lost_indexes.append(index)
        self._awaited_entry_count -= 1

    def flush(self) -> None:
        """Free the buffers, because the stream goes on with another group."""
        for writer in (self._row_writer, self._live_index_writer, self._entry_writer):
            writer.flush()

    def stored(self) -> IncrementalBase:
        """What a later cut can build on, if the stream ends now. Entries arrive in the order of their indexes."""
        if not self._entry_writer.parts:
            return self._base
        since = self._entry_writer.parts[-1].last
        lost = sorted(index for index in {*self._base.lost, *self._lost_indexes} if index <= since)
        return IncrementalBase(since, (*self._base.parts, *self._entry_writer.parts), tuple(lost))

    def finish(self) -> Group:
        """Call it when the stream has ended. Raises DamagedBackup if a part of the base is."""
        self.flush()
        if self._awaited_entry_count:
            raise DamagedBackup(f"{self._awaited_entry_count} log entries that hold messages are missing")
        kept = self._needed_parts() if self._is_encrypted else self._repack()
        position = self._cut_position
        return Group(
            index=position.index,
            term=position.term,
            ts=position.ts,
            version=position.version,
            incarnation=position.incarnation,
            messages=position.messages,
            rows=tuple(self._row_writer.parts),
            live=tuple(self._live_index_writer.parts),
            entries=tuple(sorted([*kept, *self._entry_writer.parts], key=lambda part: part.first)),
            lost=tuple(self._lost_indexes),
        )

    def _repack(self) -> list[Part]:
        """Copy the live entries out of wasteful parts, so that these can be deleted one day. Returns the others."""
        kept: list[Part] = []
        live = self._reader.indexes(self._live_index_writer.parts)
        wanted = 0
        for parts, is_wasteful in self._runs():
            if not is_wasteful:
                kept += parts
                self._entry_writer.flush()  # a new part must not span a kept one
                continue
            for entry in self._reader.entries(parts):
                if wanted < entry.index:
                    wanted = next((index for index in live if index >= entry.index), 0)
                if wanted == entry.index:
                    self._entry_writer.add_entry(entry)
        self._entry_writer.flush()
        return kept

    def _runs(self) -> Iterator[tuple[list[Part], bool]]:
        """The needed parts in order, and whether they are worth copying."""
        for is_small, neighbours in groupby(
            self._needed_parts(), lambda part: part.records_bytes < SMALL_PART_BYTES
        ):
            run = list(neighbours)
            if is_small and len(run) >= SMALL_PARTS_MAX:
                yield run, True
            else:
                yield from (([part], part.dead * 2 >= part.records) for part in run)

    def _needed_parts(self) -> list[Part]:
        """The parts of the base that have a live entry, as the new manifest describes them."""
        counted = zip(self._base.parts, self._live_counts, strict=True)
        return [
            part.model_copy(update={"dead": max(0, part.records - live)}) for part, live in counted if live
        ]

"""The net effect of each WAL segment that is not flushed yet: the state after it, and not each step to it.

Only the last hard state, the last position and the last version of each snapshot row count. Entries that were
trimmed meanwhile are never written to LMDB. There is no IO here: an entry is only its location in the journal,
unless it bypasses that.
"""

from collections import deque
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from cluster.interfaces import DELETE_ALL_ROWS, GroupWrite
from cluster.packed_rows import NO_ROWS, NOT_STAGED, PackedRows
from cluster.types import Entry, HardState, SnapshotMeta
from node.storage.journal.record import Journaled, RowLocation

RETAINED_RATIO_MIN = 8


@dataclass(slots=True)
class GroupDelta:
    """Changes of one group. The order of the fields is the order of the changes.

    Args:
        is_deleted: the replica was deleted, so all rows that LMDB has in its log and beside it go first.
        truncate_from: log rows from this index on are deleted.
        replaces_rows: all rows of the snapshot are deleted first.
        installed_rows: of a snapshot that has replaced them. `rows` come later.
        staged: the blocks that have these rows instead. They are in `live_rows` or in LMDB, and also in `skipped`. So
            they go only when the whole delta is flushed, and a replay can read them again until then.
        entries: new log rows, by index. There may be gaps where entries were trimmed.
        trims: rows to delete from the log and from beside it, if they are there.
        skipped: trimmed rows that never came into the log in LMDB. They may still have to be deleted beside it.
        live_rows: entries to keep beside the log.
        replaced: rows to delete from the log only, if they are there.
        writes: how many have made these changes.
        is_retained: as the last of them that had entries.
    """

    is_deleted: bool = False
    truncate_from: int | None = None
    replaces_rows: bool = False
    installed_rows: PackedRows = NO_ROWS
    staged: range = NOT_STAGED
    entries: dict[int, RowLocation | Entry] = field(default_factory=dict)
    hard_state: HardState | None = None
    snapshot: SnapshotMeta | None = None
    rows: dict[bytes, bytes | None] = field(default_factory=dict)
    compacted: tuple[int, int] | None = None  # index, term
    trims: list[int] = field(default_factory=list)
    skipped: list[int] = field(default_factory=list)
    live_rows: dict[int, RowLocation] = field(default_factory=dict)
    replaced: list[int] = field(default_factory=list)
    writes: int = 0
    is_retained: bool = False

    def add(self, journaled: Journaled) -> None:
        """Add a later write of the group."""
        write = journaled.write
        self.writes += 1
        if write.install is not None:
            self._install(write, write.install)
        if write.truncate_from is not None:
            self._truncate(write.truncate_from)
        for row in journaled.entries or write.entries:
            self.entries[row.index], self.is_retained = row, write.is_retained
        if write.hard_state is not None:
            self.hard_state = write.hard_state
        if write.checkpoint is not None:
            self.snapshot = write.checkpoint
            if DELETE_ALL_ROWS in write.checkpoint_rows[:1]:
                self._replace_rows(NO_ROWS, NOT_STAGED)
            self.rows.update(write.checkpoint_rows)
        if write.compact_to is not None:
            self.compacted = write.compact_to, write.compact_term
        for location in journaled.live_rows:
            self.live_rows[location.index] = location

    def journal_bytes(self) -> int:
        return sum([row.length for row in self.entries.values() if isinstance(row, RowLocation)])

    def skip_trimmed(self, trims: Iterable[int]) -> set[int]:
        """Drop entries that a later write trims. Returns those that were to come into the log."""
        for index in trims:
            self.live_rows.pop(index, None)
        return {index for index in trims if self.entries.pop(index, None)}

    def _install(self, write: GroupWrite, meta: SnapshotMeta) -> None:
        # Applied rows stay. They are the same on all members, so the live ones among them were not sent again.
        self._truncate(min(write.install_applied, meta.index) + 1)
        if not meta.index:
            self.is_deleted, self.trims, self.skipped, self.live_rows = True, [], [], {}
            self.replaced = []
        self._replace_rows(write.install_rows, write.install_staged)
        self.snapshot = meta
        self.compacted = meta.index, meta.term

    def _replace_rows(self, rows: PackedRows, staged: range) -> None:
        for index in self.staged:
            self.live_rows.pop(index, None)
        self.replaces_rows, self.installed_rows, self.staged, self.rows = True, rows, staged, {}
        self.skipped += staged

    def _truncate(self, start: int) -> None:
        self.truncate_from = start if self.truncate_from is None else min(self.truncate_from, start)
        for index in [index for index in self.entries if index >= start]:
            del self.entries[index]


@dataclass(slots=True)
class Delta:
    """Changes in one segment of the journal. `sequence` is that of its last record.

    The delta of a direct transaction (bypass.py) has no segment, and `sequence` counts such transactions.
    """

    segment: int
    sequence: int = 0
    groups: dict[int, GroupDelta] = field(default_factory=dict)


class UnflushedDeltas:
    """One delta for each segment that is not flushed yet, oldest first."""

    def __init__(self) -> None:
        self._deltas: deque[Delta] = deque()

    def __len__(self) -> int:
        return len(self._deltas)

    def add(self, segment: int, sequence: int, writes: Iterable[Journaled]) -> int:
        """Add a record that was appended. Returns how many deltas there are."""
        deltas = self._deltas
        if not deltas or deltas[-1].segment != segment:
            deltas.append(Delta(segment))
        newest = deltas[-1]
        newest.sequence = sequence
        for journaled in writes:
            group = journaled.write.group
            if group not in newest.groups:
                newest.groups[group] = GroupDelta()
            newest.groups[group].add(journaled)
            if journaled.write.trims:
                self._trim(newest.groups[group], group, journaled.write.trims)
            if journaled.write.replaced:
                self._replace(newest.groups[group], group, journaled.write.replaced)
        return len(deltas)

    def count_closed_segment_rows(self) -> int:
        """The rows of checkpoints in all deltas but the newest, whose segment is still written."""
        closed = [each for delta in list(self._deltas)[:-1] for each in delta.groups.values()]
        return sum([len(each.installed_rows) + len(each.rows) for each in closed])

    def has_delta_ending_by(self, sequence: int) -> bool:
        """Whether the oldest delta ends with this record, or with an earlier one."""
        return bool(self._deltas) and self._deltas[0].sequence <= sequence

    def is_oldest_retained(self) -> bool:
        """Whether the oldest segment is closed, and waiting would spare LMDB hardly any of its bytes."""
        groups = self._deltas[0].groups.values() if len(self._deltas) > 1 else ()
        retained = sum([each.journal_bytes() for each in groups if each.is_retained])
        return bool(retained) and retained >= RETAINED_RATIO_MIN * sum(
            [each.journal_bytes() for each in groups if not each.is_retained]
        )

    def has_deletions(self) -> bool:
        return any(
            each.trims or each.skipped or each.replaced
            for delta in self._deltas
            for each in delta.groups.values()
        )

    def take(self) -> Delta:
        """Remove the oldest delta and return it. Later writes do not change it any more."""
        return self._deltas.popleft()

    def put_back(self, delta: Delta) -> None:
        """The delta that was taken last could not be flushed yet. Later trims make it smaller again."""
        for later in self._deltas:
            for group, changes in later.groups.items():
                if group in delta.groups:
                    delta.groups[group].skip_trimmed(changes.trims)
        self._deltas.appendleft(delta)

    def trims(self) -> list[tuple[int, list[int]]]:
        """(group, indexes) of the rows that the waiting deltas will delete from LMDB."""
        return [
            (group, changes.trims[:]) for delta in self._deltas for group, changes in delta.groups.items()
        ]

    def _replace(self, newest: GroupDelta, group: int, indexes: Sequence[int]) -> None:
        for delta in self._deltas:
            for index in indexes if group in delta.groups else ():
                delta.groups[group].entries.pop(index, None)
        newest.replaced += indexes

    def _trim(self, newest: GroupDelta, group: int, trims: Sequence[int]) -> None:
        skipped: set[int] = set()
        for delta in self._deltas:
            if group in delta.groups:
                skipped |= delta.groups[group].skip_trimmed(trims)
        # LMDB may have an older row with this index. A truncation that is not flushed yet deletes that row.
        newest.skipped += sorted(skipped)
        newest.trims += [index for index in trims if index not in skipped]

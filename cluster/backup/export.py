"""Keeps a cut readable while the groups go on, and reads it as the records of a stream.

The rows of a group at the cut are its stored checkpoint and the rows that have changed since. So the group writes no
checkpoint until its rows are read, and its log grows meanwhile. That is why all rows go first. Afterwards the groups
only keep the entries up to the cut, which costs at most the disk space that they had at the cut.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from enum import Enum, auto
from itertools import islice

from cluster.backup.stream import (
    BackupFailed,
    End,
    Entries,
    Header,
    LiveIndexes,
    Lost,
    Position,
    Record,
    Rows,
)
from cluster.cluster_time import Clock
from cluster.interfaces import DamagedRow, LogStore, ReadPending, RepairPending
from cluster.repair.entry_repair import EntryRepair
from cluster.replication import hollow
from cluster.replication.group import Group
from cluster.replication.state_machine import LiveEntries, Row
from cluster.types import Entry

RECORD_BYTES_MAX = 256 * 1024
"""The last row or entry of a record may exceed it. Clients wait while a record is read."""
RECORD_ENTRIES_MAX = 256
"""In one record, for the same reason."""
STEP_INDEXES_MAX = 16_384
"""Listed or counted in one step."""
REPAIR_WAIT_MS_MAX = 30_000
"""How long a backup waits for another node's copy of a damaged entry."""


class Pause(Enum):
    """In the place of a record."""

    YIELD = auto()  # some work was done: let others run, then ask again
    WAIT = auto()  # ask again after a tick


def position_of(group: Group) -> Position:
    return Position(group.applied, group.applied_term, group.last_ts, group.machine.version)


class Cut:
    """One replica as it is now. Its `live` entries stay readable until `release`."""

    def __init__(self, group: Group, live: LiveEntries) -> None:
        self.group = group
        self.position = position_of(group)._replace(incarnations=group.incarnations.known)
        self.live = live
        self._installs_at_cut = group.installs
        group.compactor.pin_entries(self, group.applied)

    @property
    def is_replaced(self) -> bool:
        """Whether a snapshot has replaced the replica, and with it the rows of the cut."""
        return self.group.installing or self.group.installs != self._installs_at_cut

    @property
    def pinned_bytes(self) -> int:
        return 0

    def release(self) -> None:
        self.group.compactor.unpin_entries(self)


class GroupCut(Cut):
    """A cut with all its rows."""

    def __init__(self, group: Group, store: LogStore) -> None:
        group.compactor.pin_checkpoint(self)
        super().__init__(group, group.machine.live_snapshot())
        self._store = store
        self._changed_rows = dict(group.compactor.gather())
        self._applied_bytes = group.compactor.applied_bytes

    @property
    def pinned_bytes(self) -> int:
        """By how much the log has grown, and cannot be compacted because the rows are not read yet."""
        compactor = self.group.compactor
        return compactor.applied_bytes - self._applied_bytes if self in compactor.checkpoint_pins else 0

    def rows(self) -> Iterator[list[tuple[bytes, bytes]]]:
        """The rows in key order, in pages. Once they are read, the group may write checkpoints again."""
        changed = sorted(self._changed_rows.items(), reverse=True)
        after = b""
        while stored := self._store.rows_after(self.group.id, after, RECORD_BYTES_MAX):
            after = stored[-1][0]
            page: dict[bytes, bytes | None] = dict(stored)
            while changed and changed[-1][0] <= after:
                page.update([changed.pop()])
            yield from _pages(sorted(page.items()))
        yield from _pages(reversed(changed))
        self._changed_rows = {}
        self.group.compactor.unpin_checkpoint(self)

    def release(self) -> None:
        self.group.compactor.unpin_checkpoint(self)
        super().release()


def _pages(rows: Iterable[Row]) -> Iterator[list[tuple[bytes, bytes]]]:
    return paginate((key, value) for key, value in rows if value is not None)


def paginate[AnyRow: Row](rows: Iterable[AnyRow]) -> Iterator[list[AnyRow]]:
    """Cut rows into records."""
    page: list[AnyRow] = []
    size = 0
    for row in rows:
        page.append(row)
        size += len(row[0]) + len(row[1] or b"")
        if size >= RECORD_BYTES_MAX:
            yield page
            page, size = [], 0
    if page:
        yield page


class Export:
    """The cut of some replicas of this node, for a backup."""

    def __init__(self, groups: Sequence[Group], store: LogStore, reader: CutReader) -> None:
        self.cuts = [GroupCut(group, store) for group in groups]
        self._store = store
        self._reader = reader

    def release(self, cut: Cut) -> None:
        cut.release()

    def records(self, since: Mapping[int, int], time_ms: int) -> Iterator[Record | End | Pause]:
        """The counts, the state of the groups, an `End`, their entries above `since`, and an `End`.

        The header says whether the entries up to `since` are those of a backup at `time_ms`. Raises BackupFailed.
        """
        positions: list[Position] = []
        fits = True
        for cut in self.cuts:
            yield from (Pause.YIELD for _ in cut.live.prepare())
            live = old = newest_old = messages = 0
            for indexes in chunks(cut.live.indexes()):
                kept = [index for index in indexes if index <= since[cut.group.id]]
                live, old, newest_old = live + len(indexes), old + len(kept), max([newest_old, *kept[-1:]])
                yield Pause.YIELD
            for uses in chunks(cut.live.uses()):
                messages += sum(uses)
                yield Pause.YIELD
            positions.append(cut.position._replace(live=live, entries=live - old, messages=messages))
            fits = fits and (not newest_old or self._entry_existed_at(cut.group.id, newest_old, time_ms))
        yield Header.of(positions)._replace(is_incremental=fits)
        for cut in self.cuts:
            yield from self._state(cut)
        yield End()
        for cut in self.cuts:
            yield from self._reader.entries(cut, since[cut.group.id])
            cut.release()
        yield End()

    def _entry_existed_at(self, gid: int, index: int, time_ms: int) -> bool:
        """Whether an entry was there at that time. This shows most rollbacks, also to a base without incarnations."""
        try:
            return self._store.entry(gid, index).ts <= time_ms
        except KeyError, DamagedRow:
            return False

    def _state(self, cut: GroupCut) -> Iterator[Record]:
        yield from (Rows(cut.group.id, rows) for rows in self._reader.rows(cut))
        yield from (LiveIndexes(cut.group.id, indexes) for indexes in chunks(cut.live.indexes()))


class CutReader:
    """Reads cuts from the disk, and has damaged entries repaired. `where` is what failures call the node."""

    def __init__(self, repair: EntryRepair, clock: Clock, where: str) -> None:
        self._repair = repair
        self._clock = clock
        self._node_description = where

    def rows(self, cut: GroupCut) -> Iterator[list[tuple[bytes, bytes]]]:
        try:
            yield from cut.rows()
        except DamagedRow as error:
            cut.group.compactor.note_damage()
            raise BackupFailed(
                f"the checkpoint of group {cut.group.id} is damaged on {self._node_description}, "
                "which writes it anew: try again, or use another node"
            ) from error

    def entries(self, cut: Cut, since: int) -> Iterator[Record | Pause]:
        gid = cut.group.id
        entries: list[Entry] = []
        size = 0
        for indexes in chunks(cut.live.indexes()):
            for index in [index for index in indexes if index > since]:
                missed_ms = self._clock.now_ms
                while (entry := self._read(gid, index, missed_ms)) is None:
                    yield Pause.WAIT
                if isinstance(entry, Lost):
                    yield entry
                    continue
                if cut.position.index < hollow.hollowed_at_index(entry) <= cut.group.applied:
                    raise BackupFailed(
                        f"entry {index} of group {gid} was repaired on {self._node_description}, "
                        "without the messages that have gone since the cut: try again"
                    )
                entries.append(entry)
                size += len(entry.data)
                if size >= RECORD_BYTES_MAX or len(entries) >= RECORD_ENTRIES_MAX:
                    yield Entries(gid, entries)
                    entries, size = [], 0
            yield Pause.YIELD
        if entries:
            yield Entries(gid, entries)

    def _read(self, gid: int, index: int, missed_ms: int) -> Entry | Lost | None:
        """None: the entry is on its way from the disk, or from another node."""
        damage = f"entry {index} of group {gid} is damaged on {self._node_description}"
        try:
            return self._repair.entry(gid, index)
        except ReadPending:
            return None
        except RepairPending:
            if self._clock.now_ms - missed_ms > REPAIR_WAIT_MS_MAX:
                raise BackupFailed(f"{damage}, and no other node has sent it: start all nodes") from None
            return None
        except KeyError:
            if (gid, index) in self._repair.lost:
                return Lost(gid, index)
            raise BackupFailed(f"{damage}, and its messages have gone since the cut: try again") from None


def chunks(remaining: Iterator[int]) -> Iterator[list[int]]:
    while chunk := list(islice(remaining, STEP_INDEXES_MAX)):
        yield chunk

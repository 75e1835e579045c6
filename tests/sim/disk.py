"""A simulated disk: LogStore over dictionaries, with a durable image and writes that are not durable yet.

`note` changes what is read at once, as the real store does. `sync` makes turns durable in order; `crash` keeps
some prefix of what was in flight, as an atomic commit may have happened just before the power went.
"""

import random
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from typing import NamedTuple

from cluster.interfaces import (
    DELETE_ALL_ROWS,
    BeyondLogEnd,
    Compacted,
    DamagedRow,
    GroupWrite,
    LentEntry,
    ReadPending,
)
from cluster.packed_rows import STAGED_INDEX_MIN, unpack_rows
from cluster.replication.version import FIRST
from cluster.types import Configuration, Entry, EntryKind, HardState, SnapshotMeta

FRESH = HardState(0, 0, 0)


class Damaged(DamagedRow):
    """As the store would raise it."""

    def __init__(self, group: int, index: int | None) -> None:
        super().__init__(f"group {group} index {index}")
        self.group, self.index = group, index


@dataclass(slots=True)
class GroupImage:
    """What is stored of one group."""

    snapshot: SnapshotMeta
    hard_state: HardState = FRESH
    compacted: int = 0
    compacted_term: int = 0
    last: int = 0
    log: dict[int, Entry] = field(default_factory=dict)
    live: dict[int, Entry] = field(default_factory=dict)
    rows: dict[bytes, bytes] = field(default_factory=dict)
    damaged: dict[int, None] = field(default_factory=dict)  # entries whose rows cannot be read
    hollow_only: set[int] = field(default_factory=set)  # damaged rows of the log that have a hollow copy
    is_checkpoint_damaged: bool = False

    def copy(self) -> GroupImage:
        """An independent image; entries are shared, they never change."""
        return GroupImage(
            self.snapshot,
            self.hard_state,
            self.compacted,
            self.compacted_term,
            self.last,
            dict(self.log),
            dict(self.live),
            dict(self.rows),
            dict(self.damaged),
            set(self.hollow_only),
            self.is_checkpoint_damaged,
        )

    def write(self, write: GroupWrite) -> None:
        """Carry out one group's writes of a turn, in the order that GroupWrite documents."""
        if write.install is not None:
            self._install(write.install, write)
        if write.truncate_from is not None:
            assert write.truncate_from > self.compacted
            for index in range(write.truncate_from, self.last + 1):
                del self.log[index]
            self.last = min(self.last, write.truncate_from - 1)
        for entry in write.entries:
            assert entry.index == self.last + 1, (entry.index, self.last)
            self.log[entry.index] = entry
            self.last = entry.index
        if write.hard_state is not None:
            assert write.hard_state.term >= self.hard_state.term
            assert write.hard_state.commit <= self.last, (write.hard_state, self.last)
            self.hard_state = write.hard_state
        if write.checkpoint is not None:
            self._save(write.checkpoint, write.checkpoint_rows)
        if write.compact_to is not None:
            assert self.compacted <= write.compact_to <= self.snapshot.index
            assert write.compact_term == self.term(write.compact_to)
            self.compacted_term = write.compact_term
            self.compacted = write.compact_to
        for index in (*write.trims, *write.replaced):
            assert index <= self.compacted or index >= STAGED_INDEX_MIN
            self.log.pop(index, None)
            self.live.pop(index, None)
            self.damaged.pop(index, None)
        for entry in write.live_rows:
            self.live[entry.index] = entry
            if entry.kind != EntryKind.HOLLOW:
                self.hollow_only.discard(entry.index)
            elif entry.index in self.damaged and entry.index in self.log:
                self.hollow_only.add(entry.index)
            self.damaged.pop(entry.index, None)

    def _install(self, meta: SnapshotMeta, write: GroupWrite) -> None:
        kept = {index: entry for index, entry in self.log.items() if index <= write.install_applied}
        self.live.update(kept)
        self.log.clear()
        self.hollow_only.clear()
        if not meta.index:
            self.live.clear()
        self.damaged = {index: None for index in self.damaged if index in self.live}
        self.rows, self.is_checkpoint_damaged = dict(write.install_rows), False
        for index in write.install_staged:
            self.rows.update(unpack_rows(self.live.pop(index).data))
        self.snapshot = meta
        self.compacted = self.last = meta.index
        self.compacted_term = meta.term

    def _save(self, meta: SnapshotMeta, rows: list[tuple[bytes, bytes | None]]) -> None:
        assert self.snapshot.index <= meta.index <= self.last
        self.snapshot = meta
        if DELETE_ALL_ROWS in rows[:1]:
            self.rows, self.is_checkpoint_damaged = {}, False
        for key, value in rows:
            if value is None:
                self.rows.pop(key, None)
            else:
                self.rows[key] = value

    def holds(self, index: int, term: int) -> bool:
        """Whether this entry is here, as itself or in the snapshot."""
        return self.snapshot.index >= index or (index <= self.last and self.log[index].term == term)

    def term(self, index: int) -> int:
        """See LogView."""
        if index == self.compacted:
            return self.compacted_term
        if index < self.compacted:
            raise Compacted
        if index > self.last:
            raise BeyondLogEnd
        return self.log[index].term


class Images(dict[int, GroupImage]):
    """By group. To the checks, a group that was never here looks like one that is empty."""

    def __missing__(self, group: int) -> GroupImage:
        return GroupImage(SnapshotMeta(0, 0, 0, Configuration(()), FIRST))

    def copy(self) -> Images:
        return Images({group: image.copy() for group, image in self.items()})


class DiskView:
    """One group's log; implements cluster.interfaces.LogView."""

    def __init__(self, disk: Disk, group: int) -> None:
        self._disk = disk
        self._group = group

    @property
    def _image(self) -> GroupImage:
        return self._disk.images[self._group]

    def initial_state(self) -> tuple[HardState, Configuration]:
        return self._image.hard_state, self._image.snapshot.configuration

    def first_index(self) -> int:
        return self._image.compacted + 1

    def last_index(self) -> int:
        return self._image.last

    def term(self, index: int) -> int:
        return self._image.term(index)

    def entries(self, lo: int, hi: int, bytes_max: int) -> list[Entry]:
        image = self._image
        if lo <= image.compacted:
            raise Compacted
        if hi > image.last + 1:
            raise BeyondLogEnd
        found: list[Entry] = []
        size = 0
        for index in range(lo, hi):
            if index in image.damaged or index in image.hollow_only:
                raise Damaged(self._group, index)
            entry = image.log[index]
            size += len(entry.data)
            if found and size > bytes_max:
                break
            found.append(entry)
        return found

    def snapshot_meta(self) -> SnapshotMeta:
        meta, first = self._image.snapshot, self._disk.first_versions.get(self._group)
        return meta if meta.index or first is None else meta._replace(machine_version=first)


def _until_damage(group: int, rows: list[tuple[bytes, bytes]]) -> Iterator[tuple[bytes, bytes]]:
    yield from rows
    raise Damaged(group, None)


def is_deletion(write: GroupWrite) -> bool:
    return write.install is not None and not write.install.index


class Copy(NamedTuple):
    """What a disk held at some time."""

    mark: int
    images: Images


LATE_CHANCE = 0.2


class Loan:
    """`EntryLoan`. Its pieces are small, so that records straddle them, and any use after `close` raises."""

    PIECE_BYTES = 150

    def __init__(self) -> None:
        self.entries: dict[int, LentEntry] = {}

    def add(self, entry: Entry) -> int:
        index, term, kind, ts, data = entry
        pieces = [
            memoryview(data)[at : at + self.PIECE_BYTES] for at in range(0, len(data) or 1, self.PIECE_BYTES)
        ]
        self.entries[index] = LentEntry(term, kind, ts, len(data), pieces)
        return len(data)

    def keep(self, index: int) -> Entry:
        term, kind, ts, _, pieces = self.entries[index]
        return Entry(index, term, kind, ts, b"".join(pieces))

    def close(self) -> None:
        for entry in self.entries.values():
            for piece in entry.pieces:
                piece.release()


class Disk:
    """All groups of a node; implements cluster.interfaces.LogStore.

    Args:
        mark: of the new store; above that of every store which the node had before.
    """

    def __init__(self, mark: int = 0) -> None:
        self.mark = mark
        self.is_full = False
        self.is_cold: Callable[[int, int], bool] = lambda *_: False  # see page_cache.py
        self.first_versions: dict[
            int, int
        ] = {}  # of groups that skip the versions before, also after a deletion
        self.forgotten: list[Images] = []  # lost contents, of each group until it is whole again or deleted
        self.deleted: list[Images] = []  # what the node has given up by itself
        self.durable = Images()
        self.images: dict[int, GroupImage] = {}
        self.in_flight: list[tuple[int, list[GroupWrite]]] = []  # (turn, writes), handed over, not durable
        self.late: dict[int, list[tuple[int, GroupWrite]]] = {}  # by group; later turns have overtaken them
        self.lateness: random.Random | None = None  # None: no write is late
        self.reached = 0  # the last turn that has left `in_flight`

    def form(
        self, group: int, configuration: Configuration, *, recovering: bool = False, version: int = FIRST
    ) -> None:
        """Create a group as it is when the cluster is formed."""
        if group in self.images:
            return
        image = GroupImage(SnapshotMeta(0, 0, 0, configuration, version), HardState(0, 0, 0, recovering))
        if version != FIRST:
            self.first_versions[group] = version
        self.durable[group] = image
        self.images[group] = image.copy()

    def add(self, group: int, configuration: Configuration, *, recovering: bool) -> None:
        self.form(group, configuration, recovering=recovering)

    def groups(self) -> list[int]:
        return sorted(self.images)

    def view(self, group: int) -> DiskView:
        return DiskView(self, group)

    def note(self, writes: Iterable[GroupWrite]) -> None:
        for write in writes:
            self.images[write.group].write(write)

    def submit(self, turn: int, writes: list[GroupWrite]) -> None:
        """The writer has these; they become durable with `sync`."""
        self.in_flight.append((turn, writes))

    def sync(self, turns: int | None = None) -> int:
        """Make the oldest turns in flight (all if None) durable; returns the newest durable turn, 0 if none was."""
        newest = self.reached if self.late else 0
        self._catch_up()
        count = len(self.in_flight) if turns is None else turns
        for turn, writes in self.in_flight[:count]:
            for write in writes:
                if write.group in self.late or (self.lateness and self.lateness.random() < LATE_CHANCE):
                    self.late.setdefault(write.group, []).append((turn, write))
                else:
                    self._make_durable(write)
            newest = self.reached = turn
            self.mark += 1
        del self.in_flight[:count]
        return newest

    @property
    def has_unsynced(self) -> bool:
        return bool(self.in_flight or self.late)

    def late_turns(self) -> dict[int, int]:
        return {group: writes[0][0] for group, writes in self.late.items()}

    def _catch_up(self) -> None:
        """Some late writes become durable. As in node/storage/bypass.py, a turn may be divided."""
        for group, writes in list(self.late.items()):
            assert self.lateness is not None
            count = self.lateness.choice((0, 1, len(writes), len(writes)))
            for _, write in writes[:count]:
                self._make_durable(write)
                self.mark += 1
            del writes[:count]
            if not writes:
                del self.late[group]

    def _make_durable(self, write: GroupWrite) -> None:
        image = self.durable[write.group]
        if is_deletion(write):
            self.deleted.append(Images({write.group: image.copy()}))
        image.write(write)
        if self.forgotten and not image.hard_state.recovering:
            for lost in self.forgotten:
                lost.pop(write.group, None)
            self.forgotten = [lost for lost in self.forgotten if lost]

    def crash(self, kept: int) -> None:
        """The power goes: of the turns in flight the oldest `kept` had made it."""
        self.sync(kept)
        self.in_flight.clear()
        self.late.clear()
        self.images = {group: image.copy() for group, image in self.durable.items()}

    @property
    def recovering(self) -> bool:
        """Whether the metadata, or a shard that has entries here, may have forgotten what it acknowledged."""
        return any(
            image.hard_state.recovering and (image.last or not group) for group, image in self.durable.items()
        )

    def lacks(self, group: int) -> bool:
        """Whether this store is of no use for a vote in a group."""
        return self.durable[group].hard_state.recovering or any(group in lost for lost in self.forgotten)

    @property
    def has_damage(self) -> bool:
        """Whether rows here cannot be read."""
        return any(
            image.damaged
            or image.is_checkpoint_damaged
            or max(image.hollow_only, default=0) > image.compacted
            for image in self.durable.values()
        )

    def damage(self, group: int, index: int) -> None:
        """The disk changes a bit in the row of an entry."""
        for images in (self.durable, self.images):
            images[group].damaged[index] = None

    def damage_checkpoint(self, group: int) -> None:
        """The disk changes a bit in the last row of a checkpoint."""
        for images in (self.durable, self.images):
            images[group].is_checkpoint_damaged = True

    def empty(self, group: int, first: Configuration) -> None:
        """What node/storage/rebuild.py does to a damaged replica. The mark and the other groups stay."""
        self.forgotten.append(Images({group: self.durable.pop(group)}))
        del self.images[group]
        self.form(group, first, recovering=True, version=self.first_versions.get(group, FIRST))

    def copy(self) -> Copy:
        """What is durable now."""
        return Copy(self.mark, self.durable.copy())

    def restore(self, copy: Copy) -> None:
        """An older copy stands in the place of what was durable."""
        self.forgotten.append(self.durable)
        self.mark, self.durable = copy
        self.images = {group: image.copy() for group, image in self.durable.items()}

    def data(self, group: int, index: int) -> bytes:
        return self.entry(group, index).data

    def entry(self, group: int, index: int) -> Entry:
        image = self.images[group]
        if index in image.damaged:
            raise Damaged(group, index)
        found = image.log.get(index)
        return image.live[index] if found is None or index in image.hollow_only else found

    def entry_nowait(self, group: int, index: int) -> Entry:
        if self.is_cold(group, index):
            raise ReadPending
        return self.entry(group, index)

    def lend_entries(self, group: int, indexes: Iterable[int], bytes_max: int) -> Loan:
        """Each third entry counts as cached."""
        loan = Loan()
        with suppress(KeyError, DamagedRow, ReadPending):
            for index in indexes:
                if index % 3 and bytes_max > 0:
                    bytes_max -= loan.add(self.entry_nowait(group, index))
        return loan

    def unchecked_range(self, group: int, index: int, start: int, end: int) -> bytes:
        try:
            return self.entry_nowait(group, index).data[start:end]
        except KeyError, DamagedRow:
            return b""

    def release_entry(self, group: int, index: int) -> None:
        """It has no cache."""

    def prefetch(self, group: int, indexes: Iterable[int]) -> None:
        """It is only a hint."""

    def time(self, group: int, index: int) -> int:
        return self.entry(group, index).ts

    def stored_below(self, group: int, index: int, after: int = 0) -> Iterator[int]:
        image = self.images[group]
        return iter(sorted({i for i in (*image.log, *image.live) if after < i <= index}))

    def last_stored(self, group: int, index: int) -> int:
        return max(self.stored_below(group, index), default=0)

    def rows(self, group: int) -> Iterator[tuple[bytes, bytes]]:
        rows = sorted(self.images[group].rows.items())
        return _until_damage(group, rows[:-1]) if self.images[group].is_checkpoint_damaged else iter(rows)

    def rows_after(self, group: int, key: bytes, bytes_max: int) -> list[tuple[bytes, bytes]]:
        return [row for row in self.rows(group) if row[0] > key][:3]

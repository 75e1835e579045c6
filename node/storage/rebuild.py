"""Rebuilds a store from the intact parts of its quarantined predecessor, so that only the rest comes from the peers.

A node with an empty store has no vote in any group. So two flipped bits on two nodes would stop a cluster, although
everything still has two copies. Instead, the quarantined files are copied, with zeros for what cannot be read, and
the copy is scrubbed:

- A committed entry that is damaged stays, and is repaired like any other (cluster/repair/entry_repair.py).
- A replica with any other damage starts empty and recovering. Its intact entries are kept for the peers.
- If it is not certain which replicas are affected, the copy is given up.

The quarantined files do not change. Invariant: they are copied only before another store has served in their place.
So the copy knows all that the node has ever promised.
"""

import json
import os
import shutil
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from itertools import islice
from pathlib import Path
from typing import NamedTuple

import lmdb

from cluster.repair.decision import Step
from cluster.repair.start import StoredReplica, step_for_replica
from cluster.types import Configuration, Entry, HardState, SnapshotMeta
from node.storage import fsync
from node.storage.data_directory import write_file
from node.storage.delta import Delta, GroupDelta
from node.storage.delta_writer import DeltaWriter
from node.storage.disk_space import require_room, spare_bytes
from node.storage.entry_cache import EntryCache
from node.storage.environment import Environment, disable_copy_on_write
from node.storage.errors import ConfinedDamage, CorruptRow, DamagedStore, damaged, unreadable
from node.storage.flusher import replay_wal
from node.storage.group_log import GroupLog
from node.storage.journal.blocks import BLOCK_BYTES
from node.storage.journal.journal import SEGMENT_BYTES, SEGMENTS
from node.storage.lmdb import integrity, schema
from node.storage.lmdb.decoder import Table
from node.storage.lmdb.pages import PageReader
from node.storage.quarantine import can_quarantine
from node.storage.scrub.direct_file import MEDIA_ERRORS
from node.storage.scrub.state import Cursor, Damage, DamageKind
from node.storage.scrub.tables import check_table, table_names

# Files in a quarantine.
REQUEST = "rebuild"
"""The groups that are known to be damaged, and how often the rebuild has begun."""
DAMAGED_ENTRIES = "damaged-entries"
"""The entries that the copy lacks. The quarantine stays until they are repaired, because a read error may pass."""
ENTRIES = "entries.mdb"
"""The intact, committed entries of the emptied replicas."""

ATTEMPTS_MAX = 2
"""A rebuild outlasts a kill. But a damaged page may end the process each time."""
CHUNK_BYTES = 1 << 20
UNREADABLE_BLOCKS_MAX = 1024
"""In one file. A disk may take seconds for each of them."""
TRANSACTION_ENTRIES_MAX = 16

Progress = Callable[[str, int], None]
"""Gets the name of a step, and the bytes that it has handled since the last call."""


class RebuildCancelled(Exception):
    """A `Progress` raises it to end a rebuild. The next start begins again, so no store may serve until then."""


class Rebuilt(NamedTuple):
    emptied: list[int]
    damaged_entries: list[tuple[int, int]]  # group, index


def request(quarantine: Path, damage: DamagedStore) -> None:
    """Have the next start rebuild from a store that was just quarantined, if its damage allows that."""
    with suppress(OSError):  # then all comes from the peers
        for name in (REQUEST, DAMAGED_ENTRIES, ENTRIES):  # of a store that was put back
            fsync.remove(quarantine / name)
        if isinstance(damage, ConfinedDamage):
            groups = [damage.group] if isinstance(damage, CorruptRow) else []
            write_file(quarantine / REQUEST, json.dumps([groups, 0]))


def remove_leftovers(store: Path) -> None:
    """Those of a killed rebuild, whose quarantine an operator may have deleted or put back since."""
    shutil.rmtree(_copy_path(store), ignore_errors=True)
    with suppress(OSError):  # opening the store reports the disk
        fsync.remove(store / REQUEST)


def _copy_path(store: Path) -> Path:
    return store.with_name(f"{store.name}.rebuilding")


def rebuild(
    quarantine: Path,
    store: Path,
    open_copy: Callable[[Path], Environment],
    first_configuration: Callable[[int], Configuration],
    segment_bytes: int = SEGMENT_BYTES,
    *,
    peer_count: int,
    free_bytes_min: int = 0,
    progress: Progress = lambda _step, _bytes: None,
) -> Rebuilt | None:
    """Make `store`, if requested. Call `remove_leftovers` first. Each group has at least `peer_count` peers.

    Raises DiskFull rather than leave less than `free_bytes_min` on the disk.
    """
    copy = _copy_path(store)
    if not (quarantine / REQUEST).exists():
        return None
    is_stopped = False
    try:
        if store.exists():
            return None
        groups, attempts = json.loads((quarantine / REQUEST).read_text())
        if attempts >= ATTEMPTS_MAX:
            raise DamagedStore(f"the process has ended during {attempts} attempts to copy it")
        write_file(quarantine / REQUEST, json.dumps([groups, attempts + 1]))
        fsync.remove(quarantine / ENTRIES)  # an interrupted attempt may have left it torn
        _copy_files(quarantine, copy, segment_bytes, free_bytes_min, progress)
        with closing(open_copy(copy)) as environment:
            _restore_headers(environment)
            replay_wal(environment, is_lenient=True)
            rebuilt = _verify(environment, groups, peer_count, progress, is_last=not can_quarantine(store))
            for group in rebuilt.emptied:
                _keep_entries(environment, group, quarantine / ENTRIES, free_bytes_min, progress)
                empty_replica(environment, group, first_configuration(group))
            environment.close_and_drop_journal(environment.mark)
        write_file(quarantine / DAMAGED_ENTRIES, json.dumps(rebuilt.damaged_entries))
        fsync.rename(copy, store)
    except RebuildCancelled:
        is_stopped = True
        _uncount_attempt(quarantine / REQUEST)
        raise
    finally:
        shutil.rmtree(copy, ignore_errors=True)
        if not is_stopped:
            fsync.remove(quarantine / REQUEST)
    return rebuilt


def _uncount_attempt(request_file: Path) -> None:
    with suppress(OSError):  # then the stop counts as an attempt, like a kill
        groups, attempts = json.loads(request_file.read_text())
        write_file(request_file, json.dumps([groups, attempts - 1]))


def damaged_entries(quarantine: Path) -> list[tuple[int, int]]:
    try:
        return [(group, index) for group, index in json.loads((quarantine / DAMAGED_ENTRIES).read_text())]
    except OSError, ValueError:
        return []


def kept_entry(quarantine: Path, group: int, index: int) -> Entry | None:
    """A committed entry of a replica that was emptied."""
    if not (quarantine / DAMAGED_ENTRIES).exists():  # the file may be torn
        return None
    with (
        suppress(lmdb.Error, CorruptRow),
        lmdb.open(str(quarantine / ENTRIES), subdir=False, readonly=True, lock=False) as kept,
        kept.begin() as txn,
    ):
        if (row := txn.get(schema.live_key(group, index))) is not None:
            return schema.decode_entry(group, index, [row])
    return None


def _copy_files(
    quarantine: Path, copy: Path, segment_bytes: int, free_bytes_min: int, progress: Progress
) -> None:
    sizes = {"data.mdb": (quarantine / "data.mdb").stat().st_size}
    for name in (f"journal.{segment}" for segment in range(SEGMENTS)):
        sizes[name] = max((quarantine / name).stat().st_size, segment_bytes)
    left_bytes = sum(sizes.values())
    copy.mkdir()
    disable_copy_on_write(copy)
    for name, size in sizes.items():
        with (copy / name).open("wb") as target:
            for chunk in _chunks(quarantine / name, size):
                require_room(quarantine, left_bytes, free_bytes_min, segment_bytes)
                progress("copied", target.write(chunk))
                left_bytes -= len(chunk)
            target.flush()
            os.fsync(target.fileno())
            os.posix_fadvise(target.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)  # see `Journal.drop_page_cache`
    fsync.sync_directory(copy)


def _chunks(file: Path, size: int) -> Iterator[bytes]:
    """So many bytes of a file, with zeros for blocks that cannot be read, and behind its end."""
    at = failures = 0
    with file.open("rb") as source:
        os.posix_fadvise(source.fileno(), 0, 0, os.POSIX_FADV_RANDOM)  # a large folio fails as a whole
        os.posix_fadvise(source.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        while length := min(CHUNK_BYTES, size - at):
            try:
                chunk = os.pread(source.fileno(), length, at) or bytes(length)  # it ends before a bad block
            except OSError as error:
                failures += 1
                if error.errno not in MEDIA_ERRORS or failures > UNREADABLE_BLOCKS_MAX:
                    raise unreadable(file, error) from error
                chunk = bytes(min(BLOCK_BYTES, length))
            at += len(chunk)
            yield chunk


def _restore_headers(environment: Environment) -> None:
    """LMDB reads a value whose page has no header, but fails when it deletes it, long after the repair."""
    names = [b"live", *map(schema.log_table, environment.groups())]
    with (
        closing(PageReader(environment.path)) as reader,
        (environment.path / "data.mdb").open("r+b") as file,
        environment.reading() as txn,
    ):
        for name in names:
            for offset, header in reader.lost_headers(Table.find(txn, name)):
                os.pwrite(file.fileno(), header, offset)
        os.fsync(file.fileno())


def _verify(
    environment: Environment, known: list[int], peer_count: int, progress: Progress, *, is_last: bool
) -> Rebuilt:
    """`is_last`: the node has no room for another quarantine."""
    unloadable, entries = set(known), defaultdict[int, set[int]](set)
    for damage in _scrub(environment, progress):
        if damage.harm is DamageKind.ENTRY:
            entries[damage.entry[0]].add(damage.entry[1])
        elif damage.harm is DamageKind.ROW and damage.part in ("rows", "groups"):
            unloadable.add(schema.group_of(damage.key))
        else:
            raise damaged(environment.path, damage.text)
    groups, rebuilt = environment.groups(), Rebuilt([], [])
    integrity.check_row_groups(environment.path, environment.lmdb, environment.tables, groups)
    for group in sorted(groups):
        replica = None if group in unloadable else _load_replica(environment, group, entries[group])
        if step_for_replica(replica, peer_count, can_rebuild_later=not is_last) is Step.REBUILD_REPLICA:
            rebuilt.emptied.append(group)
        else:
            rebuilt.damaged_entries.extend([(group, index) for index in sorted(entries[group])])
    return rebuilt


def _load_replica(environment: Environment, group: int, damaged_entries: set[int]) -> StoredReplica | None:
    try:
        log = GroupLog(environment, group, EntryCache(0), EntryCache(0))
    except CorruptRow:
        return None
    return StoredReplica(log.snapshot_meta().index, log.committed, damaged_entries)


def _scrub(environment: Environment, progress: Progress) -> Iterator[Damage]:
    for name in table_names(environment):
        cursor: Cursor | None = Cursor(name)
        while cursor is not None:
            checked = check_table(environment, cursor)
            progress("verified", checked.size_bytes)
            yield from checked.damages
            cursor = checked.rest


class _CommittedEntries(GroupLog):
    """Reads single entries of a log whose terms may be in doubt."""

    def _load_terms(self) -> None:
        self._last = self.committed

    def intact_rows(self) -> Iterator[tuple[bytes, bytes]]:
        group = self._group
        for index in self.stored_below(self.committed):
            with suppress(CorruptRow, KeyError):
                yield schema.live_key(group, index), b"".join(schema.encode_entry(group, self.entry(index)))


def _keep_entries(
    environment: Environment, group: int, file: Path, free_bytes_min: int, progress: Progress
) -> None:
    """If they cannot be kept, an operator still has them in the quarantined store."""
    if spare_bytes(file.parent, free_bytes_min) < 2 * environment.log_bytes(group):
        return
    try:
        rows = _CommittedEntries(environment, group, EntryCache(0), EntryCache(0)).intact_rows()
    except CorruptRow:  # nothing says which entries are committed
        return
    map_bytes = environment.lmdb.info()["map_size"]
    with lmdb.open(str(file), map_size=map_bytes, subdir=False, lock=False, sync=False) as kept:
        size = 1
        while size:
            with kept.begin(write=True) as txn:
                size = sum(
                    [len(row) for key, row in islice(rows, TRANSACTION_ENTRIES_MAX) if txn.put(key, row)]
                )
            progress("kept for the peers", size)
        kept.sync(True)


def empty_replica(environment: Environment, group: int, first: Configuration) -> None:
    changes = GroupDelta(
        is_deleted=True,
        replaces_rows=True,
        hard_state=HardState(0, 0, 0, recovering=True),
        snapshot=SnapshotMeta(0, 0, 0, first, 0),
        compacted=(0, 0),
    )
    writer = DeltaWriter(environment, environment.journal.read)
    writer.flush(Delta(0, environment.mark, groups={group: changes}))
    while writer.has_trims:
        writer.flush(None)

"""Opens, locks and identifies a store: an LMDB environment and its WAL, the journal.

No other package than `node.storage` uses LMDB. Reads are short transactions on any thread. Writes go through
`writer.py` and `flusher.py`, except for the groups of a new store and for some rows of the meta table.
"""

import fcntl
import os
import secrets
import struct
import uuid
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

import lmdb

from cluster.types import Configuration, HardState, SnapshotMeta
from node.storage import fsync
from node.storage.crash_marker import CrashMarker
from node.storage.disk_space import DiskSpace, check_space_to_open
from node.storage.errors import (
    DiskFull,
    StoreError,
    as_store_error,
    converting_lmdb_errors,
    damaged,
    lacks_space,
    unknown_version,
)
from node.storage.journal.journal import SEGMENT_BYTES, Journal
from node.storage.live_sizes import LiveSizes, page_bytes
from node.storage.lmdb import integrity, schema
from node.storage.lmdb.meta_table import JournalProgress, MetaTable
from node.storage.lmdb.structure import START_WORK_MAX, check_structure
from node.storage.sparse_file import SparseFile
from node.system import copy_on_write
lazy from node.storage.migration import migrate  # a store needs it once at most

FORMAT = 6
"""It has no checksum, so no later format may differ from it in only one bit. The next one is 8."""
OLDER_FORMAT = "5"
"""That of release 0.1. Such a directory gets the present one when opened (migration.py), for good."""
MAP_BYTES = 1 << 40
"""Address space, not disk space: the file grows as it is used. The node watches the free disk space by itself."""
BOOT_STEP_MAX = 1 << 22
"""A boot epoch rises by a random step. A blank store, or an older copy, does not know the epochs that came after it,
and counting would repeat them. An epoch that is too low is noticed (`Host.newest_boot`); an equal one is not."""
SHARED_TABLES = (b"groups", b"live", b"rows", b"row_pieces")


class Environment:
    """An open data directory of one node.

    Args:
        path: the directory; created if it is missing.
        cluster: name of the cluster; a directory of another cluster is refused.
        node: name of the node; a directory of another node is refused.
        sync: False only in tests: writes return before they are durable, and a loss of power may damage the file. The
            row `unsynced` of the meta table records this.
        map_bytes: address space to reserve. It is halved until the system grants it.
        checks_structure: False uses a store with damaged pages until LMDB meets one of them.

    Raises:
        DamagedStore: the directory lacks something that it had.
        UnknownVersion, DiskFull
        StoreError: the directory is in use by another process, or of another cluster or node.
    """

    def __init__(
        self,
        path: str | Path,
        *,
        cluster: str,
        node: str,
        sync: bool = True,
        map_bytes: int = MAP_BYTES,
        segment_bytes: int = SEGMENT_BYTES,
        is_unclaimed: bool = False,
        checks_structure: bool = True,
    ) -> None:
        self.path = Path(path)
        self.sync = sync
        self.boot = 0
        with ExitStack() as opened:
            opened.callback(os.close, _lock_directory(self.path))
            try:
                check_space_to_open(self.path, segment_bytes)
                disable_copy_on_write(self.path)
                self._crash_marker = CrashMarker(self.path)
                opened.callback(self._crash_marker.close)
                if checks_structure:
                    check_structure(self.path, START_WORK_MAX)
                self.lmdb, file_bytes = integrity.open_environment(self.path, sync=sync, map_bytes=map_bytes)
                opened.callback(self.lmdb.close)
                self.meta = MetaTable(self.path, self.lmdb)
                self._verify_or_claim(cluster, node, is_unclaimed=is_unclaimed)
                self._load(file_bytes)
                self.journal = self._open_journal(segment_bytes)
                opened.callback(self.journal.close)
                self.space = DiskSpace(
                    self.path,
                    self.lmdb,
                    segment_bytes,
                    used_bytes=self.used_bytes,
                    journal=self.journal,
                    meta=self.meta,
                )
            except StoreError, MemoryError:
                raise
            except Exception as error:
                raise as_store_error(error, self.path) from error
            self._opened: ExitStack | None = opened.pop_all()

    def close(self, *, forgets_crashes: bool = True) -> None:
        """Close the files and release the lock. No transaction may be open."""
        if self._opened is not None:
            if forgets_crashes:
                self._crash_marker.clear()
            self._opened.close()
            self._opened = None

    def close_and_drop_journal(self, first_mark: int) -> None:
        """Close, and have the next start make a new journal, which begins at this mark.

        LMDB must have all records.
        """
        assert not self.journal.unflushed_bytes and self._journal_progress.flushed == self.mark
        self.meta.put({b"journal": "", b"first_mark": str(first_mark)})
        self.close()

    @property
    def is_open(self) -> bool:
        return self._opened is not None

    @property
    def mark(self) -> int:
        """High-water mark: sequence of the journal's last durable record. Valid once a `LmdbStore` has replayed it.

        It never falls. If a store has a lower mark than it once had, it has lost something that it acknowledged.
        """
        return self.journal.mark

    def form(self, group: int, configuration: Configuration, *, recovering: bool = False) -> None:
        """Create an empty group with its first configuration, durably. The group must not exist.

        Args:
            recovering: an earlier store of this node may have acknowledged entries of the group.
        """
        name = schema.log_table(group)
        first = schema.encode_snapshot(group, SnapshotMeta(0, 0, 0, configuration, 0))
        hard = schema.encode_hard_state(group, HardState(0, 0, 0, recovering))
        count = len(self.groups()) + 1
        with converting_lmdb_errors(self.path), self.lmdb.begin(write=True) as txn:
            # Without a transaction, `open_db` waits for another thread's while it holds the GIL, which that one needs.
            table = self.lmdb.open_db(name, txn=txn)
            txn.put(schema.group_key(group, schema.SNAPSHOT), first, db=self.tables[b"groups"])
            txn.put(schema.group_key(group, schema.HARD), hard, db=self.tables[b"groups"])
            compacted = schema.encode_compacted(group, 0, 0)
            txn.put(schema.group_key(group, schema.COMPACTED), compacted, db=self.tables[b"groups"])
            self.meta.put({b"groups": str(count)}, txn)
        self.tables[name] = table

    def drop(self, group: int) -> None:
        """Undo `form`, durably. Only for a store that no node runs on, and a group without rows."""
        count = len(self.groups()) - 1
        with converting_lmdb_errors(self.path), self.lmdb.begin(write=True) as txn:
            for kind in (schema.SNAPSHOT, schema.HARD, schema.COMPACTED):
                txn.delete(schema.group_key(group, kind), db=self.tables[b"groups"])
            self.meta.put({b"groups": str(count)}, txn)
            txn.drop(self.log(group), delete=False)  # the empty table stays, and `form` uses it again
        del self.tables[schema.log_table(group)]

    @contextmanager
    def reading(self) -> Iterator[Any]:
        """A read transaction. It returns views, which are valid until its end.

        Raises:
            DamagedStore: a page or the form of a key has changed.
            SuspectStore
        """
        try:
            with self.lmdb.begin(buffers=True) as txn:
                yield txn
        except lmdb.Error as error:
            raise as_store_error(error, self.path) from error
        except struct.error as error:
            raise damaged(self.path, f"the shape of a key is wrong: {error}") from error

    def groups(self) -> list[int]:
        """The groups that exist, ascending."""
        with self.reading() as txn, txn.cursor(self.tables[b"groups"]) as cursor:
            split = [schema.split_group_key(key) for key in cursor.iternext(values=False)]
        return [group for group, kind in split if kind == schema.SNAPSHOT]

    def has_log(self, group: int) -> bool:
        """False for a group that only the journal has so far."""
        return schema.log_table(group) in self.tables

    def log(self, group: int) -> Any:
        """Handle of the log table of a group that exists."""
        return self.tables[schema.log_table(group)]

    def raise_boot_epoch(self, boot: int) -> None:
        """Raise the boot epoch of this process above that of an earlier one, durably."""
        if boot >= self.boot:
            self.boot = _boot_after(boot)
            self.meta.put({b"boot": str(self.boot)})

    def put_flushed(self, txn: Any, sequence: int, *, is_flushing: int = 0) -> None:
        pages = int(self.lmdb.info()["last_pgno"]) + 1
        file_bytes = (self.path / "data.mdb").stat().st_size
        self._put_progress(
            txn, JournalProgress(sequence, max(sequence, self.journal.mark), is_flushing, pages, file_bytes)
        )

    def put_direct_commits(self, txn: Any, count: int) -> None:
        """It also records what a start must find, because gigabytes may bypass the journal between two flushes."""
        progress = self._journal_progress
        self.put_flushed(txn, progress.flushed, is_flushing=progress.is_flushing)
        self.meta.put({b"direct_commits": str(count)}, txn)

    @property
    def direct_commits(self) -> int:
        """How many transactions have bypassed the journal (bypass.py)."""
        return int(self.meta.get(b"direct_commits") or 0)

    def put_deleted(self, txn: Any, groups: Iterable[int]) -> None:
        self.meta.put({b"deleted": " ".join(map(str, sorted(groups)))}, txn)

    def put_flushing(self, txn: Any) -> None:
        self._put_progress(txn, self._journal_progress._replace(is_flushing=1))

    @property
    def is_flushing(self) -> bool:
        """Whether LMDB has only a part of a delta: a flush is running, has failed, or ended with its process."""
        return bool(self._journal_progress.is_flushing)

    @property
    def _journal_progress(self) -> JournalProgress:
        """As it was last committed. A copy in memory would be wrong after a transaction that failed."""
        stored = self.meta.require(b"journal")
        return JournalProgress.parse(stored) if stored else JournalProgress(self._first_mark)

    def _put_progress(self, txn: Any, progress: JournalProgress) -> None:
        self.meta.put({b"journal": str(progress)}, txn)

    def used_bytes(self) -> int:
        """Bytes on LMDB's pages that hold data. LMDB uses the rest of its file before the file grows."""
        # First: a transaction does not know a table that another thread forms after its beginning.
        tables = list(self.tables.values())
        with self.reading() as txn:
            return sum(page_bytes(txn.stat(table)) for table in tables)

    def log_bytes(self, group: int) -> int:
        """Bytes on LMDB's pages for a group's entries: in its log, also below the snapshot, and beside it."""
        if not self.has_log(group):
            return 0
        with self.reading() as txn:
            return page_bytes(txn.stat(self.log(group))) + self.live_sizes.size_bytes(txn, group)

    def free_bytes(self) -> int:
        """Measure the bytes that the store can still take (disk_space.py)."""
        self.space.refresh()
        return self.space.free_bytes

    def _verify_or_claim(self, cluster: str, node: str, *, is_unclaimed: bool) -> None:
        """Verify format, cluster and node. A new directory becomes this node's.

        So does one without groups that `is_unclaimed`: its node has found no cluster, perhaps because of these names.
        """
        stored_format = self.meta.format()
        if stored_format is None:
            if (self.path / "journal.0").exists():
                raise damaged(self.path, "it has a journal, but no format")
            fsync.sync_directory(self.path)  # a journal without data.mdb would count as damage
            for name in SHARED_TABLES:
                self.lmdb.open_db(name)
            owner = {b"cluster": cluster, b"node": node, b"uuid": str(uuid.uuid4())}
            start = {b"boot": "0", b"groups": "0", b"journal": ""}
            self.meta.put({b"format": str(FORMAT), **owner, **start})
        elif stored_format == OLDER_FORMAT:
            migrate(self.path, self.lmdb, self.meta, str(FORMAT))
        elif stored_format != str(FORMAT):
            # No release before this format has counted its groups.
            if not is_later_format(stored_format) and b"groups" in self.meta.plain():
                raise damaged(self.path, f"its table meta is not one of format {stored_format!r}")
            raise unknown_version(self.path, f"format {stored_format}, this program knows {FORMAT}")
        if is_unclaimed and self.meta.require(b"groups") == "0":
            self.meta.put({b"cluster": cluster, b"node": node})
        for what, expected in ((b"cluster", cluster), (b"node", node)):
            if (stored := self.meta.require(what)) != expected:
                raise StoreError(
                    f"data directory {self.path} belongs to {what.decode()} {stored!r}, not {expected!r}"
                )

    def _load(self, file_bytes: int) -> None:
        """Check that the directory has all that it had. `file_bytes` is how long LMDB's file was."""
        self.meta.verify()
        self._first_mark = int(self.meta.get(b"first_mark") or 0)
        integrity.check_size(self.path, file_bytes, self._journal_progress.file_bytes)
        self.tables: dict[bytes, Any] = {}
        self._open_tables()
        self.live_sizes = LiveSizes(self.lmdb, self.tables[b"live"])
        self.deleted = frozenset(map(int, (self.meta.get(b"deleted") or "").split()))  # see `FlushTarget`
        self.boot = _boot_after(int(self.meta.require(b"boot")))
        start = {b"boot": str(self.boot)} | ({} if self.sync else {b"unsynced": "yes"})
        try:
            self.meta.put(start)
        except DiskFull:  # see `DiskSpace.punch_free_pages`
            if not (
                self.meta.get(b"sparse") and sum(SparseFile(self.path, self.lmdb).punch(0, is_urgent=True))
            ):
                raise
            self.meta.put(start)
        self.uuid = self.meta.require(b"uuid")

    def _open_tables(self) -> None:
        """Open all tables. A missing table means damage, and is not created again."""
        self._open_table(b"meta")
        for name in SHARED_TABLES:
            self._open_table(name)
        integrity.check_keys(self.path, self.lmdb, self.tables)
        if int(self.lmdb.info()["last_pgno"]) + 1 < self._journal_progress.pages:
            raise damaged(self.path, f"data.mdb had {self._journal_progress.pages} pages and counts fewer")
        groups = self.groups()
        if (formed := int(self.meta.require(b"groups"))) != len(groups):
            raise damaged(self.path, f"{formed} groups were formed, but {len(groups)} are there")
        for group in groups:
            self._open_table(schema.log_table(group))

    def _open_table(self, name: bytes) -> None:
        try:
            self.tables[name] = self.lmdb.open_db(name, create=False)
        except lmdb.NotFoundError as error:
            raise damaged(self.path, f"table {name.decode()} is missing") from error

    def _open_journal(self, segment_bytes: int) -> Journal:
        flushed, promised = self._journal_progress[:2]
        is_new = not self.meta.require(b"journal")
        journal = Journal(
            self.path,
            seed=self.uuid.encode(),
            flushed=flushed,
            promised=promised,
            direct_commits=self.direct_commits,
            is_new=is_new,
            sync=self.sync,
            segment_bytes=segment_bytes,
        )
        if is_new:  # only now, when its files exist: from here on a missing file means damage
            self.meta.put({b"journal": str(self._journal_progress)})
        return journal


def is_later_format(text: str) -> bool:
    flipped_bits = (int.from_bytes(text.encode()) ^ int.from_bytes(b"%d" % FORMAT)).bit_count()
    return text.isdecimal() and int(text) > FORMAT and flipped_bits > 1


def _boot_after(boot: int) -> int:
    return boot + 1 + secrets.randbelow(BOOT_STEP_MAX)


def _lock_directory(path: Path) -> int:
    """Lock the directory. Returns the descriptor of its lock file, which the kernel unlocks when the process ends."""
    try:
        fsync.make_directory(path)
        lock = os.open(path / "warren.lock", os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o644)
    except OSError as error:
        if lacks_space(error):
            raise as_store_error(error, path) from error
        raise StoreError(f"data directory {path} cannot be used: {error.strerror}") from error
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError as error:
        owner = os.pread(lock, 20, 0).decode(errors="replace").strip() or "another process"
        os.close(lock)
        raise StoreError(f"data directory {path} is in use by process {owner}") from error
    with suppress(OSError):  # only a message needs the number, and the disk may be full
        os.pwrite(lock, f"{os.getpid():<19}\n".encode(), 0)
    return lock


def disable_copy_on_write(directory: Path) -> None:
    """Asks btrfs to overwrite the files of a store in place.

    A store lives through a full disk by writing only where it has written or reserved before (ADR 47). Copy-on-write
    needs new space for each of those writes. The store has checksums of its own, so it does not miss those of btrfs.
    """
    fd = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        copy_on_write.disable(fd)
    finally:
        os.close(fd)

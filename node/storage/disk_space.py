"""How much more a store can take, and the reserve that keeps it working when its disk is full (ADR 47).

The reserve is disk space that is allocated behind the end of LMDB's file. LMDB grows into it, and no other program can
take it. The files of the journal are allocated, too. So on a disk without a free byte a node can still start, flush its
journal into LMDB, and store acks and purges. A store that has been shrunk keeps its reserve elsewhere
(sparse_file.py).
"""

import os
import threading
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

from node.storage.allocation import UNRESERVED_BYTES, allocate, allocated_bytes, available_bytes, open_fd
from node.storage.errors import DiskFull, converting_lmdb_errors
from node.storage.journal.journal import SEGMENT_BYTES, SEGMENTS, Journal
from node.storage.lmdb.meta_table import MetaTable
from node.storage.sparse_file import SparseFile

RESERVE_SEGMENTS = SEGMENTS + 6
"""Size of the reserve, 128 MiB: the whole journal, and what is written until space is freed."""
ALARM_MARGIN_SEGMENTS = 4
"""A copy stays so far from the disk alarm, 32 MiB, since it goes on between two measurements."""
INITIAL_LMDB_BYTES = 1 << 20
"""Enough for LMDB's lock file and its first pages."""
FREE_LIST_DIVISOR = 256
"""LMDB's list of free pages takes up to a byte for so many free ones."""


class DiskSpace:
    """The space of one store. Any thread may use it.

    Args:
        used_bytes: gives the bytes on LMDB's pages that hold data.
        journal: LMDB will need space for what only the journal has. Call `update` when that has changed.

    Attributes:
        free_bytes: what the store can still take.
        allocated_bytes, used_bytes: what LMDB's file takes on the disk, and how much of that holds data.
        reclaimable_bytes: about what `shrink` would give back.
        disk_bytes: the size of the file system.
        reachable_bytes: what LMDB's file takes, and what the disk has left. Less than `map_bytes`, it bounds the store.
        node_bytes_max: the most that the stores of this node have ever been able to reach together; 0: unknown.
        fixed_bytes: what even an empty store takes, for its journal and its reserve.
        is_full: the rest of the space must be kept for the writes that make space.
        on_full: gets each new value of `is_full`, on the thread that has changed it.
        low_bytes: with less free space, publishers must wait, whatever the configuration allows.
        stalled: the writers that wait for space, because the disk is full.
    """

    def __init__(
        self,
        path: Path,
        environment: Any,
        segment_bytes: int,
        *,
        used_bytes: Callable[[], int],
        journal: Journal,
        meta: MetaTable,
    ) -> None:
        self._meta = meta
        self._sparse_file = SparseFile(path, environment)
        self._is_sparse = bool(meta.get(b"sparse"))
        self._punched_at_txn_id = 0  # the id of a transaction
        self.allocated_bytes = self.used_bytes = self.reclaimable_bytes = 0
        self._file = path / "data.mdb"
        self._lmdb = environment
        self._reserve_bytes = RESERVE_SEGMENTS * segment_bytes
        self._measure_used_bytes = used_bytes
        self._journal = journal
        self._lock = threading.Lock()  # else an older result could overwrite a newer one
        self._capacity_bytes = 0  # what LMDB could take at the last `refresh`
        self._unmeasured_bytes = 0  # what it has taken since
        self.free_bytes = self.low_bytes = 0
        self.disk_bytes = self.reachable_bytes = self.map_bytes = self.node_bytes_max = 0
        self.fixed_bytes = self._reserve_bytes + SEGMENTS * segment_bytes
        self.is_full = False
        self.on_full: Callable[[bool], None] = lambda _: None
        self.stalled: set[str] = set()
        self.refresh()

    def stall(self, writer: str) -> None:
        self.stalled.add(writer)
        self.update()

    def resume(self, writer: str) -> None:
        self.stalled.discard(writer)
        self.update()

    def update(self) -> None:
        """Work out `free_bytes` and `is_full` again, without IO."""
        with self._lock:
            free_bytes = self._capacity_bytes - self._unmeasured_bytes - self._journal.unflushed_bytes
            self.free_bytes = free_bytes if free_bytes > 0 and not self.stalled else 0
            if self.is_full != (self.free_bytes < self.low_bytes // 4):
                self.is_full = not self.is_full
                self.on_full(self.is_full)

    def use(self, size_bytes: int) -> None:
        """A transaction has taken so many bytes. Measuring takes long, so it is done once for the size of a segment."""
        self._sparse_file.count_transaction(size_bytes)
        self._unmeasured_bytes += size_bytes
        if self._unmeasured_bytes >= self._reserve_bytes // RESERVE_SEGMENTS:
            self.refresh()
        else:
            self.update()

    def refresh(self) -> None:
        """Fill the reserve up, and measure: LMDB's free pages, the reserve, and what the disk has left."""
        with converting_lmdb_errors(self._file.parent):
            info = self._lmdb.info()
            map_bytes = int(info["map_size"])
            end = (int(info["last_pgno"]) + 1) * int(self._lmdb.stat()["psize"])
            if not self._is_sparse:
                self._allocate_reserve(end, min(self._reserve_bytes, map_bytes - end))
            elif not self.stalled:  # or it would undo `punch_free_pages`
                self._sparse_file.fill_reserve(self._reserve_bytes)
        disk = os.statvfs(self._file)
        self.allocated_bytes, self.used_bytes = allocated, used = (
            allocated_bytes(self._file),
            self._measure_used_bytes(),
        )
        kept = max(self._reserve_bytes, self._sparse_file.reserve_bytes) + (end - used) // FREE_LIST_DIVISOR
        self.reclaimable_bytes = max(0, allocated - used - kept)
        owned = max(used if self._is_sparse else end, allocated)
        self.disk_bytes, self.map_bytes = disk.f_blocks * disk.f_frsize, map_bytes
        self.reachable_bytes = owned + disk.f_bavail * disk.f_frsize
        self._capacity_bytes = min(map_bytes, self.reachable_bytes) - used
        self._unmeasured_bytes = 0
        journal_bytes = self._reserve_bytes // RESERVE_SEGMENTS * SEGMENTS
        largest = min(map_bytes, max(0, self.disk_bytes - journal_bytes))
        self.low_bytes = min(self._reserve_bytes, largest // 4)
        self.update()

    def has_room_for_copy(self, free_bytes_min: int) -> bool:
        """Whether a second store with the same data fits beside this one. Raises OSError."""
        segment_bytes = self._journal.segment_bytes
        size_bytes = self.used_bytes + SEGMENTS * segment_bytes
        return size_bytes <= spare_bytes(self._file, free_bytes_min, segment_bytes)

    def shrink(self) -> Iterator[int]:
        """Give the unused space back, except for the reserve. See `SparseFile.punch`; it also raises StoreError."""
        self.refresh()
        if self.reclaimable_bytes < self._reserve_bytes // RESERVE_SEGMENTS:
            return
        self._sparse_file.check_support()
        self._meta.put(
            {b"sparse": "yes"}
        )  # this commit also makes the pages reusable that the last one has freed
        self._is_sparse = True
        for released_bytes in self._sparse_file.punch(self._reserve_bytes):
            self.refresh()
            yield released_bytes

    def punch_free_pages(self) -> bool:
        """Call this when LMDB lacks space. Returns whether it may have some now.

        LMDB insists on filling the holes before it takes pages that were freed later. On a full disk, only the blocks
        of those pages can fill them.
        """
        transaction = int(self._lmdb.info()["last_txnid"])
        is_disk_full = available_bytes(self._file) < self._reserve_bytes
        if self._is_sparse and is_disk_full and transaction != self._punched_at_txn_id:
            self._punched_at_txn_id = transaction
            with suppress(OSError):  # even a hole may need space
                return (
                    sum(self._sparse_file.punch(self._reserve_bytes // RESERVE_SEGMENTS, is_urgent=True)) > 0
                )
        return False

    def _allocate_reserve(self, end: int, target_bytes: int) -> None:
        """Allocate up to `target_bytes` bytes behind `end`. A file system that cannot do that has no reserve."""
        held = max(0, allocated_bytes(self._file) - end)
        length = min(target_bytes, held + available_bytes(self._file) - UNRESERVED_BYTES)
        if length - held > self._reserve_bytes // 64:
            with open_fd(self._file) as fd:
                allocate(fd, offset=end, length=length)  # what it has achieved is measured afterwards


def check_space_to_open(path: Path, segment_bytes: int) -> None:
    """Check that the disk has space for the files that a store lacks.

    Half a file would look damaged.

    Raises:
        DiskFull
    """
    if (path / "data.mdb").exists():
        return
    needed = INITIAL_LMDB_BYTES + SEGMENTS * segment_bytes
    if (available := available_bytes(path)) < needed:
        sizes = f"{available >> 20} MiB are free, and a start needs {needed >> 20} MiB"
        raise DiskFull(f"disk of data directory {path} is full: {sizes}")


def spare_bytes(path: Path, free_bytes_min: int, segment_bytes: int = SEGMENT_BYTES) -> int:
    """What a disk can take before the alarm of a store on it goes off. It may be negative. Raises OSError.

    `free_bytes_min` is the setting `disk_free_bytes_min`.
    """
    disk = os.statvfs(path)
    low_bytes = min(RESERVE_SEGMENTS * segment_bytes, disk.f_blocks * disk.f_frsize // 4)
    return available_bytes(path) - max(free_bytes_min, low_bytes) - ALARM_MARGIN_SEGMENTS * segment_bytes


def require_room(path: Path, size_bytes: int, free_bytes_min: int, segment_bytes: int) -> None:
    """Raise DiskFull unless so many more bytes of a copy fit. Others write too, so ask again as the copy goes on."""
    if (lacking_bytes := size_bytes - spare_bytes(path, free_bytes_min, segment_bytes)) > 0:
        raise DiskFull(
            f"a copy of what is intact in {path} needs {-(-lacking_bytes >> 20)} MiB more than its disk can spare: "
            "add space, or lower disk_free_bytes_min"
        )


def release_reserve(path: Path) -> None:
    """Free the reserve of a store that is not open. Raises OSError."""
    file = path / "data.mdb"
    os.truncate(file, file.stat().st_size)

"""Punches holes into the free pages of LMDB's file, and keeps the reserve of a file that has such holes.

A page is punched only under LMDB's write lock, and only if LMDB itself might overwrite it at that moment. LMDB never
reads such a page. So a crash at any point leaves an intact store, and nothing is copied.

LMDB fills the holes before its file grows, so a reserve behind the end (ADR 47) would be of no use. The reserve of a
sparse file is therefore the pages that LMDB may take next (lmdb/forecast.py).
"""

import os
import struct
import sys
import threading
from collections import deque
from collections.abc import Generator, Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

from node.storage.allocation import (
    UNRESERVED_BYTES,
    allocate,
    allocated_bytes,
    available_bytes,
    open_fd,
    punch_hole,
)
from node.storage.lmdb.forecast import Forecast, mark_pages
from node.storage.lmdb.free_list import FreeList, extents, oldest_needed_txn_id
from node.storage.lmdb.structure import READ_WORK, START_WORK_MAX, USED, Structure, reading_file

STEP_ROWS_MAX = 1024
STEP_PAGES_MAX = 2048
STEP_HOLES_MAX = 128
"""Flushes wait for a step, and page faults for a hole."""
REFILL_TRANSACTIONS = 8
TRANSACTION_BYTES = 1 << 20
"""The reserve is filled up after so many transactions, each of about this size at most."""
SHORT_SCAN_BYTES = 512 << 20
MARGIN_DIVISOR = 32
"""A forecast may have to scan more free space than this, if that is scattered. The next one then adds a share of the
excess to the reserve, and lasts longer by as much. So the cost for each written byte is bounded."""

_Position = tuple[int, int]
"""In the list of free pages: the id of a record, and how many of its pages are passed."""


class SparseFile:
    """Any thread may use it, outside of a transaction.

    Attributes:
        reserve_bytes: what the reserve takes. That is more than it can store if the free pages are scattered.
    """

    def __init__(self, directory: Path, environment: Any) -> None:
        self._directory = directory
        self._file = directory / "data.mdb"
        self._lmdb = environment
        self._page_bytes = int(environment.stat()["psize"])
        self._lock = threading.Lock()
        self._reserved_extents: list[range] = []
        self._unallocated: deque[range] = deque()  # of the reserve
        self._reserved_page_flags = bytearray()  # by page
        self._forecast_bytes = self._margin_bytes = self.reserve_bytes = 0
        self._refill_at_txn_id = 0  # the id of a transaction

    def check_support(self) -> None:
        """Raise OSError if the file system cannot punch holes."""
        with open_fd(self._file) as fd:
            punch_hole(fd, offset=int(self._lmdb.info()["map_size"]), length=self._page_bytes)

    def punch(self, kept_bytes: int, *, is_urgent: bool = False) -> Iterator[int]:
        """Give back all unused space but the next `kept_bytes`. Yields the bytes of each step, and holds no lock then.

        A flipped bit can list a used page as free, so the tables are walked first. If it `is_urgent`, because flushes
        wait for it, they are walked only as far as at a start.

        Raises:
            OSError, DamagedStore; ValueError or struct.error if the list of free pages is damaged meanwhile.
        """
        owners = yield from self._find_owners(START_WORK_MAX if is_urgent else sys.maxsize)
        position, stop = (0, 0), int(self._lmdb.info()["last_txnid"])
        self._refill_at_txn_id = 0
        while position[0] < stop:
            with self._lock, self._lmdb.begin(write=True), open_fd(self._file) as fd:
                before_bytes, stop = allocated_bytes(self._file), min(stop, oldest_needed_txn_id(self._lmdb))
                self._renew_forecast(fd, kept_bytes)
                position = self._punch_some(fd, position, stop, owners)
                if position[0] >= stop:
                    os.ftruncate(fd, os.fstat(fd).st_size)  # frees the reserve behind the end
                    self._unallocated = deque(self._reserved_extents)
                    self._allocate_reserve(fd)
                released_bytes = before_bytes - allocated_bytes(self._file)
            yield released_bytes

    def _find_owners(self, work_max: int) -> Generator[int, None, bytearray]:
        """Returns `Structure.owners`. LMDB goes on meanwhile, with the pages that were free before."""
        with ExitStack() as held:
            with self._lmdb.begin(write=True):
                held.enter_context(self._lmdb.begin())
                structure = Structure(self._directory, *held.enter_context(reading_file(self._directory)))
            rows = 0
            for leaf in structure.walk(work_max=work_max):
                if (rows := rows + READ_WORK + len(leaf.cells)) >= STEP_ROWS_MAX:
                    rows = 0
                    yield 0
        return structure.owners

    def _punch_some(self, fd: int, start: _Position, stop: int, owners: bytearray) -> _Position:
        """The list is read anew, because LMDB may have taken any page since the last step."""
        pages_left, holes_left = STEP_PAGES_MAX, STEP_HOLES_MAX
        for key, pages in FreeList(self._directory, fd).records(start[0]):
            if key >= stop:
                break
            passed = start[1] if key == start[0] else 0
            part, flags = pages[passed : passed + pages_left], self._reserved_page_flags
            unused = [page for page in part if page >= len(owners) or owners[page] != USED]
            for extent in extents([page for page in unused if page >= len(flags) or not flags[page]]):
                punch_hole(fd, offset=extent.start * self._page_bytes, length=len(extent) * self._page_bytes)
                if not (holes_left := holes_left - 1):
                    return key, passed + part.index(extent[-1]) + 1
            if not (pages_left := pages_left - len(part)):
                return key, passed + len(part)
        return stop, 0

    def fill_reserve(self, size_bytes: int) -> None:
        """As far as the disk has space."""
        # A commit may tear the read of a meta page. The next call tries again.
        with self._lock, self._lmdb.begin(), open_fd(self._file) as fd, suppress(ValueError, struct.error):
            self._renew_forecast(fd, size_bytes)
            self._allocate_reserve(fd)

    def count_transaction(self, size_bytes: int) -> None:
        """One above `TRANSACTION_BYTES` uses up as much of the reserve as several."""
        with self._lock:
            self._refill_at_txn_id -= max(0, size_bytes - 1) // TRANSACTION_BYTES

    def _renew_forecast(self, fd: int, size_bytes: int) -> None:
        """Choose the pages of the reserve, if that is due."""
        info, page_bytes = self._lmdb.info(), self._page_bytes
        if info["last_txnid"] < self._refill_at_txn_id and size_bytes == self._forecast_bytes:
            return
        margin_bytes = self._margin_bytes if size_bytes == self._forecast_bytes else 0
        forecast = Forecast(
            FreeList(self._directory, fd).records(),
            (size_bytes + margin_bytes) // page_bytes,
            page_bytes=page_bytes,
            unreusable=oldest_needed_txn_id(self._lmdb),
        )
        behind = range(info["last_pgno"] + 1, info["map_size"] // page_bytes)[: forecast.file_growth_pages]
        allocated = set(self._reserved_extents).difference(self._unallocated)
        self._reserved_extents, self._reserved_page_flags = [*forecast.extents(), behind], bytearray()
        self._unallocated = deque([extent for extent in self._reserved_extents if extent not in allocated])
        for extent in filter(None, self._reserved_extents):
            mark_pages(self._reserved_page_flags, extent)
        self._forecast_bytes, self.reserve_bytes = size_bytes, self._reserved_page_flags.count(1) * page_bytes
        self._refill_at_txn_id = info["last_txnid"] + REFILL_TRANSACTIONS + margin_bytes // TRANSACTION_BYTES
        self._margin_bytes = max(0, forecast.scanned_pages * page_bytes - SHORT_SCAN_BYTES) // MARGIN_DIVISOR

    def _allocate_reserve(self, fd: int) -> None:
        while self._unallocated and self._allocate(fd, self._unallocated[0]):
            self._unallocated.popleft()

    def _allocate(self, fd: int, pages: range) -> bool:
        """In parts, because it is unknown which of the pages need space."""
        while pages:
            count = min(len(pages), (available_bytes(self._file) - UNRESERVED_BYTES) // self._page_bytes)
            if count <= 0 or not allocate(
                fd, offset=pages.start * self._page_bytes, length=count * self._page_bytes
            ):
                return False
            pages = pages[count:]
        return True

"""Punches holes into the free pages of LMDB's file, and keeps the reserve of a file that has such holes.

A page is punched only under LMDB's write lock, and only if LMDB itself might overwrite it at that moment. LMDB never
reads such a page. So a crash at any point leaves an intact store, and nothing is copied.

LMDB fills the holes before its file grows, so a reserve behind the end (ADR 47) would be of no use. The reserve of a
sparse file is therefore the pages that LMDB will take next. If these are too scattered for a large value, LMDB passes
over them, and on a full disk the write then waits for `DiskSpace.unlock_free_pages`.
"""

import os
import struct
import threading
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

from node.storage.allocation import LEFT_BYTES, allocate, allocated_bytes, available_bytes, opened, punch_hole
from node.storage.lmdb.free_list import FreeList, extents, first_unreusable

STEP_PAGES_MAX = 2048
STEP_HOLES_MAX = 128
"""Flushes wait for a step, and page faults for a hole."""
REFILL_TRANSACTIONS = 8
"""The reserve is filled up after so many transactions, each of about a MiB at most."""

_Position = tuple[int, int]
"""In the list of free pages: the id of a record, and how many of its pages are passed."""


class SparseFile:
    """Any thread may use it, outside of a transaction."""

    def __init__(self, directory: Path, environment: Any) -> None:
        self._directory = directory
        self._file = directory / "data.mdb"
        self._lmdb = environment
        self._page_bytes = int(environment.stat()["psize"])
        self._lock = threading.Lock()
        self._reserved: set[int] = set()  # hashes of the records whose pages are allocated
        self._refill_at = 0  # the id of a transaction

    def check_support(self) -> None:
        """Raise OSError if the file system cannot punch holes."""
        with opened(self._file) as fd:
            punch_hole(fd, offset=int(self._lmdb.info()["map_size"]), length=self._page_bytes)

    def punch(self, kept_bytes: int) -> Iterator[int]:
        """Give back all unused space but the next `kept_bytes`. Yields the bytes of each step, and holds no lock then.

        Raises:
            OSError; ValueError or struct.error if the list of free pages is damaged.
        """
        stop = int(self._lmdb.info()["last_txnid"])
        with self._lmdb.begin(write=True), opened(self._file) as fd:
            kept = [(key, len(pages)) for key, pages in self._next_pages(fd, kept_bytes)]
        position = kept[-1] if kept else (0, 0)
        while position[0] < stop:
            with self._lock, self._lmdb.begin(write=True), opened(self._file) as fd:
                before_bytes, stop = allocated_bytes(self._file), min(stop, first_unreusable(self._lmdb))
                self._reserved = set()
                position = self._punch_some(fd, position, stop)
                if position[0] >= stop:
                    os.ftruncate(fd, os.fstat(fd).st_size)  # frees the reserve behind the end
                    self._allocate_next(fd, kept_bytes)
                    self._refill_at = 0
                released_bytes = before_bytes - allocated_bytes(self._file)
            yield released_bytes

    def _punch_some(self, fd: int, start: _Position, stop: int) -> _Position:
        """The list is read anew, because LMDB may have taken any page since the last step."""
        pages_left, holes_left = STEP_PAGES_MAX, STEP_HOLES_MAX
        for key, pages in FreeList(self._directory, fd).records(start[0]):
            if key >= stop:
                break
            passed = start[1] if key == start[0] else 0
            for extent in extents(pages[passed : passed + pages_left]):
                punch_hole(fd, offset=extent.start * self._page_bytes, length=len(extent) * self._page_bytes)
                passed, pages_left, holes_left = (
                    passed + len(extent),
                    pages_left - len(extent),
                    holes_left - 1,
                )
                if not (pages_left and holes_left):
                    return key, passed
        return stop, 0

    def fill_reserve(self, size_bytes: int) -> None:
        transaction = int(self._lmdb.info()["last_txnid"])
        if transaction < self._refill_at:
            return
        # A commit may tear the read of a meta page. The next call tries again.
        with self._lock, self._lmdb.begin(), opened(self._file) as fd, suppress(ValueError, struct.error):
            if self._allocate_next(fd, size_bytes):
                self._refill_at = transaction + REFILL_TRANSACTIONS

    def _allocate_next(self, fd: int, size_bytes: int) -> bool:
        """Returns whether the disk had space for all."""
        known, self._reserved = self._reserved, set()
        for key, pages in self._next_pages(fd, size_bytes):
            record = hash((key, *pages))
            if record not in known and not all(self._allocate(fd, each) for each in extents(pages)):
                return False
            self._reserved.add(record)
            size_bytes -= len(pages) * self._page_bytes
        info = self._lmdb.info()
        behind = range(info["last_pgno"] + 1, info["map_size"] // self._page_bytes)[
            : size_bytes // self._page_bytes
        ]
        return self._allocate(fd, behind)

    def _allocate(self, fd: int, pages: range) -> bool:
        """In parts, because it is unknown which of the pages need space."""
        while pages:
            count = min(len(pages), (available_bytes(self._file) - LEFT_BYTES) // self._page_bytes)
            if count <= 0 or not allocate(
                fd, offset=pages.start * self._page_bytes, length=count * self._page_bytes
            ):
                return False
            pages = pages[count:]
        return True

    def _next_pages(self, fd: int, size_bytes: int) -> Iterator[tuple[int, list[int]]]:
        """The beginning of the list of free pages."""
        count = size_bytes // self._page_bytes
        for key, pages in FreeList(self._directory, fd).records():
            yield key, pages[:count]
            if (count := count - len(pages)) <= 0:
                return

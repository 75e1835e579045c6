"""Works out which pages LMDB may take for its next writes, whatever the sizes of their values.

A value needs consecutive pages. LMDB merges one record of its free list after the other, until it has an extent that
is long enough, and takes the lowest such extent. If it finds none, the file grows (mdb.c: mdb_page_alloc). So a large
value passes over short extents, and the small ones that follow may fall into any record that it has had merged.
"""

from collections.abc import Iterable
from heapq import heappop, heappush
from itertools import accumulate
from math import inf

from node.storage.lmdb.free_list import Record, extents
from node.storage.lmdb.schema import PIECE_BYTES_MAX

RECORD_PAGES_MAX = 64
LARGE_RECORD_DIVISOR = 8
"""Only a record of the free list can be longer than a piece: one of so many pages frees 128 MiB. Such records are at
most this part of what is written."""
SEARCHED_RECORDS_MIN = 120
"""After so many, LMDB may give up its search. It stores what it has merged as records of one page."""
_PAGE_NUMBER_BYTES = 8


class Forecast:
    """For the next `count` pages that are written.

    Args:
        unreusable: see `oldest_needed_txn_id`.

    Attributes:
        file_growth_pages: the pages by which the file may grow.
        scanned_pages: the free pages that it has looked at.
    """

    def __init__(self, records: Iterable[Record], count: int, *, page_bytes: int, unreusable: int) -> None:
        piece_pages = -(-PIECE_BYTES_MAX // page_bytes)
        self._fits_by_size = [
            _LowestFits(size, count if size <= piece_pages else count // LARGE_RECORD_DIVISOR)
            for size in range(1, RECORD_PAGES_MAX + 1)
        ]
        self._extent_ends: dict[int, int] = {}  # of the extents that may be taken, by their first page
        self._highest_start_by_size = [inf] * RECORD_PAGES_MAX  # by length - 1: no higher extent is taken
        self.file_growth_pages, self.scanned_pages = self._missing_pages(), 0
        merged = bytearray()  # 1 for each free page
        for number, (key, pages) in enumerate(records, 1):
            for extent in extents(pages):
                self._merge(merged, extent)
            self.scanned_pages += len(pages)
            searched = number + self.scanned_pages * _PAGE_NUMBER_BYTES // page_bytes
            if key < unreusable and searched <= SEARCHED_RECORDS_MIN:
                self.file_growth_pages = self._missing_pages()
            if not self._missing_pages():
                break
            self._highest_start_by_size = list(accumulate([fits.ceiling for fits in self._fits_by_size], max))

    def extents(self) -> list[range]:
        """The free pages that may be taken, the earliest first. They can overlap."""
        return [range(start, stop) for start, stop in self._extent_ends.items()]

    def _missing_pages(self) -> int:
        return max(0, *[fits.missing_pages for fits in self._fits_by_size])

    def _merge(self, merged: bytearray, extent: range) -> None:
        mark_pages(merged, extent)
        joined = range(merged.rfind(0, 0, extent.start) + 1, merged.find(0, extent.stop))
        if extent.start > self._highest_start_by_size[min(len(joined), RECORD_PAGES_MAX) - 1]:
            return
        if count := max([fits.add(extent, joined) for fits in self._fits_by_size[: len(joined)]]):
            self._extent_ends[joined.start] = max(
                joined.start + count, self._extent_ends.get(joined.start, 0)
            )


def mark_pages(flags: bytearray, extent: range) -> None:
    """Set the byte of each page to 1. `flags` grows, and always ends with a 0."""
    flags += bytes(max(0, extent.stop + 1 - len(flags)))
    flags[extent.start : extent.stop] = b"\1" * len(extent)


class _LowestFits:
    """The lowest extents so far that together hold `count` pages, in values of `size` pages."""

    def __init__(self, size: int, count: int) -> None:
        self._value_pages = size
        self._wanted_pages = self.missing_pages = -(-count // size) * size
        self.ceiling = inf if count else 0  # where the highest begins, once none is missing
        self._heap: list[tuple[int, int]] = []  # the negated first page, and the pages that it adds

    def add(self, extent: range, joined: range) -> int:
        """`joined` is the new extent with its free neighbours. Returns how many of its first pages may be taken."""
        heap, size = self._heap, self._value_pages
        if extent.start > self.ceiling:
            return 0
        held = (extent.start - joined.start) // size + (joined.stop - extent.stop) // size
        added = (len(joined) // size - held) * size
        heappush(heap, (-extent.start, added))
        self.missing_pages -= added
        while self.missing_pages + heap[0][1] <= 0:
            self.missing_pages += heappop(heap)[1]
        if self.missing_pages <= 0:
            self.ceiling = -heap[0][0]
        surplus = -self.missing_pages if extent.start == self.ceiling else 0
        return min(len(joined) - surplus, self._wanted_pages)

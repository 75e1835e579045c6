"""Brings a range of a table into the page cache, by reading LMDB's file with a few large reads (ADR 73).

LMDB itself would fault in one page at a time, and py-lmdb takes the GIL again after each row. So this module follows
the B-tree on its own. A rebuild uses the same walk to find the pages that have lost their headers.
"""

import os
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from node.storage.lmdb.decoder import Table, Trees
from node.storage.lmdb.integrity import read_meta_pages

GAP_PAGES_MAX = 8
"""Pages that lie so near each other are read together."""
SIBLINGS_PER_READ_MAX = 64
"""Children of a branch that are read together. A walk begins with one, and doubles."""
READ_BYTES_MAX = 1 << 20
ROW_OVERHEAD_BYTES = 256
"""Each row counts as so many more bytes, which bounds the rows of a walk."""
_FIRST_PIECE = b"\0\0"


class PageReader(Trees):
    """For one thread, which must hold a read transaction during `load`, so that no page is reused."""

    def __init__(self, directory: Path) -> None:
        self._fd = fd = os.open(directory / "data.mdb", os.O_RDONLY | os.O_CLOEXEC)
        # The kernel's read-ahead would bring other tables, in large folios that a later write dirties as a whole.
        os.posix_fadvise(self._fd, 0, 0, os.POSIX_FADV_RANDOM)
        meta, _ = read_meta_pages(directory, fd)
        super().__init__(lambda at, size: os.pread(fd, size, at), meta.layout, meta.free.page_bytes)

    def close(self) -> None:
        os.close(self._fd)

    def load(self, table: Table, start: bytes, stop: bytes, bytes_max: int) -> tuple[bytes | None, bool]:
        """Read whole entries with keys in [start, stop): at least one, and about `bytes_max` of them.

        Returns:
            The last key that was read, and whether more are in the range.

        Raises:
            ValueError: a page is damaged, or of an unknown layout.
        """
        last, has_more = None, False
        values: list[range] = []
        for key, size_bytes, _, page, _, _, _ in self.rows(table, start):
            if key >= stop or (has_more := bytes_max <= 0 and key.endswith(_FIRST_PIECE)):
                break
            last, bytes_max = key, bytes_max - size_bytes - ROW_OVERHEAD_BYTES
            if page:
                values.append(range(page, page + self.overflow_pages(min(size_bytes, READ_BYTES_MAX))))
        for pages in self._coalesced(values):
            self._read(pages.start * self._page_bytes, len(pages) * self._page_bytes)
        return last, has_more

    def lost_headers(self, table: Table) -> Iterator[tuple[int, bytes]]:
        """The offset and the right header of each large entry's first page that has zeros in its place."""
        for cell in self.rows(table, b""):
            offset = (cell.page or 0) * self._page_bytes
            if cell.page and not any(self._read(offset, self._layout.header_bytes)):
                yield offset, self.overflow_header(cell.page, cell.size_bytes)

    def _read_siblings(self, numbers: Sequence[int]) -> Iterator[bytes]:
        count, size = 1, self._page_bytes
        while batch := numbers[:count]:
            found: dict[int, bytes] = {}
            for pages in self._coalesced([range(number, number + 1) for number in batch]):
                data = self._read(pages.start * size, len(pages) * size)
                found |= {n: data[at * size : (at + 1) * size] for at, n in enumerate(pages) if n in batch}
            yield from [found[number] for number in batch]
            numbers, count = numbers[count:], min(2 * count, SIBLINGS_PER_READ_MAX)

    def _coalesced(self, spans: Iterable[range]) -> list[range]:
        joined: list[range] = []
        for span in sorted(spans, key=lambda each: each.start):
            if (
                joined
                and span.start <= joined[-1].stop + GAP_PAGES_MAX
                and (span.stop - joined[-1].start) * self._page_bytes <= READ_BYTES_MAX
            ):
                joined[-1] = range(joined[-1].start, span.stop)
            else:
                joined.append(span)
        return joined

"""Reads LMDB's list of free pages from its file. py-lmdb has no access to it.

The list is a B-tree with a record for each transaction that has freed pages. LMDB reuses the oldest record first, and
its lowest pages first. The file grows only if no free pages fit (mdb.c: mdb_page_alloc).
"""

import os
from array import array
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from node.storage.lmdb.decoder import INTEGER_KEYS, BrokenPage, PageError, Trees
from node.storage.lmdb.integrity import read_meta_pages

_META_PAGES = 2
_KEY_BYTES = 8

Record = tuple[int, list[int]]
"""The id of a transaction, and page numbers in ascending order."""


class FreeList:
    """The list as it was last committed. The caller must have begun a transaction, and hold it while it reads."""

    def __init__(self, directory: Path, fd: int) -> None:
        self._fd = fd
        metas = read_meta_pages(directory, fd)
        newest = max(metas, key=lambda meta: meta.txn_id)
        self._layout, self._page_bytes = newest.layout, metas[0].free.page_bytes
        # Which pages may be punched depends on the keys, so no stored flag decides how they are read.
        self._table, self._last_page = newest.free._replace(flags=INTEGER_KEYS), newest.last_page

    def records(self, start: int = 0) -> Iterator[Record]:
        """From a transaction on. Raises OSError; ValueError or struct.error if the list is damaged."""
        trees = Trees(self._read, self._layout, self._page_bytes)
        try:
            for leaf in trees.leaves(self._table, start.to_bytes(_KEY_BYTES)):
                if isinstance(leaf, BrokenPage):
                    raise leaf.error
                for cell in leaf:
                    if (key := int.from_bytes(cell.key)) >= start or len(cell.key) != _KEY_BYTES:
                        yield key, self._decode(cell.key, trees.value(cell))
        except PageError as error:
            raise ValueError(f"page {error.number} of the list of free pages is damaged") from error

    def _read(self, offset: int, length: int) -> bytes:
        if offset + length > (self._last_page + 1) * self._page_bytes:
            raise PageError(offset // self._page_bytes, "reaches past the last one")
        return os.pread(self._fd, length, offset)

    def _decode(self, key: bytes, value: bytes) -> list[int]:
        count, *stored = array("Q", value)
        pages = stored[:count][::-1]
        bounded = [_META_PAGES, *pages, self._last_page]
        if len(key) != _KEY_BYTES or len(pages) != count or bounded != sorted(bounded):
            raise ValueError("a record of the list of free pages is damaged")
        return pages


def oldest_needed_txn_id(environment: Any) -> int:
    """The records from this id on have pages that a reader or the older meta page needs (mdb.c: mdb_find_oldest).

    Only a write transaction keeps it from changing.
    """
    readers = [line.split()[-1] for line in environment.readers().splitlines()]
    return min([int(environment.info()["last_txnid"]), *[int(each) for each in readers if each.isdigit()]])


def extents(pages: Sequence[int]) -> Iterator[range]:
    """Join consecutive pages."""
    start = 0
    for stop in range(1, len(pages) + 1):
        if stop == len(pages) or pages[stop] != pages[stop - 1] + 1:
            yield range(pages[start], pages[stop - 1] + 1)
            start = stop

"""Reads LMDB's list of free pages from its file. py-lmdb has no access to it.

The list is a B-tree with a record for each transaction that has freed pages. LMDB reuses the oldest record first, and
its lowest pages first. The file grows only if no free pages fit (mdb.c: mdb_page_alloc).
"""

import os
from array import array
from collections.abc import Iterator, Sequence
from pathlib import Path
from struct import Struct, unpack_from
from typing import Any

from node.storage.lmdb.integrity import page_layout

# mdb.c: MDB_meta, the end of the header of MDB_page, and MDB_node.
_META = Struct("<30xH32xQ48xQQ")  # depth and root of the list, last page, transaction
_PAGE_HEADER_TAIL = Struct("<HH2x")  # flags, end of the offsets of the nodes
_NODE = Struct(
    "<IHH"
)  # bytes of the value, flags, bytes of the key; in a branch, the first two are the child
_NUMBER = Struct("<Q")
_BRANCH, _LEAF, _OVERFLOW, _HAS_OVERFLOW = 1, 2, 4, 1
_HEADER_BYTES_0_9 = 16
_META_PAGES = 2

Record = tuple[int, list[int]]
"""The id of a transaction, and page numbers in ascending order."""


class FreeList:
    """The list as it was last committed. The caller must have begun a transaction, and hold it while it reads."""

    def __init__(self, directory: Path, fd: int) -> None:
        self._fd = fd
        self._header_bytes, self._page_bytes = page_layout(directory, fd)
        heads = [
            os.pread(fd, _META.size, n * self._page_bytes + self._header_bytes) for n in range(_META_PAGES)
        ]
        self._depth, self._root, self._last_page, _ = max(map(_META.unpack, heads), key=lambda meta: meta[-1])

    def records(self, start: int = 0) -> Iterator[Record]:
        """From a transaction on. Raises OSError; ValueError or struct.error if the list is damaged."""
        return self._records_under(self._root, self._depth, start) if self._depth else iter(())

    def _records_under(self, number: int, depth: int, start: int) -> Iterator[Record]:
        header = self._header_bytes
        page = self._read(number, _BRANCH if depth > 1 else _LEAF, self._page_bytes)
        base = 0 if header == _HEADER_BYTES_0_9 else header
        _, end = _PAGE_HEADER_TAIL.unpack_from(page, header - _PAGE_HEADER_TAIL.size)
        nodes = [base + offset for offset in unpack_from(f"<{(base + end - header) // 2}H", page, header)]
        passed = sum([_NUMBER.unpack_from(page, at + _NODE.size)[0] <= start for at in nodes[1:]])
        for at in nodes[passed:]:
            size, flags, key_bytes = _NODE.unpack_from(page, at)
            if depth > 1:
                yield from self._records_under(flags << 32 | size, depth - 1, start)
            elif (key := _NUMBER.unpack_from(page, at + _NODE.size)[0]) >= start:
                value = page[at + _NODE.size + key_bytes :]
                if flags & _HAS_OVERFLOW:
                    value = self._read(_NUMBER.unpack_from(value)[0], _OVERFLOW, header + size)[header:]
                yield key, self._decode(value[:size])

    def _read(self, number: int, kind: int, size_bytes: int) -> bytes:
        if number + (size_bytes - 1) // self._page_bytes <= self._last_page:
            data = os.pread(self._fd, size_bytes, number * self._page_bytes)
            flags, _ = _PAGE_HEADER_TAIL.unpack_from(data, self._header_bytes - _PAGE_HEADER_TAIL.size)
            if flags & kind and _NUMBER.unpack_from(data)[0] == number:
                return data
        raise ValueError(f"page {number} of the list of free pages is damaged")

    def _decode(self, value: bytes) -> list[int]:
        count, *stored = array("Q", value)
        pages = stored[:count][::-1]
        bounded = [_META_PAGES, *pages, self._last_page]
        if len(pages) != count or bounded != sorted(bounded):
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

"""Brings a range of a table into the page cache, by reading LMDB's file with a few large reads (ADR 73).

LMDB itself would fault in one page at a time, and py-lmdb takes the GIL again after each row. So this module follows
the B-tree on its own. A rebuild uses the same walk to find the pages that have lost their headers.
"""

import os
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from struct import Struct, unpack_from
from typing import NamedTuple

from node.storage.lmdb.integrity import page_layout

GAP_PAGES_MAX = 8
"""Pages that lie so near each other are read together."""
SIBLINGS_PER_READ_MAX = 64
"""Children of a branch that are read together. A walk begins with one, and doubles."""
READ_BYTES_MAX = 1 << 20
ROW_OVERHEAD_BYTES = 256
"""Each row counts as so many more bytes, which bounds the rows of a walk."""

# mdb.c: MDB_db, the end of the header of MDB_page, and MDB_node.
_TABLE = Struct("<6xH32xQ")  # depth, root
_PAGE_HEADER_TAIL = Struct("<HH2x")  # flags, end of the offsets of the nodes
# Bytes of the value, flags, bytes of the key; in a branch, the first two are the child.
_NODE = Struct("<IHH")
_VALUE_TAIL = Struct("<HI")  # flags, pages
_OVERFLOW = 4
_BRANCH, _LEAF, _HAS_OVERFLOW = 1, 2, 1
_HEADER_BYTES_0_9 = 16
_DEPTH_MAX = 32
_FIRST_PIECE = b"\0\0"


class _Node(NamedTuple):
    key: bytes
    size_bytes: int
    page: int  # the child, or where the value begins; 0: the value is in the leaf


class PageReader:
    """For one thread, which must hold a read transaction during `load`, so that no page is reused."""

    def __init__(self, directory: Path) -> None:
        self._fd = os.open(directory / "data.mdb", os.O_RDONLY | os.O_CLOEXEC)
        # The kernel's read-ahead would bring other tables, in large folios that a later write dirties as a whole.
        os.posix_fadvise(self._fd, 0, 0, os.POSIX_FADV_RANDOM)
        self._header_bytes, self._page_bytes = page_layout(directory, self._fd)
        self._is_lmdb_0_9 = self._header_bytes == _HEADER_BYTES_0_9

    def close(self) -> None:
        os.close(self._fd)

    def load(self, table: bytes, start: bytes, stop: bytes, bytes_max: int) -> tuple[bytes | None, bool]:
        """Read whole entries with keys in [start, stop): at least one, and about `bytes_max` of them.

        Args:
            table: its record in LMDB's main table.

        Returns:
            The last key that was read, and whether more are in the range.

        Raises:
            ValueError, struct.error: a page is damaged, or of an unknown layout.
        """
        depth, root = _TABLE.unpack(table)
        last, has_more = None, False
        values: list[range] = []
        for key, size_bytes, page in self._rows([root] if 0 < depth <= _DEPTH_MAX else [], depth, start):
            if key >= stop or (has_more := bytes_max <= 0 and key.endswith(_FIRST_PIECE)):
                break
            last, bytes_max = key, bytes_max - size_bytes - ROW_OVERHEAD_BYTES
            if page:
                count = -(-(self._header_bytes + min(size_bytes, READ_BYTES_MAX)) // self._page_bytes)
                values.append(range(page, page + count))
        for pages in self._coalesced(values):
            self._read(pages)
        return last, has_more

    def lost_headers(self, table: bytes) -> Iterator[tuple[int, bytes]]:
        """The offset and the right header of each large entry's first page that has zeros in its place."""
        depth, root = _TABLE.unpack(table)
        header = self._header_bytes
        for _, size_bytes, page in self._rows([root] if 0 < depth <= _DEPTH_MAX else [], depth, b""):
            if page and not any(os.pread(self._fd, header, offset := page * self._page_bytes)):
                tail = _VALUE_TAIL.pack(_OVERFLOW, -(-(header + size_bytes) // self._page_bytes))
                yield offset, page.to_bytes(header - len(tail), "little") + tail

    def _rows(self, numbers: Sequence[int], depth: int, start: bytes) -> Iterator[_Node]:
        """The rows under these sibling pages, from a key on."""
        for page in self._pages(numbers):
            nodes = self._nodes(page, is_leaf=depth == 1)
            if depth == 1:
                yield from [node for node in nodes if node.key >= start]
            else:
                passed = sum([node.key <= start for node in nodes[1:]])
                yield from self._rows([node.page for node in nodes[passed:]], depth - 1, start)

    def _pages(self, numbers: Sequence[int]) -> Iterator[bytes]:
        count, size = 1, self._page_bytes
        while batch := numbers[:count]:
            found: dict[int, bytes] = {}
            for pages in self._coalesced([range(number, number + 1) for number in batch]):
                data = self._read(pages)
                found |= {n: data[at * size : (at + 1) * size] for at, n in enumerate(pages) if n in batch}
            for number in batch:
                if int.from_bytes(found[number][:8], "little") != number:  # garbage can look like a vast tree
                    raise ValueError(f"page {number} has another number")
                yield found[number]
            numbers, count = numbers[count:], min(2 * count, SIBLINGS_PER_READ_MAX)

    def _nodes(self, page: bytes, *, is_leaf: bool) -> list[_Node]:
        header = self._header_bytes
        base = 0 if self._is_lmdb_0_9 else header
        kind, end = _PAGE_HEADER_TAIL.unpack_from(page, header - _PAGE_HEADER_TAIL.size)
        if not kind & (_LEAF if is_leaf else _BRANCH):
            raise ValueError(f"a page of kind {kind}")
        nodes = []
        for offset in unpack_from(f"<{(base + end - header) // 2}H", page, header):
            size, flags, key_bytes = _NODE.unpack_from(page, base + offset)
            at = base + offset + _NODE.size + key_bytes  # the keys of entries are even, so nothing pads them
            if is_leaf:
                number = int.from_bytes(page[at : at + 8], "little") if flags & _HAS_OVERFLOW else 0
            else:
                number = flags << 32 | size
            nodes.append(_Node(page[at - key_bytes : at], size, number))
        return nodes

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

    def _read(self, pages: range) -> bytes:
        return os.pread(self._fd, len(pages) * self._page_bytes, pages.start * self._page_bytes)

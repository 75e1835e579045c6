"""Walks LMDB's B-trees in a `DirectFile`, and verifies each page. In LMDB's map, a damaged one can end the process."""

import struct
from bisect import bisect_right
from collections.abc import Iterator
from contextlib import suppress
from itertools import pairwise
from struct import Struct, unpack_from
from typing import NamedTuple

from node.storage.scrub.direct_file import DirectFile

END_KEY = b"\xff" * 512
"""Above every key."""

# mdb.c: MDB_meta, MDB_db, the end of the header of MDB_page, and MDB_node.
_META = Struct("<II16x48s48s8xQ")  # magic, data version, list of free pages, main table, transaction
_TABLE = Struct("<4xHH32xQ")  # flags, depth, root
_PAGE_HEADER_TAIL = Struct("<HHH")  # flags; the bounds of the free space, or the count of overflow pages
_NODE = Struct("<IHH")  # bytes of the value, flags, bytes of the key
_MAGIC = 0xBEEFC0DE
_BRANCH, _LEAF, _OVERFLOW, _KINDS = 1, 2, 4, 0x6F
_HAS_OVERFLOW, _IS_TABLE, _INTEGER_KEYS = 1, 2, 8
_DEPTH_MAX = 32
_PAGES_MAX = 1 << 40


class Cell(NamedTuple):
    """A key with its value, or with the `page` of its value or child."""

    key: bytes
    size_bytes: int
    inline: bytes
    page: int | None


class BrokenPage(NamedTuple):
    """Stands for all cells under a damaged page. `key` is the lowest that they may have."""

    key: bytes
    why: str


class Trees:
    """Use it within one read transaction, so that no page is reused or punched out.

    A `table` is its record in LMDB's main table.
    """

    def __init__(self, file: DirectFile, *, page_bytes: int, is_0_9: bool) -> None:
        self._file = file
        self._page_bytes = page_bytes
        self._is_lmdb_0_9 = is_0_9
        self._header_bytes = 16 if is_0_9 else 24

    def internal_tables(self) -> tuple[bytes, bytes]:
        """The list of free pages and the main table. Raises ValueError."""
        offsets = (self._header_bytes, self._page_bytes + self._header_bytes)
        metas = [_META.unpack(self._file.read(offset, _META.size)) for offset in offsets]
        if {meta[:2] for meta in metas} != {(_MAGIC, 1 if self._is_lmdb_0_9 else 3)}:
            raise ValueError("a meta page has changed")
        _, _, free, main, _ = max(metas, key=lambda meta: meta[-1])
        return free, main

    def cells(self, table: bytes, start: bytes) -> Iterator[Cell | BrokenPage]:
        """From a key on. Integer keys are given big-endian."""
        flags, depth, root = _TABLE.unpack(table)
        if depth:
            order = -1 if flags & _INTEGER_KEYS else 1
            yield from self._walk_subtree(root, min(depth, _DEPTH_MAX), (b"", END_KEY), start, order)

    def last_key(self, table: bytes) -> bytes:
        """END if damage hides it."""
        if any(self.cells(table, END_KEY[:-1])):  # only a broken page lies so high
            return END_KEY
        flags, depth, number = _TABLE.unpack(table)
        key = b""
        with suppress(ValueError, struct.error):
            for level in range(min(depth, _DEPTH_MAX), 0, -1):
                key, _, _, number = self._read_cells(number, level, -1 if flags & _INTEGER_KEYS else 1)[-1]
            return key
        return END_KEY

    def value(self, cell: Cell) -> bytes:
        """Raises ValueError."""
        if cell.page is None:
            return cell.inline
        size = self._header_bytes + cell.size_bytes
        data, low, high = self._read(cell.page, _OVERFLOW, min(size, 16 * self._page_bytes))
        if size > (high << 16 | low) * self._page_bytes:
            raise ValueError(f"page {cell.page} is too short for its value")
        rest = self._file.read(cell.page * self._page_bytes + len(data), size - len(data))
        return data[self._header_bytes :] + rest

    def _walk_subtree(
        self, number: int, depth: int, bounds: tuple[bytes, bytes], start: bytes, order: int
    ) -> Iterator[Cell | BrokenPage]:
        low, high = bounds
        try:
            cells = self._read_cells(number, depth, order)
        except (ValueError, struct.error) as error:
            yield BrokenPage(low, str(error) if isinstance(error, ValueError) else f"page {number} is torn")
            return
        # A branch does not use its first key.
        keys = [cells[0].key if depth == 1 else low, *[cell.key for cell in cells[1:]], high]
        if keys[0] < low or any(left >= right for left, right in pairwise(keys)):
            yield BrokenPage(low, f"the keys of page {number} are not in order")
        elif depth == 1:
            yield from [cell for cell in cells if cell.key >= start]
        else:
            for at in range(max(0, bisect_right(keys, start) - 1), len(cells)):
                yield from self._walk_subtree(
                    cells[at].page or 0, depth - 1, (keys[at], keys[at + 1]), start, order
                )

    def _read_cells(self, number: int, depth: int, order: int) -> list[Cell]:
        """LMDB packs the nodes without gaps. So a wrong count, offset or size shows."""
        page, lower, upper = self._read(number, _LEAF if depth == 1 else _BRANCH, self._page_bytes)
        header = self._header_bytes
        base, padding, reference_bytes = (0, 0, 8) if self._is_lmdb_0_9 else (header, 1, 24)
        cells, starts, ends = [], [len(page)], [base + upper]
        for offset in unpack_from(f"<{(base + lower - header) // 2}H", page, header):
            size, flags, key_bytes = _NODE.unpack_from(page, base + offset)
            at = base + offset + _NODE.size
            key = page[at : at + key_bytes][::order]
            at += key_bytes + (key_bytes & padding)
            if depth > 1:
                cells.append(Cell(key, 0, b"", flags << 32 | size))
            elif flags == _HAS_OVERFLOW:
                cells.append(Cell(key, size, b"", int.from_bytes(page[at : at + 8], "little")))
                at += reference_bytes
            elif not flags or (flags, size) == (_IS_TABLE, _TABLE.size):
                cells.append(Cell(key, size, page[at : at + size], None))
                at += size
            starts.append(base + offset)
            ends.append(at + (at & 1))
        if not cells or sorted(starts) != sorted(ends):
            raise ValueError(f"the rows of page {number} do not fit it")
        return cells

    def _read(self, number: int, kind: int, size_bytes: int) -> tuple[bytes, int, int]:
        if number < _PAGES_MAX:
            data = self._file.read(number * self._page_bytes, size_bytes)
            flags, lower, upper = _PAGE_HEADER_TAIL.unpack_from(
                data, self._header_bytes - _PAGE_HEADER_TAIL.size
            )
            if flags & _KINDS == kind and int.from_bytes(data[:8], "little") == number:
                return data, lower, upper
        raise ValueError(f"page {number} has a wrong header")

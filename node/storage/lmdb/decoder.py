"""Decodes the pages of LMDB's file, and walks its B-trees. No other module knows their layout."""

import struct
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from itertools import pairwise
from struct import Struct, unpack_from
from typing import Any, NamedTuple, Self

END_KEY = b"\xff" * 512
"""Above every key."""
META_BYTES = 256

# mdb.c: MDB_meta, MDB_db, the end of the header of MDB_page, and MDB_node.
_META = Struct("=4xI16x48s48sQQ")  # data version, list of free pages, main table, last page, transaction
_TABLE = Struct("=IHH5Q")
_HEADER_TAIL = Struct("<HI")  # flags; the two bounds of the gap, or the count of overflow pages
_NODE = Struct("<IHH")  # bytes of the value, flags, bytes of the key; a branch has its child in the first two
_MAGIC = Struct("=I").pack(0xBEEFC0DE)
_BRANCH, _LEAF, _OVERFLOW, _IS_META, _KINDS = 1, 2, 4, 8, 0x6F
_HAS_OVERFLOW, _IS_TABLE, INTEGER_KEYS = 1, 2, 8
_DEPTH_MAX = 32
_PAGES_MAX = 1 << 40
_NO_ROOT = (1 << 64) - 1
_META_TABLES_AT = 24


class Layout(NamedTuple):
    data_version: int
    header_bytes: int


LAYOUTS = (Layout(1, 16), Layout(3, 24))
"""By the major version of LMDB. py-lmdb has both engines, and opens a file with the engine that wrote it."""


class Table(NamedTuple):
    page_bytes: int  # only the list of free pages has it
    flags: int
    depth: int
    root: int
    counts: tuple[int, ...]  # branch pages, leaf pages, overflow pages, rows

    @classmethod
    def decode(cls, record: bytes) -> Self:
        page_bytes, flags, depth, *counts, root = _TABLE.unpack(record)
        return cls(page_bytes, flags, depth, root, tuple(counts))

    def encode(self) -> bytes:
        return _TABLE.pack(self.page_bytes, self.flags, self.depth, *self.counts, self.root)

    def is_plausible(self, flags: int, file_pages: int) -> bool:
        is_rooted = self.depth <= _DEPTH_MAX and bool(self.depth) == (self.root != _NO_ROOT)
        return is_rooted and self.flags == flags and sum(self.counts[:-1]) < file_pages

    @classmethod
    def find(cls, txn: Any, name: bytes) -> Self:
        """A table that does not exist is empty. LMDB 1.0 stores a name with its terminating zero."""
        return cls.decode(txn.get(name) or txn.get(name + b"\0") or bytes(_TABLE.size))


class MetaPage(NamedTuple):
    layout: Layout
    free: Table
    main: Table
    last_page: int
    txn_id: int
    is_marked: bool  # as a meta page, in its header

    @classmethod
    def decode(cls, head: bytes) -> Self | None:
        """From the first `META_BYTES` of a page, also in an unknown layout or byte order. None: it is no meta page."""
        at = max(head.find(_MAGIC, 0, 64), head.find(_MAGIC[::-1], 0, 64))
        if at < 0 or len(head) < META_BYTES:
            return None
        version, *tables, last_page, txn_id = _META.unpack_from(head, at)
        free, main = map(Table.decode, tables)
        flags, _ = _HEADER_TAIL.unpack_from(head, max(0, at - _HEADER_TAIL.size))
        return cls(Layout(version, at), free, main, last_page, txn_id, bool(flags & _IS_META))

    def span_of(self, table: Table, page_offset: int) -> range:
        """The bytes in the file of `free` or `main`."""
        start = page_offset + self.layout.header_bytes + _META_TABLES_AT + (table is self.main) * _TABLE.size
        return range(start, start + _TABLE.size)


class Cell(NamedTuple):
    """A key with its value, or with the `page` of its value or child. An integer key is given big-endian."""

    key: bytes
    size_bytes: int
    inline: bytes
    page: int | None
    start: int  # within its own page
    end: int  # -1: its flags are unknown
    is_table: bool = False


class PageError(ValueError):
    def __init__(self, number: int, fault: str = "has a wrong header") -> None:
        super().__init__(f"page {number} {fault}")
        self.number = number


class BrokenPage(NamedTuple):
    """Stands for all cells under a damaged page. `key` is the lowest that they may have."""

    key: bytes
    error: Exception


class Trees:
    """`read` takes an offset and a length. Hold a transaction meanwhile, so that no page is reused or punched out.

    It verifies only the number and the kind of each page, because garbage can look like a vast tree.
    """

    def __init__(self, read: Callable[[int, int], bytes], layout: Layout, page_bytes: int) -> None:
        self._read = read
        self._layout = layout
        self._page_bytes = page_bytes

    def rows(self, table: Table, start: bytes) -> Iterator[Cell]:
        """From a key on. Raises ValueError at a damaged page."""
        for leaf in self.leaves(table, start):
            if isinstance(leaf, BrokenPage):
                raise leaf.error
            yield from [cell for cell in leaf if cell.key >= start]

    def leaves(self, table: Table, start: bytes) -> Iterator[list[Cell] | BrokenPage]:
        """From the one in which a key belongs."""
        order = -1 if table.flags & INTEGER_KEYS else 1
        roots = [table.root] if table.depth else []
        return self._walk(roots, [b"", END_KEY], min(table.depth, _DEPTH_MAX), start, order)

    def value(self, cell: Cell) -> bytes:
        """Raises ValueError. A damaged size may be vast, so the header is verified before most of it is read."""
        if cell.page is None:
            return cell.inline
        size = self._layout.header_bytes + cell.size_bytes
        data = self._read_page(cell.page, min(size, 16 * self._page_bytes))
        self._checked_overflow_pages(data, cell)
        rest = self._read(cell.page * self._page_bytes + len(data), size - len(data))
        return data[self._layout.header_bytes :] + rest

    def unchecked_value(self, cell: Cell, bytes_max: int) -> bytes:
        """Whatever the header of its page says."""
        if cell.page is None or cell.page >= _PAGES_MAX:
            return cell.inline
        return self._read(
            cell.page * self._page_bytes + self._layout.header_bytes, min(cell.size_bytes, bytes_max)
        )

    def overflow_pages(self, size_bytes: int) -> int:
        return -(-(self._layout.header_bytes + size_bytes) // self._page_bytes)

    def overflow_header(self, number: int, size_bytes: int) -> bytes:
        tail = _HEADER_TAIL.pack(_OVERFLOW, self.overflow_pages(size_bytes))
        return number.to_bytes(self._layout.header_bytes - len(tail), "little") + tail

    def _walk(
        self, numbers: list[int], bounds: list[bytes], depth: int, start: bytes, order: int
    ) -> Iterator[list[Cell] | BrokenPage]:
        pages, is_leaf = self._read_siblings(numbers), depth == 1
        for number, low, high in zip(numbers, bounds, bounds[1:], strict=False):
            try:
                cells = self._checked_cells(next(pages), number, order, (low, high), is_leaf=is_leaf)
            except ValueError as error:
                yield BrokenPage(low, error)
                continue
            if is_leaf:
                yield cells
            else:
                del cells[: sum([cell.key <= start for cell in cells[1:]])]
                keys = [cell.key for cell in cells]
                yield from self._walk(
                    [cell.page or 0 for cell in cells], [*keys, high], depth - 1, start, order
                )

    def _checked_cells(
        self, page: bytes, number: int, order: int, bounds: tuple[bytes, bytes], *, is_leaf: bool
    ) -> list[Cell]:
        try:
            cells, gap_end = self._decode_cells(page, number, order, is_leaf=is_leaf)
        except struct.error as error:
            raise PageError(number, "is torn") from error
        if cells and not is_leaf:  # a branch does not use its first key
            cells[0] = cells[0]._replace(key=bounds[0])
        self._verify_cells(number, cells, gap_end, low=bounds[0], high=bounds[1])
        return cells

    def _checked_overflow_pages(self, header: bytes, cell: Cell) -> int:
        count = self._decode_header(header, cell.page or 0, _OVERFLOW)
        self._verify_overflow(cell, count)
        return count

    def _decode_cells(self, page: bytes, number: int, order: int, *, is_leaf: bool) -> tuple[list[Cell], int]:
        """Also returns where the gap ends that lies between the offsets of the cells and the cells."""
        upper, lower = divmod(self._decode_header(page, number, _LEAF if is_leaf else _BRANCH), 1 << 16)
        header, cells = self._layout.header_bytes, []
        base, padding, reference_bytes = (0, 0, 8) if self._layout == LAYOUTS[0] else (header, 1, 24)
        for offset in unpack_from(f"<{(base + lower - header) // 2}H", page, header):
            size, flags, key_bytes = _NODE.unpack_from(page, start := base + offset)
            at = start + _NODE.size
            key = page[at : at + key_bytes][::order]
            at += key_bytes + (key_bytes & padding)
            if not is_leaf:
                cells.append(Cell(key, 0, b"", flags << 32 | size, start, at))
            elif flags & _HAS_OVERFLOW:
                end = at + reference_bytes if flags == _HAS_OVERFLOW else -1
                cells.append(Cell(key, size, b"", int.from_bytes(page[at : at + 8], "little"), start, end))
            else:
                end = at + size if not flags or (flags, size) == (_IS_TABLE, _TABLE.size) else -1
                cells.append(Cell(key, size, page[at : at + size], None, start, end, flags == _IS_TABLE))
        return cells, base + upper

    def _structural_spans(self, page: bytes) -> Iterator[range]:
        """The bytes of a damaged page but for its values and its gap, as far as it still tells them."""
        header = self._layout.header_bytes
        base = 0 if self._layout == LAYOUTS[0] else header
        yield range(header)
        with suppress(struct.error):
            end = base + _HEADER_TAIL.unpack_from(page, header - _HEADER_TAIL.size)[1] % (1 << 16)
            starts = [base + each for each in unpack_from(f"<{(end - header) // 2}H", page, header)]
            yield range(header, end)
            yield from [range(start, start + _NODE.size) for start in starts]
            for start in starts:
                yield range(at := start + _NODE.size, at + _NODE.unpack_from(page, start)[2])

    def _decode_header(self, page: bytes, number: int, kind: int) -> int:
        """Returns its last field."""
        flags, last = _HEADER_TAIL.unpack_from(page, self._layout.header_bytes - _HEADER_TAIL.size)
        # LMDB 0.9 stores no other flag. It would write to its read-only map if a page were marked as dirty.
        kinds = flags if self._layout == LAYOUTS[0] else flags & _KINDS
        if not self._is_of_kind(kinds, kind) or int.from_bytes(page[:8], "little") != number:
            raise PageError(number)
        return int(last)

    def _read_page(self, number: int, size_bytes: int = 0) -> bytes:
        if number >= _PAGES_MAX:
            raise PageError(number)
        return self._read(number * self._page_bytes, size_bytes or self._page_bytes)

    # -- for a subclass that reads ahead, or verifies more

    def _read_siblings(self, numbers: Sequence[int]) -> Iterator[bytes]:
        return map(self._read_page, numbers)  # unlike a generator, it goes on after a page that has raised

    def _is_of_kind(self, kinds: int, kind: int) -> bool:
        return bool(kinds & kind)

    def _verify_cells(self, number: int, cells: list[Cell], gap_end: int, *, low: bytes, high: bytes) -> None:
        """May raise ValueError. The pages above it allow the keys in [low, high)."""

    def _verify_overflow(self, cell: Cell, page_count: int) -> None:
        """May raise ValueError."""


class VerifiedTrees(Trees):
    """Verifies each page of LMDB's B-trees, as a walk reads it. In LMDB's map, a damaged one can end the process."""

    def internal_tables(self) -> tuple[Table, Table]:
        """The list of free pages and the main table. Raises ValueError."""
        first, second = [MetaPage.decode(self._read(at, META_BYTES)) for at in (0, self._page_bytes)]
        if not (first and second and first.layout == second.layout == self._layout):
            raise ValueError("a meta page has changed")
        newest = max(first, second, key=lambda meta: meta.txn_id)
        return newest.free, newest.main

    def cells(self, table: Table, start: bytes) -> Iterator[Cell | BrokenPage]:
        """Like `rows`, but it goes on behind a damaged page."""
        for leaf in self.leaves(table, start):
            yield from (
                [leaf] if isinstance(leaf, BrokenPage) else [cell for cell in leaf if cell.key >= start]
            )

    def last_key(self, table: Table) -> bytes:
        """`END_KEY` if damage hides it."""
        leaf = next(self.leaves(table, END_KEY), None)
        return END_KEY if isinstance(leaf, BrokenPage) else leaf[-1].key if leaf else b""

    def _is_of_kind(self, kinds: int, kind: int) -> bool:
        return kinds == kind

    def _verify_cells(self, number: int, cells: list[Cell], gap_end: int, *, low: bytes, high: bytes) -> None:
        """LMDB packs the cells at even offsets, without further gaps. So a wrong count, offset or size shows."""
        starts = [self._page_bytes, *[cell.start for cell in cells]]
        ends = [gap_end, *[cell.end + (cell.end & 1) for cell in cells]]
        if not cells or sorted(starts) != sorted(ends):
            raise ValueError(f"the rows of page {number} do not fit it")
        keys = [*[cell.key for cell in cells], high]
        if keys[0] < low or any(left >= right for left, right in pairwise(keys)):
            raise ValueError(f"the keys of page {number} are not in order")

    def _verify_overflow(self, cell: Cell, page_count: int) -> None:
        if page_count < self.overflow_pages(cell.size_bytes):
            raise ValueError(f"page {cell.page} is too short for its value")

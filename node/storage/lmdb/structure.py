"""Checks the structure of LMDB's file without LMDB, which follows a damaged page until it fails or crashes.

LMDB has no checksums, but its structure is redundant: rows fill their pages, keys are in order, each table counts its
pages and rows, and each page has one owner, which is a table or the list of free pages. Values are not checked here.
"""

import os
import struct
import sys
from array import array
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

from node.storage.errors import DamagedStore, ReadError, unreadable
from node.storage.lmdb.decoder import END_KEY, INTEGER_KEYS, META_BYTES, Cell, MetaPage, Table, VerifiedTrees
from node.storage.lmdb.integrity import decode_meta_pages

START_WORK_MAX = 1 << 16
"""A start checks so many rows, and as much of the list of free pages. Then it checks only the last pages of each table,
which are written next. So it takes no longer for a large store."""
READ_WORK = 32
"""A read counts as so many rows."""
MAIN, FREE_LIST = b"main", b"free pages"
USED, FREE = 1, 2

_META_PAGES = 2
_NUMBER_BYTES = 8
_BRANCHES, _LEAVES, _OVERFLOWS, _ROWS = range(4)  # of `Table.counts`

Read = Callable[[int, int], bytes]
"""Takes an offset and a length."""
Route = tuple[int, ...]
"""Leads to a page: the tree in the meta page, and then a cell of each page above it."""


class BrokenStructure(DamagedStore):
    """If one bit has flipped, it is in the bytes of `suspects`, and a walk along `route` meets it again.

    Attributes:
        shared_page: it has two owners. Then the bit may also be in the first one.
        may_be_cured_by: rules out most bits of the file without a walk.
        is_ambiguous: a search has found that a table may lead to an outdated page (bit_flips.py).
    """

    def __init__(self, text: str, route: Route, suspects: Sequence[range], shared_page: int = 0) -> None:
        super().__init__(text)
        self.route, self.suspects, self.shared_page = route, suspects, shared_page
        self.is_in_free_list = route[:1] == (1,)
        self.may_be_cured_by: Callable[[int], bool] = lambda _: True
        self.is_ambiguous = False


class Leaf(NamedTuple):
    table: bytes
    route: Route
    offset: int
    cells: list[Cell]


class _Place(NamedTuple):
    """`above`: the bytes that lead to a page and bound its keys, nearest first."""

    table: bytes
    route: Route
    above: tuple[range, ...]
    low: bytes = b""
    high: bytes = END_KEY


def check_structure(directory: Path, work_max: int = sys.maxsize) -> None:
    """Of a store that is not open, or new. Raises DamagedStore, UnknownVersion."""
    if (directory / "data.mdb").exists():
        with reading_file(directory) as (read, size_bytes):
            if size_bytes:
                deque(Structure(directory, read, size_bytes).walk(work_max=work_max), maxlen=0)


@contextmanager
def reading_file(directory: Path) -> Iterator[tuple[Read, int]]:
    """A function that reads LMDB's file or raises ReadError, and the size of that file."""

    def read(offset: int, length: int) -> bytes:
        try:
            return os.pread(file.fileno(), length, offset)
        except OSError as error:
            raise unreadable(directory / "data.mdb", error) from error

    with (directory / "data.mdb").open("rb", buffering=0) as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_RANDOM)  # see `PageReader`
        yield read, os.fstat(file.fileno()).st_size


class Structure(VerifiedTrees):
    """One walk through the last commit. In an open store, make it under the write lock, and hold a read transaction.

    A page without an owner is no damage, because it harms nothing.

    Attributes:
        owners: by page, `USED`, `FREE`, or 0 if the walk has not met it.

    Raises:
        BrokenStructure, ReadError, UnknownVersion
    """

    def __init__(self, directory: Path, read: Read, size_bytes: int) -> None:
        self._directory = directory
        try:
            metas = decode_meta_pages(directory, read)
        except ReadError:
            raise
        except DamagedStore as error:
            raise BrokenStructure(str(error), (), _meta_spans(os.sysconf("SC_PAGE_SIZE"))) from error
        super().__init__(read, metas[0].layout, metas[0].free.page_bytes)
        self.meta = max(metas, key=lambda meta: meta.txn_id)
        self._meta_offset = metas.index(self.meta) * self._page_bytes
        self._check_meta_pages(*metas, size_bytes)
        self.owners = bytearray(self.meta.last_page + 1)
        self.owners[:_META_PAGES] = [USED] * _META_PAGES
        self._only: Route = ()
        self._is_thorough = True
        self._work_left = self._skipped = 0
        self._miscount: BrokenStructure | None = None

    def walk(self, only: Route = (), *, work_max: int = sys.maxsize) -> Iterator[Leaf]:
        """Check the pages on the route `only`, and all beneath them. Yields each leaf that has passed."""
        self._only, self._is_thorough = only, work_max == sys.maxsize
        for at, (name, table) in enumerate(((MAIN, self.meta.main), (FREE_LIST, self.meta.free))):
            self._work_left = work_max
            if self._is_wanted((at,)):
                record = self.meta.span_of(table, self._meta_offset)
                rest = _span(record.stop, META_BYTES // 4)
                yield from self._walk_table(table, _Place(name, (at,), (record, rest)))
        if self._miscount is not None:  # last, because any other fault says better where its cause is
            raise self._miscount

    def value_span(self, leaf: Leaf, cell: Cell) -> range:
        if cell.page is None:
            return _span(leaf.offset + cell.end - cell.size_bytes, cell.size_bytes)
        return _span(cell.page * self._page_bytes + self._layout.header_bytes, cell.size_bytes)

    def _check_meta_pages(self, first: MetaPage, second: MetaPage, size_bytes: int) -> None:
        """Commits write them in turn, and each lists its freed pages under its id. LMDB takes the higher id."""
        newest, older = self.meta, second if self.meta is first else first
        place = _Place(b"", (), _meta_spans(self._page_bytes))
        if not (first.is_marked and second.is_marked) or newest.free.page_bytes != self._page_bytes:
            raise self._fault(place, "a meta page has a wrong header")
        last_id = self._last_freeing_id(newest)
        if newest.txn_id and (
            first.txn_id % 2
            or newest.txn_id != older.txn_id + 1
            or (last_id and self._last_freeing_id(older) == last_id + 1)
        ):
            raise self._fault(place, "the meta pages are not of two commits in a row")
        # Only free pages lie behind the end of the file, and the file has their list.
        listed = min(size_bytes, sum(newest.free.counts[:_ROWS]) * self._page_bytes) // _NUMBER_BYTES
        if not _META_PAGES <= newest.last_page + 1 <= size_bytes // self._page_bytes + listed:
            raise self._fault(place, f"{size_bytes} bytes cannot have {newest.last_page + 1} pages")

    def _last_freeing_id(self, meta: MetaPage) -> int:
        with suppress(ReadError):
            return int.from_bytes(self.last_key(meta.free))
        return 0

    def _walk_table(self, table: Table, place: _Place) -> Iterator[Leaf]:
        if not table.is_plausible(INTEGER_KEYS if place.table == FREE_LIST else 0, len(self.owners)):
            raise self._fault(place, "its record is wrong")
        counts, skipped = [0] * len(table.counts), self._skipped
        if table.depth:
            yield from self._walk_page(table.root, table.depth, place, counts)
        if self._skipped == skipped and tuple(counts) != table.counts:
            self._miscount = self._fault(
                place, f"it counts {table.counts} pages and rows, but has {(*counts,)}"
            )
            wrong_bits = int.from_bytes(table.encode(), "little") ^ int.from_bytes(
                table._replace(counts=(*counts,)).encode(), "little"
            )
            at = place.above[0].stop - len(table.encode()) + (wrong_bits.bit_length() - 1) // 8
            self._miscount.suspects = [_span(at, 1)]

    def _walk_page(self, number: int, depth: int, place: _Place, counts: list[int]) -> Iterator[Leaf]:
        self._claim(range(number, number + 1), place)
        try:
            offset, cells = number * self._page_bytes, self._cells_of(number, place, is_leaf=depth == 1)
        except ReadError:
            if self._is_thorough:
                raise
            self._skipped += 1  # nobody may need the page, and LMDB cannot mistake it (bus_errors.py)
            return
        self._work_left -= READ_WORK + len(cells)
        counts[_LEAVES if depth == 1 else _BRANCHES] += 1
        if depth == 1:
            yield from self._walk_leaf(Leaf(place.table, place.route, offset, cells), place, counts)
            return
        for at, cell in enumerate(cells):
            route, is_last = (*place.route, at), at == len(cells) - 1
            is_needed = is_last or self._work_left >= 0 or len(route) <= len(self._only)
            if not (is_needed and self._is_wanted(route)):
                self._skipped += 1
                continue
            spans = [range(offset + each.start, offset + each.end) for each in cells[at : at + 2]]
            high = place.high if is_last else cells[at + 1].key
            child = _Place(place.table, route, (*spans, *place.above), cell.key, high)
            yield from self._walk_page(cell.page or 0, depth - 1, child, counts)

    def _cells_of(self, number: int, place: _Place, *, is_leaf: bool) -> list[Cell]:
        page, span = self._read_page(number), _span(number * self._page_bytes, self._page_bytes)
        order, bounds = -1 if place.table == FREE_LIST else 1, (place.low, place.high)

        def may_be_cured_by(bit: int) -> bool:
            if 0 <= (at := bit // 8 - span.start) < len(page):
                changed = page[:at] + bytes([page[at] ^ 1 << bit % 8]) + page[at + 1 :]
                try:
                    self._checked_cells(changed, number, order, bounds, is_leaf=is_leaf)
                except ValueError:
                    return False
            return True

        try:
            return self._checked_cells(page, number, order, bounds, is_leaf=is_leaf)
        except ValueError as error:
            own = [span[each.start : each.stop] for each in self._structural_spans(page)]
            fault = self._fault(place._replace(above=(*own, *place.above)), str(error))
            fault.may_be_cured_by = may_be_cured_by
            raise fault from error

    def _walk_leaf(self, leaf: Leaf, place: _Place, counts: list[int]) -> Iterator[Leaf]:
        counts[_ROWS] += len(leaf.cells)
        for at, cell in enumerate(leaf.cells):
            if cell.page is None and not cell.is_table and leaf.table != FREE_LIST:
                continue
            own = place._replace(
                above=(range(leaf.offset + cell.start, leaf.offset + cell.end), *place.above)
            )
            if cell.page is not None:
                counts[_OVERFLOWS] += self._claim_overflow(cell.page, cell.size_bytes, own)
            if cell.is_table and leaf.table != MAIN:
                raise self._fault(own, "a row is marked as a table")
            if leaf.table == FREE_LIST:
                self._claim_free(cell, self.value_span(leaf, cell), own)
            elif cell.is_table and self._is_wanted(route := (*leaf.route, at)):
                table = _Place(cell.key.removesuffix(b"\0"), route, own.above)
                yield from self._walk_table(Table.decode(cell.inline), table)
        yield leaf

    def _claim_overflow(self, number: int, size_bytes: int, place: _Place) -> int:
        """A first page that is lost costs only its value, and a rebuild gives it a new header."""
        count, header = self.overflow_pages(size_bytes), b""
        span = _span(number * self._page_bytes, self._layout.header_bytes)
        self._claim(range(number, number + 1), place)
        place = place._replace(above=(span, *place.above))
        self._work_left -= READ_WORK
        with suppress(ReadError):
            header = self._read(span.start, len(span)) if self._work_left >= 0 else b""
        if any(header):
            try:
                count = self._checked_overflow_pages(header, Cell(b"", size_bytes, b"", number, 0, 0))
            except (ValueError, struct.error) as error:
                raise self._fault(place, str(error)) from error
        else:
            self._skipped += 1
        self._claim(range(number + 1, number + count), place)
        return count

    def _claim(self, pages: range, place: _Place) -> None:
        if pages.stop > len(self.owners):
            raise self._fault(place, f"page {pages.stop - 1} lies behind the last one")
        if (shared := self.owners.find(USED, pages.start, pages.stop)) >= 0:
            raise self._fault(place, f"page {shared} is used twice", shared)
        if (shared := self.owners.find(FREE, pages.start, pages.stop)) >= 0:
            raise self._fault(place, f"page {shared} is used, but listed as free", shared)
        self.owners[pages.start : pages.stop] = [USED] * len(pages)

    def _claim_free(self, cell: Cell, span: range, place: _Place) -> None:
        """A record has a count, and then as many pages in descending order."""
        value, owners = self._read(span.start, len(span)), self.owners
        numbers = array("Q", b"" if len(value) % _NUMBER_BYTES else value)
        place = place._replace(above=(span[:_NUMBER_BYTES], *place.above))
        is_key_right = len(cell.key) == _NUMBER_BYTES and 0 < int.from_bytes(cell.key) <= self.meta.txn_id
        if not (is_key_right and numbers and numbers[0] < len(numbers)):
            raise self._fault(place, "a record has a wrong id or length")
        self._work_left -= len(numbers) // _NUMBER_BYTES
        previous = len(owners)
        for at, page in enumerate(numbers[1 : numbers[0] + 1]):
            if page >= previous or owners[page]:
                pair = _span(span.start + at * _NUMBER_BYTES, 2 * _NUMBER_BYTES)
                what, shared = ("is out of order", 0) if page >= previous else ("has another owner", page)
                raise self._fault(place._replace(above=(pair, *place.above)), f"page {page} {what}", shared)
            owners[page], previous = FREE, page

    def _is_wanted(self, route: Route) -> bool:
        return route[: len(self._only)] == self._only[: len(route)]

    def _fault(self, place: _Place, what: str, shared_page: int = 0) -> BrokenStructure:
        table = f"table {place.table.decode(errors='replace')!r} of " if place.table else ""
        text = f"data directory {self._directory} is damaged: in {table}data.mdb, {what}"
        return BrokenStructure(text, place.route, place.above, shared_page)


def _meta_spans(page_bytes: int) -> tuple[range, range]:
    return _span(0, META_BYTES), _span(page_bytes, META_BYTES)


def _span(start: int, length: int) -> range:
    return range(start, start + length)

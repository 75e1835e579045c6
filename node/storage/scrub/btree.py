"""Verifies each page of LMDB's B-trees, as a walk reads it. In LMDB's map, a damaged one can end the process."""

from collections.abc import Iterator
from itertools import pairwise

from node.storage.lmdb.decoder import END_KEY, META_BYTES, BrokenPage, Cell, MetaPage, Table, Trees


class VerifiedTrees(Trees):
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

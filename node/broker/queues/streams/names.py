"""The table in which a stream keeps something for each name that clients choose.

Only memory limits their number, so nothing reads all names at once. The table also keeps them in sorted pages, in which
a scan can go on behind any name. Replicas divide their pages differently, and no result may depend on that.
"""

from bisect import bisect_left, bisect_right, insort
from collections.abc import Iterator
from sys import getsizeof
from typing import Final

from node.sizes import CountedByOwner

SMALL_TABLE_NAMES_MAX = 1_000
"""A table of at most so many names keeps them, however short memory is."""
PAGE_NAMES_MAX = 512
STALE_PAGES_MAX: Final = 16
_PAGE_BYTES: Final = 400
_SLOT_BYTES_MAX: Final = 160
"""A dict that takes more for each name is mostly empty."""
_NAME_BYTES: Final = 60
"""What the object of a name takes beside its characters, with its place in a page."""
_VALUE_BYTES: Final = 128
"""A tuple of a number and the time of its last use."""


class NameTable[Value: tuple[int, int]](dict[bytes, Value], CountedByOwner):
    """Read it like a dict, but change it only with these methods, which count its size and note what is to be saved.

    Attributes:
        dirty: the names that were put or forgotten since the last checkpoint.
        changed: the same since a round of a move began. None: no move asks, or they have become too many.
        forgotten: since the last checkpoint, while a `DeferredDeletion` has rows of the table.
        total: the sum of the numbers.
    """

    __slots__ = (
        "_dirty_name_bytes",
        "_name_bytes",
        "_page_first_names",
        "_page_minimums",
        "_pages",
        "_stale_pages",
        "changed",
        "dirty",
        "forgotten",
        "total",
    )

    def __init__(self) -> None:
        self.dirty: dict[bytes, None] = {}
        self.changed: dict[bytes, None] | None = None
        self.forgotten: list[bytes] | None = None
        self._name_bytes = self._dirty_name_bytes = self.total = 0
        self._pages: list[list[bytes]] = []  # none is empty
        self._page_first_names: list[bytes] = []  # where each page but the first begins
        self._page_minimums: list[int] = []  # the lowest number of each page
        self._stale_pages: tuple[int, ...] = ()  # the pages in which that may have risen

    @property
    def size_bytes(self) -> int:
        """The memory that it takes. Each dirty name counts again, because it may be another object."""
        tables = getsizeof(self) + getsizeof(self.dirty) + len(self._pages) * _PAGE_BYTES
        names = (len(self) + len(self.dirty)) * _NAME_BYTES + self._name_bytes + self._dirty_name_bytes
        for noted in (self.changed, self.forgotten):
            if noted is not None:
                names += getsizeof(noted) + len(noted) * (_NAME_BYTES + self._name_bytes // max(len(self), 1))
        return tables + names + len(self) * _VALUE_BYTES

    @property
    def is_large(self) -> bool:
        return len(self) > SMALL_TABLE_NAMES_MAX

    def least(self) -> int:
        """The lowest number of a table that is not empty."""
        self._refresh_page_minimums()
        return min(self._page_minimums)

    def after(self, name: bytes, count: int) -> list[bytes]:
        """The next names in their order. No name is empty."""
        names: list[bytes] = []
        at = bisect_right(self._page_first_names, name)
        while len(names) < count and at < len(self._pages):
            start = bisect_right(self._pages[at], name)
            names += self._pages[at][start : start + count - len(names)]
            at += 1
        return names

    def in_order(self) -> Iterator[tuple[bytes, Value]]:
        """The table may change between two items."""
        names = [b""]
        while names := self.after(names[-1], PAGE_NAMES_MAX):
            yield from ((name, self[name]) for name in names if name in self)

    def put(self, name: bytes, value: Value) -> None:
        if name in self:
            old, number = self[name][0], value[0]
            at = bisect_right(self._page_first_names, name) if self._page_first_names else 0
            self[name] = value
            self.total += number - old
            if number < self._page_minimums[at]:
                self._page_minimums[at] = number
            elif old == self._page_minimums[at] and at not in self._stale_pages:
                if len(self._stale_pages) >= STALE_PAGES_MAX:
                    self._refresh_page_minimums()
                self._stale_pages += (at,)
        else:
            self.restore(name, value)
        if name not in self.dirty:
            self.dirty[name] = None
            self._dirty_name_bytes += len(name)
        if self.changed is not None:
            self.changed[name] = None

    def restore(self, name: bytes, value: Value) -> None:
        """Add a name that is saved."""
        self[name] = value
        self._name_bytes += len(name)
        self.total += value[0]
        if not self._pages:
            self._pages, self._page_minimums = [[]], [value[0]]
        at = bisect_right(self._page_first_names, name)
        insort(page := self._pages[at], name)
        self._page_minimums[at] = min(self._page_minimums[at], value[0])
        if len(page) > PAGE_NAMES_MAX:
            self._repage(at, at + 1)

    def forget(self, name: bytes) -> bool:
        """Returns whether it had the name."""
        if name not in self:
            return False
        self.put(name, self[name])
        self.total -= self.pop(name)[0]
        self._name_bytes -= len(name)
        if self.forgotten is not None:
            self.forgotten.append(name)
        if self.changed and len(self.changed) > 2 * len(self) + SMALL_TABLE_NAMES_MAX:
            self.changed = None
        at = bisect_right(self._page_first_names, name)
        page = self._pages[at]
        del page[bisect_left(page, name)]
        if not self:
            self._pages, self._page_minimums, self._stale_pages = [], [], ()
        elif self._page_first_names and len(page) <= PAGE_NAMES_MAX // 4:
            self._repage(max(at, 1) - 1, max(at, 1) + 1)
        if getsizeof(self) > len(self) * _SLOT_BYTES_MAX:  # a dict does not shrink by itself
            kept = dict(self)
            self.clear()
            self.update(kept)
        return True

    def _repage(self, start: int, stop: int) -> None:
        """Make one page of these, or two equal ones."""
        self._refresh_page_minimums()
        names = [name for page in self._pages[start:stop] for name in page]
        half = len(names) // 2
        pages = [names[:half], names[half:]] if len(names) > PAGE_NAMES_MAX else [names]
        self._pages[start:stop] = pages
        self._page_first_names[start : stop - 1] = [page[0] for page in pages[1:]]
        self._page_minimums[start:stop] = map(self._page_minimum, pages)

    def _refresh_page_minimums(self) -> None:
        for at in self._stale_pages:
            self._page_minimums[at] = self._page_minimum(self._pages[at])
        self._stale_pages = ()

    def _page_minimum(self, page: list[bytes]) -> int:
        return min(map(self.__getitem__, page))[0]

    def drain_names(self) -> Iterator[bytes]:
        """The names that the store may have of a deleted stream. The table is of no use afterwards.

        It frees its values at once, and its names as they are taken. Their order lets a deletion touch few disk pages.
        """
        pages, self._pages = [*self._pages, [name for name in self.take_dirty() if name not in self]], []
        self.clear()
        return (name for _ in range(len(pages)) for name in pages.pop())

    def take_dirty(self) -> dict[bytes, None]:
        dirty, self.dirty, self._dirty_name_bytes = self.dirty, {}, 0
        return dirty

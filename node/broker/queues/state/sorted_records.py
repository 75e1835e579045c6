"""Sorted sets and tables that take no object for an item. They hold what a queue knows of very many keys."""

import struct
from bisect import bisect_left
from collections.abc import Iterable, Iterator, MutableMapping
from functools import cache
from itertools import chain, islice, starmap
from operator import itemgetter
from typing import Any, Final

from node.sizes import NUMBER_BYTES, STRING_OVERHEAD_BYTES, shallow_bytes

PAGE_RECORDS = 256
"""Most records in a page."""
DICT_ITEMS_MAX = 1024
"""A dict is quicker than a `KeyTable`, but takes nine times its memory."""
KEY_BYTES: Final = 4
"""Of the hash of a key."""
_ITEM: Final = struct.Struct(">IQ")


class SortedRecords:
    """A set of byte strings of one length, as a B-tree of two levels. Big-endian fields sort like tuples.

    Invariant: no page is empty, and `_lasts` has the last record of each.
    """

    __slots__ = ("_lasts", "_pages", "_width", "count")

    def __init__(self, record_bytes: int, ascending: Iterable[bytes] = ()) -> None:
        self._width, records = record_bytes, iter(ascending)
        self.clear()
        while some := list(islice(records, PAGE_RECORDS)):
            self._pages.append(b"".join(some))
            self._lasts.append(some[-1])
            self.count += len(some)

    def clear(self) -> None:
        self.count = 0
        self._pages: list[bytes] = []
        self._lasts: list[bytes] = []

    @property
    def pages(self) -> list[bytes]:
        """All records, in order."""
        return self._pages

    def ceiling(self, bound: bytes) -> bytes:
        """The lowest record that is not below a record or a prefix. Empty: there is none."""
        _, page, at = self._locate(bound)
        return page[at : at + self._width]

    def put(self, record: bytes, prefix_bytes: int | None = None) -> None:
        """It replaces an equal record, or one with an equal prefix of this length."""
        index, page, at = self._locate(prefix := record[:prefix_bytes])
        is_known = page.startswith(prefix, at)
        self.count += not is_known
        self._store(index, page[:at] + record + page[at + self._width * is_known :])

    def discard(self, prefix: bytes) -> bool:
        """Remove the lowest record with a prefix. Returns whether there was one."""
        index, page, at = self._locate(prefix)
        if is_known := page.startswith(prefix, at):
            self.count -= 1
            self._store(index, page[:at] + page[at + self._width :])
        return is_known

    def take_below(self, bound: bytes) -> bytes:
        """Remove and return the lowest records, as far as they are below a bound, and at most a page of them."""
        index, page, at = self._locate(bound)
        if index:
            page, at = self._pages[0], len(self._pages[0])
        if at:
            self.count -= at // self._width
            self._store(0, page[at:])
        return page[:at]

    def _locate(self, bound: bytes) -> tuple[int, bytes, int]:
        """The index of a page, that page, and the offset of the `ceiling`, or else that of the end of all records."""
        if not self._pages:
            return 0, b"", 0
        index, width = bisect_left(self._lasts, bound, 0, len(self._lasts) - 1), self._width
        page = self._pages[index]
        slices = _record_slices(width, PAGE_RECORDS)
        return index, page, width * bisect_left(slices, bound, 0, len(page) // width, key=page.__getitem__)

    def _store(self, index: int, page: bytes) -> None:
        """A small page is merged into the one before, and a large one is halved."""
        width, stop = self._width, index + 1
        if index and len(page) < PAGE_RECORDS // 4 * width:
            index, page = index - 1, self._pages[index - 1] + page
        if len(page) > PAGE_RECORDS * width:
            cut = len(page) // width // 2 * width
            parts = [page[:cut], page[cut:]]
        else:
            parts = [page] if page else []
        self._pages[index:stop] = parts
        self._lasts[index:stop] = [part[-width:] for part in parts]

    @property
    def memory_bytes(self) -> int:
        page_bytes = 2 * STRING_OVERHEAD_BYTES + self._width
        return shallow_bytes(self) + self._width * self.count + page_bytes * len(self._pages)


@cache
def _record_slices(width: int, count: int) -> list[slice]:
    return [slice(at, at + width) for at in range(0, count * width, width)]


class KeyTable(MutableMapping[int, int]):
    """A number of 64 bits for each hash of a key. It iterates in the order of the hashes."""

    __slots__ = ("_records",)

    def __init__(self, items: dict[int, int]) -> None:
        self._records = SortedRecords(_ITEM.size, starmap(_ITEM.pack, sorted(items.items())))

    def __contains__(self, key: object) -> bool:
        return isinstance(key, int) and self.get(key) is not None

    def __len__(self) -> int:
        return self._records.count

    def __iter__(self) -> Iterator[int]:
        return map(itemgetter(0), self.pairs())

    def pairs(self) -> Iterator[tuple[int, int]]:
        """Like `items`, without a search for each."""
        return chain.from_iterable(map(_ITEM.iter_unpack, self._records.pages))

    def get(self, key: int, default: Any = None) -> Any:
        record = self._records.ceiling(prefix := key.to_bytes(KEY_BYTES))
        return int.from_bytes(record[KEY_BYTES:]) if record[:KEY_BYTES] == prefix else default

    def __getitem__(self, key: int) -> int:
        value: int | None = self.get(key)
        if value is None:
            raise KeyError(key)
        return value

    def __setitem__(self, key: int, value: int) -> None:
        self._records.put(_ITEM.pack(key, value), KEY_BYTES)

    def __delitem__(self, key: int) -> None:
        if not self._records.discard(key.to_bytes(KEY_BYTES)):
            raise KeyError(key)

    @property
    def memory_bytes(self) -> int:
        return self._records.memory_bytes


ByKey = dict[int, int] | KeyTable
"""Replicas may differ in which of the two they have."""


def packed_if_large(table: ByKey, spared: int = 0) -> ByKey:
    """The same items, in the form that suits their number. `spared` of them do not count."""
    if isinstance(table, dict):
        return KeyTable(table) if len(table) - spared > DICT_ITEMS_MAX else table
    return dict(table.pairs()) if len(table) - spared <= DICT_ITEMS_MAX // 2 else table


def sorted_items(table: ByKey) -> Iterator[tuple[int, int]]:
    return iter(sorted(table.items())) if isinstance(table, dict) else table.pairs()


def items_bytes(table: ByKey) -> int:
    """Its memory beside the `shallow_bytes` of its owner."""
    return 2 * NUMBER_BYTES * len(table) if isinstance(table, dict) else table.memory_bytes

"""How much of the table `live` each group takes. All groups share that table, and LMDB measures only whole ones.

A start divides the table's pages among the groups by their keys. From then on, the pages that a change takes or frees
count for the group that made it. Nothing is stored, so it holds for the data directory of any release.
"""

import zlib
from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any

from node.storage.lmdb import schema

SAMPLES_MAX = 2048
"""A start reads about so many values to learn their sizes. LMDB tells no size without reading the value."""
LEAF_KEY_BYTES = 24
"""What a key takes on a leaf page, without its value."""


class LiveSizes:
    """Any thread may call `size_bytes`. The other methods are for the one that writes."""

    def __init__(self, environment: Any, table: Any) -> None:
        self._table = table
        with environment.begin(buffers=True) as txn:
            # By group, about its bytes; replaced, and never changed.
            self._bytes_by_group = _estimate_group_bytes(txn, table)
        self._uncommitted: Counter[int] = Counter()

    def size_bytes(self, txn: Any, group: int) -> int:
        """The sizes of all groups add up to that of the table."""
        weights = self._bytes_by_group
        if group not in weights:
            return 0
        return page_bytes(txn.stat(self._table)) * weights[group] // sum(weights.values())

    def begin(self) -> None:
        """Forget the changes of a transaction that has failed."""
        self._uncommitted.clear()

    @contextmanager
    def tracking_changes(self, txn: Any, group: int) -> Iterator[None]:
        before = page_bytes(txn.stat(self._table))
        yield
        self._uncommitted[group] += page_bytes(txn.stat(self._table)) - before

    @contextmanager
    def committing(self, txn: Any) -> Iterator[None]:
        weights = dict(self._bytes_by_group)
        for group, size_bytes in self._uncommitted.items():
            prefix = schema.group_prefix(group)
            with txn.cursor(self._table) as cursor:
                has_rows = cursor.set_range(prefix) and cursor.key().startswith(prefix)
            weight = weights.pop(group, 0) + size_bytes
            if has_rows:
                weights[group] = max(weight, 1)
        yield
        self._bytes_by_group = weights
        self._uncommitted.clear()


def page_bytes(stat: Mapping[str, int]) -> int:
    return (stat["branch_pages"] + stat["leaf_pages"] + stat["overflow_pages"]) * stat["psize"]


def _estimate_group_bytes(txn: Any, table: Any) -> dict[int, int]:
    """Walk the keys, and read a sample of the values. Leaf pages are not full, so they are divided separately."""
    stat = txn.stat(table)
    psize, stride = stat["psize"], stat["entries"] // SAMPLES_MAX + 1
    on_leaves: Counter[int] = Counter()
    on_own_pages: Counter[int] = Counter()
    with txn.cursor(table) as cursor:
        for key in cursor.iternext(values=False):
            group = schema.group_of(key)
            on_leaves[group] += LEAF_KEY_BYTES
            if zlib.crc32(key) % stride == 0:  # each n-th key could always be the same piece of its entry
                length = len(cursor.value())
                if length + LEAF_KEY_BYTES > psize // 2:
                    on_own_pages[group] += -(-length // psize) * stride
                else:
                    on_leaves[group] += length * stride
    overflow_bytes = stat["overflow_pages"] * psize
    leaf_share = (page_bytes(stat) - overflow_bytes) / max(on_leaves.total(), 1)
    overflow_share = overflow_bytes / max(on_own_pages.total(), 1)
    return {
        group: int(size * leaf_share + on_own_pages[group] * overflow_share) + 1
        for group, size in on_leaves.items()
    }

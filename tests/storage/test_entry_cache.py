"""Entries that nobody needs leave the cache early."""

from node.storage.entry_cache import ENTRY_OVERHEAD_BYTES, EntryCache
from tests.storage.conftest import entry

ENTRY_BYTES = 10 + ENTRY_OVERHEAD_BYTES


def cached(cache: EntryCache) -> list[int]:
    return [index for index in range(10) if cache.get(1, index)]


def test_sifting_spares_what_is_needed_new_or_not_durable_and_keeps_the_order() -> None:
    cache = EntryCache(6 * ENTRY_BYTES)
    for write, index in enumerate([1, 2, 3, 4, 4], 1):
        cache.put(1, entry(index, bytes(10)), write)
    cache.settle(4)
    for left in ([1, 2, 3, 4], [2, 4], [2, 4]):
        cache.prune_unneeded(lambda _group, index: index == 2)
        assert cached(cache) == left
    assert cache.bytes == 2 * ENTRY_BYTES
    cache.settle(5)
    for index in range(5, 10):
        cache.put(1, entry(index, bytes(10)), 6)
    assert cached(cache) == [4, 5, 6, 7, 8, 9]
    cache.settle(6)
    cache.drop_durable()
    assert cache.bytes == 0

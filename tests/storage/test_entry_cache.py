"""Entries that nobody needs leave the cache early."""

import tracemalloc

import pytest

from cluster.types import Entry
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


def test_entries_that_were_needed_for_a_while_do_not_fill_the_cache() -> None:
    cache, needed = EntryCache(1000 * ENTRY_BYTES), {0}
    for index in range(500):
        cache.put(1, entry(index, bytes(10)), index)
        cache.settle(index)
        needed.add(index)
        if index > 20:
            needed.remove(index - 20)
        cache.prune_unneeded(lambda _group, each: each in needed)
        assert all(cache.get(1, each) for each in needed)
        assert cache.bytes <= 30 * ENTRY_BYTES


def test_rechecked_entries_are_evicted_oldest_first() -> None:
    cache = EntryCache(20 * ENTRY_BYTES)
    for index in range(100):
        cache.put(1, entry(index, bytes(10)), index)
        cache.settle(index)
        cache.prune_unneeded(lambda _group, _index: True)
        assert [each for each in range(100) if cache.get(1, each)] == list(range(index + 1))[-20:]


def test_full_cache_takes_the_memory_that_it_counts() -> None:
    cache = EntryCache(1 << 20)
    tracemalloc.start()
    try:
        for index in range(1000, 7000):
            cache.put(1, Entry(index, 1, 0, 1000 * index, bytes(10)), index + 1)
            cache.settle(index)
        taken_bytes, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert taken_bytes == pytest.approx(cache.bytes, rel=0.15)

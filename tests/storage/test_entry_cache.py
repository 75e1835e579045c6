"""Entries that are old, or that nobody needs, leave the cache early."""

import tracemalloc

import pytest

from cluster.types import Entry
from node.storage.entry_cache import AGE_PRUNES_MAX, ENTRY_OVERHEAD_BYTES, EntryCache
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


def test_entries_that_stay_needed_leave_when_they_are_old() -> None:
    cache = EntryCache(1000 * ENTRY_BYTES)
    for index in range(1, 200):
        cache.put(1, entry(index, bytes(10)), index)
        cache.settle(index)
        cache.prune_unneeded(lambda _group, _index: True)
        young = list(range(1, index + 1))[-AGE_PRUNES_MAX:]
        assert [each for each in range(200) if cache.get(1, each)] == young
        assert cache.bytes == len(young) * ENTRY_BYTES


def test_idle_cache_keeps_only_what_is_not_durable() -> None:
    cache = EntryCache(1000 * ENTRY_BYTES)
    for write, index in enumerate([1, 2], 1):
        cache.put(1, entry(index, bytes(10)), write)
    cache.settle(2)
    for _ in range(2):
        cache.prune_unneeded(lambda _group, _index: True)
    cache.put(1, entry(2, bytes(10)), 3)
    for _ in range(2 * AGE_PRUNES_MAX):
        cache.prune_unneeded(lambda _group, _index: True)
    assert (cached(cache), cache.bytes) == ([2], ENTRY_BYTES)


def test_needed_entries_are_evicted_oldest_first() -> None:
    cache = EntryCache(20 * ENTRY_BYTES)
    for index in range(100):
        cache.put(1, entry(index, bytes(10)), index + 1)
        cache.settle(index + 1)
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

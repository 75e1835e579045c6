"""Entries that are old, or that nobody needs, leave the cache early."""

import tracemalloc

import pytest

from cluster.interfaces import GroupWrite
from cluster.types import Entry
from node.storage.entry_cache import AGE_PRUNES_MAX, ENTRY_OVERHEAD_BYTES, EntryCache
from node.storage.log_store import TIMESTAMP_SCAN_MAX
from tests.storage.conftest import entries, entry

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
    cache = EntryCache(5 * ENTRY_BYTES)
    for index in range(100):
        cache.put(1, entry(index, bytes(10)), index + 1)
        cache.settle(index + 1)
        cache.prune_unneeded(lambda _group, _index: True)
        assert [each for each in range(100) if cache.get(1, each)] == list(range(index + 1))[-5:]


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


def test_entry_that_was_read_back_leaves_when_it_is_old(harness) -> None:
    store = harness.store
    harness.write(GroupWrite(1, entries=entries(1, 2)))
    store.drop_caches()
    first = store.entry(1, 1)
    for _ in range(AGE_PRUNES_MAX + 1):
        assert store.entry(1, 1) is first
        store.prune_cache(lambda _group, _index: True)
    again = store.entry(1, 1)
    assert again == first
    assert again is not first


def test_times_of_consumed_entries_leave_though_needed_ones_come_before_them(harness) -> None:
    store, end = harness.store, 3 * TIMESTAMP_SCAN_MAX
    harness.write(GroupWrite(1, entries=entries(1, end)))
    for index in range(1, end):
        store.time(1, index)
    needed = range(1, 2 * TIMESTAMP_SCAN_MAX)
    for _ in range(3):
        store.prune_cache(lambda _group, index: index in needed)
    assert store._timestamp_cache == {(1, index): entry(index).ts for index in needed}

"""Reads of a real file whose pages are not in memory."""

import os
from collections.abc import Callable, Iterator
from queue import SimpleQueue

import pytest

from cluster.interfaces import GroupWrite, ReadPending
from cluster.types import Entry
from node.storage import prefetcher
from node.storage.lmdb import schema
from node.storage.prefetcher import major_faults
from tests.storage.conftest import FIRST, Harness, entry

SIZES = (100, 1_000, 100, 5_000) * 25 + (200_000,)
ENTRIES = [entry(index, b"x" * SIZES[index % len(SIZES)]) for index in range(1, 2_001)]
IN_LOG, BESIDE_LOG = 1, 2


class Reader:
    """Stands in for the event loop. `waits` counts the reports that it has needed."""

    def __init__(self, harness: Harness) -> None:
        self.store, self._path, self.waits = harness.store, harness.path, 0
        self._calls: SimpleQueue[Callable[[], None]] = SimpleQueue()
        self.store.prefetcher.start(self._calls.put, lambda: None, lambda error: pytest.fail(repr(error)))

    def evict(self) -> None:
        with (self._path / "data.mdb").open("rb") as file:
            os.fsync(file.fileno())
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    def attempt(self, group: int, index: int) -> Entry | None:
        try:
            return self.store.entry_nowait(group, index)
        except ReadPending:
            return None

    def wait(self) -> None:
        self._calls.get(timeout=30)()
        self.waits += 1

    def read(self, group: int, index: int) -> Entry:
        while (found := self.attempt(group, index)) is None:
            self.wait()
        return found


@pytest.fixture
def reader(harness: Harness, monkeypatch: pytest.MonkeyPatch) -> Iterator[Reader]:
    monkeypatch.setattr("node.storage.group_log.PAGE_FAULT_S_MIN", 0)
    harness.store.form(BESIDE_LOG, FIRST)
    harness.write(GroupWrite(IN_LOG, entries=ENTRIES), GroupWrite(BESIDE_LOG, live_rows=ENTRIES))
    again = harness.reopen()
    again.environment.lmdb.set_mapsize(2 << 30)  # it maps the file anew: mapped pages cannot be evicted
    yield Reader(again)
    again.store.prefetcher.close()
    again.close()


@pytest.fixture
def thrashing(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each read faults, as if pages were dropped as soon as they are loaded."""
    monkeypatch.setattr(prefetcher, "major_faults", iter(range(1, 1 << 30)).__next__)


@pytest.mark.parametrize("group", [IN_LOG, BESIDE_LOG])
def test_cold_entries_come_in_few_windows_and_the_loop_hardly_faults(reader: Reader, group: int) -> None:
    reader.evict()
    before = major_faults()
    assert [reader.read(group, each.index) for each in ENTRIES] == ENTRIES
    if major_faults() == before:
        pytest.skip("this file system keeps its pages")
    assert major_faults() - before < 50  # of 2,000 pages
    assert 0 < reader.waits < 50


def test_windows_of_earlier_readers_do_not_cut_the_read_ahead_short(reader: Reader, monkeypatch) -> None:
    monkeypatch.setattr(prefetcher, "major_faults", lambda: 1)
    monkeypatch.setattr(prefetcher, "COLD_TIMEOUT_S", 3_600)
    for index in range(1_901, 0, -202):
        reader.read(IN_LOG, index)
    cold, starts = reader.store.prefetcher, []
    request = cold._request

    def noting(key, size_bytes) -> None:
        if size_bytes == prefetcher.WINDOW_BYTES_MIN and key not in cold._requested:
            starts.append(key)
        request(key, size_bytes)

    while cold._requested:
        reader.wait()
    for window in cold._windows:
        window.is_read, window.has_more = True, False
    monkeypatch.setattr(cold, "_request", noting)
    for each in ENTRIES:
        assert reader.read(IN_LOG, each.index) == each
        while cold._requested:
            reader.wait()
    assert starts == [(IN_LOG, 1)]


def test_warm_entries_are_read_at_once(reader: Reader, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(prefetcher, "major_faults", lambda: 0)
    assert [reader.attempt(IN_LOG, each.index) for each in ENTRIES] == ENTRIES


def test_store_is_warm_again_after_a_time_without_faults(
    reader: Reader, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(prefetcher, "major_faults", lambda: 1)
    monkeypatch.setattr(prefetcher, "COLD_TIMEOUT_S", 0)
    assert reader.attempt(IN_LOG, 1) is None
    reader.wait()
    assert reader.attempt(IN_LOG, 1_500) == ENTRIES[1_499]


@pytest.mark.usefixtures("thrashing")
def test_more_readers_than_windows_all_get_on(reader: Reader, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(prefetcher, "REQUESTS_MAX", 4)
    monkeypatch.setattr(prefetcher, "WINDOWS_MAX", 16)
    waiting = list(range(2_000, 0, -20))
    while waiting := [index for index in waiting if reader.attempt(IN_LOG, index) is None]:
        reader.wait()
        assert reader.waits < 1_000


@pytest.mark.usefixtures("thrashing")
def test_missing_entry_is_reported_by_a_cold_store(reader: Reader) -> None:
    reader.read(IN_LOG, 1)
    with pytest.raises(KeyError):
        reader.read(IN_LOG, 5_000)


@pytest.mark.usefixtures("thrashing")
@pytest.mark.parametrize(
    "byte",
    [b"", pytest.param(b"\0", marks=pytest.mark.long), pytest.param(b"\3", marks=pytest.mark.long), b"\xff"],
)
def test_entry_is_read_if_the_thread_cannot_parse_a_page(
    reader: Reader, monkeypatch: pytest.MonkeyPatch, byte: bytes
) -> None:
    monkeypatch.setattr(
        os, "pread", lambda fd, size, at, real=os.pread: byte * size if size >= 4096 else real(fd, size, at)
    )
    assert reader.read(IN_LOG, 7) == ENTRIES[6]


def test_listing_misses_no_row_across_its_pages(reader: Reader) -> None:
    for group in (IN_LOG, BESIDE_LOG):
        assert list(reader.store.stored_below(group, 1_900, 50)) == list(range(51, 1_901))
        assert [reader.store.last_stored(group, index) for index in (0, 100, 9_999)] == [0, 100, 2_000]


def test_listing_visits_one_key_of_a_large_entry(reader: Reader, monkeypatch: pytest.MonkeyPatch) -> None:
    """Each key costs a page of its value. After a start with a large backlog, those reads held up every turn."""
    keys, split = list[bytes](), schema.split_log_key
    monkeypatch.setattr(schema, "split_log_key", lambda key: keys.append(key) or split(key))
    for group in (IN_LOG, BESIDE_LOG):
        assert list(reader.store.stored_below(group, 2_000)) == list(range(1, 2_001))
    assert len(keys) == 2 * len(ENTRIES)


def test_scattered_entries_are_requested_together_and_bring_no_others(reader: Reader, monkeypatch) -> None:
    monkeypatch.setattr(prefetcher, "major_faults", lambda: 1)
    monkeypatch.setattr(prefetcher, "COLD_TIMEOUT_S", 3_600)
    cold, indexes = reader.store.prefetcher, range(100, 2_000, 101)
    with pytest.raises(ReadPending):
        reader.store.unchecked_range(IN_LOG, 100, 60_000, 140_000)
    reader.wait()
    reader.store.prefetch(IN_LOG, range(100, 200))
    assert not cold._requested  # neighbours are left to the read-ahead
    reader.store.prefetch(IN_LOG, indexes)
    while cold._requested:
        reader.wait()
    assert reader.store.unchecked_range(IN_LOG, 100, 60_000, 140_000) == b"x" * 80_000
    assert all(reader.attempt(IN_LOG, index) for index in indexes[1:])
    assert not cold._requested
    assert [(window.key[1], window.stop) for window in cold._windows] == [
        (each, each + 1) for each in indexes
    ]


@pytest.mark.usefixtures("thrashing")
def test_cold_entry_is_lent_only_when_it_is_prefetched(reader: Reader) -> None:
    def lent() -> list[int]:
        if (loan := reader.store.lend_entries(IN_LOG, [3], 1)) is None:
            return []
        loan.close()
        return list(loan.entries)

    assert (lent(), reader.attempt(IN_LOG, 3)) == ([], None)
    reader.wait()
    assert lent() == [3]


def test_released_entry_is_read_from_the_store_again(reader: Reader) -> None:
    first = reader.read(IN_LOG, 3)
    assert reader.read(IN_LOG, 3).data is first.data
    reader.store.release_entry(IN_LOG, 3)
    again = reader.read(IN_LOG, 3)
    assert again == first and again.data is not first.data

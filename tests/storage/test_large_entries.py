"""A large entry is in memory once at most: on its way into the journal and LMDB, and when it is read back."""

import random
import tracemalloc
from collections.abc import Callable
from pathlib import Path

import pytest

from cluster.interfaces import GroupWrite
from node.storage.delta_writer import TRANSACTION_BYTES_MAX, DeltaWriter
from node.storage.errors import StoreError
from node.storage.journal import journal, record
from node.storage.journal.aio import AsyncWrite
from tests.storage.conftest import FIRST, Harness, entries, entry

LARGE = random.Random(1).randbytes(1 << 20) * 10


def _peak_bytes(action: Callable[[], object]) -> int:
    tracemalloc.start()
    try:
        action()
        return tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()


def test_record_is_written_through_the_one_buffer(harness: Harness, monkeypatch: pytest.MonkeyPatch) -> None:
    begin, sizes = AsyncWrite.begin, set()

    def note(disk, fd, memory, *place):
        sizes.add(len(memory.view))
        begin(disk, fd, memory, *place)

    monkeypatch.setattr(AsyncWrite, "begin", note)
    harness.write(GroupWrite(1, entries=entries(1, 3, LARGE)))
    assert sizes == {journal.BUFFER_BYTES}


def test_record_that_a_crash_ends_between_two_writes_is_torn(tmp_path: Path) -> None:
    harness = Harness(tmp_path)
    harness.store.form(1, FIRST)
    harness.write(GroupWrite(1, entries=[entry(1)]))
    wal, body = harness.environment.journal, record.encode([GroupWrite(1, entries=[entry(2, LARGE)])])
    assert wal.reserve(body.length)
    wal.append(body)
    wal.wait()
    wal.is_appending = False  # the writer must not finish it
    harness.crash()
    harness = Harness(tmp_path)
    assert harness.store.view(1).last_index() == 1
    harness.close()


def test_entry_is_read_from_the_journal_with_one_copy(harness: Harness) -> None:
    """Nor is the next one read, which would not fit."""
    harness.write(GroupWrite(1, entries=entries(1, 3, LARGE)))
    read = []
    assert _peak_bytes(lambda: read.extend(harness.store.view(1).entries(1, 3, 1 << 20))) < 1.3 * len(LARGE)
    assert read == [entry(1, LARGE)]


def test_start_holds_the_journals_segment_once(tmp_path: Path) -> None:
    harness = Harness(tmp_path)
    harness.store.form(1, FIRST)
    harness.write(GroupWrite(1, entries=[entry(1, LARGE), entry(2)]))
    harness.crash()
    opened = []
    assert _peak_bytes(lambda: opened.append(Harness(tmp_path))) < 1.3 * len(LARGE)
    assert opened[0].store.entry(1, 1) == entry(1, LARGE)
    opened[0].close()


def test_flush_that_ends_within_an_entry_is_done_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """LMDB keeps the pages of a transaction in memory, so the entry takes many."""
    harness = Harness(tmp_path)
    harness.store.form(1, FIRST)
    harness.write(GroupWrite(1, entries=[entry(1, LARGE)]))
    harness.crash()
    commit, commits = DeltaWriter._commit, []

    def fail_in_the_middle(writer: DeltaWriter) -> None:
        commits.append(1)
        if len(commits) == len(LARGE) // TRANSACTION_BYTES_MAX // 2:
            raise OSError("the power is gone")
        commit(writer)

    monkeypatch.setattr(DeltaWriter, "_commit", fail_in_the_middle)
    with pytest.raises(StoreError):
        Harness(tmp_path)
    harness = Harness(tmp_path)
    assert harness.store.entry(1, 1) == entry(1, LARGE)
    harness.close()


def test_cache_gives_up_a_large_entry_while_memory_is_short(tmp_path: Path) -> None:
    harness = Harness(tmp_path, cache_bytes_max=2 * len(LARGE))
    harness.store.form(1, FIRST)
    harness.write(GroupWrite(1, entries=[entry(1, LARGE)]))
    assert harness.store.data(1, 1) is LARGE
    harness.store.limit_cache(len(LARGE) // 2)
    assert harness.store.data(1, 1) is not LARGE
    harness.close()

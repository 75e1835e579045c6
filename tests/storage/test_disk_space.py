"""A store without space waits and loses nothing, and what is trimmed makes space again."""

import errno
import os
from pathlib import Path

import lmdb
import pytest

from cluster.interfaces import GroupWrite
from node.runtime.resource_alarms import CLEAR_MS, DiskAlarm, disk_alarm
from node.storage import flusher, writer
from node.storage.disk_space import RESERVE_SEGMENTS, release_reserve
from node.storage.errors import DiskFull, as_store_error
from node.storage.journal.aio import AsyncWrite
from tests.management.advice import advice_of
from tests.storage.conftest import FIRST, SEGMENT_BYTES, Harness, entries, entry
from tests.storage.contents import BODY, fill_until_full


@pytest.fixture(autouse=True)
def quick_attempts(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(flusher, "RETRY_S", 0.002)
    monkeypatch.setattr(writer, "RETRY_S", 0.002)


def test_store_without_space_waits_and_loses_nothing(harness: Harness) -> None:
    """It raises the alarm, can be read and closed, and has everything at the next start."""
    last = fill_until_full(harness)
    assert harness.store.is_full
    assert "writes of this node wait for space" in str(disk_alarm(harness.environment, 0))
    assert harness.store.view(1).entries(1, last + 1, 1 << 40) == entries(1, last + 1, BODY)
    again = harness.reopen()
    assert harness.failures == []
    assert again.store.view(1).entries(1, last + 1, 1 << 40) == entries(1, last + 1, BODY)
    again.close()


@pytest.mark.parametrize(
    ("pause_ms", "percents", "states"),
    [
        (1, [100, 99, 101, 99, 109, 110, 100], "-++++--"),
        (CLEAR_MS // 2, [99, 100, 99, 100, 100, 100], "++++--"),
    ],
    ids=["by a margin", "after a while"],
)
def test_disk_alarm_begins_at_once_and_ends_without_flickering(
    harness: Harness, monkeypatch: pytest.MonkeyPatch, pause_ms: int, percents: list[int], states: str
) -> None:
    space, alarm, seen = harness.environment.space, DiskAlarm(harness.environment, 100 << 30), ""
    monkeypatch.setattr(space, "update", lambda: None)
    for number, percent in enumerate(percents):
        space.free_bytes = percent << 30
        seen += "+" if alarm.poll(number * pause_ms) else "-"
    assert seen == states


def test_trims_make_space_for_the_records_before_them(harness: Harness) -> None:
    """The purge stands behind the record for which LMDB has no space. Free pages count, though the file stays."""
    last = fill_until_full(harness)
    with advice_of("disk", lambda: disk_alarm(harness.environment, 1 << 20)):
        harness.write(GroupWrite(1, compact_to=last - 1, compact_term=1, trims=list(range(1, last))))
        while harness.environment.space.stalled:
            harness.run()
            os.sched_yield()
    again = harness.reopen()
    assert list(again.store.stored_below(1, last)) == [last]
    assert again.store.entry(1, last) == entry(last, BODY)
    again.close()


def test_trims_free_their_space_once_the_journal_is_quiet(
    harness: Harness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(writer, "IDLE_JOURNAL_GROWTH_BYTES_MAX", 1_000)
    harness.write(GroupWrite(1, entries=entries(1, 21, BODY)))
    harness = harness.reopen()
    journal, free_bytes = harness.environment.journal, harness.environment.free_bytes()
    harness.write(GroupWrite(1, compact_to=20, compact_term=1, trims=list(range(1, 21))))
    for index in range(21, 26):
        harness.write(GroupWrite(1, entries=[entry(index)]))
        harness.writer.flush_deletions()
    assert journal.segment == 0
    for _ in range(writer.QUIET_CALLS_MIN):
        harness.writer.flush_deletions()
    assert journal.segment == 1
    while journal.unflushed_bytes:
        harness.run()
    assert harness.environment.free_bytes() >= free_bytes + 20 * len(BODY)
    harness.close()


def test_store_is_full_by_what_only_the_journal_has(harness: Harness) -> None:
    """Nobody measures in between: each record counts at once."""
    space = harness.environment.space
    space._capacity_bytes = space.low_bytes // 4 + 3 * len(BODY) // 2
    found = []
    for index in (1, 2):
        harness.write(GroupWrite(1, entries=[entry(index, BODY)]))
        found.append(harness.store.is_full)
    space.refresh()
    assert [*found, harness.store.is_full] == [False, True, False]


def test_large_record_waits_until_its_file_can_grow(
    harness: Harness, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: object) -> int:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    write = GroupWrite(1, entries=[entry(1, bytes(2 * SEGMENT_BYTES))])
    with monkeypatch.context() as full:
        full.setattr(os, "pwrite", refuse)
        harness.writer.submit(harness.note(write), [write])
        harness.run()
        assert (harness.durable, harness.failures, harness.store.is_full) == ([], [], True)
    harness.wait()
    assert (harness.durable, harness.store.is_full) == ([1], False)


@pytest.mark.parametrize("gets_space", [True, False])
def test_record_waits_if_even_overwriting_needs_space(harness: Harness, *, gets_space: bool) -> None:
    """As with copy-on-write. The store can be closed meanwhile."""
    end = AsyncWrite.end

    def refuse(disk: AsyncWrite) -> int:
        end(disk)
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    write = GroupWrite(1, entries=[entry(1, BODY)])
    with pytest.MonkeyPatch.context() as full:
        full.setattr(AsyncWrite, "end", refuse)
        harness.writer.submit(harness.note(write), [write])
        while not (harness.environment.space.stalled or harness.failures):
            harness.run()
        assert (harness.durable, harness.failures, harness.store.is_full) == ([], [], True)
        if not gets_space:
            harness.reopen().close()
            assert (harness.durable, harness.failures) == ([], [])
            return
    harness.wait()
    assert (harness.durable, harness.store.is_full) == ([1], False)
    assert harness.store.entry(1, 1) == entry(1, BODY)


def test_reserve_lies_behind_the_end_of_the_file(tmp_path: Path) -> None:
    """The file is no longer for it, so a copy has no reserve; a store in quarantine gives it back."""
    harness = Harness(tmp_path)
    harness.store.form(1, FIRST)
    harness.close()
    file = tmp_path / "data.mdb"
    size = file.stat().st_size
    assert size < RESERVE_SEGMENTS * SEGMENT_BYTES <= file.stat().st_blocks * 512
    release_reserve(tmp_path)
    assert file.stat().st_blocks * 512 < RESERVE_SEGMENTS * SEGMENT_BYTES
    assert file.stat().st_size == size


def test_no_store_is_begun_on_a_full_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Half a store would be taken for a damaged one."""
    disk = os.statvfs(tmp_path)
    monkeypatch.setattr(os, "statvfs", lambda _: os.statvfs_result((*disk[:3], 0, 0, *disk[5:])))
    with pytest.raises(DiskFull, match="0 MiB are free"):
        Harness(tmp_path)
    assert not (tmp_path / "data.mdb").exists()


def test_short_write_of_lmdb_is_lack_of_space_only_on_a_full_disk(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    error, disk = lmdb.Error(f"mdb_txn_commit: {os.strerror(errno.EIO)}"), os.statvfs(tmp_path)
    assert not isinstance(as_store_error(error, tmp_path), DiskFull)
    monkeypatch.setattr(os, "statvfs", lambda _: os.statvfs_result((*disk[:3], 0, 0, *disk[5:])))
    assert isinstance(as_store_error(error, tmp_path), DiskFull)

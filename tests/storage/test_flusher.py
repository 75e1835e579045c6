"""What reaches LMDB, and what a start makes of any state in which power loss may leave a directory."""

import queue
import random
import shutil
import threading
from pathlib import Path

import lmdb
import pytest

from cluster.interfaces import GroupWrite
from cluster.types import HardState, SnapshotMeta
from node.storage import delta_writer, flusher
from node.storage.delta import UnflushedDeltas
from node.storage.delta_writer import DeltaWriter
from node.storage.environment import Environment
from node.storage.errors import StoreError
from node.storage.flusher import UNFLUSHED_SEGMENTS_MAX
from node.storage.journal import record
from node.storage.journal.blocks import SECTOR_BYTES, file_bytes
from node.storage.journal.journal import SEGMENTS
from node.storage.log_store import LmdbStore
from tests.sim.disk import Disk
from tests.storage.conftest import FIRST, MAP_BYTES, SEGMENT_BYTES, Harness, entries, entry, finish
from tests.storage.contents import snapshot, stored
from tests.storage.group_life import GROUP, GroupLife, assert_alike, new_disk
from tests.sweeps import sweep


def test_rows_of_a_checkpoint_leave_memory_with_their_flush(harness: Harness) -> None:
    """During a memory alarm, no further flush may come."""
    freed = threading.Event()

    class Row(bytes):
        def __del__(self) -> None:
            freed.set()

    harness.write(
        GroupWrite(1, entries=entries(1, 2), checkpoint=snapshot(1), checkpoint_rows=[(b"key", Row(b"row"))])
    )
    harness.writer.flush_soon()
    while harness.writer.flushed_sequence < harness.environment.journal.sequence:
        harness.run()
    assert freed.wait(30)


def test_trimmed_entries_never_reach_lmdb(harness: Harness) -> None:
    """A message that is consumed soon is written once: its row is left out when the journal is flushed."""
    data = b"x" * 10_000
    last = 0
    for turn in range(200):
        fresh = entries(last + 1, last + 4, data)
        last += 3
        write = GroupWrite(1, entries=fresh, hard_state=HardState(1, 1, last))
        if turn % 4 == 3:
            write.checkpoint = snapshot(last)
            write.compact_to, write.compact_term = last - 1, 1
            write.trims = [index for index in range(last - 12, last) if index > 0 and index != 5]
        harness.write(write)
    assert (harness.path / "data.mdb").stat().st_size < 40 * len(data)
    assert harness.store.data(1, 5) == data
    again = harness.reopen()
    assert stored(again.environment) == [5, last]
    assert list(again.store.stored_below(1, last)) == [5, last]
    assert (again.store.view(1).first_index(), again.store.view(1).last_index()) == (last, last)
    again.close()


def test_many_rows_are_flushed_once_their_segment_is_closed(
    harness: Harness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(flusher, "UNFLUSHED_ROWS_MAX", 3)
    flushed = queue.SimpleQueue()
    own, first = (
        flusher.Flusher(harness.environment, flushed.put, flushed.put),
        harness.environment.journal.sequence + 1,
    )
    for segment in range(3):
        write = GroupWrite(1, checkpoint=snapshot(0), checkpoint_rows=[(b"a", b"1"), (b"b", b"2")])
        own.add(segment, first + segment, record.locate([write], segment, 0))
    assert flushed.get(timeout=30).segment == 0
    assert len(own._unflushed) == 2 and not own._is_due()
    own.close()


def test_entries_are_read_from_the_journal_and_not_kept_in_memory(tmp_path: Path) -> None:
    """Once they are durable, the cache may evict them although LMDB lacks them."""
    large = Harness(tmp_path, cache_bytes_max=100_000, segment_bytes=8 << 20)
    large.store.form(1, FIRST)
    written = [entry(index, b"%d" % index * 20_000) for index in range(1, 101)]
    for one in written:
        large.write(GroupWrite(1, entries=[one], live_rows=[one._replace(index=one.index + 1000)]))
    assert stored(large.environment) == []
    assert large.store._cache.bytes <= 100_000
    view = large.store.view(1)
    assert all(isinstance(found, record.RowLocation) for _, found in view._unflushed.values())
    assert view.entries(1, 101, 1 << 40) == written
    assert [large.store.data(1, index + 1000) for index in range(1, 101)] == [one.data for one in written]
    assert large.store.log_bytes(1) > 2 * sum(len(one.data) for one in written)
    again = large.reopen()
    assert stored(again.environment) == list(range(1, 101))
    assert again.store.view(1).entries(1, 101, 1 << 40) == written
    again.close()


def test_row_that_changed_in_the_journal_is_found_out(harness: Harness) -> None:
    """A location is only a place: the checksum says whether the entry still stands there."""
    environment = harness.environment
    harness.write(GroupWrite(1, entries=[entry(1, b"secret data")]))
    harness.store._cache.drop(1, 1)
    for segment in range(SEGMENTS):
        file = environment.path / f"journal.{segment}"
        file.write_bytes(file.read_bytes().replace(b"secret", b"forged"))
    with pytest.raises(StoreError, match="group 1 index 1"):
        harness.store.data(1, 1)


def test_memory_of_what_is_not_flushed_is_bounded(harness: Harness) -> None:
    """Neither the flusher nor the overlay keeps more than the ring holds."""
    for turn in range(1, 300):
        harness.write(GroupWrite(1, entries=[entry(turn, b"x" * 20_000)], hard_state=HardState(1, 1, turn)))
        assert len(harness.writer._flusher._unflushed) <= SEGMENTS
        assert len(harness.store.view(1)._unflushed) <= SEGMENTS * 3 + 1
        assert harness.environment.journal.unflushed_bytes <= SEGMENTS * SEGMENT_BYTES


def test_what_finds_no_space_is_written_when_there_is_some(
    harness: Harness, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A disk on which LMDB is slower than the journal holds the writer up, and loses nothing."""
    may_flush = threading.Event()
    flush = DeltaWriter.flush
    monkeypatch.setattr(DeltaWriter, "flush", lambda *args: (may_flush.wait(), flush(*args)))
    turns, journal = 2 * SEGMENTS, harness.environment.journal
    for turn in range(1, turns + 1):
        write = GroupWrite(1, entries=[entry(turn, b"x" * (SEGMENT_BYTES - 8192))])
        harness.writer.submit(harness.note(write), [write])
        while journal.is_appending:  # turns that come meanwhile would share one record
            harness.wait()
    assert harness.durable[-1] == SEGMENTS
    assert harness.writer._next_record is not None and not journal.reserve(SEGMENT_BYTES)
    may_flush.set()
    while harness.durable[-1] < turns:
        harness.wait()
    assert harness.store.view(1).last_index() == turns


def test_trimmed_rows_free_their_space_before_the_journal_is_full(harness: Harness) -> None:
    """On a full disk, nothing comes any more that could fill it."""
    last = 2 * SEGMENTS
    for turn in range(1, last + 1):
        write = GroupWrite(1, entries=[entry(turn, b"x" * (SEGMENT_BYTES - 8192))])
        harness.write(write)
    harness.write(
        GroupWrite(1, checkpoint=snapshot(last), compact_to=last - 1, compact_term=1, trims=[*range(1, last)])
    )
    journal = harness.environment.journal
    assert journal.unflushed_bytes > SEGMENT_BYTES
    assert stored(harness.environment)
    harness.writer.flush_soon()
    while journal.unflushed_bytes:
        harness.run()
    harness.write(GroupWrite(1, entries=[entry(last + 1)]))  # the journal goes on in another segment
    again = harness.reopen()
    assert stored(again.environment) == [last, last + 1]
    again.close()


def test_idle_start_passes_over_a_number(tmp_path: Path) -> None:
    """A torn record must not become valid by what a later life writes before it."""
    sequences = []
    for _ in range(3):
        harness = Harness(tmp_path)
        sequences.append(harness.environment.journal.sequence)
        harness.close()
    assert [sequence - sequences[0] for sequence in sequences] == [0, 1, 2]


class Steps:
    """Append, flush and release one by one, in one thread, and a model of what must be found after a crash."""

    def __init__(self, path: Path, seed: int) -> None:
        self.path = path
        self.random = random.Random(seed)
        self.crashes = 0
        self.disk = new_disk()
        self.life = GroupLife(self.random, self.disk)
        self.environment = open_environment(path / "data")
        LmdbStore(self.environment).form(GROUP, FIRST)
        self.lmdb_writer = DeltaWriter(self.environment, self.environment.journal.read)
        self.unflushed = UnflushedDeltas()
        self.flushed: list[int] = []

    def step(self) -> None:
        """A write, and some of the work behind it; the power may go at any point."""
        for write in self.life.next_writes():
            body = record.encode([write])
            while self.full(body.length):
                self.flush_or_release()
            self.disk.note([write])
            self.disk.submit(1, [write])
            journal = self.environment.journal
            assert journal.reserve(body.length)
            end = journal._filled[journal.segment] + file_bytes(body.length)
            journal._extend_segment(journal.segment, end)  # as `append` does before it writes
            before = self.journal_files() if self.random.random() < 0.1 else None
            journaled = finish(journal, body, [write])
            if before is not None:
                self.crash_while_appending(before, body.length)
            self.disk.sync()
            self.unflushed.add(journal.segment, journal.sequence, journaled)
            self.crash_now_and_then()
            if self.random.random() < 0.1:
                self.flush_or_release()

    def full(self, length: int) -> bool:
        journal = self.environment.journal
        filled = journal._filled[journal.segment]
        return not journal._free_segments and filled > 0 and filled + length > SEGMENT_BYTES

    def flush_or_release(self) -> None:
        if self.flushed and self.random.random() < 0.5:
            self.environment.journal.release(self.flushed.pop(0))
        elif len(self.unflushed) > 1 and (
            len(self.unflushed) > UNFLUSHED_SEGMENTS_MAX or self.random.random() < 0.5
        ):
            delta = self.unflushed.take()
            self.lmdb_writer.flush(delta)
            self.flushed.append(delta.segment)
        elif self.lmdb_writer.has_trims:
            self.lmdb_writer.flush(None)
        self.crash_now_and_then()

    def journal_files(self) -> dict[Path, bytes]:
        return {path: path.read_bytes() for path in (self.path / "data").glob("journal.*")}

    def crash_now_and_then(self) -> None:
        if self.random.random() < 0.1:
            self.compare(self.copy(), self.disk)

    def copy(self) -> Path:
        self.crashes += 1
        copy = self.path / f"crash-{self.crashes}"
        shutil.copytree(self.path / "data", copy)
        return copy

    def crash_while_appending(self, before: dict[Path, bytes], length: int) -> None:
        """Some sectors of the append are not on the disk."""
        copy = self.copy()
        journal = self.environment.journal
        path = self.path / "data" / f"journal.{journal.segment}"
        data, old = bytearray(path.read_bytes()), before[path]
        end = journal._filled[journal.segment]
        torn = False
        for at in range(end - file_bytes(length), end, SECTOR_BYTES):
            if self.random.random() < 0.3:
                torn = True
                data[at : at + SECTOR_BYTES] = old[at : at + SECTOR_BYTES]
        (copy / path.name).write_bytes(data)
        lost = Disk()
        lost.durable = lost.images = self.disk.durable
        self.compare(copy, lost if torn else self.disk)

    def compare(self, path: Path, disk: Disk) -> None:
        """A start from this copy finds what is durable, and the next one too."""
        for _ in range(2):
            environment = open_environment(path)
            assert_alike(LmdbStore(environment), disk)
            environment.close()
        shutil.rmtree(path)


def open_environment(path: Path) -> Environment:
    return Environment(
        path, cluster="c", node="n1", sync=False, map_bytes=MAP_BYTES, segment_bytes=SEGMENT_BYTES
    )


@pytest.mark.parametrize("seed", sweep(range(6), sample=[0]))
def test_every_crash_leaves_what_was_durable(tmp_path: Path, seed: int) -> None:
    """Power may go between or within append, flush and release: recovery finds each durable write, none torn."""
    steps = Steps(tmp_path, seed)
    for _ in range(100):
        steps.step()
    assert steps.crashes > 10
    steps.environment.close()


@pytest.mark.parametrize("seed", sweep(range(3), sample=[0]))
def test_crash_between_the_transactions_of_a_flush_leaves_what_was_durable(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, seed: int
) -> None:
    """The next start flushes all of it once more, over what had come to LMDB; so does the one after an early end."""
    steps = Steps(tmp_path, seed)
    broken_off = 0
    monkeypatch.setattr(delta_writer, "TRANSACTION_BYTES_MAX", 1)
    count_bytes = DeltaWriter._count_bytes

    def crash_behind(lmdb_writer: DeltaWriter, size: int) -> None:
        nonlocal broken_off
        count_bytes(lmdb_writer, size)
        if lmdb_writer is steps.lmdb_writer and steps.random.random() < 0.1:
            broken_off += 1
            copy = steps.copy()
            with monkeypatch.context() as early:
                early.setattr(Environment, "put_flushed", end)
                environment = open_environment(copy)
                with pytest.raises(StoreError, match="the process ends"):
                    LmdbStore(environment)
                environment.close()
            steps.compare(copy, steps.disk)

    def end(*_: object) -> None:
        raise lmdb.Error("the process ends")

    monkeypatch.setattr(DeltaWriter, "_count_bytes", crash_behind)
    for _ in range(100):
        steps.step()
    assert broken_off > 5
    steps.environment.close()


@pytest.mark.parametrize("is_followed", [False, True])
def test_deleted_replica_goes_in_small_steps_that_no_flush_waits_for(
    harness: Harness, monkeypatch: pytest.MonkeyPatch, *, is_followed: bool
) -> None:
    """The process ends when most of its rows are still there. They count no more, also for the next replica."""
    monkeypatch.setattr(delta_writer, "TRIMS_PER_TXN_MAX", 10)
    harness.write(GroupWrite(1, entries=[entry(index, b"old" * 500) for index in range(1, 101)]))
    harness = harness.reopen()
    environment, used_bytes = harness.environment, harness.environment.used_bytes()
    with monkeypatch.context() as paused:
        paused.setattr(DeltaWriter, "has_trims", False)
        harness.write(
            GroupWrite(1, install=SnapshotMeta(0, 0, 0, FIRST, 0), hard_state=HardState(1, 0, 0, True))
        )
        harness.writer.flush_deletions()
        while harness.store.has_unflushed_deletion:
            harness.run()
        assert environment.used_bytes() > 0.8 * used_bytes
        assert list(harness.store.stored_below(1, 100)) == []
        for read in (harness.store.data, harness.store.time):
            with pytest.raises(KeyError):
                read(1, 100)
        if is_followed:
            harness.write(GroupWrite(1, entries=[entry(1, b"new")]))
        harness.crash()
    harness = Harness(harness.path)
    assert harness.environment.used_bytes() < 0.2 * used_bytes
    assert [harness.store.data(1, index) for index in harness.store.stored_below(1, 100)] == [
        b"new"
    ] * is_followed
    harness.close()


def test_each_piece_of_a_large_entry_counts_for_a_transaction(
    harness: Harness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(delta_writer, "TRIMS_PER_TXN_MAX", 8)
    monkeypatch.setattr(delta_writer, "BATCH_TRIMS_MAX", 1)
    harness.write(GroupWrite(1, entries=[entry(index, bytes(250_000)) for index in range(1, 10)]))
    harness = harness.reopen()
    lmdb = harness.environment.lmdb
    before = lmdb.info()["last_txnid"]
    DeltaWriter(harness.environment, harness.environment.journal.read).trim_early([(1, [*range(1, 9)])])
    assert lmdb.info()["last_txnid"] - before > 8 * 4 // delta_writer.TRIMS_PER_TXN_MAX
    harness.close()

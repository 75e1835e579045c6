"""Large writes that are retained go into LMDB without the journal, and are as safe as any other."""

import errno
import os
import random
import shutil
import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Any

import pytest

from cluster.interfaces import GroupWrite
from node.storage import bypass
from node.storage.delta_writer import DeltaWriter
from node.storage.environment import Environment
from node.storage.errors import DamagedStore
from node.storage.journal.journal import Journal
from node.storage.lmdb.meta_table import JournalProgress
from node.storage.log_store import LmdbStore
from tests.storage.conftest import FIRST, MAP_BYTES, Harness, entries, entry
from tests.storage.group_life import GROUP, GroupLife, assert_alike, new_disk
from tests.sweeps import sweep

SEGMENT_BYTES = 1 << 20
COST_BYTES = 96 << 10
LARGE = random.Random(1).randbytes(256 << 10)
OTHER = 2


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Harness]:
    monkeypatch.setattr(bypass, "TRANSACTION_COST_BYTES", COST_BYTES)
    monkeypatch.setattr(bypass, "OPEN_CREDIT_BYTES_MAX", 8 * COST_BYTES)
    harness = Harness(tmp_path / "data", cache_bytes_max=4 * SEGMENT_BYTES, segment_bytes=SEGMENT_BYTES)
    for group in (GROUP, OTHER):
        harness.store.form(group, FIRST)
    yield harness
    if harness.environment.is_open:
        harness.close()


@pytest.fixture
def traffic(monkeypatch: pytest.MonkeyPatch) -> Counter[str]:
    """The bytes that journals have `written` and `read`."""
    counts: Counter[str] = Counter()
    append, read = Journal.append, Journal.read
    monkeypatch.setattr(
        Journal, "append", lambda own, body: counts.update(written=body.length) or append(own, body)
    )
    monkeypatch.setattr(Journal, "read", lambda own, at: counts.update(read=at.length) or read(own, at))
    return counts


def next_write(
    node: Harness, data: bytes = LARGE, group: int = GROUP, *, is_retained: bool = True
) -> GroupWrite:
    index = node.store.view(group).last_index() + 1
    return GroupWrite(group, entries=[entry(index, data)], is_retained=is_retained)


def is_bypassed(node: Harness, write: GroupWrite) -> bool:
    before = node.environment.direct_commits
    node.write(write)
    return node.environment.direct_commits > before


def open_path(node: Harness) -> None:
    assert any(is_bypassed(node, next_write(node)) for _ in range(200))


@contextmanager
def held_transactions() -> Iterator[None]:
    may_go_on, write_directly = threading.Event(), DeltaWriter.write_directly
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(DeltaWriter, "write_directly", lambda *args: may_go_on.wait() and write_directly(*args))
        try:
            yield
        finally:
            may_go_on.set()


def opened(path: Path) -> Environment:
    return Environment(
        path, cluster="c", node="n1", sync=False, map_bytes=MAP_BYTES, segment_bytes=SEGMENT_BYTES
    )


def assert_holds(path: Path, count: int) -> None:
    with closing(opened(path)) as environment:
        assert LmdbStore(environment).view(GROUP).entries(1, count + 1, 1 << 40) == entries(
            1, count + 1, LARGE
        )


def test_retained_bytes_are_written_once_and_not_read_back(node: Harness, traffic: Counter[str]) -> None:
    open_path(node)
    traffic.clear()
    for _ in range(40):
        node.write(next_write(node))
    assert traffic["written"] < 40 * 100 and traffic["read"] == 0
    node.crash()
    assert_holds(node.path, node.store.view(GROUP).last_index())


@pytest.mark.parametrize(
    ("data", "is_retained"), [(LARGE, False), (LARGE[:30_000], True)], ids=["queue", "small"]
)
def test_other_writes_stay_in_the_journal(node: Harness, data: bytes, is_retained: bool) -> None:
    assert not any(is_bypassed(node, next_write(node, data, is_retained=is_retained)) for _ in range(60))


def test_small_writes_return_to_the_journal(node: Harness) -> None:
    open_path(node)
    for _ in range(20):
        node.write(next_write(node))
    ways = [is_bypassed(node, next_write(node, b"small")) for _ in range(12)]
    assert ways[0] and not any(ways[8:])
    open_path(node)


def test_idle_path_closes(node: Harness) -> None:
    open_path(node)
    node.writer.flush_deletions()
    node.writer.flush_deletions()
    assert not is_bypassed(node, next_write(node))


def test_stream_earns_the_flush_of_what_other_groups_have_in_the_journal(node: Harness) -> None:
    """Their entries may be about to die."""
    for _ in range(18):
        node.write(next_write(node, group=OTHER, is_retained=False))
    for _ in range(12):
        node.write(next_write(node))
    assert node.store.view(OTHER).has_journaled_writes and not node.environment.direct_commits
    open_path(node)


def test_other_groups_do_not_wait_for_a_direct_write(node: Harness) -> None:
    open_path(node)
    with held_transactions():
        late = node.submit(next_write(node))
        small = node.submit(next_write(node, b"small", OTHER, is_retained=False))
        while node.reached < small:
            node.wait()
        assert node.late_turns == {GROUP: late} and node.writer.unwritten_bytes == len(LARGE)
        mark = node.store.mark
    node.wait_for(small)
    assert node.store.mark > mark, "a copy of the store without the write would have the same mark"


def test_close_keeps_what_waits_in_a_path(node: Harness) -> None:
    open_path(node)
    for _ in range(12):
        last = node.submit(next_write(node))
    count = node.store.view(GROUP).last_index()
    node.close()
    assert node.durable[-1] == last
    assert_holds(node.path, count)


def test_journal_takes_the_writes_for_which_lmdb_has_no_space(node: Harness, traffic: Counter[str]) -> None:
    def refuse(*_: Any) -> None:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    open_path(node)
    before, count = traffic["written"], node.store.view(GROUP).last_index() + 3
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(DeltaWriter, "_commit", refuse)
        node.wait_for([node.submit(next_write(node)) for _ in range(3)][-1])
        assert not node.failures and traffic["written"] - before > 3 * len(LARGE)
        node.crash()
    assert_holds(node.path, count)


def test_full_disk_closes_the_paths(node: Harness) -> None:
    open_path(node)
    node.environment.space.stall("test")
    assert not any(is_bypassed(node, next_write(node)) for _ in range(15))


@pytest.mark.parametrize("is_closing", [False, True])
def test_failed_transaction_is_never_reported(
    node: Harness, monkeypatch: pytest.MonkeyPatch, is_closing: bool
) -> None:
    """It may be on the disk, so the journal must not get its writes either."""

    def fail(*_: Any) -> None:
        raise OSError(errno.EIO, os.strerror(errno.EIO))

    open_path(node)
    reported = node.durable[-1]
    monkeypatch.setattr(DeltaWriter, "_commit", fail)
    number = node.submit(next_write(node))
    if not is_closing:
        node.wait_for(number)
    node.close()
    assert len(node.failures) == 1 and node.durable[-1] == reported


def test_replay_notices_that_lmdb_has_lost_a_direct_write(node: Harness, tmp_path: Path) -> None:
    open_path(node)
    with node.environment.lmdb.begin(write=True):
        shutil.copy(node.path / "data.mdb", tmp_path)
    assert is_bypassed(node, next_write(node))
    node.write(next_write(node, group=OTHER, is_retained=False))
    node.crash()
    shutil.copy(tmp_path / "data.mdb", node.path)
    with closing(opened(node.path)) as environment:
        kept = environment.journal.records_until_gap()
        assert kept and not any(each.entries for record in kept for each in record.writes)
        with pytest.raises(DamagedStore, match="has a receipt"):
            LmdbStore(environment)


def test_retained_segment_is_flushed_from_memory(node: Harness, traffic: Counter[str]) -> None:
    for _ in range(40):
        node.write(next_write(node, LARGE[:30_000]))
    while node.environment.journal.unflushed_bytes > SEGMENT_BYTES:
        node.run()
    assert traffic["read"] == 0 and node.environment.log_bytes(GROUP) > SEGMENT_BYTES // 2


def test_flush_takes_no_entry_from_memory_that_is_not_durable(node: Harness) -> None:
    node.write(GroupWrite(GROUP, entries=[entry(1, b"durable")]))
    node.note(GroupWrite(GROUP, truncate_from=1, entries=[entry(1, b"only noted", term=2)]))
    node.close()
    with closing(opened(node.path)) as environment:
        assert LmdbStore(environment).data(GROUP, 1) == b"durable"


@pytest.mark.parametrize("seed", sweep(range(3), sample=[0]))
def test_any_moment_leaves_a_prefix_with_all_that_was_reported(
    node: Harness, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, seed: int
) -> None:
    """A path opens and closes all the time, while several turns are on their way."""
    monkeypatch.setattr(bypass, "TRANSACTION_COST_BYTES", 1_000)
    monkeypatch.setattr(bypass, "OPENING_CREDIT_BYTES", -SEGMENT_BYTES)
    draw, disk = random.Random(seed), new_disk()
    life, turns = GroupLife(draw, disk), []
    for step in range(1, 301):
        writes = life.next_writes()
        for write in writes:
            write.is_retained = draw.random() < 0.9
        disk.note(writes)
        turns.append(writes)
        node.submit(*writes, next_write(node, b"small", OTHER, is_retained=False))
        node.wait_for(step - draw.randrange(4))
        if step % 30 == 0:
            assert_alike(node.store, disk)
            with node.environment.lmdb.begin(write=True):
                copy = shutil.copytree(node.path, tmp_path / "copy")
            assert _is_a_prefix(copy, turns, node.durable[-1])
            shutil.rmtree(copy)
    assert node.environment.direct_commits > 10
    node.wait_for(len(turns))
    node.crash()
    assert _is_a_prefix(node.path, turns, len(turns))


def _is_a_prefix(path: Path, turns: list[list[GroupWrite]], reported: int) -> bool:
    disk = new_disk()
    with closing(opened(path)) as environment:
        store = LmdbStore(environment)
        for number, writes in enumerate(turns, 1):
            for write in writes or [GroupWrite(GROUP)]:
                disk.note([write])
                with suppress(AssertionError):
                    if number > reported or (number == reported and (not writes or write is writes[-1])):
                        assert_alike(store, disk)
                        return store.view(OTHER).last_index() >= reported
    return False


def test_start_notices_that_the_file_has_lost_its_end(node: Harness) -> None:
    """Many direct transactions may follow the last flush of the journal.

    Mostly the end holds only entries. If LMDB has put a page of a table there, the start misses that page first.
    """
    open_path(node)
    for _ in range(8):
        assert is_bypassed(node, next_write(node))
    recorded_bytes = JournalProgress.parse(node.environment.meta.require(b"journal")).file_bytes
    node.crash()
    file = node.path / "data.mdb"
    os.truncate(file, file.stat().st_size - 2 * len(LARGE))
    assert file.stat().st_size < recorded_bytes
    with pytest.raises(DamagedStore, match=r"bytes and had|page \d+ is torn"):
        opened(node.path).close()


def test_replay_notices_that_the_journal_is_older_than_a_direct_write(node: Harness, tmp_path: Path) -> None:
    open_path(node)
    older = shutil.copytree(node.path, tmp_path / "older", ignore=shutil.ignore_patterns("data.mdb"))
    node.write(next_write(node, b"small", OTHER, is_retained=False))
    assert is_bypassed(node, next_write(node))
    node.crash()
    shutil.copytree(older, node.path, dirs_exist_ok=True)
    with closing(opened(node.path)) as environment, pytest.raises(DamagedStore):
        LmdbStore(environment)

"""The scrub's checks find each change in real files, and take nothing that a store does for one."""

import errno
import os
import random
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from resource import RUSAGE_THREAD, getrusage

import lmdb
import pytest

from cluster.interfaces import GroupWrite
from cluster.packed_rows import PackedRows
from cluster.types import SnapshotMeta
from node.storage.environment import Environment
from node.storage.lmdb import schema
from node.storage.scrub.segments import SEGMENT_NAMES, check_segment
from node.storage.scrub.state import Cursor, Damage, DamageKind
from node.storage.scrub.tables import check_table, table_names
from tests.storage.conftest import FIRST, Harness, entries, entry
from tests.storage.contents import fill, filled, flush
from tests.storage.damage import flip, flip_all
from tests.sweeps import sweep

__all__ = ["filled"]

SIZES = (21, 900, 9_000, schema.PIECE_BYTES_MAX - schema.ENTRY_HEAD_BYTES, 150_000)


def scrub(environment: Environment, rows_max: int = 50) -> list[Damage]:
    found = []
    for name in (*SEGMENT_NAMES, *table_names(environment)):
        check = check_segment if name in SEGMENT_NAMES else partial(check_table, rows_max=rows_max)
        cursor = Cursor(name)
        while cursor is not None:
            damages, cursor, _, _ = check(environment, cursor)
            found += damages
    return found


def place_of(harness: Harness, index: int) -> int:
    """Of an entry's row in LMDB's file. Unused space may have the same bytes."""
    file, head, at = harness.path / "data.mdb", schema.encode_entry(1, entry(index))[0], -1
    while True:
        flip(file, at := file.read_bytes().index(head, at + 1))
        is_used = not harness.store.view(1).raw(index).startswith(head)
        flip(file, at)
        if is_used:
            return at


@pytest.mark.parametrize(
    ("text", "part", "harm"),
    [
        (b"small entry", "log.1", DamageKind.ENTRY),
        (b"large entry", "log.1", DamageKind.ENTRY),
        (b"hollow entry", "live", DamageKind.ENTRY),
        (b"small row", "rows", DamageKind.ROW),
        (b"large row", "rows", DamageKind.ROW),
        (b"TERM", "groups", DamageKind.ROW),
        (b"cluster", "meta", DamageKind.FILE),
    ],
)
def test_flipped_bit_is_found_in_each_kind_of_row(filled: Harness, text, part, harm) -> None:
    assert flip_all(filled.path / "data.mdb", text)
    assert [(each.part, each.harm) for each in scrub(filled.environment)] == [(part, harm)]


@pytest.mark.parametrize("text", [b"small entry", b"large entry", b"hollow entry", b"large row", b"wjr1"])
def test_flipped_bit_is_found_in_an_unflushed_record(harness: Harness, text) -> None:
    fill(harness)
    assert flip_all(harness.path / "journal.0", text)
    assert [(each.part, each.harm) for each in scrub(harness.environment)] == [
        ("journal.0", DamageKind.SEGMENT)
    ]


@pytest.mark.parametrize("segment", [0, 1, 5], ids=["used", "next", "free"])
def test_segment_with_a_bad_stamp_is_filled_anew(harness: Harness, segment) -> None:
    journal = harness.environment.journal
    harness.write(GroupWrite(1, entries=entries(1, 3)))
    flip(harness.path / f"journal.{segment}", 8 * 4096 - 1)
    assert scrub(harness.environment) and not journal.withhold(0)
    flush(harness)
    assert journal.withhold(segment)
    for index in range(3, 40):
        harness.write(GroupWrite(1, entries=[entry(index, bytes(40_000))]))
        if index == 20:
            journal.blank(segment)
            journal.withhold(None)
            assert scrub(harness.environment) == []
    harness.crash()
    again = Harness(harness.path)
    assert len(again.store.view(1).entries(1, 40, 1 << 30)) == 39
    again.close()


def test_copy_beside_the_log_counts_as_the_repair(filled: Harness) -> None:
    flip_all(filled.path / "data.mdb", b"small entry")
    filled.write(GroupWrite(1, live_rows=[entry(200, b"small entry")]))
    flush(filled)
    assert scrub(filled.environment) == []


def test_each_flipped_bit_in_the_structure_of_a_leaf_is_found(filled: Harness) -> None:
    file, draw = filled.path / "data.mdb", random.Random(1)
    page = place_of(filled, 100) // 4096 * 4096
    # Its number, its bounds, some offsets, and the last node without its padding.
    for at in (*range(8), *range(12, 24), *range(4096 - 52, 4095)):
        flip(file, page + at, bit := draw.randrange(8))
        assert scrub(filled.environment), at
        flip(file, page + at, bit)


def test_unreadable_page_hides_no_other_damage(filled: Harness, monkeypatch) -> None:
    file, preadv = filled.path / "data.mdb", os.preadv
    bad = place_of(filled, 100)
    flip_all(file, b"large entry")

    def failing(fd: int, buffers: list, offset: int) -> int:
        if os.fstat(fd).st_ino == file.stat().st_ino and offset <= bad < offset + len(buffers[0]):
            raise OSError(errno.EIO, "Input/output error")
        return preadv(fd, buffers, offset)

    monkeypatch.setattr(os, "preadv", failing)
    assert [each.harm for each in scrub(filled.environment)] == [DamageKind.FILE, DamageKind.ENTRY]


def test_cached_pages_are_read_from_the_disk(filled: Harness) -> None:
    if not os.major(filled.path.stat().st_dev):
        pytest.skip("the temporary directory is on no block device")
    (filled.path / "data.mdb").read_bytes()
    before = getrusage(RUSAGE_THREAD).ru_inblock
    check_table(filled.environment, Cursor("log.1", schema.log_key(201)))
    assert (getrusage(RUSAGE_THREAD).ru_inblock - before) * 512 >= 200_000


def test_tables_of_lmdb_1_0_are_verified_too(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(lmdb, "open", partial(lmdb.open, lib_version=1))
    harness = Harness(tmp_path / "data")
    harness.store.form(1, FIRST)
    fill(harness)
    flush(harness)
    assert flip_all(harness.path / "data.mdb", b"large entry")
    found = scrub(harness.environment)
    harness.close()
    assert [(each.part, each.harm) for each in found] == [("log.1", DamageKind.ENTRY)]


def test_lowered_last_key_does_not_end_the_scrub_before_its_page(harness: Harness) -> None:
    harness.write(GroupWrite(1, entries=entries(1, 258)))
    flush(harness)
    key_at = place_of(harness, 257) - len(schema.log_key(257))
    flip(harness.path / "data.mdb", key_at + 6)  # 257 becomes 1
    assert [(each.part, each.harm) for each in scrub(harness.environment)] == [("log.1", DamageKind.FILE)]


def test_log_that_outgrows_the_scrub_does_not_keep_it(filled: Harness) -> None:
    rest = check_table(filled.environment, Cursor("log.1", schema.log_key(200)), 1).rest
    filled.write(GroupWrite(1, entries=entries(202, 300)))
    flush(filled)
    assert check_table(filled.environment, rest, 1).rest is None


@pytest.mark.parametrize("engine", sweep([0, 1], sample=[1]))
def test_nothing_that_a_store_does_looks_like_damage(tmp_path: Path, monkeypatch, engine) -> None:
    monkeypatch.setattr(lmdb, "open", partial(lmdb.open, lib_version=engine))
    harness, draw, passes = Harness(tmp_path / "data"), random.Random(engine), []
    harness.store.form(1, FIRST)
    with ThreadPoolExecutor(1) as thread:
        for _ in range(150):
            if not passes or passes[-1].done():
                passes.append(thread.submit(scrub, harness.environment, 7))
            harness.write(random_write(harness, draw))
            if draw.random() < 0.1:
                harness.writer.shrink()
    found = [damage for each in passes for damage in each.result()] + scrub(harness.environment)
    harness.close()
    assert (found, harness.failures) == ([], [])


def random_write(harness: Harness, draw: random.Random) -> GroupWrite:
    """Appends, truncates, compacts, trims, hollows, installs a snapshot, or deletes the replica."""
    view, chance = harness.store.view(1), draw.random()
    first, last = view.first_index(), view.last_index()
    rows = {b"%d" % draw.randrange(30): bytes(draw.choice(SIZES)) for _ in range(3)}
    if chance < 0.02:
        return GroupWrite(1, install=SnapshotMeta(0, 0, 0, FIRST, 0))
    if chance < 0.05:
        meta = SnapshotMeta(last + 5, 1, 1, FIRST, 1)
        return GroupWrite(1, install=meta, install_rows=PackedRows.of([*rows.items()]), install_applied=last)
    if chance < 0.15 and last > first:
        return GroupWrite(1, truncate_from=last)
    if chance < 0.3 and last > first:
        meta = SnapshotMeta(last, 1, 1, FIRST, 1)
        return GroupWrite(
            1, checkpoint=meta, checkpoint_rows=[*rows.items()], compact_to=last, compact_term=1
        )
    if chance < 0.45 and (old := list(view.stored_below(first - 1))):
        hollow = entry(old.pop(), bytes(draw.choice(SIZES)))
        return GroupWrite(1, trims=old[::2], live_rows=[hollow], replaced=(hollow.index,))
    size = 2_500_000 if chance > 0.97 else draw.choice(SIZES)
    return GroupWrite(1, entries=entries(last + 1, last + (40 if size < 1000 else 2), bytes(size)))

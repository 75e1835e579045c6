"""A store gives its free pages back to the file system while it is in use, and keeps a reserve among them."""

import errno
import os
import random
import struct
from pathlib import Path

import lmdb
import pytest
from lmdb.verify import verify

from cluster.interfaces import GroupWrite
from node.storage import sparse_file
from node.storage.allocation import allocated_bytes, open_fd
from node.storage.disk_space import RESERVE_SEGMENTS
from node.storage.errors import DamagedStore
from node.storage.lmdb.free_list import FreeList
from node.storage.lmdb.schema import PIECE_BYTES_MAX
from node.storage.sparse_file import SparseFile
from tests.storage.conftest import SEGMENT_BYTES, Harness, entries, entry

BODY = b"x" * 50_000
MIXED = [100, 4_000, 9_000, 30_000, 50_000, PIECE_BYTES_MAX]
EXTENT_TREE_BYTES = 4096
"""The file system may need a block for its own records."""
COUNT = 200
KEPT = range(20, COUNT + 1, 20)
RESERVE_BYTES = RESERVE_SEGMENTS * SEGMENT_BYTES


def emptied(harness: Harness) -> Harness:
    harness.write(GroupWrite(1, entries=entries(1, COUNT + 1, BODY)))
    harness = harness.reopen()
    trims = [index for index in range(1, COUNT) if index not in KEPT]
    harness.write(GroupWrite(1, compact_to=COUNT, compact_term=1, trims=trims))
    return harness.reopen()


def shrink(harness: Harness) -> str:
    harness.writer.shrink()
    while harness.writer.shrinker.is_running and not harness.failures:
        harness.run()
    return harness.writer.shrinker.state


def test_it_gives_back_what_it_has_announced_and_loses_nothing(harness: Harness) -> None:
    harness = emptied(harness)
    announced_bytes = harness.environment.space.reclaimable_bytes
    assert shrink(harness) == "done"
    assert harness.writer.shrinker.released_bytes == pytest.approx(announced_bytes, rel=0.03)
    harness.crash()
    again = Harness(harness.path)
    assert allocated_bytes(again.path / "data.mdb") < 2 * RESERVE_BYTES
    assert [again.store.entry(1, index) for index in KEPT] == [entry(index, BODY) for index in KEPT]
    again.close()


def test_holes_are_no_free_space_of_a_full_disk(harness: Harness, monkeypatch: pytest.MonkeyPatch) -> None:
    harness = emptied(harness)
    shrink(harness)
    disk = os.statvfs(harness.path)
    monkeypatch.setattr(os, "statvfs", lambda _: os.statvfs_result((*disk[:3], 0, 0, *disk[5:])))
    harness = harness.reopen()
    assert harness.environment.free_bytes() == pytest.approx(RESERVE_BYTES, rel=0.2)
    harness.close()


@pytest.mark.parametrize("sizes", [[4_000] * 13, [50_000], [100, 65_000, 4_000, 20_000]])
def test_the_next_writes_fall_into_the_reserve(
    harness: Harness, monkeypatch: pytest.MonkeyPatch, sizes: list[int]
) -> None:
    """Also when the holes are used up, and the file grows again."""
    monkeypatch.setattr(sparse_file, "REFILL_TRANSACTIONS", 1)
    harness = emptied(harness)
    shrink(harness)
    environment, file = harness.environment, harness.path / "data.mdb"
    for number in range(COUNT + 50):
        environment.space.refresh()
        before_bytes = allocated_bytes(file)
        environment.meta.put({b"%d %d" % (number, at): "x" * size for at, size in enumerate(sizes)})
        assert allocated_bytes(file) - before_bytes < len(BODY) // 2, number
    harness.close()


def test_large_transactions_bring_the_refill_forward(
    harness: Harness, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Those that bypass the journal are not divided."""
    monkeypatch.setattr(sparse_file, "TRANSACTION_BYTES", SEGMENT_BYTES // 8)
    harness = emptied(harness)
    shrink(harness)
    environment, file = harness.environment, harness.path / "data.mdb"
    for number in range(20):
        before_bytes = allocated_bytes(file)
        environment.meta.put({b"%d %d" % (number, at): BODY.decode() for at in range(4)})
        assert allocated_bytes(file) - before_bytes < len(BODY) // 2, number
        environment.space.use(4 * len(BODY))
    harness.close()


@pytest.mark.each_choice
@pytest.mark.parametrize("written", [[50_000], [PIECE_BYTES_MAX], MIXED], ids=str)
@pytest.mark.parametrize(
    ("order", "freed"), [("ascending", [50_000]), ("random", [4_000]), ("random", MIXED)]
)
def test_the_reserve_lasts_without_a_refill_among_scattered_holes(
    tmp_path: Path, order: str, freed: list[int], written: list[int]
) -> None:
    """As when another program has filled the disk: no write may need a further block."""
    chance, file = random.Random(1), tmp_path / "data.mdb"
    keys = [b"%06d" % number for number in range(30 * RESERVE_BYTES * len(freed) // sum(freed))]
    with lmdb.open(str(tmp_path), map_size=1 << 28, sync=False) as environment:
        with environment.begin(write=True) as txn:
            for key in keys:
                txn.put(key, bytes(chance.choice(freed)))
        deleted = keys[: len(keys) // 2 : 2] + keys[len(keys) // 2 :]
        if order == "random":
            chance.shuffle(deleted)
        for start in range(0, len(deleted), 40):
            with environment.begin(write=True) as txn:
                for key in deleted[start : start + 40]:
                    txn.delete(key)
        assert sum(SparseFile(tmp_path, environment).punch(RESERVE_BYTES)) > 10 * RESERVE_BYTES
        before_bytes = allocated_bytes(file)
        for number in range(3):
            with environment.begin(write=True) as txn:
                left_bytes = RESERVE_BYTES // 4  # the last quarter is for the pages of the trees
                while (left_bytes := left_bytes - (size := chance.choice(written))) > 0:
                    txn.put(b"new %d %d" % (number, left_bytes), bytes(size))
        assert allocated_bytes(file) - before_bytes <= EXTENT_TREE_BYTES


def test_a_file_system_without_holes_refuses(harness: Harness, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object, **__: object) -> None:
        raise OSError(errno.EOPNOTSUPP, os.strerror(errno.EOPNOTSUPP))

    monkeypatch.setattr(sparse_file, "punch_hole", refuse)
    harness = emptied(harness)
    assert shrink(harness) == "failed"
    assert "drain the node" in harness.writer.shrinker.error
    assert not harness.environment.meta.get(b"sparse") and not harness.failures
    harness.close()


@pytest.mark.parametrize("engine", [0, 1])
def test_no_step_harms_the_file_or_a_reader(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, engine: int
) -> None:
    """Writes come between the steps. The file after each step is what a crash would leave."""
    monkeypatch.setattr(sparse_file, "STEP_PAGES_MAX", 150)
    chance, rows = random.Random(engine), {}

    def change(keys: list[int], sizes: list[int]) -> None:
        with environment.begin(write=True) as txn:
            for key in [b"%d" % each for each in keys]:
                rows[key] = chance.randbytes(chance.choice(sizes))
                txn.put(key, rows[key])

    with lmdb.open(str(tmp_path), map_size=1 << 28, sync=False, lib_version=engine) as environment:
        change(list(range(700)), [100, 5_000, 60_000])
        with environment.begin():
            for key in range(400):
                change([key], [1])
            change(list(range(400, 600)), [1])
        with environment.begin() as reader, open_fd(tmp_path / "data.mdb") as fd:
            seen = dict(rows)
            change(list(range(600, 700)), [1])
            change([0], [1])
            assert FreeList(tmp_path, fd)._table.depth > 1
            released_bytes = 0
            for size_bytes in SparseFile(tmp_path, environment).punch(0):
                released_bytes += size_bytes
                assert verify(str(tmp_path)) == []
                change(chance.sample(range(700), 20), [100, 5_000, 60_000])
            assert dict(reader.cursor()) == seen
        with environment.begin() as txn:
            assert dict(txn.cursor()) == rows
        assert released_bytes > 4 << 20


@pytest.mark.parametrize("field", ["page", "key size"])
def test_a_damaged_list_of_free_pages_is_not_followed(tmp_path: Path, field: str) -> None:
    with lmdb.open(str(tmp_path), sync=False) as environment, open_fd(tmp_path / "data.mdb") as fd:
        for value in (BODY, b"", b"kept"):
            with environment.begin(write=True) as txn:
                txn.put(b"key", value)
        page_bytes = environment.stat()["psize"]
        root_at = FreeList(tmp_path, fd)._table.root * page_bytes
        if field == "page":
            os.pwrite(fd, b"\xff" * 8, root_at + page_bytes - 8)
        else:
            first_cell_at = root_at + int.from_bytes(os.pread(fd, 2, root_at + 16), "little")
            os.pwrite(fd, bytes(2), first_cell_at + 6)
        with pytest.raises(DamagedStore, match="free pages"):
            sum(SparseFile(tmp_path, environment).punch(0))


def test_a_used_page_that_is_listed_as_free_is_not_punched(tmp_path: Path) -> None:
    """Its number is in order and in bounds, and it lies within a value, where no header tells what it is."""
    file = tmp_path / "data.mdb"
    with lmdb.open(str(tmp_path), sync=False) as environment, open_fd(file) as fd:
        with environment.begin():
            for key, value in (
                (b"gone", BODY),
                (b"kept", BODY.upper()),
                (b"gone", b""),
                (b"a", b""),
                (b"b", b""),
            ):
                with environment.begin(write=True) as txn:
                    txn.put(key, value)
        pages = max([pages for _, pages in FreeList(tmp_path, fd).records()], key=len)
        used = file.read_bytes().index(BODY.upper()) // 4096 + 3
        right, wrong = (struct.pack("=2Q", len(pages), first) for first in (pages[-1], used))
        assert used > pages[-2]
        os.pwrite(fd, file.read_bytes().replace(right, wrong), 0)
        with pytest.raises(DamagedStore, match=f"page {used} has another owner"):
            sum(SparseFile(tmp_path, environment).punch(0))
        assert BODY.upper() in file.read_bytes()

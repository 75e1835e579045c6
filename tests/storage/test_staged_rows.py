"""A snapshot whose rows are staged: one write installs them, and the store never has them all in memory."""

import tracemalloc
from collections.abc import Iterator

import pytest

from cluster.interfaces import MARK_MAX, GroupWrite
from cluster.packed_rows import STAGED_INDEX_MIN
from cluster.replication.checkpoint import SnapshotRows
from cluster.types import SnapshotMeta
from node.storage.delta_writer import DeltaWriter
from node.storage.errors import StoreError
from node.storage.journal.record import STAGED_KEY
from node.storage.lmdb import schema
from tests.storage.conftest import FIRST, Harness

OLD_ROWS = [(b"0007", b"old"), (b"gone", b"old")]
BLOCKS, BLOCK_ROWS, VALUE_BYTES = 100, 16, 8_000
STATE_BYTES = BLOCKS * BLOCK_ROWS * VALUE_BYTES
NEW = SnapshotMeta(20, 1, 0, FIRST, 1)


def new_rows(blocks: range = range(BLOCKS)) -> Iterator[tuple[bytes, bytes]]:
    for number in range(blocks.start * BLOCK_ROWS, blocks.stop * BLOCK_ROWS):
        yield b"%04d" % number, bytes([number % 251]) * VALUE_BYTES


def stage(harness: Harness) -> GroupWrite:
    """Returns the write that installs the new rows in the place of the old ones."""
    harness.write(GroupWrite(1, checkpoint=SnapshotMeta(0, 0, 0, FIRST, 0), checkpoint_rows=[*OLD_ROWS]))
    rows, install = SnapshotRows(staged=range(STAGED_INDEX_MIN, STAGED_INDEX_MIN)), GroupWrite(1, install=NEW)
    for number in range(BLOCKS):
        rows.add(list(new_rows(range(number, number + 1))))
        harness.write(GroupWrite(1, live_rows=rows.stage()))
    rows.put_into(install)
    return install


def assert_installed(harness: Harness) -> None:
    assert harness.store.view(1).snapshot_meta() == NEW
    assert all(one == other for one, other in zip(harness.store.rows(1), new_rows(), strict=True))


def test_the_store_holds_only_a_piece_of_the_rows_in_memory(harness: Harness) -> None:
    tracemalloc.start()
    try:
        harness.write(stage(harness))
        assert_installed(harness)
        harness.crash()
        harness = Harness(harness.path, segment_bytes=64 << 10)
        assert_installed(harness)
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak_bytes < STATE_BYTES // 3
    assert not list(harness.store.stored_below(1, MARK_MAX))
    harness.close()


def test_a_crash_before_the_install_leaves_the_old_rows(harness: Harness) -> None:
    stage(harness)
    harness.crash()
    harness = Harness(harness.path, segment_bytes=64 << 10)
    assert list(harness.store.rows(1)) == OLD_ROWS
    harness.close()


def test_a_crash_amid_the_flush_of_the_install_leaves_the_new_rows(
    harness: Harness, monkeypatch: pytest.MonkeyPatch
) -> None:
    harness.write(stage(harness))
    harness.crash()
    put_row = DeltaWriter._put_row

    def put_half(writer: DeltaWriter, group: int, key: bytes, value: bytes) -> None:
        if key == b"%04d" % (BLOCKS * BLOCK_ROWS // 2):
            raise OSError("the process ends here")
        put_row(writer, group, key, value)

    monkeypatch.setattr(DeltaWriter, "_put_row", put_half)
    with pytest.raises(StoreError):
        Harness(harness.path, segment_bytes=64 << 10)
    monkeypatch.undo()
    harness = Harness(harness.path, segment_bytes=64 << 10)
    assert_installed(harness)
    harness.close()


def test_a_reader_goes_on_when_the_flusher_has_used_up_the_blocks(harness: Harness) -> None:
    harness.write(stage(harness))
    rows = harness.store.rows(1)
    first = [next(rows) for _ in range(BLOCK_ROWS + 1)]
    harness.writer.close()  # it flushes all, and the loop has yet to tell the store
    assert [*first, *rows] == list(new_rows())
    harness.loop.close()
    harness.environment.close()


def test_no_table_takes_the_key_that_names_staged_blocks() -> None:
    """That stops the replay of a release which does not know the key."""
    with pytest.raises(ValueError, match="a row key"):
        schema.row_key(1, STAGED_KEY)

"""A damaged row of a checkpoint is noticed, and a checkpoint that replaces all rows leaves nothing of it."""

import pytest

from cluster.interfaces import DELETE_ALL_ROWS, GroupWrite
from cluster.types import SnapshotMeta
from node.storage.errors import CorruptRow
from node.storage.lmdb import schema
from tests.storage.conftest import FIRST, Harness

META = SnapshotMeta(0, 0, 0, FIRST, 0)
ROWS = [(b"a", b"1" * 100_000), (b"b", b"2")]


def with_changed_key(harness: Harness, key: bytes, stored_key: bytes) -> Harness:
    harness.write(GroupWrite(1, checkpoint=META, checkpoint_rows=[*ROWS]))
    harness = harness.reopen()
    with harness.environment.lmdb.begin(write=True, db=harness.environment.tables[b"rows"]) as txn:
        txn.put(stored_key, txn.pop(schema.row_key(1, key)))
    return harness


def test_rewrite_removes_a_row_whose_key_has_changed(harness: Harness) -> None:
    harness = with_changed_key(harness, b"b", schema.row_key(1, b"c"))
    harness.write(GroupWrite(1, checkpoint=META, checkpoint_rows=[(b"unflushed", b"3")]))
    harness.write(GroupWrite(1, checkpoint=META, checkpoint_rows=[DELETE_ALL_ROWS, *ROWS]))
    assert list(harness.store.rows(1)) == harness.store.rows_after(1, b"", 1 << 20) == ROWS
    again = harness.reopen()
    assert list(again.store.rows(1)) == ROWS
    again.close()


@pytest.mark.parametrize(("key", "group"), [(b"a", 0), (b"b", 3)])
def test_row_whose_key_names_another_group_is_missed(harness: Harness, key: bytes, group: int) -> None:
    harness = with_changed_key(harness, key, schema.row_key(group, key))
    with pytest.raises(CorruptRow):
        list(harness.store.rows(1))
    harness.close()

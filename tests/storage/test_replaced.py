"""A hollow entry takes the place of a compacted row."""

import pytest

from cluster.interfaces import GroupWrite
from cluster.types import EntryKind, HardState
from node.storage.errors import CorruptRow
from node.storage.lmdb import schema
from tests.storage.conftest import FIRST, Harness, entries, entry
from tests.storage.contents import snapshot, stored

HOLLOW = entry(2, b"rest")._replace(kind=EntryKind.HOLLOW)


@pytest.mark.parametrize("is_flushed", [False, True])
@pytest.mark.parametrize("is_killed", [False, True])
def test_only_the_hollow_row_stays(tmp_path, is_flushed: bool, is_killed: bool) -> None:
    harness = Harness(tmp_path / "store")
    harness.store.form(1, FIRST)
    harness.write(GroupWrite(1, entries=entries(1, 4, b"x" * 70_000), hard_state=HardState(1, 1, 3)))
    harness.write(GroupWrite(1, checkpoint=snapshot(3), compact_to=2, compact_term=1))
    if is_flushed:
        harness = harness.reopen()
    harness.store.entry(1, 2)
    harness.write(GroupWrite(1, live_rows=[HOLLOW], replaced=(2,)))
    assert harness.store.entry(1, 2) == HOLLOW
    (harness.crash if is_killed else harness.close)()
    harness = Harness(harness.path)
    assert (stored(harness.environment), harness.store.entry(1, 2)) == ([1, 3], HOLLOW)
    harness.write(GroupWrite(1, trims=[2]))
    harness = harness.reopen()
    assert list(harness.store.stored_below(1, 3)) == [1, 3]
    harness.close()


def test_raft_never_gets_the_hollow_copy_of_a_damaged_row(harness: Harness) -> None:
    harness.write(GroupWrite(1, entries=entries(1, 4), hard_state=HardState(1, 1, 3), live_rows=[HOLLOW]))
    again = harness.reopen()
    with again.environment.lmdb.begin(write=True) as txn:
        txn.put(schema.log_key(2), b"damaged", db=again.environment.log(1))
    assert again.store.entry(1, 2) == HOLLOW
    with pytest.raises(CorruptRow):
        again.store.view(1).entries(1, 4, 1 << 20)
    again.close()


def test_no_row_follows_the_highest_index_that_a_peer_can_name(harness: Harness) -> None:
    harness.write(GroupWrite(1, entries=entries(1, 4)))
    assert not list(harness.store.stored_below(1, 3, (1 << 64) - 1))

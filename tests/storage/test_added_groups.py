"""A group that is added at run time goes through the journal: the loop never waits for LMDB, nor for space."""

import os
from collections.abc import Callable

import pytest

from cluster.interfaces import GroupWrite
from cluster.types import HardState, SnapshotMeta
from node.storage import flusher
from tests.storage.conftest import FIRST, Harness, entries, entry
from tests.storage.contents import fill_until_full

ADDED = 2


def run_until(harness: Harness, holds: Callable[[], object]) -> None:
    while not holds():
        assert not harness.failures
        harness.run()
        os.sched_yield()


def restarted(harness: Harness, end: str) -> Harness:
    getattr(harness, end)()
    return Harness(harness.path)


def test_added_group_is_empty_and_usable_while_lmdb_is_locked(harness: Harness) -> None:
    store = harness.store
    with harness.environment.lmdb.begin(write=True):
        store.add(ADDED, FIRST, recovering=True)
        view = store.view(ADDED)
        assert (store.groups(), view.initial_state()) == ([1, ADDED], (HardState(0, 0, 0, True), FIRST))
        assert (view.last_index(), store.log_bytes(ADDED), view.raw(1)) == (0, 0, b"")
        assert [*store.rows(ADDED), *store.stored_below(ADDED, 9)] == []
        with pytest.raises(KeyError):
            store.entry(ADDED, 1)
        harness.write(GroupWrite(ADDED, entries=entries(1, 4)))
        assert view.entries(1, 4, 1 << 20) == entries(1, 4)
    harness.writer.flush_deletions()
    run_until(harness, lambda: not store.has_unflushed_deletion)
    assert view.raw(3).endswith(b"data") and harness.environment.log_bytes(ADDED)


@pytest.mark.parametrize("end", ["close", "crash"])
@pytest.mark.parametrize("recovering", [False, True])
def test_added_group_is_durable_before_a_later_write_of_another(
    harness: Harness, end: str, *, recovering: bool
) -> None:
    """Once the metadata has recovered, a node would take a shard that its store lacks for a new one, and vote."""
    harness.store.add(ADDED, FIRST, recovering=recovering)
    harness.write(GroupWrite(1, entries=entries(1, 2)))
    again = restarted(harness, end)
    assert again.store.view(ADDED).initial_state() == (HardState(0, 0, 0, recovering), FIRST)
    again.close()


def test_start_replays_trims_of_a_group_that_only_the_journal_has(harness: Harness) -> None:
    harness.store.add(ADDED, FIRST, recovering=True)
    harness.write(GroupWrite(ADDED, live_rows=entries(3, 5)))
    harness.write(GroupWrite(ADDED, install=SnapshotMeta(5, 1, 0, FIRST, 0)))
    harness.write(GroupWrite(ADDED, trims=[3]))
    again = restarted(harness, "crash")
    assert list(again.store.stored_below(ADDED, 5)) == [4]
    assert again.store.entry(ADDED, 4) == entry(4)
    again.close()


def test_groups_that_are_added_on_a_full_disk_wait_for_space(
    harness: Harness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(flusher, "RETRY_S", 0.002)
    last, added = fill_until_full(harness), range(ADDED, 40)
    for group in added:
        harness.store.add(group, FIRST, recovering=False)
    harness.write(*[GroupWrite(group, entries=entries(1, 2)) for group in added])
    harness.writer.flush_soon()
    assert harness.store.is_full and not harness.environment.has_log(ADDED)
    harness.write(GroupWrite(1, compact_to=last, compact_term=1, trims=list(range(1, last + 1))))
    run_until(harness, lambda: not harness.store.has_unflushed_deletion)
    again = harness.reopen()
    assert harness.failures == []
    assert [again.store.entry(group, 1) for group in added] == [entry(1)] * len(added)
    again.close()


def test_no_space_for_the_table_stalls_the_flusher_and_loses_nothing(
    harness: Harness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(flusher, "RETRY_S", 0.002)
    environment, added = harness.environment, range(ADDED, 40)
    environment.lmdb.set_mapsize(1)  # LMDB rounds it up to what is in use
    with environment.lmdb.begin():  # a reader keeps freed pages from being used again
        for group in added:
            harness.store.add(group, FIRST, recovering=False)
        harness.write(GroupWrite(ADDED, hard_state=HardState(3, 1, 0)))
        harness.writer.flush_soon()
        run_until(harness, lambda: environment.space.stalled)
        assert not environment.has_log(added[-1])
    again = harness.reopen()
    assert harness.failures == []
    assert again.store.groups() == [1, *added]
    assert again.store.view(ADDED).initial_state()[0] == HardState(3, 1, 0)
    again.close()

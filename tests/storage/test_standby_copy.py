"""A standby's copy on disk is one whole instant after a fault at any step, and becomes a store without a copy."""

import os
from collections.abc import Iterator
from contextlib import closing, suppress
from functools import partial
from itertools import count
from pathlib import Path
from typing import Any

import pytest

from cluster.backup.restore import restored_rows
from cluster.backup.rounds import PartialCopy, ReceivedUpTo
from cluster.backup.stream import Position
from cluster.replication.checkpoint import MACHINE_ROW_PREFIX
from cluster.standby.copy import RecoveryPoint
from cluster.standby.follower import Follower
from cluster.types import Entry, EntryKind
from node.broker.metadata.ancestors import ancestors_of
from node.broker.metadata.founding import FOUNDING_PARAMETER
from node.broker.metadata.machine import MetadataMachine
from node.broker.version import NEWEST
from node.runtime.restore import RestoreRefused, metadata_of, restore_copy
from node.storage import bulk_load, copy_tables, fsync, restored_store, standby_copy
from node.storage.environment import Environment
from node.storage.errors import DiskFull, StoreError
from node.storage.lmdb import schema
from node.storage.log_store import LmdbStore
from node.storage.standby_copy import DiskCopy
from tests.cluster.standby.following import follow, replace_messages, standby
from tests.runtime.configs import config_of
from tests.sim.steps import with_messages

LARGE = bytes(range(256)) * 600
"""Three pieces."""
HOLLOW = Entry(4, 1, EntryKind.HOLLOW, 0, b"short")
OLD = {0: [(b"a", b"1"), (b"b", LARGE), (b"c", b"3")], 1: [(b"a", LARGE), (b"b", b"2"), (b"z", b"")]}
NEW = {0: [(b"a", b"1"), (b"c", LARGE)], 1: [(b"aa", b"1"), (b"b", b"2"), (b"c", b"")], 2: [(b"a", b"1")]}

SmallEnvironment = partial(Environment, segment_bytes=1 << 18, sync=False)


@pytest.fixture(autouse=True)
def _small_steps(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(standby_copy, "Environment", SmallEnvironment)
    monkeypatch.setattr(bulk_load, "TRANSACTION_BYTES_MAX", 100_000)
    monkeypatch.setattr(copy_tables, "DELETIONS_PER_TXN_MAX", 2)
    monkeypatch.setattr(standby_copy, "STAGED_BYTES_MAX", 1_000)


def open_copy(path: Path, map_bytes: int = 1 << 30) -> DiskCopy:
    return DiskCopy(path, cluster="warren", node="a", map_bytes=map_bytes)


def instant_at(index: int, groups: int) -> RecoveryPoint:
    return RecoveryPoint("c/0", "warren", index, (Position(index, 1, 0, NEWEST),) * groups)


def entries(*indexes: int) -> list[Entry]:
    return [Entry(index, 1, EntryKind.BATCH, 0, LARGE) for index in indexes]


def begin(copy: DiskCopy, *, is_full: bool, groups: int = 3) -> None:
    copy.begin(PartialCopy("c/0", is_full, (ReceivedUpTo(0 if is_full else 10, 20, 1),) * groups))


def first_round(copy: DiskCopy) -> None:
    begin(copy, is_full=True)
    for group, rows in OLD.items():
        copy.stage_rows(group, rows)
    copy.put_entries(1, entries(2, 4, 6))
    copy.commit(instant_at(10, 2), [0, 1])
    copy.delete_dead()


def second_round(copy: DiskCopy, *, is_full: bool) -> None:
    begin(copy, is_full=is_full)
    copy.stage_rows(0, NEW[0] if is_full else [(b"b", None), (b"c", LARGE)])
    for group, rows in ((1, NEW[1][:1]), (1, NEW[1][1:]), (2, NEW[2])):
        copy.stage_rows(group, rows)
    copy.stage_dead(1, [(1, 2), (5, 9)])
    copy.stage_hollow(1, [] if is_full else [HOLLOW, HOLLOW._replace(index=5)])
    copy.put_entries(1, entries(4, 12) if is_full else entries(12))
    copy.put_entries(2, entries(3))
    copy.commit(instant_at(20, 3), [1, 2])
    copy.delete_dead()


def stored(copy: DiskCopy) -> tuple[dict[int, Any], dict[int, list[int]]]:
    """Rows and the indexes of entries, by group. Each entry is whole."""
    store, indexes = copy._store, {}
    for group in store.groups():
        with store.reading() as txn, txn.cursor(store.log(group)) as cursor:
            keys = [schema.split_log_key(key) for key in cursor.iternext(values=False)]
        indexes[group] = [index for index, piece in keys if not piece]
        is_hollow = group == 1 and (HOLLOW.index, 1) not in keys
        counts = dict.fromkeys(indexes[group], 3) | ({HOLLOW.index: 1} if is_hollow else {})
        assert keys == [(index, piece) for index, pieces in counts.items() for piece in range(pieces)]
    return {group: copy.rows(group) for group in store.groups()}, indexes


def kind_of(copy: DiskCopy, index: int) -> int:
    with copy._store.reading() as txn:
        return schema.entry_head(1, index, txn.get(schema.log_key(index), db=copy._store.log(1))).kind


def check_whole(copy: DiskCopy) -> None:
    copy.discard()
    rows, indexes = stored(copy)
    if copy.instant == instant_at(10, 2):
        assert (rows, indexes) == (OLD, {0: [], 1: [2, 4, 6]})
        assert kind_of(copy, HOLLOW.index) == EntryKind.BATCH
    else:
        assert (copy.instant, rows, indexes[2]) == (instant_at(20, 3), NEW, [3])
        assert {4, 12} <= set(indexes[1]) <= {2, 4, 6, 12}
    assert len(list(copy._folder.iterdir())) == 1


@pytest.mark.parametrize("is_full", [False, True])
def test_round_changes_rows_adds_a_group_and_deletes_the_dead(tmp_path: Path, is_full: bool) -> None:
    with closing(open_copy(tmp_path)) as copy:
        assert (copy.instant, copy.rows(0)) == (None, [])
        first_round(copy)
        second_round(copy, is_full=is_full)
    with closing(open_copy(tmp_path)) as copy:
        assert stored(copy) == (NEW, {0: [], 1: [4, 12], 2: [3]})
        assert kind_of(copy, HOLLOW.index) == (EntryKind.BATCH if is_full else EntryKind.HOLLOW)
        assert copy.rows(1, b"a") == NEW[1][:1]


@pytest.mark.parametrize("is_full", [False, True])
def test_next_process_keeps_the_whole_entries_of_a_round_and_none_of_its_rows(
    tmp_path: Path, is_full: bool
) -> None:
    with closing(open_copy(tmp_path)) as copy:
        first_round(copy)
        begin(copy, is_full=is_full)
        copy.stage_rows(1, [(b"stale", LARGE)])
        copy.put_entries(1, entries(4, 11, 12) if is_full else entries(11, 12))
        with pytest.MonkeyPatch.context() as patch:
            fail_at(patch, 3, _no_space)  # before the last piece
            with pytest.raises(DiskFull):
                copy.put_entries(1, entries(13))
        copy.save_entries()
    with closing(open_copy(tmp_path)) as copy:
        assert (copy.instant, copy.partial.groups[1].index) == (instant_at(10, 2), 12)
        copy.begin(copy.partial)
        copy.drop_entries(1, [(11, 11)])
        copy.stage_rows(1, NEW[1])
        copy.put_entries(1, entries(13))
        copy.commit(instant_at(20, 2), [1])
    with closing(open_copy(tmp_path)) as copy:
        rows, indexes = stored(copy)
        assert (rows[1], indexes[1], copy.partial) == (
            NEW[1],
            [4, 12, 13] if is_full else [2, 4, 6, 12, 13],
            None,
        )


def test_entries_that_an_older_release_has_deleted_are_not_claimed(tmp_path: Path) -> None:
    with closing(open_copy(tmp_path)) as copy:
        first_round(copy)
        begin(copy, is_full=False)
        copy.put_entries(1, entries(12))
        copy_tables.delete_above(copy._store, [10, 10])
    with closing(open_copy(tmp_path)) as copy:
        assert copy.partial.groups[1].index == 6


def test_damage_in_an_unfinished_copy_spares_the_whole_one(tmp_path: Path) -> None:
    with closing(open_copy(tmp_path)) as copy:
        first_round(copy)
        begin(copy, is_full=True)
        copy.put_entries(1, entries(12))
    (copy._folder / standby_copy.INCOMING / "data.mdb").write_bytes(LARGE)
    with closing(open_copy(tmp_path)) as copy:
        assert copy.partial is None
        check_whole(copy)


def fail_at(patch: pytest.MonkeyPatch, number: int, fault: Any) -> Iterator[int]:
    """Counts the steps that write, also those inside a transaction, and has a fault before one of them."""
    steps = count()
    places = [(bulk_load, "put_all"), (bulk_load, "raft_state_puts"), (copy_tables, "_delete_first_entry")]
    places += [
        (Path, "rename"),
        (fsync, "sync_directory"),
        (restored_store, "_remove"),
        (schema, "log_key"),
    ]
    for owner, name in places:
        original = getattr(owner, name)

        def step(*args: Any, original: Any = original, **keywords: Any) -> Any:
            if next(steps) == number:
                fault()
            return original(*args, **keywords)

        patch.setattr(owner, name, step)
    return steps


def _no_space() -> None:
    raise OSError(28, os.strerror(28))


@pytest.mark.long
@pytest.mark.parametrize("is_full", [False, True])
@pytest.mark.parametrize("is_killed", [False, True])
@pytest.mark.filterwarnings("ignore:.*fork")
def test_fault_at_any_step_leaves_a_whole_instant(tmp_path: Path, is_full: bool, is_killed: bool) -> None:
    seen = set()
    for number in count():
        with closing(open_copy(tmp_path)) as copy:
            if copy.instant != instant_at(10, 2):
                first_round(copy)
            if not is_killed:
                with pytest.MonkeyPatch.context() as patch, suppress(StoreError):
                    steps = fail_at(patch, number, _no_space)
                    second_round(copy, is_full=is_full)
                is_done = next(steps) <= number
                check_whole(copy)
        if is_killed:
            is_done = _survives(tmp_path, number, is_full=is_full)
        with closing(open_copy(tmp_path)) as copy:
            check_whole(copy)
            seen.add((copy.instant.time_ms, is_done))
        if is_done:
            break
    assert seen == {(10, False), (20, False), (20, True)}


def _survives(path: Path, number: int, *, is_full: bool) -> bool:
    if not (pid := os.fork()):
        try:
            copy = open_copy(path)
            fail_at(pytest.MonkeyPatch(), number, lambda: os._exit(9))
            second_round(copy, is_full=is_full)
            os._exit(0)
        finally:
            os._exit(1)
    code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    assert code in (0, 9)
    return not code


def test_full_store_keeps_the_last_instant_and_takes_a_round_that_fits(tmp_path: Path) -> None:
    def fill(copy: DiskCopy) -> None:
        for index in range(11, 200):
            copy.put_entries(1, entries(index))
            assert copy._entry_bytes < bulk_load.TRANSACTION_BYTES_MAX

    with closing(open_copy(tmp_path, map_bytes=8 << 20)) as copy:
        first_round(copy)
        begin(copy, is_full=False)
        with pytest.raises(DiskFull, match="has no room"):
            fill(copy)
        check_whole(copy)
        second_round(copy, is_full=False)
        assert stored(copy)[0] == NEW


@pytest.mark.parametrize("is_interrupted", [False, True])
def test_copy_becomes_the_restored_store_without_leftovers(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_interrupted: bool
) -> None:
    config, cluster, (twin, expected) = config_of(tmp_path), with_messages(3, nodes=1), standby()
    config.data.mkdir()
    copy = open_copy(config.data)
    follower, changed = Follower(copy, NEWEST), []
    for _ in range(2):
        replace_messages(cluster)
        follow(cluster, follower)
        instant = follow(cluster, twin).instant
    shard = metadata_of(copy).topology.queue("/", "q").group
    begin(copy, is_full=False, groups=len(instant.groups) + 1)
    for group in (shard, len(instant.groups)):
        copy.put_entries(group, entries(instant.groups[shard].index + 1))
    inode = (copy._store.path / "data.mdb").stat().st_ino
    if is_interrupted:
        with monkeypatch.context() as patch, pytest.raises(RestoreRefused, match="is full"):  # noqa: PT012
            patch.setattr(restored_store, "adopt", lambda *_: _no_space())
            restore_copy(config, copy, is_forced=True, change=changed.append)
        copy = open_copy(config.data)
    restore_copy(config, copy, is_forced=True, change=changed.append)
    assert ([path.name for path in config.data.iterdir()], len(changed)) == (
        [restored_store.RESTORED_DIRECTORY],
        1,
    )
    store = LmdbStore(
        SmallEnvironment(config.data / restored_store.RESTORED_DIRECTORY, cluster="warren", node="a")
    )
    with closing(store.environment):
        assert (store.environment.path / "data.mdb").stat().st_ino == inode
        assert [store.view(gid).last_index() for gid in store.groups()] == [
            cut.index for cut in instant.groups
        ]
        assert dict(store.rows(shard)) == dict(restored_rows(expected.rows[shard].items()))
        assert {i: store.entry(shard, i) for i in store.stored_below(shard, 1 << 40)} == expected.entries[
            shard
        ]
        metadata = MetadataMachine(1)
        metadata.restore(
            [(key[1:], value) for key, value in store.rows(0) if key.startswith(MACHINE_ROW_PREFIX)]
        )
        assert ancestors_of(metadata) == (("c/0", instant.groups[0].index),)
        assert metadata.parameters.get(*FOUNDING_PARAMETER).value["action"] == "promoted"
        store.form(len(instant.groups), store.view(0).snapshot_meta().configuration)
        assert store.view(len(instant.groups)).last_index() == 0

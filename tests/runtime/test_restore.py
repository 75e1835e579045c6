"""A restore fills a blank data directory whole or not at all, and the first start uses it exactly once."""

from collections.abc import Iterator
from contextlib import closing
from typing import Any

import pytest

from cluster.backup.restore import RestoredGroup, restored_rows
from cluster.backup.stream import Position
from cluster.interfaces import GroupWrite
from cluster.types import Configuration, Entry, EntryKind, HardState, SnapshotMeta
from node.broker.version import NEWEST
from node.config.settings import Config
from node.runtime.restore import RestoreRefused, restore
from node.runtime.restored_start import RestoredStart
from node.storage import bulk_load, restored_store
from node.storage.cluster_records import ClusterRecords
from node.storage.data_directory import StartupError, claim, has_data
from node.storage.environment import Environment
from node.storage.log_store import LmdbStore
from tests.runtime.configs import config_of

POSITION = Position(index=90, term=4, ts=1_000, version=NEWEST)
ROWS = [(b"m%03d" % number, bytes([number]) * number * 200) for number in range(100)]
ENTRIES = [Entry(index, 3, EntryKind.BATCH, 900, bytes([index]) * index * 300) for index in range(5, 91, 5)]
PEERS = {"peers": "a=127.0.0.1:1,b=127.0.0.1:2", "cluster_secret": "s" * 32}


def backup(entries: Any = ENTRIES, position: Position = POSITION) -> list[RestoredGroup]:
    return [RestoredGroup(position, [], []), RestoredGroup(position, ROWS, entries)]


def open_store(config: Config, name: str) -> LmdbStore:
    return LmdbStore(Environment(config.data / name, cluster=config.cluster_name, node=config.name))


def test_store_has_the_rows_and_entries_and_a_log_that_begins_after_them(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(bulk_load, "TRANSACTION_BYTES_MAX", 50_000)
    config = config_of(tmp_path)
    restore(config, backup())
    store = open_store(config, restored_store.RESTORED_DIRECTORY)
    with closing(store.environment):
        view = store.view(1)
        assert view.snapshot_meta() == SnapshotMeta(90, 4, 1_000, Configuration((1,)), NEWEST)
        assert (view.initial_state()[0], view.first_index(), view.last_index()) == (
            HardState(4, 0, 90),
            91,
            90,
        )
        assert list(store.rows(1)) == [*ROWS, *restored_rows(())]
        assert [store.entry(1, index) for index in store.stored_below(1, 90)] == ENTRIES


def test_pages_of_rows_show_writes_that_are_not_flushed(tmp_path) -> None:
    config = config_of(tmp_path)
    restore(config, backup())
    store = open_store(config, restored_store.RESTORED_DIRECTORY)
    with closing(store.environment):
        added = [(b"a", b"first"), (b"m0505", b"between"), (b"z", b"last")]
        store.note([GroupWrite(1, checkpoint_rows=[*added, *[(key, None) for key, _ in ROWS[10:40]]])])
        pages, key = [], b""
        while page := store.rows_after(1, key, 5_000):
            pages.append(page)
            key = page[-1][0]
        assert [row for page in pages for row in page] == sorted(
            [*added, *ROWS[:10], *ROWS[40:], *restored_rows(())]
        )
        assert len(pages) > 50


def test_restore_that_fails_leaves_a_blank_directory(tmp_path) -> None:
    def interrupted() -> Iterator[Entry]:
        yield ENTRIES[0]
        raise KeyboardInterrupt

    config = config_of(tmp_path)
    with pytest.raises(KeyboardInterrupt):
        restore(config, backup(interrupted()))
    with pytest.raises(RestoreRefused, match="out of order"):
        restore(config, backup(ENTRIES[::-1]))
    assert [path.name for path in config.data.iterdir()] == ["warren.lock"]


def test_node_does_not_start_after_a_killed_restore_until_it_is_repeated(tmp_path) -> None:
    config = config_of(tmp_path)
    (config.data / restored_store.PARTIAL_DIRECTORY).mkdir(parents=True)
    (config.data / restored_store.PARTIAL_DIRECTORY / "data.mdb").write_bytes(b"half")
    assert not has_data(config.data)
    with closing(claim(config)) as directory, pytest.raises(StartupError, match="was interrupted"):
        RestoredStart(config, directory).resume()
    restore(config, backup())
    with closing(claim(config)) as directory:
        RestoredStart(config, directory).resume()


def test_refusals(tmp_path) -> None:
    config = config_of(tmp_path)
    with pytest.raises(RestoreRefused, match="of a newer Warren"):
        restore(config, backup(position=POSITION._replace(version=NEWEST + 1)))
    for settings in ({**PEERS, "name": "b"}, {"seeds": "127.0.0.1:1", "cluster_secret": "s" * 32}):
        with pytest.raises(RestoreRefused, match="founds no cluster"):
            restore(config_of(tmp_path, **settings), backup())
    with closing(claim(config)), pytest.raises(RestoreRefused, match="in use"):
        restore(config, backup())
    (config.data / "notes.txt").touch()
    with pytest.raises(RestoreRefused, match="holds other files"):
        restore(config, backup())
    (config.data / "notes.txt").unlink()
    restore(config, backup())
    with pytest.raises(RestoreRefused, match="has data already"):
        restore(config, backup())


def test_restored_node_lets_no_other_one_found_an_empty_cluster(tmp_path) -> None:
    restore(config_of(tmp_path, name="b"), backup())
    config = config_of(tmp_path, **PEERS, name="b")
    with closing(claim(config)) as directory, pytest.raises(StartupError, match="founds no cluster"):
        RestoredStart(config, directory).resume()


def test_founding_that_is_interrupted_after_the_identity_is_finished_at_the_next_start(
    tmp_path, monkeypatch
) -> None:
    def fail(*_: object) -> None:
        raise OSError("the power goes")

    config = config_of(tmp_path, **PEERS)
    restore(config, backup())
    (config.data / "store").mkdir()
    with monkeypatch.context() as patch, closing(claim(config)) as directory:
        patch.setattr(restored_store, "activate", fail)
        with pytest.raises(StartupError):
            RestoredStart(config, directory).found("new")
    with closing(claim(config)) as directory:
        RestoredStart(config, directory).resume()
        assert (directory.identity.cluster_id, directory.identity.nodes, directory.identity.shards) == (
            "new",
            ["a"],
            1,
        )
    store = open_store(config, "store")
    with closing(store.environment):
        assert ClusterRecords(store.environment).bootstrap_record == ("new", (store.environment.uuid,))
        assert list(store.rows(1)) == [*ROWS, *restored_rows(())]

"""Taking backups: increments, retention, and all that can happen to a target meanwhile."""

import errno
import os
import random
import stat
import sys
import tracemalloc
from pathlib import Path

import pytest

from node.backup import parts
from node.backup.catalog import Catalog, delete_backup
from node.backup.errors import BackupError, DamagedBackup
from node.backup.group_writer import SMALL_PARTS_MAX
from node.backup.manifest import NewerFormat, manifest_name
from node.backup.parts import PartReader
from node.backup.targets.folder import Folder
from node.backup.targets.target import Target
from tests.backup.fake_cluster import FakeCluster, stored_entries
from tests.sweeps import sweep


@pytest.fixture(autouse=True)
def small_parts(monkeypatch: pytest.MonkeyPatch) -> None:
    """Twenty entries fill a part, and a part of up to four is small."""
    monkeypatch.setattr(parts, "PART_BYTES", 20_000)
    monkeypatch.setattr("node.backup.group_writer.SMALL_PART_BYTES", 5000)


@pytest.fixture
def cluster() -> FakeCluster:
    cluster = FakeCluster()
    cluster.publish(60)
    return cluster


@pytest.fixture
def folder(tmp_path: Path) -> Folder:
    return Folder(tmp_path)


def size_bytes(target: Target) -> int:
    return sum(stored.size_bytes for stored in target.files().values())


def test_an_increment_copies_only_new_entries_and_both_backups_are_whole(
    cluster: FakeCluster, target: Target
) -> None:
    first, then = cluster.backup(target), cluster.entries()
    cluster.consume(range(1, 26))
    cluster.publish(3)
    second = cluster.backup(target)
    assert (first.is_incremental, second.is_incremental, cluster.sent) == (False, True, 3)
    assert second.added_bytes < 4000
    assert (stored_entries(target, first), stored_entries(target, second)) == (then, cluster.entries())
    assert list(PartReader(target).rows(second.groups[0].rows)) == [(b"key", b"value"), (b"empty", b"")]
    assert Catalog(target).ids == [first.id, second.id]


def test_a_full_backup_shares_no_file(cluster: FakeCluster, folder: Folder) -> None:
    cluster.backup(folder)
    second = cluster.backup(folder, is_full=True)
    assert (second.is_incremental, second.added_bytes) == (False, second.size_bytes)


def test_another_cluster_takes_a_full_backup_and_deletes_none_of_the_first(
    cluster: FakeCluster, folder: Folder
) -> None:
    first = cluster.backup(folder)
    other = FakeCluster("b")
    other.publish(70)
    second = other.backup(folder, keep=1)
    assert (stored_entries(folder, first), stored_entries(folder, second)) == (
        cluster.entries(),
        other.entries(),
    )
    assert "another cluster" in other.notes[-1]
    assert delete_backup(folder, first.id) == first.id
    assert set(folder.files()) == {manifest_name(second.id), *(part.name for part in second.parts())}


@pytest.mark.parametrize("seed", sweep(range(3), sample=[0]))
def test_kept_backups_stay_whole_and_the_target_stays_bounded(folder: Folder, seed: int) -> None:
    """Some messages stay for ever, so without repacking nearly every part would."""
    cluster, dice, kept = FakeCluster(), random.Random(seed), []
    for _ in range(25):
        cluster.publish(dice.choice([0, 1, 2, 60]))
        cluster.consume([index for index in cluster.live if index % 15 and dice.random() < 0.7])
        manifest = cluster.backup(folder, keep=2)
        kept = [*kept[-1:], (manifest, cluster.entries())]
        assert all(stored_entries(folder, each) == entries for each, entries in kept)
        assert sum(part.records for part in manifest.groups[1].entries) <= 2 * len(cluster.live)
        needed = {part.name for each, _ in kept for part in each.parts()}
        assert set(folder.files()) == needed | {manifest_name(each.id) for each, _ in kept}


def test_consumed_messages_leave_the_target(cluster: FakeCluster, target: Target) -> None:
    cluster.backup(target)
    cluster.consume(range(1, 60))
    last = cluster.backup(target, keep=1)
    assert size_bytes(target) < 4000
    assert (stored_entries(target, last), cluster.sent) == (cluster.entries(), 0)


def test_small_parts_are_merged(folder: Folder) -> None:
    cluster = FakeCluster()
    for _ in range(3 * SMALL_PARTS_MAX):
        cluster.publish(1, size_bytes=50)
        manifest = cluster.backup(folder, keep=1)
        assert len(manifest.groups[1].entries) <= SMALL_PARTS_MAX
    assert stored_entries(folder, manifest) == cluster.entries()


def test_full_parts_that_compress_well_are_not_written_again(folder: Folder) -> None:
    cluster = FakeCluster()
    cluster.publish(40 * SMALL_PARTS_MAX)
    cluster.live = {index: entry._replace(data=bytes(1000)) for index, entry in cluster.live.items()}
    first = cluster.backup(folder)
    assert cluster.backup(folder).groups[1].entries == first.groups[1].entries


@pytest.mark.each_choice
@pytest.mark.parametrize("damage", ["missing", "changed", "cut short"])
def test_a_damaged_part_is_copied_again(cluster: FakeCluster, target: Target, damage: str) -> None:
    first = cluster.backup(target)
    name = first.groups[1].entries[1].name
    data = target.read(name) or b""
    target.delete(name)
    if damage != "missing":
        target.write(name, data[:-1] + (bytes([data[-1] ^ 1]) if damage == "changed" else b""))
    second = cluster.backup(target)
    assert (stored_entries(target, second), cluster.sent) == (cluster.entries(), 40)
    assert [note.startswith(name) for note in cluster.notes] == [True]
    with pytest.raises(DamagedBackup, match=name):
        stored_entries(target, first)


def test_a_backup_that_cannot_build_on_the_previous_one_is_full(cluster: FakeCluster, folder: Folder) -> None:
    missing = cluster.live.pop(1)
    cluster.backup(folder)
    cluster.live = {1: missing, **cluster.live}
    second = cluster.backup(folder)
    assert (second.is_incremental, stored_entries(folder, second)) == (False, cluster.entries())


def test_a_damaged_manifest_keeps_its_parts_until_retention_takes_it(
    cluster: FakeCluster, folder: Folder
) -> None:
    first = cluster.backup(folder)
    folder.write(manifest_name(first.id), b"{")
    second = cluster.backup(folder, keep=2)
    assert stored_entries(folder, second) == cluster.entries()
    assert {part.name for part in first.parts()} < set(folder.files())
    cluster.backup(folder, keep=2)
    assert not [name for name in folder.files() if first.id in name]


def test_a_target_with_a_newer_format_is_left_alone(cluster: FakeCluster, folder: Folder) -> None:
    folder.write(manifest_name(cluster.backup(folder).id), b'{"format": 3}')
    before = folder.files()
    with pytest.raises(NewerFormat, match="has format 3, and this program knows 2"):
        cluster.backup(folder, keep=1)
    assert folder.files() == before


def test_a_lost_entry_is_remembered_while_it_is_live(cluster: FakeCluster, folder: Folder) -> None:
    cluster.lost = {1, 30}
    cluster.backup(folder)
    cluster.consume([1])
    second = cluster.backup(folder)
    assert (second.is_incremental, second.groups[1].lost) == (True, (30,))
    assert stored_entries(folder, second) == cluster.entries()


def test_an_interrupted_backup_leaves_the_target_as_it_was(cluster: FakeCluster, target: Target) -> None:
    def interrupt() -> None:
        assert Catalog(target).unfinished
        raise KeyboardInterrupt

    cluster.backup(target)
    before = target.files()
    cluster.publish(50)
    cluster.before_end = interrupt
    with pytest.raises(KeyboardInterrupt):
        cluster.backup(target, keep=1)
    assert target.files() == before


def test_what_a_killed_backup_has_left_is_no_backup_and_goes(cluster: FakeCluster, folder: Folder) -> None:
    killed = cluster.backup(folder)
    folder.delete(manifest_name(killed.id))
    folder.write(f"parts/{killed.id}/1-entries-99", b"x")
    with pytest.raises(BackupError, match="is incomplete"):
        Catalog(folder).choose("latest")
    second = cluster.backup(folder)
    assert set(folder.files()) == {manifest_name(second.id), *(part.name for part in second.parts())}


def test_a_second_writer_is_refused_and_does_no_harm(cluster: FakeCluster, target: Target) -> None:
    def second_writer() -> None:
        with pytest.raises(BackupError, match="another backup is writing to"):
            FakeCluster().backup(target, keep=1)

    cluster.before_end = second_writer
    assert stored_entries(target, cluster.backup(target)) == cluster.entries()


def test_a_full_disk_gets_one_line_and_its_space_back(
    cluster: FakeCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fsync(fd: int) -> None:
        if stat.S_ISREG(os.fstat(fd).st_mode) and size_bytes(folder) > 100_000:
            raise OSError(errno.ENOSPC, "full")

    folder = Folder(tmp_path)
    cluster.backup(folder)
    before = sorted(tmp_path.rglob("*"))
    cluster.publish(100)
    monkeypatch.setattr(os, "fsync", fsync)
    with pytest.raises(BackupError, match=f"^{tmp_path}: no space left on the disk$"):
        cluster.backup(folder)
    assert sorted(tmp_path.rglob("*")) == before


def test_other_files_are_never_touched(cluster: FakeCluster, tmp_path: Path) -> None:
    (tmp_path / "lost+found").mkdir()
    (tmp_path / "photos").mkdir()
    with pytest.raises(BackupError, match=r"holds other files \(photos\)"):
        cluster.backup(Folder(tmp_path))
    assert sorted(os.listdir(tmp_path)) == ["lost+found", "photos"]
    (tmp_path / "photos").rmdir()
    cluster.backup(Folder(tmp_path))
    (tmp_path / "parts/README").touch()
    cluster.backup(Folder(tmp_path), keep=1)
    with pytest.raises(BackupError, match="README is not a folder"):
        cluster.backup(Folder(tmp_path / "parts/README"))


def test_only_the_owner_can_read_a_backup(cluster: FakeCluster, tmp_path: Path) -> None:
    cluster.backup(Folder(tmp_path / "new/backups"))
    assert {stat.S_IMODE(path.stat().st_mode) for path in tmp_path.rglob("*")} == {0o600, 0o700}


def test_only_what_shrinks_is_compressed(cluster: FakeCluster, folder: Folder) -> None:
    cluster.live[1] = cluster.live[1]._replace(data=b"text " * 4000)
    manifest = cluster.backup(folder)
    assert [part.compression for part in manifest.groups[1].entries] == ["zlib", "none", "none", "none"]
    assert stored_entries(folder, manifest) == cluster.entries()


def test_memory_is_far_below_the_backlog(folder: Folder, monkeypatch: pytest.MonkeyPatch) -> None:
    # pathlib interns each name. Whenever Python's table of such strings is full, it takes 4 MB for a new one.
    monkeypatch.setattr(sys, "intern", str)
    cluster = FakeCluster()
    cluster.publish(100, size_bytes=100_000)
    tracemalloc.start()
    try:
        cluster.backup(folder)
        cluster.backup(folder)
        assert tracemalloc.get_traced_memory()[1] < 2_000_000
    finally:
        tracemalloc.stop()

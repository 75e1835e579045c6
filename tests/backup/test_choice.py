"""Which backup a command means: never by the clock, and never by a guess."""

import shutil
from pathlib import Path

import pytest

from node.backup.catalog import Catalog
from node.backup.errors import BackupError
from node.backup.targets.address import open_target
from node.backup.targets.target import Target
from node.cli.restore import restore_for_dev
from tests.backup.fake_cluster import FakeCluster


@pytest.mark.parametrize(
    ("lineages", "rivals"),
    [
        (["a/0", "a/0", "a/1"], []),
        (["a/0", "a/0", "b/0", "b/0"], [3, 1]),
        (["a/0", "b/0", "a/0"], [2, 1]),
        (["a/1", "a/0"], [1, 0]),  # the lost nodes of a recovery have returned
    ],
)
def test_the_newest_backup_supersedes_only_its_own_past(
    tmp_path: Path, lineages: list[str], rivals: list[int]
) -> None:
    target = open_target(str(tmp_path))
    ids = [FakeCluster(lineage).backup(target).id for lineage in lineages]
    assert [each.id for each in Catalog(target).rivals()] == [ids[place] for place in rivals]


@pytest.mark.parametrize(
    ("ancestors", "is_in_doubt"),
    [
        ([("a/0", 2)], False),
        ([("a/0", 2), ("between/0", 7)], False),
        ([("a/1", 1)], False),  # restored from a later backup in another target
        ([("a/0", 1)], True),  # the original has gone further
        ([("other/0", 2)], True),
        ([], True),
    ],
)
def test_a_restored_cluster_supersedes_the_backups_up_to_its_own(
    tmp_path: Path, ancestors: list[tuple[str, int]], is_in_doubt: bool
) -> None:
    target, original = open_target(str(tmp_path)), FakeCluster("a/0")
    for original.metadata_index in (1, 2):
        original.backup(target)
    FakeCluster("b/0", ancestors).backup(target)
    assert bool(Catalog(target).rivals()) == is_in_doubt


@pytest.mark.parametrize("wanted", [None, "latest"])
def test_a_restore_in_doubt_names_the_choices_and_writes_nothing(tmp_path: Path, wanted: str | None) -> None:
    target = open_target(str(tmp_path / "backups"))
    lost, successor = (FakeCluster(lineage).backup(target).id for lineage in ("a/0", "b/0"))
    with pytest.raises(BackupError, match=f"needs --backup ID.*{successor}.*{lost}"):
        restore_for_dev(tmp_path / "data", str(target), wanted)
    assert not (tmp_path / "data").exists()


def test_the_clock_decides_neither_what_is_newest_nor_what_is_deleted(tmp_path: Path) -> None:
    cluster, target, ids = FakeCluster(), open_target(str(tmp_path)), []
    for days in (3650, 0, -3650):
        cluster.time_ms = FakeCluster.time_ms + days * 86_400_000
        ids.append(cluster.backup(target, keep=2).id)
    catalog = Catalog(target)
    assert (catalog.ids, catalog.choose("latest"), catalog.rivals()) == (ids[1:], ids[2], [])


def test_merged_targets_leave_the_choice_to_the_user(tmp_path: Path) -> None:
    cluster = FakeCluster()
    for folder in "ab":
        cluster.time_ms += 1000
        cluster.backup(open_target(str(tmp_path / folder)))
    shutil.copytree(tmp_path / "b", tmp_path / "a", dirs_exist_ok=True)
    assert len(Catalog(open_target(str(tmp_path / "a"))).rivals()) == 2


def test_a_mistyped_address_is_no_empty_list(target: Target) -> None:
    with pytest.raises(BackupError, match="does not exist"):
        Catalog(target).require_plausible_target()
    target.write("notes.txt", b"")
    with pytest.raises(BackupError, match="holds no backups, but other files"):
        Catalog(target).require_plausible_target()


def test_an_empty_folder_is_an_empty_list(tmp_path: Path) -> None:
    catalog = Catalog(open_target(str(tmp_path)))
    catalog.require_plausible_target()
    assert catalog.ids == []

"""A store may archive files. A new backup does not need them, and a command that does says what to do."""

from pathlib import Path

import pytest

from node.backup.catalog import Catalog
from node.backup.keys import Identities, generate, parse_identities
from node.backup.targets.address import open_target
from node.cli.main import main
from tests.backup.fake_cluster import FakeCluster, stored_entries
from tests.backup.flaky_store import FlakyStore
from tests.backup.golden import GOLDEN, WITHOUT_MQTT

pytestmark = pytest.mark.usefixtures("one_parser")

ADDRESS = "s3://bucket"
CLASSES = ["GLACIER", "DEEP_ARCHIVE", "INTELLIGENT_TIERING", "Archive"]


@pytest.fixture
def cluster() -> FakeCluster:
    cluster = FakeCluster()
    cluster.publish(10, 100_000)
    return cluster


def archive(store: FlakyStore, word: str, storage_class: str = "DEEP_ARCHIVE") -> set[str]:
    keys = {key for key in store.objects if word in key}
    assert keys
    store.archived |= keys
    store.classes |= dict.fromkeys(keys, storage_class)
    return keys


def upload_golden(store: FlakyStore) -> list[str]:
    folder = GOLDEN / WITHOUT_MQTT
    for file in folder.rglob("*"):
        if file.is_file():
            store.objects[str(file.relative_to(folder))] = file.read_bytes(), 0
    return Catalog(open_target(ADDRESS)).ids


@pytest.mark.each_choice
@pytest.mark.parametrize("is_encrypted", [False, True])
@pytest.mark.parametrize("is_retrieved", [False, True])
@pytest.mark.parametrize("storage_class", CLASSES)
def test_a_backup_does_not_build_on_an_archived_file(
    store: FlakyStore, cluster: FakeCluster, storage_class: str, is_retrieved: bool, is_encrypted: bool
) -> None:
    target, (key, recipient) = open_target(ADDRESS), generate()
    cluster.recipients = [recipient] if is_encrypted else None
    cluster.backup(target)
    keys = archive(store, "entries", storage_class)
    store.retrieved = keys if is_retrieved else set()
    cluster.publish(1)
    manifest = cluster.backup(target, keep=1)
    store.retrieved = set()
    identities = Identities(parse_identities(key, "key", None))
    assert stored_entries(target, manifest, identities) == cluster.entries()
    assert "is archived" in cluster.notes[0]
    assert not keys & store.objects.keys()


@pytest.mark.parametrize(
    ("storage_class", "ranges"),
    [("STANDARD_IA", []), ("GLACIER_IR", []), ("INTELLIGENT_TIERING", ["bytes=0-0"])],
)
def test_a_backup_builds_on_a_cold_file_that_can_be_read(
    store: FlakyStore, cluster: FakeCluster, storage_class: str, ranges: list[str]
) -> None:
    target = open_target(ADDRESS)
    cluster.backup(target)
    store.classes = dict.fromkeys(store.objects, storage_class)
    cluster.backup(target)
    assert (cluster.sent, cluster.notes) == (0, [])
    assert [each.range for each in store.requests if each.method == "GET" and "entries" in each.key] == ranges


def test_a_file_that_is_archived_during_a_backup_is_not_repacked(
    store: FlakyStore, cluster: FakeCluster
) -> None:
    target = open_target(ADDRESS)
    first = cluster.backup(target)
    cluster.consume(range(1, 9))
    cluster.before_end = lambda: archive(store, f"{first.id}/1-entries")
    assert stored_entries(target, cluster.backup(target)) == cluster.entries()


def test_keep_spares_a_backup_whose_manifest_is_archived(store: FlakyStore, cluster: FakeCluster) -> None:
    target = open_target(ADDRESS)
    FakeCluster("lost").backup(target)
    keys = archive(store, "")
    ids = [cluster.backup(target, keep=1).id for _ in range(2)]
    assert keys <= store.objects.keys()
    assert Catalog(target).ids[1:] == ids[1:]
    assert any("manifests are archived" in note for note in cluster.notes)


@pytest.mark.each_choice
@pytest.mark.parametrize("storage_class", ["GLACIER", "INTELLIGENT_TIERING"])
@pytest.mark.parametrize("word", ["entries", "manifests"])
def test_who_needs_an_archived_file_is_told_to_retrieve_it(
    store: FlakyStore, word: str, storage_class: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    upload_golden(store)
    keys = archive(store, word, storage_class)
    commands = [
        ["backup", "verify", ADDRESS],
        ["restore", ADDRESS, "--data", str(tmp_path / "data")],
        ["dump", "orders", str(tmp_path / "orders.jsonl"), "--vhost", "shop", "--from-backup", ADDRESS],
    ]
    for command in commands:
        assert main(command) == 1
        line = capsys.readouterr().err.splitlines()[-1]
        assert ("archived" in line, "RestoreObject" in line, "damaged" in line) == (True, True, False)
    store.retrieved = keys
    assert [main(command) for command in commands] == [0, 0, 0]


def test_an_older_backup_in_the_archive_is_only_mentioned(
    store: FlakyStore, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    older, _ = upload_golden(store)
    archive(store, f"{older}/0-rows")
    assert main(["backup", "list", ADDRESS]) == 0
    assert capsys.readouterr().out.count("is archived") == 1
    archive(store, f"manifests/{older}")
    assert main(["backup", "verify", ADDRESS]) == 0
    assert f"backup {older} is not verified" in capsys.readouterr().err
    assert main(["backup", "verify", ADDRESS, "--backup", older]) == 1
    assert main(["restore", ADDRESS, "--data", str(tmp_path / "data")]) == 0

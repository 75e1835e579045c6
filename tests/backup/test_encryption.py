"""Taking encrypted backups: increments and retention without the private key, and changes of the keys."""

import json
import random
import sys
import tracemalloc
from pathlib import Path

import pytest

from node.backup import keys, parts
from node.backup.catalog import delete_backup
from node.backup.errors import BackupError, DamagedBackup, StreamDropped
from node.backup.manifest import Manifest, encode, manifest_name
from node.backup.targets.folder import Folder
from node.backup.targets.target import Target
from tests.backup.fake_cluster import FakeCluster, stored_entries
from tests.sweeps import sweep

ANNA, BEN = (keys.Identities(keys.parse_identities(keys.generate()[0], "test")) for _ in range(2))


@pytest.fixture(autouse=True)
def small_parts(monkeypatch: pytest.MonkeyPatch) -> None:
    """Twenty entries fill a part, and a part of up to two is small."""
    monkeypatch.setattr(parts, "PART_BYTES", 20_000)
    monkeypatch.setattr("node.backup.group_writer.SMALL_PART_BYTES", 2500)


@pytest.fixture
def cluster() -> FakeCluster:
    cluster = FakeCluster()
    cluster.recipients = ANNA.recipients
    cluster.publish(60)
    return cluster


@pytest.fixture
def folder(tmp_path: Path) -> Folder:
    return Folder(tmp_path)


def files_of(*manifests: Manifest) -> set[str]:
    names = {part.name for each in manifests for part in each.parts()}
    return names | {manifest_name(each.id) for each in manifests}


def test_an_increment_copies_only_new_entries_and_each_key_opens_it(
    cluster: FakeCluster, target: Target
) -> None:
    cluster.recipients = ANNA.recipients + BEN.recipients
    first, then = cluster.backup(target), cluster.entries()
    cluster.consume(range(1, 36))
    cluster.publish(3)
    cluster.recipients = BEN.recipients + ANNA.recipients + BEN.recipients
    second = cluster.backup(target)
    assert (second.is_incremental, cluster.sent, cluster.notes) == (True, 3, [])
    for key in (ANNA, BEN):
        assert stored_entries(target, first, key) == then
        assert stored_entries(target, second, key) == cluster.entries()
    delete_backup(target, first.id)
    assert set(target.files()) == files_of(second)


def test_the_target_is_never_given_a_record_in_the_clear(cluster: FakeCluster, tmp_path: Path) -> None:
    written = []

    class Watched(Folder):
        def write(self, name: str, data: bytes):
            written.append(data)
            return super().write(name, data)

    cluster.backup(Watched(tmp_path))
    *stored, manifest = written
    assert all(data.startswith(b"age-encryption.org/v1\n") for data in stored)
    secrets = [b"keyvalue", *(entry.data[:16] for entry in cluster.entries())]
    assert not [secret for secret in secrets if secret in b"".join(written)]
    assert json.loads(manifest)["format"] == 2


def test_a_plain_backup_keeps_the_format_that_earlier_releases_read(folder: Folder) -> None:
    assert json.loads(encode(FakeCluster().backup(folder)))["format"] == 1


@pytest.mark.parametrize("seed", sweep(range(3), sample=[0]))
def test_kept_backups_stay_whole_and_the_target_stays_bounded(
    cluster: FakeCluster, folder: Folder, seed: int
) -> None:
    """Some messages stay for ever, and their parts cannot be repacked."""
    dice, kept = random.Random(seed), []
    cluster.lost = {15, 90, 91}
    for _ in range(20):
        live_before, count = len(cluster.live), dice.choice([0, 1, 2, 60])
        cluster.publish(count)
        cluster.consume([index for index in cluster.live if index % 15 and dice.random() < 0.7])
        manifest = cluster.backup(folder, keep=2)
        kept = [*kept[-1:], (manifest, cluster.entries())]
        assert all(stored_entries(folder, each, ANNA) == entries for each, entries in kept)
        assert sum(part.records for part in manifest.groups[1].entries) <= 2 * live_before + count
        assert set(folder.files()) == files_of(*(each for each, _ in kept))
    assert cluster.notes == [note for note in cluster.notes if note.startswith("deleted older backups")]


def test_a_backlog_that_is_consumed_from_its_head_is_not_copied_again(
    cluster: FakeCluster, folder: Folder
) -> None:
    cluster.backup(folder)
    for _ in range(8):
        cluster.consume(list(cluster.live)[:17])
        cluster.publish(20)
        cluster.backup(folder, keep=1)
        assert cluster.sent == 20


def test_consumed_messages_leave_the_target_with_the_second_backup(
    cluster: FakeCluster, folder: Folder
) -> None:
    cluster.backup(folder)
    cluster.consume(index for index in range(1, 61) if index % 20)
    cluster.backup(folder, keep=1)
    last = cluster.backup(folder, keep=1)
    assert ([part.records for part in last.groups[1].entries], cluster.sent) == ([3], 3)
    assert stored_entries(folder, last, ANNA) == cluster.entries()


def test_small_parts_are_merged(cluster: FakeCluster, folder: Folder) -> None:
    for _ in range(12):
        cluster.publish(1, size_bytes=50)
        manifest = cluster.backup(folder, keep=1)
    assert [part.records for part in manifest.groups[1].entries] == [20, 20, 20, 12]


@pytest.mark.parametrize(
    ("before", "after"),
    [((ANNA,), (BEN,)), ((ANNA,), (ANNA, BEN)), ((ANNA, BEN), (ANNA,)), ((), (ANNA,)), ((ANNA,), ())],
    ids=["changed", "added", "removed", "switched on", "switched off"],
)
def test_other_keys_get_a_backup_that_shares_nothing(
    cluster: FakeCluster,
    folder: Folder,
    before: tuple[keys.Identities, ...],
    after: tuple[keys.Identities, ...],
) -> None:
    cluster.recipients = [key.recipients[0] for key in before]
    first = cluster.backup(folder)
    cluster.recipients = [key.recipients[0] for key in after]
    second = cluster.backup(folder, keep=2)
    assert (second.is_incremental, files_of(first) & files_of(second)) == (False, set())
    assert cluster.notes[0].startswith("the keys have changed")
    assert ("still has files of backups that are not encrypted" in cluster.notes[-1]) == (not before)
    for manifest, opening in ((first, before), (second, after)):
        for key in opening or [None]:
            assert stored_entries(folder, manifest, key) == cluster.entries()
    third = cluster.backup(folder, keep=1)
    assert (third.is_incremental, set(folder.files())) == (True, files_of(third))
    assert cluster.notes[-1].startswith("deleted older backups")


def test_a_damaged_manifest_does_not_lead_to_parts_of_other_keys(
    cluster: FakeCluster, folder: Folder
) -> None:
    cluster.recipients = None
    cluster.backup(folder)
    cluster.recipients = ANNA.recipients
    folder.write(manifest_name(cluster.backup(folder).id), b"{")
    assert all(part.is_encrypted for part in cluster.backup(folder).parts())


@pytest.mark.parametrize("is_full", [False, True])
@pytest.mark.parametrize("newest", ["encrypted", "damaged", "plain"])
def test_a_forgotten_key_writes_nothing(
    cluster: FakeCluster, folder: Folder, is_full: bool, newest: str
) -> None:
    first = cluster.backup(folder)
    if newest == "damaged":
        folder.write(manifest_name(first.id), b"{")
    elif newest == "plain":
        cluster.recipients = ()
        cluster.backup(folder)
    before, cluster.recipients = folder.files(), None
    with pytest.raises(BackupError, match="has encrypted backups, and no public key was given"):
        cluster.backup(folder, is_full=is_full, keep=1)
    assert folder.files() == before


def test_a_damaged_part_is_noticed_without_the_key_and_copied_again(
    cluster: FakeCluster, folder: Folder
) -> None:
    first = cluster.backup(folder)
    name = first.groups[1].entries[1].name
    folder.write(name, (folder.read(name) or b"")[:-1])
    second = cluster.backup(folder)
    assert (stored_entries(folder, second, ANNA), cluster.sent) == (cluster.entries(), 40)
    with pytest.raises(DamagedBackup, match=name):
        stored_entries(folder, first, ANNA)


def test_a_new_cut_builds_on_the_encrypted_parts_of_a_dropped_one(
    cluster: FakeCluster, folder: Folder
) -> None:
    def drop_once() -> None:
        cluster.before_end, cluster.sent = lambda: None, 0
        cluster.consume(range(1, 36))
        cluster.publish(5)
        raise StreamDropped("the connection has ended")

    cluster.before_end = drop_once
    manifest = cluster.backup(folder)
    assert (stored_entries(folder, manifest, ANNA), cluster.sent) == (cluster.entries(), 5)
    assert set(folder.files()) == files_of(manifest)


def test_what_a_killed_backup_has_left_goes(cluster: FakeCluster, folder: Folder) -> None:
    killed = cluster.backup(folder)
    folder.delete(manifest_name(killed.id))
    cluster.time_ms += 1000
    second = cluster.backup(folder)
    assert set(folder.files()) == files_of(second)


def test_memory_is_far_below_the_backlog(
    cluster: FakeCluster, folder: Folder, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sys, "intern", str)  # as in test_take.py
    cluster.publish(60, size_bytes=100_000)
    tracemalloc.start()
    try:
        cluster.backup(folder)
        entries = cluster.backup(folder).groups[1].entries
        assert sum(1 for _ in parts.PartReader(folder, identities=ANNA).entries(entries)) == 120
        assert tracemalloc.get_traced_memory()[1] < 2_000_000
    finally:
        tracemalloc.stop()

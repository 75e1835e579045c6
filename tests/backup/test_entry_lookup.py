"""Entries are found in any order, at the cost of few reads and of one part in memory."""

import random
import tracemalloc
from collections import Counter
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from cluster.interfaces import LostEntry
from node.backup import parts
from node.backup.entry_lookup import EntryLookup
from node.backup.errors import BackupError, DamagedBackup
from node.backup.keys import Identities, throwaway_identity
from node.backup.parts import PartReader
from node.backup.targets.folder import Folder
from tests.backup.fake_cluster import FakeCluster

ENTRY_BYTES = 10_000
PART_ENTRIES = 10
ENTRIES = 300
LOST = ENTRIES + 1


class CountingFolder(Folder):
    def __init__(self, path: Path) -> None:
        super().__init__(path)
        self.reads = Counter[str]()

    def read(self, name: str) -> bytes | None:
        self.reads[name] += 1
        return super().read(name)


@pytest.fixture
def cluster() -> FakeCluster:
    cluster = FakeCluster()
    cluster.publish(LOST, ENTRY_BYTES)
    cluster.lost = {LOST}
    return cluster


@pytest.fixture
def folder(tmp_path: Path) -> CountingFolder:
    return CountingFolder(tmp_path / "backups")


@pytest.fixture
def scratch(tmp_path: Path) -> Path:
    (tmp_path / "scratch").mkdir()
    return tmp_path / "scratch"


@pytest.fixture
def lookup(
    cluster: FakeCluster, folder: CountingFolder, scratch: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[EntryLookup]:
    """Of an encrypted backup."""
    monkeypatch.setattr(parts, "PART_BYTES", PART_ENTRIES * ENTRY_BYTES)
    identities = Identities([throwaway_identity()])
    cluster.recipients = identities.recipients
    group = cluster.backup(folder).groups[1]
    folder.reads.clear()
    with closing(
        EntryLookup(PartReader(folder, identities=identities), group, range(1000), scratch)
    ) as lookup:
        yield lookup


def open_files_in(directory: Path) -> list[bytes]:
    links = [each for each in Path("/proc/self/fd").iterdir() if each.exists()]
    return [each.read_bytes() for each in links if each.readlink().parent == directory]


def test_the_order_of_the_log_reads_each_needed_part_once(
    lookup: EntryLookup, cluster: FakeCluster, folder: CountingFolder, scratch: Path
) -> None:
    scratch.rmdir()  # so no temporary file can be made
    assert [lookup.entry(index) for index in range(21, 51)] == cluster.entries()[20:50]
    assert list(folder.reads.values()) == [1, 1, 1]
    with pytest.raises(BackupError, match="cannot write a temporary file in"):
        lookup.entry(21)


def test_any_order_reads_each_part_at_most_twice_and_keeps_few_in_memory(
    lookup: EntryLookup, cluster: FakeCluster, folder: CountingFolder
) -> None:
    tracemalloc.start()
    for entry in random.Random(1).choices(cluster.entries(), k=3 * ENTRIES):
        assert lookup.entry(entry.index) == entry
    peak_bytes = tracemalloc.get_traced_memory()[1]
    tracemalloc.stop()
    assert max(folder.reads.values()) == 2
    assert peak_bytes < ENTRIES * ENTRY_BYTES // 3


@pytest.mark.skipif(not Path("/proc/self/fd").exists(), reason="it finds the open file in /proc")
def test_the_temporary_file_has_no_name_and_no_decrypted_data(
    lookup: EntryLookup, cluster: FakeCluster, scratch: Path
) -> None:
    for index in (1, 11, 1):
        lookup.entry(index)
    (written,) = open_files_in(scratch)
    assert len(written) > PART_ENTRIES * ENTRY_BYTES
    assert cluster.live[1].data[:32] not in written
    assert not list(scratch.iterdir())


def test_a_lost_entry_is_told_from_one_that_the_backup_lacks(lookup: EntryLookup) -> None:
    with pytest.raises(LostEntry):
        lookup.entry(LOST)
    with pytest.raises(DamagedBackup, match="no file has the log entry 999"):
        lookup.entry(999)

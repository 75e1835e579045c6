"""A start takes nothing else for damage, and no member for a single node. What it keeps of a store is applied."""

import errno
import os
import tarfile
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import lmdb
import pytest

from cluster.interfaces import GroupWrite
from cluster.replication import rollback, roster_register, version
from cluster.replication.checkpoint import ROSTER_ROW
from cluster.replication.origin import BATCH_HEADER, Origins
from cluster.types import METADATA_GROUP, Entry, EntryKind, HardState, SnapshotMeta
from node.broker.metadata import changes
from node.broker.metadata.mqtt.changes import join_mqtt
from node.broker.metadata.records import MoveReason
from node.broker.version import NEWEST
from node.runtime.damage.sole_copy import LossNotAccepted
from node.storage.bit_flips import damaged_tables
from node.storage.errors import DamagedStore, DiskFull, StoreError
from node.storage.lmdb.meta_table import MetaTable
from tests.broker.metadata.driver import MetadataDriver
from tests.storage.conftest import FIRST, Harness
from tests.storage.flip_campaign import ALONE, MEMBER, accept, opener_of

SHARD = 1
LOST = b"<this entry is lost>"


def damaged_store(directory: Path, *writes: GroupWrite) -> Path:
    """The shard loses the entry after these writes."""
    harness = Harness(store := directory / "store")
    for group in (METADATA_GROUP, SHARD):
        harness.store.form(group, FIRST)
    for write in writes:
        harness.write(write)
    harness.write(append(SHARD, EntryKind.NOOP, LOST, harness.store.view(SHARD).last_index() + 1))
    harness.crash()
    journal = store / "journal.0"
    journal.write_bytes(journal.read_bytes().replace(LOST, bytes(len(LOST))))
    return store


def append(group: int, kind: EntryKind, data: bytes, index: int = 1) -> GroupWrite:
    return GroupWrite(group, entries=[Entry(index, 1, kind, 1000, data)], hard_state=HardState(1, 1, index))


def test_shard_that_a_recovery_has_emptied_accepts_the_batches_after_a_gap(tmp_path: Path) -> None:
    emptied = BATCH_HEADER.pack(rollback.ORIGIN, 1 << 39 | 2 | rollback.DATA_LOSS_FLAG, 1)
    store = damaged_store(tmp_path, append(SHARD, EntryKind.BATCH, emptied))
    with pytest.raises(LossNotAccepted) as refusal:
        opener_of(store).open(ALONE)
    accept(refusal.value)
    with closing((logs := opener_of(store).open(ALONE)).environment):
        entries = logs.view(SHARD).entries(1, logs.view(SHARD).last_index() + 1, 1 << 20)
    before, after = [BATCH_HEADER.unpack_from(each.data) for each in entries if each.kind == EntryKind.BATCH]
    (origins := Origins()).advance(*before)
    assert origins.accepts(*after) and after[1] & rollback.DATA_LOSS_FLAG


@pytest.mark.parametrize("is_moving", [False, True])
def test_named_loss_has_a_queue_that_is_moving_into_the_shard(tmp_path: Path, is_moving: bool) -> None:
    """Its messages may be older than the lost entry, and its definition still names the shard that it leaves."""
    flags = {"durable": True, "exclusive": False, "auto_delete": False}
    commands = changes.declare_queue(1, "/", "jobs", **flags, arguments={}, group=2, session=1)
    (driver := MetadataDriver()).run()  # a uid follows from the index of its entry
    uid = driver.queue("jobs", group=2).uid
    if is_moving:
        commands += changes.plan_move(2, uid, source=2, target=SHARD, reason=MoveReason.OPERATOR)
        commands += changes.begin_queue_cutover(3, uid, source=2, target=SHARD)
    store = damaged_store(
        tmp_path,
        append(METADATA_GROUP, EntryKind.VERSION, version.encode(NEWEST)),
        append(METADATA_GROUP, EntryKind.BATCH, BATCH_HEADER.pack(1, 1, 1) + b"".join(commands), 2),
    )
    named = "queue 'jobs'" if is_moving else "no known queue"
    with pytest.raises(LossNotAccepted, match=f"confirmed or moved there in shard 1, with {named}"):
        opener_of(store).open(ALONE)


def test_named_loss_has_the_state_of_mqtt_once_that_is_used(tmp_path: Path) -> None:
    batch = BATCH_HEADER.pack(1, 1, 1) + b"".join(join_mqtt(1, 1))
    store = damaged_store(
        tmp_path,
        append(METADATA_GROUP, EntryKind.VERSION, version.encode(NEWEST)),
        append(METADATA_GROUP, EntryKind.BATCH, batch, 2),
    )
    with pytest.raises(LossNotAccepted, match="in shard 1, with its MQTT sessions and retained messages"):
        opener_of(store).open(ALONE)


@pytest.mark.parametrize("place", ["log", "checkpoint"])
def test_founder_that_has_lost_its_roster_file_does_not_rewrite_its_logs(tmp_path: Path, place: str) -> None:
    grown = roster_register.encode(METADATA_GROUP, replace(MEMBER, revision=2))
    write = append(METADATA_GROUP, EntryKind.ROSTER, grown)
    if place == "checkpoint":
        write.checkpoint, write.checkpoint_rows = SnapshotMeta(1, 1, 1000, FIRST, 1), [(ROSTER_ROW, grown)]
    with pytest.raises(StoreError, match="members n1, n2, n3") as refusal:
        opener_of(damaged_store(tmp_path, write)).open(ALONE)
    assert not isinstance(refusal.value, DamagedStore) and os.listdir(tmp_path) == ["store"]


@pytest.mark.parametrize(("number", "kind"), [(errno.ENOSPC, DiskFull), (errno.ENOMEM, StoreError)])
def test_copy_that_the_system_refuses_is_no_verdict_on_the_rest(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, number: int, kind: type[StoreError]
) -> None:
    def refuse(_: MetaTable) -> None:
        raise lmdb.Error(f"mdb_txn_commit: {os.strerror(number)}")

    monkeypatch.setattr(MetaTable, "forget_file", refuse)
    with pytest.raises(StoreError) as failure:
        opener_of(damaged_store(tmp_path)).open(ALONE)
    assert failure.type is kind


def test_meta_rows_of_an_older_format_need_no_checksums(tmp_path: Path) -> None:
    with tarfile.open(Path(__file__).parents[1] / "golden/stores/0.1.0-killed.tar.xz") as archive:
        file = archive.extractfile(next(each for each in archive if each.name.endswith("data.mdb")))
        assert file is not None
        (tmp_path / "data.mdb").write_bytes(file.read())
    assert damaged_tables(tmp_path, lambda: None) == []

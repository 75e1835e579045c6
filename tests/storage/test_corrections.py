"""A single node changes a bit only if a second check agrees with the checksum. Otherwise it names the loss."""

import shutil
from contextlib import closing, suppress
from pathlib import Path

import pytest

from cluster.interfaces import GroupWrite
from cluster.types import METADATA_GROUP, Entry, EntryKind, HardState, SnapshotMeta
from node.runtime.damage.opening import StoreOpener
from node.runtime.damage.sole_copy import LossNotAccepted
from node.storage.errors import DamagedStore, DiskFull
from node.storage.journal.blocks import BLOCK_BYTES, DATA_BYTES
from node.storage.journal.record import MAGIC
from node.storage.lmdb import schema
from tests.storage.conftest import FIRST, SEGMENT_BYTES, Harness
from tests.storage.damage import flip, flip_all
from tests.storage.flip_campaign import ALONE, MEMBER, accept, open_environment, opener_of
from tests.sweeps import sweep

SHARD = 1
BODY, WRONG_BODY = b"<what the client has sent>", b"<what the disk made of it>"
VALUE, WRONG_VALUE = BODY.rjust(300), WRONG_BODY.rjust(300)


def entry_of(body: bytes) -> Entry:
    return Entry(2, 1, EntryKind.NOOP, 1000, body)


def store_with(directory: Path, file: str, body: bytes = BODY) -> Path:
    """A row of the checkpoint and an entry behind it. The journal keeps its records when LMDB gets them."""
    harness = Harness(store := directory / "store")
    for group in (METADATA_GROUP, SHARD):
        harness.store.form(group, FIRST)
    write = GroupWrite(SHARD, entries=[Entry(1, 1, EntryKind.NOOP, 1000, b"")], hard_state=HardState(1, 1, 1))
    write.checkpoint, write.checkpoint_rows = SnapshotMeta(1, 1, 1000, FIRST, 1), [(b"m", VALUE.upper())]
    harness.write(write)
    harness.write(GroupWrite(SHARD, entries=[entry_of(body)], hard_state=HardState(1, 1, 2)))
    harness.close() if file == "data.mdb" else harness.crash()
    return store


def read(store: Path) -> tuple[bytes, list[tuple[bytes, bytes]]]:
    (store / "check").touch()
    with closing((logs := opener_of(store).open(ALONE)).environment):
        return logs.view(SHARD).entry(2).data, list(logs.view(SHARD).rows())


@pytest.mark.parametrize("file", ["journal.0", "data.mdb"])
@pytest.mark.parametrize("text", [BODY, BODY.upper()], ids=["entry", "checkpoint"])
def test_flipped_bit_is_corrected(tmp_path: Path, file: str, text: bytes) -> None:
    assert flip_all((store := store_with(tmp_path, file)) / file, text)
    assert read(store) == (BODY, [(b"m", VALUE.upper())])


@pytest.mark.parametrize(
    ("file", "right", "wrong"),
    [
        *[
            (file, *[b"".join(schema.encode_entry(SHARD, entry_of(each))) for each in (BODY, WRONG_BODY)])
            for file in ("journal.0", "data.mdb")
        ],
        ("data.mdb", *[schema.encode_row(SHARD, b"m", each.upper())[0] for each in (VALUE, WRONG_VALUE)]),
    ],
    ids=["record", "entry", "checkpoint"],
)
@pytest.mark.parametrize("at", [0, -1], ids=["first byte", "last byte"])
def test_wider_damage_that_passes_the_search_is_a_named_loss(
    tmp_path: Path, file: str, right: bytes, wrong: bytes, at: int
) -> None:
    """The damage is one bit away from other bytes with a right checksum."""
    store = store_with(tmp_path, file)
    data = (store / file).read_bytes()
    assert right in data
    damaged = bytearray(wrong)
    damaged[at] ^= 1
    (store / file).write_bytes(data.replace(right, damaged))
    with pytest.raises(LossNotAccepted, match=r"may lose .* in shard 1"):
        read(store)
    assert (store / file).read_bytes()[data.rindex(right) :].startswith(damaged)


def forget_journal(store: Path) -> None:
    environment = open_environment(store)
    environment.close_and_drop_journal(environment.mark)
    opener_of(store).open(ALONE).environment.close()


@pytest.mark.parametrize("offset", [-1, 0, 300], ids=["key", "checksum", "value"])
def test_row_without_a_second_check_is_a_named_loss_and_stays_as_it_is(tmp_path: Path, offset: int) -> None:
    forget_journal(store := store_with(tmp_path, "data.mdb"))
    file = store / "data.mdb"
    at = file.read_bytes().rindex(schema.encode_row(SHARD, b"m", VALUE.upper())[0])
    at = file.read_bytes().rindex(schema.row_key(SHARD, b"m"), 0, at) + 4 if offset < 0 else at + offset
    flip(file, at, 0)
    damaged = file.read_bytes()[at]
    with pytest.raises(LossNotAccepted, match="may lose all messages in shard 1") as refusal:
        read(store)
    assert file.read_bytes()[at] == damaged
    accept(refusal.value)
    with closing((logs := opener_of(store).open(ALONE)).environment):
        assert not list(logs.view(SHARD).rows())


def test_key_of_a_row_is_corrected_if_the_journal_has_it(tmp_path: Path) -> None:
    file = (store := store_with(tmp_path, "data.mdb")) / "data.mdb"
    flip(file, file.read_bytes().rindex(schema.row_key(SHARD, b"m")) + 4, 0)
    assert read(store) == (BODY, [(b"m", VALUE.upper())])


def test_row_whose_key_has_passed_it_to_the_next_group_is_a_loss_of_its_own(tmp_path: Path) -> None:
    harness = Harness(store := tmp_path / "store")
    for group in range(4):
        harness.store.form(group, FIRST)
    write = GroupWrite(SHARD, entries=[Entry(1, 1, EntryKind.NOOP, 1000, b"")], hard_state=HardState(1, 1, 1))
    write.checkpoint = SnapshotMeta(1, 1, 1000, FIRST, 1)
    write.checkpoint_rows = [(b"m", BODY), (b"moved", BODY)]
    harness.write(write)
    harness.close()
    flip(file := store / "data.mdb", file.read_bytes().rindex(schema.row_key(SHARD, b"moved")) + 3, 1)
    with pytest.raises(LossNotAccepted, match="all messages in shard 1"):
        read(store)


def test_head_of_a_record_without_a_seal_is_not_corrected(tmp_path: Path) -> None:
    file = (store := store_with(tmp_path, "journal.0", BODY.ljust(DATA_BYTES - 103))) / "journal.0"
    flip(file, file.read_bytes().rindex(MAGIC) + 8, 0)
    damaged = file.read_bytes()
    with pytest.raises(LossNotAccepted):
        read(store)
    assert file.read_bytes() == damaged


def test_stamp_is_not_corrected_to_that_of_another_record(tmp_path: Path) -> None:
    file = (store := store_with(tmp_path, "journal.0")) / "journal.0"
    data = bytearray(file.read_bytes())
    end = data.rindex(MAGIC) + BLOCK_BYTES
    data[end - 8 : end] = data[end - BLOCK_BYTES - 8 : end - BLOCK_BYTES]
    data[end - 1] ^= 1
    file.write_bytes(data)
    with pytest.raises(LossNotAccepted):
        read(store)
    assert file.read_bytes() == data


@pytest.mark.parametrize("spare_bytes", [0, 7, 8])
def test_record_without_room_for_a_seal_is_intact_but_not_corrected(tmp_path: Path, spare_bytes: int) -> None:
    body = BODY.ljust(DATA_BYTES - 103 - spare_bytes)
    assert read(store_with(tmp_path / "intact", "journal.0", body))[0] == body
    flip_all((store := store_with(tmp_path, "journal.0", body)) / "journal.0", BODY)
    found = None
    with suppress(LossNotAccepted):
        found = read(store)[0]
    assert found == (body if spare_bytes == 8 else None)


@pytest.mark.parametrize("bit", sweep(range(8), sample=[0, 4]))
def test_no_flipped_bit_makes_another_format(tmp_path: Path, bit: int) -> None:
    file = (store := store_with(tmp_path, "data.mdb")) / "data.mdb"
    data = file.read_bytes()
    for at in [at for at in range(len(data)) if data.startswith(b"format6", at)]:
        flip(file, at + len(b"format"), bit)
    with pytest.raises(DamagedStore, match="not one of format"):
        opener_of(store).open(MEMBER)
    opener_of(store).open(ALONE).environment.close()
    open_environment(store).close()


def test_single_node_begins_no_copy_that_would_set_off_the_disk_alarm(tmp_path: Path) -> None:
    forget_journal(store := store_with(tmp_path, "data.mdb"))
    assert flip_all(store / "data.mdb", BODY.upper())
    (store / "check").touch()
    free_bytes_min = shutil.disk_usage(store).total
    opener = StoreOpener(store, open_environment, segment_bytes=SEGMENT_BYTES, free_bytes_min=free_bytes_min)
    with pytest.raises(DiskFull, match="add space, or lower disk_free_bytes_min"):
        opener.open(ALONE)
    assert [each.name for each in tmp_path.iterdir()] == ["store"]

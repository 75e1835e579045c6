"""`warren dump --from-backup` reads the backups of all releases, only in part, and explains what it cannot read."""

import json
import os
import shutil
from collections.abc import Callable
from pathlib import Path

import pytest

from node.backup.catalog import Catalog
from node.backup.machines import load_group
from node.backup.manifest import Manifest, encode, manifest_name
from node.backup.parts import PartReader
from node.backup.stored_queue import find_queue
from node.backup.targets.address import open_target
from node.backup.targets.folder import Folder
from node.broker.metadata.machine import MetadataMachine
from node.broker.queues.machine import QueueMachine
from node.cli.backup_keys import read_identities
from node.cli.main import main
from tests.backup.golden import GOLDEN, IDENTITY, MESSAGES, WITHOUT_MQTT
from tests.compatibility.releases import NEWEST
from tests.sweeps import sweep

pytestmark = pytest.mark.usefixtures("one_parser")

Dump = Callable[..., tuple[int, str]]
ORDERS = ("orders", "--vhost", "shop")


@pytest.fixture
def file(tmp_path: Path) -> Path:
    (tmp_path / "out").mkdir()
    return tmp_path / "out/dump.jsonl"


@pytest.fixture
def target(tmp_path: Path) -> Path:
    return shutil.copytree(GOLDEN / WITHOUT_MQTT, tmp_path / "target")


@pytest.fixture
def dump(file: Path, capsys: pytest.CaptureFixture[str]) -> Dump:
    def dump(target: object, queue: str, *options: object) -> tuple[int, str]:
        file.unlink(missing_ok=True)
        code = main(["dump", queue, str(file), "--from-backup", *map(str, (target, *options))])
        return code, capsys.readouterr().err

    return dump


def payloads(file: Path) -> list[bytes]:
    return [json.loads(line)["payload"].encode() for line in file.read_bytes().splitlines()]


def newest(target: Path) -> Manifest:
    catalog = Catalog(Folder(target))
    return catalog.manifest(catalog.ids[-1])


def shard_of_orders(target: Path) -> int:
    return find_queue(PartReader(Folder(target)), newest(target), vhost="shop", name="orders").group


@pytest.mark.parametrize(
    "name", sweep(sorted(os.listdir(GOLDEN)), sample=["format-1", "0.4.0", "1.0.0", NEWEST])
)
def test_every_queue_of_each_release_is_dumped_whole(dump: Dump, file: Path, name: str) -> None:
    backup = GOLDEN / name
    manifest, reader = newest(backup), PartReader(Folder(backup), identities=read_identities([str(IDENTITY)]))
    metadata, shards = (
        MetadataMachine(0),
        {number: QueueMachine(0) for number in range(1, len(manifest.groups))},
    )
    for number, machine in {0: metadata, **shards}.items():
        load_group(machine, reader, manifest, number)
    unseen = dict(MESSAGES)
    for queue in (each for each in metadata.topology.queues() if not each.exclusive):
        code, error = dump(backup, queue.name, "--vhost", queue.vhost, "--identity", IDENTITY)
        assert code == 0, error
        ready, unacked, _ = shards[queue.group].counts(queue.uid)
        delayed, dead_letters = shards[queue.group].waiting(queue.uid)
        held = ready + delayed if queue.settings.is_stream else ready + unacked + delayed + dead_letters
        assert len(payloads(file)) == held, queue.name
        if queue.vhost == "shop" and queue.name in unseen:
            assert payloads(file) == unseen.pop(queue.name)
    assert not unseen


def test_a_backup_in_s3_is_read(dump: Dump, file: Path, s3_address: str) -> None:
    golden, bucket = Folder(GOLDEN / "1.2.0"), open_target(s3_address)
    for name in golden.files():
        bucket.write(name, golden.read(name))
    assert dump(s3_address, *ORDERS, "--identity", IDENTITY)[0] == 0
    assert payloads(file) == MESSAGES["orders"]


def test_only_the_metadata_and_the_shard_of_the_queue_are_needed(
    dump: Dump, file: Path, target: Path
) -> None:
    manifest, shard = newest(target), shard_of_orders(target)
    needed = {*manifest.groups[0].rows, *manifest.groups[shard].rows, *manifest.groups[shard].entries}
    for part in {*manifest.parts()} - needed:
        (target / part.name).unlink()
    assert dump(target, *ORDERS)[0] == 0
    assert payloads(file) == MESSAGES["orders"]


def test_a_damaged_part_gets_one_line_and_leaves_no_file(dump: Dump, file: Path, target: Path) -> None:
    manifest, shard = newest(target), shard_of_orders(target)
    for part in (manifest.groups[shard].entries[-1], *manifest.groups[shard].rows, *manifest.groups[0].rows):
        (target / part.name).write_bytes(bytes(part.size_bytes))
        code, error = dump(target, *ORDERS)
        assert (code, error.count("\n"), list(file.parent.iterdir())) == (1, 1, [])
        assert f"is damaged: {part.name} does not match its checksum" in error


def test_messages_that_the_cluster_had_lost_make_the_dump_incomplete(dump: Dump, target: Path) -> None:
    manifest, shard = newest(target), shard_of_orders(target)
    groups = list(manifest.groups)
    groups[shard] = groups[shard].model_copy(update={"lost": tuple(range(groups[shard].index + 1))})
    (target / manifest_name(manifest.id)).write_bytes(
        encode(manifest.model_copy(update={"groups": tuple(groups)}))
    )
    code, error = dump(target, *ORDERS)
    assert (code, "4 messages could not be read" in error) == (1, True), error


@pytest.mark.parametrize(
    ("words", "code", "line"),
    [
        (("gone", "--vhost", "shop"), 1, "has no queue 'gone' in vhost 'shop'"),
        (("orders",), 1, "there is one in vhost 'shop'"),
        ((*ORDERS, "--backup", "7"), 1, "there is no backup '7'"),
        ((*ORDERS, "--offset", "3"), 1, "only a stream"),
        ((*ORDERS, "--id", "x"), 1, "ids must be message ids"),
        ((*ORDERS, "--url", "http://127.0.0.1:1"), 2, "leave one out"),
    ],
)
def test_a_mistake_gets_one_line(
    dump: Dump, file: Path, words: tuple[str, ...], code: int, line: str
) -> None:
    got, error = dump(GOLDEN / WITHOUT_MQTT, *words)
    assert (got, error.count("\n"), line in error, list(file.parent.iterdir())) == (code, 1, True, []), error


def test_an_encrypted_backup_asks_for_its_key(dump: Dump) -> None:
    code, error = dump(GOLDEN / "1.2.0", *ORDERS)
    assert (code, "give its file with --identity" in error) == (1, True)


def test_the_context_of_a_lost_cluster_does_not_matter(
    dump: Dump, target: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("WARREN_CONTEXT", "unknown")
    assert dump(target, *ORDERS)[0] == 0


def test_a_backup_without_its_target_does_not_dump_the_live_queue(file: Path) -> None:
    assert main(["dump", "orders", str(file), "--backup", "latest", "--url", "http://127.0.0.1:1"]) == 2

"""Encrypted backups of a real node: what their files show, a restore, the last release, and the program age."""

import json
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

from integration.backup.commands import (
    FEW_SHARDS,
    RUN_S_MAX,
    api_url,
    channel_of,
    restored,
    succeed,
    take_all,
    warren,
)
from integration.harness import Cluster, Node
from node.backup.catalog import Catalog
from node.backup.targets.folder import Folder
from tests.compatibility.releases import program_or_skip

pytestmark = [pytest.mark.long, pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")]

QUEUE, USER = "invoices-of-march", "bartholomew"
LARGE, OLD, NEW = os.urandom(1 << 20), os.urandom(40), os.urandom(40)


class Taken(NamedTuple):
    node: Node
    target: Path
    identity: Path


@pytest.fixture(scope="module")
def taken(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Taken]:
    """A plain backup of the empty node, an encrypted one, and an increment for which the node sends `OLD` again."""
    directory = tmp_path_factory.mktemp("encrypted")
    target, identity = directory / "backups", directory / "backup.key"
    recipient = succeed("keygen", identity).strip()
    with Cluster(directory / "source", nodes=1, settings=FEW_SHARDS) as cluster:
        (node,) = cluster.nodes
        variables = {"WARREN_URL": api_url(node)}
        succeed("backup", target, variables=variables)
        node.api("PUT", f"users/{USER}", {"password": "secret", "tags": ""})
        with channel_of(node.url) as channel:
            channel.queue_declare(QUEUE, durable=True)
            for body in (b"consumed", LARGE):
                channel.basic_publish("", QUEUE, body)
            succeed("backup", target, "--recipient", recipient, variables=variables)
            for body in (OLD, NEW):
                channel.basic_publish("", QUEUE, body)
                succeed("backup", target, variables=variables | {"WARREN_BACKUP_RECIPIENTS": recipient})
            channel.basic_get(QUEUE, auto_ack=True)
        succeed("backup", target, "--recipient", recipient, "--keep", 2, variables=variables)
        yield Taken(node, target, identity)


def contents(target: Path) -> dict[str, bytes]:
    return {name: (target / name).read_bytes() for name in Folder(target).files()}


def test_an_increment_is_restored(taken: Taken, tmp_path: Path) -> None:
    listed = json.loads(succeed("backup", "list", taken.target, "--json"))[-1]
    assert listed["added_bytes"] < 100_000 < len(LARGE) < listed["size_bytes"]
    cluster = restored(tmp_path, taken.target, 1, {"WARREN_BACKUP_IDENTITY_FILE": str(taken.identity)})
    with cluster, channel_of(cluster.nodes[0].url) as channel:
        assert take_all(channel, QUEUE) == [LARGE, OLD, NEW]


def test_no_file_shows_a_message_a_name_or_a_hash(taken: Taken) -> None:
    files = contents(taken.target)
    stored = b"".join([*files.values(), *map(str.encode, files)])
    secrets = (LARGE[:40], OLD, NEW, QUEUE.encode(), USER.encode(), b"guest", b"argon2")
    assert [secret for secret in secrets if secret in stored] == []
    parts = [data for name, data in files.items() if name.startswith("parts/")]
    assert {data.partition(b"\n")[0] for data in parts} == {b"age-encryption.org/v1"}


def test_a_plain_backup_beside_encrypted_ones_must_be_asked_for(taken: Taken, tmp_path: Path) -> None:
    target = shutil.copytree(taken.target, tmp_path / "backups")
    done = warren("backup", target, "--url", api_url(taken.node))
    assert (done.returncode, done.stderr.count("\n"), contents(target)) == (1, 1, contents(taken.target))
    assert ": full, 3 messages" in succeed("backup", target, "--url", api_url(taken.node), "--no-encryption")


def test_the_last_release_without_encryption_refuses_them_and_deletes_nothing(
    taken: Taken, tmp_path: Path
) -> None:
    release = [sys.executable, "-P", *program_or_skip("0.5.0")]
    target = shutil.copytree(taken.target, tmp_path / "backups")
    for arguments in (
        ("backup", target, "--url", api_url(taken.node), "--keep", "1"),
        ("backup", "verify", target),
        ("restore", target, "--data", tmp_path / "data"),
    ):
        done = subprocess.run([*release, *arguments], capture_output=True, text=True, timeout=RUN_S_MAX)
        assert (done.returncode, done.stderr.count("\n")) == (1, 1), done.stderr
        assert "has format 2, and this program knows 1: use the Warren that wrote it" in done.stderr
    assert (contents(target), (tmp_path / "data").exists()) == (contents(taken.target), False)


@pytest.mark.skipif(not shutil.which("age"), reason="the program age is not installed")
def test_age_decrypts_a_part_with_a_key_of_keygen(taken: Taken) -> None:
    catalog = Catalog(Folder(taken.target))
    part = max(catalog.manifest(catalog.ids[-1]).parts(), key=lambda part: part.size_bytes)
    records = subprocess.check_output(["age", "-d", "-i", taken.identity, taken.target / part.name])
    assert (len(records), LARGE in records) == (part.records_bytes, True)

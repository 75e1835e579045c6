"""The commands for backups against real nodes: S3, wrong logins, `warren dev --restore`, and the operator's page."""

import json
import os
import shutil
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from integration import (
    released_ids,
    released_letters,
    released_mqtt,
    released_records,
    released_streams,
    released_task_queues,
)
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
from integration.docs.pages import commands
from integration.harness import HOST, Cluster, Node, claim_ports, wait_for
from integration.helpers.raw_stream import open_stream_ports
from integration.mqtt.cluster import MqttCluster
from node.backup.catalog import Catalog
from node.backup.targets.folder import Folder
from node.storage.data_directory import has_data
from tests.backup.golden import GOLDEN, IDENTITY, MESSAGES, PASSWORD, WITHOUT_MQTT
from tests.backup.s3_server import ABSENT, BUCKET, find, s3_server
from tests.compatibility.releases import NEWEST

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with Cluster(tmp_path_factory.mktemp("source"), nodes=1, settings=FEW_SHARDS) as cluster:
        yield cluster.nodes[0]


@pytest.mark.skipif(not find(), reason=ABSENT)
def test_an_increment_in_s3_is_restored(node: Node, tmp_path: Path) -> None:
    target, large = f"s3://{BUCKET}/shop", os.urandom(9 << 20)
    with s3_server(tmp_path / "s3") as variables, channel_of(node.url) as channel:
        variables["WARREN_URL"] = api_url(node)
        channel.queue_declare("orders", durable=True)
        for body in (b"consumed", b"unacked", large):
            channel.basic_publish("", "orders", body)
        succeed("backup", target, variables=variables)
        channel.basic_get("orders", auto_ack=True)
        channel.basic_get("orders")
        channel.basic_publish("", "orders", b"new")
        succeed("backup", target, "--keep", 1, variables=variables)
        [listed] = json.loads(succeed("backup", "list", target, "--json", variables=variables))
        assert listed["added_bytes"] < 100_000 < len(large) < listed["size_bytes"]
        assert "can be restored: 3 messages in 1 queue" in succeed(
            "backup", "verify", target, variables=variables
        )
        cluster = restored(tmp_path / "new", target, 1, variables)
        channel.queue_delete("orders")
    with cluster, channel_of(cluster.nodes[0].url) as channel:
        assert take_all(channel, "orders") == [b"unacked", large, b"new"]
    assert "has data" in succeed("restore", "s3://gone", "--config", cluster.nodes[0].file)


@pytest.mark.parametrize(
    ("login", "line"),
    [
        ("guest:wrong", "refuses the password of 'guest'"),
        ("watcher:secret", "a backup needs an administrator"),
    ],
)
def test_a_wrong_login_gets_one_line_and_leaves_nothing(
    node: Node, tmp_path: Path, login: str, line: str
) -> None:
    node.api("PUT", "users/watcher", {"password": "secret", "tags": "monitoring"})
    done = warren("backup", tmp_path / "backups", "--url", api_url(node, login))
    assert (done.returncode, done.stderr.count("\n"), line in done.stderr) == (1, 1, True), done.stderr
    assert os.listdir(tmp_path) == []


def check_messages(port: int) -> None:
    with channel_of(f"amqp://anna:{PASSWORD}@{HOST}:{port}/shop") as channel:
        channel.basic_publish("events", "order.new", b"new")
        found = {queue: take_all(channel, queue) for queue in MESSAGES}
    assert found == MESSAGES | {"orders": [*MESSAGES["orders"], b"new"]}


@pytest.mark.parametrize("backup", sorted(GOLDEN.iterdir()), ids=lambda path: path.name)
def test_backup_of_each_release_is_restored(tmp_path: Path, backup: Path) -> None:
    cluster = MqttCluster(tmp_path, released_records.SETTINGS, nodes=1)
    open_stream_ports(cluster)
    (node,) = cluster.nodes
    succeed("restore", backup, "--identity", IDENTITY, "--config", node.file)
    with cluster:
        release = "0.3.0" if backup.name == WITHOUT_MQTT else backup.name  # that format holds no more than it
        for part in (
            released_letters,
            released_streams,
            released_records,
            released_task_queues,
            released_ids,
        ):
            if release not in part.RELEASES_WITHOUT:
                part.check(node, 2)
        if release not in released_mqtt.RELEASES_WITHOUT:
            released_mqtt.check(cluster.mqtt_ports, range(2), is_restored=True)
        check_messages(node.amqp)


def test_dev_restores_a_backup(tmp_path: Path) -> None:
    lock, base = claim_ports(2)
    ports = (
        "--amqp-port",
        base,
        "--http-port",
        base + 1000,
        "--cluster-port",
        base + 2000,
        "--mqtt-port",
        base + 5,
    )
    arguments = (
        "dev",
        "--restore",
        GOLDEN / NEWEST,
        "--identity",
        IDENTITY,
        "--nodes",
        2,
        "--data",
        tmp_path,
        *ports,
    )
    command = [sys.executable, "-m", "node", *map(str, arguments)]
    with lock, subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as dev:
        try:
            assert dev.stdout is not None
            assert next(line for line in dev.stdout if line.startswith("ready")).split()[1:3] == [
                "2",
                "nodes",
            ]
            check_messages(base + 1)
            released_mqtt.check([base + 5, base + 6], range(2), is_restored=True)
        finally:
            dev.terminate()
            dev.communicate()
    again = warren(*arguments)
    assert (again.returncode, "holds a cluster" in again.stderr) == (2, True)


def has_recorded_restore(node: Node, backup_id: str) -> bool:
    """The newest such record counts: the trail has those of the cluster's ancestors too."""
    texts = [each["text"] for each in node.api("GET", "audit?action=restored")["items"]]
    return bool(texts) and texts[0].startswith(
        f"cluster 'restored': restored (from backup {backup_id} of cluster"
    )


def test_restored_cluster_goes_on_in_the_target_of_its_original(tmp_path: Path) -> None:
    target = shutil.copytree(GOLDEN / WITHOUT_MQTT, tmp_path / "backups")
    for name in ("child", "grandchild"):
        with restored(tmp_path / name, target, 1) as cluster:
            (node,) = cluster.nodes
            with channel_of(node.url) as channel:
                channel.queue_declare(name, durable=True)
            assert "ancestors" not in json.dumps(node.api("GET", "definitions"))
            origin = Catalog(Folder(target)).ids[-1]
            assert wait_for(partial(has_recorded_restore, node, origin), RUN_S_MAX)
            succeed("backup", target, "--url", api_url(node))
    assert "in 5 queues" in succeed("restore", target, "--data", tmp_path / "last")


def test_the_commands_of_the_page_succeed(node: Node, tmp_path: Path) -> None:
    """The page speaks of a file warren.toml. What it says of S3 and `warren dev` has the tests above."""
    (tmp_path / "warren.toml").write_text(f'data = "{tmp_path}/data"\n')
    variables = {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}", "WARREN_URL": api_url(node)}
    for block in commands("backup"):
        done = subprocess.run(
            ["bash", "-euo", "pipefail", "-c", block],
            cwd=tmp_path, env=os.environ | variables, capture_output=True, text=True, timeout=RUN_S_MAX, check=False,
        )  # fmt: skip
        assert done.returncode == 0, f"{block}{done.stderr}"
    assert has_data(tmp_path / "data")


def test_sigterm_ends_a_backup_as_an_error_does(tmp_path: Path) -> None:
    """An exit that unwinds deletes the unfinished files and the lock; tests/backup shows that."""
    with socket.create_server((HOST, 0)) as silent:
        silent.settimeout(RUN_S_MAX)
        url = f"http://{HOST}:{silent.getsockname()[1]}"
        command = [sys.executable, "-m", "node", "backup", str(tmp_path), "--url", url]
        with subprocess.Popen(command) as backup, silent.accept()[0]:
            backup.terminate()
            assert backup.wait() == 128 + signal.SIGTERM

"""Real processes found a cluster from a backup, and a restore never begins a second cluster beside a living one."""

import base64
import json
import shutil
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import pika
import pytest

from cluster.backup.restore import RestoredGroup
from cluster.backup.stream import Entries, Header, Rows, read_records
from integration.features.joining import peers, start, wait_logged, wait_members
from integration.harness import HOST, READY_S_MAX, Cluster, Node, wait_for
from node.config.settings import load
from node.runtime.restore import restore
from node.storage.data_directory import stored_cluster_id

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")
LOGIN = {"Authorization": f"Basic {base64.b64encode(b'guest:guest').decode()}"}


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    cluster = Cluster(tmp_path, 4)
    yield cluster
    cluster.close()


def take_backup(node: Node) -> list[RestoredGroup]:
    request = urllib.request.Request(f"http://{HOST}:{node.http}/api/backup", b"{}", LOGIN)
    with urllib.request.urlopen(request, timeout=READY_S_MAX) as response:
        header, *records = read_records(response.read)
    assert isinstance(header, Header)
    return [
        RestoredGroup(
            position,
            [row for each in records if isinstance(each, Rows) and each.group == group for row in each.rows],
            [
                one
                for each in records
                if isinstance(each, Entries) and each.group == group
                for one in each.entries
            ],
        )
        for group, position in enumerate(header.groups)
    ]


def restore_on(node: Node, backup: list[RestoredGroup]) -> None:
    restore(load(None, {"name": node.name, "data": str(node.home / "data")}), backup)


def drain(node: Node, count: int) -> list[tuple[bytes, bool]]:
    """The bodies of the queue, each with its flag `redelivered`. They stay unacked."""
    with pika.BlockingConnection(pika.URLParameters(node.url)) as connection:
        channel = connection.channel()
        got = [channel.basic_get("q") for _ in range(count + 1)]
    return [(body, method.redelivered) for method, _, body in got if method is not None]


def test_restored_node_founds_a_cluster_once_and_gives_way_to_it_afterwards(cluster: Cluster) -> None:
    n1, n2, n3, old = cluster.nodes
    start(old, shards=3)
    cluster.wait_ready([old])
    bodies = [b"%d" % number * 3_000 for number in range(5)]
    with pika.BlockingConnection(pika.URLParameters(old.url)) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        channel.queue_declare("q", durable=True)
        channel.queue_declare("mine", exclusive=True)
        for body in bodies:
            channel.basic_publish("", "q", body)
        channel.basic_get("q")
        old.api("PUT", "backup/last", {"lineage": stored_cluster_id(old.home / "data"), "time_ms": 1})
        backup = take_backup(old)
    old.kill()

    restore_on(n1, backup)
    founders = peers(n1, n2, n3)
    start(n1, peers=founders, default_user="other", default_password="secret")
    wait_logged(n1, "waits for all nodes")
    start(n2, peers=founders)
    start(n3, peers=founders)
    cluster.wait_ready([n1, n2, n3])
    assert drain(n3, 5) == [(body, body == bodies[0]) for body in bodies]
    assert [queue["name"] for queue in n2.api("GET", "queues")] == ["q"]
    assert [user["name"] for user in n2.api("GET", "users")] == ["guest"]
    assert n2.api("GET", "backup/last") == {"time_ms": None}
    assert stored_cluster_id(n1.home / "data") != stored_cluster_id(old.home / "data")
    assert json.loads((n2.home / "data/identity.json").read_text())["shards"] == 3

    n2.api("DELETE", "queues/%2F/q/contents")
    assert wait_for(lambda: n2.status()["failures_tolerated"] == 1, READY_S_MAX)
    members = {each["name"]: each["id"] for each in n2.status()["members"]}
    n1.kill()
    shutil.rmtree(n1.home / "data")
    restore_on(n1, backup)
    n1.start()
    wait_logged(n1, "the restored backup is not used")
    cluster.wait_ready([n1])
    wait_members(n1, members)
    assert drain(n1, 0) == []
    assert not (n1.home / "data/store.restored").exists()

"""What a release has stored opens, whole, after a clean stop and after a kill."""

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
from integration.harness import IS_RELAYED, SECRET
from integration.helpers.raw_stream import open_stream_ports
from integration.mqtt.cluster import MqttCluster
from integration.released_stores import LIVES, SETTINGS, STORES, check, unpack
from tests.compatibility.releases import NEWEST, RELEASES
from tests.sweeps import sweep

ARCHIVES = sorted(STORES.glob("*.tar.xz"))
SAMPLE = [each for each in ARCHIVES if "killed" in each.name or each.name.startswith(NEWEST)]
"""A killed node has also been stopped once, so its store has rows in LMDB as well as a journal."""


def test_each_release_has_left_both_stores() -> None:
    wanted = {f"{release}-{end}.tar.xz" for release in RELEASES for end in ("stopped", "killed")}
    assert wanted <= {archive.name for archive in ARCHIVES}


@pytest.mark.parametrize(
    "archive", sweep(ARCHIVES, sample=SAMPLE), ids=lambda archive: archive.name.removesuffix(".tar.xz")
)
def test_store_of_a_release_opens_intact(tmp_path: Path, archive: Path) -> None:
    secret = {"cluster_secret": SECRET} if IS_RELAYED else {}  # storage nodes join, and copy the shards
    cluster = MqttCluster(tmp_path, SETTINGS | secret, nodes=1)
    open_stream_ports(cluster)
    (node,) = cluster.nodes
    unpack(archive, node.home)
    with cluster:
        if not archive.name.startswith(released_letters.RELEASES_WITHOUT):
            released_letters.check(node, LIVES)
        check(node)
        if not archive.name.startswith(released_mqtt.RELEASES_WITHOUT):
            released_mqtt.check(cluster.mqtt_ports, range(LIVES))
        if not archive.name.startswith(released_streams.RELEASES_WITHOUT):
            released_streams.check(node, LIVES)
        if not archive.name.startswith(released_records.RELEASES_WITHOUT):
            released_records.check(node, LIVES)
        if not archive.name.startswith(released_task_queues.RELEASES_WITHOUT):
            released_task_queues.check(node, LIVES)
        if not archive.name.startswith(released_ids.RELEASES_WITHOUT):
            released_ids.check(node, LIVES)

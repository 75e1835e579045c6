"""What five nodes of the newest release hold, of messages, links and records, is whole under the present program.

The cheap variants: the golden stores and backups, and the rolling upgrade of three nodes.
"""

import asyncio
import contextlib
from collections.abc import Iterator
from pathlib import Path

import pytest

import node as present
from integration import (
    released_ids,
    released_letters,
    released_mqtt,
    released_records,
    released_stores,
    released_streams,
    released_task_queues,
)
from integration.backup.commands import api_url, succeed
from integration.harness import PROGRAM, READY_S_MAX, wait_for
from integration.helpers.raw_stream import open_stream_ports
from integration.mqtt.cluster import MqttCluster
from integration.nothing_lost import connected
from integration.upgrades.rolling import RollingUpgrade, start_new
from tests.compatibility import releases

pytestmark = pytest.mark.long
NUMBERS = range(12)
"""With ten persistent sessions for each, every shard and every node has some."""


@pytest.fixture
def old(tmp_path: Path) -> Iterator[MqttCluster]:
    """Five nodes of the release, filled, with clients that are connected."""
    with contextlib.closing(MqttCluster(tmp_path / "old", released_mqtt.SETTINGS, nodes=5)) as cluster:
        for node in cluster.nodes:
            node.program = releases.program_or_skip(releases.NEWEST)
        open_stream_ports(cluster)
        with cluster:
            assert cluster.nodes[0].status()["version"] != present.__version__
            for life in range(released_stores.LIVES):
                with connected(cluster.nodes[life]) as channel:
                    released_stores.fill(channel, life)
            released_records.leave(cluster.nodes[0], 0)
            released_task_queues.leave(cluster.nodes[0], 0)
            released_ids.leave(cluster.nodes[0], 0)
            released_letters.leave(cluster.nodes[0], 0)
            with (
                released_mqtt.leave(cluster.mqtt_ports, NUMBERS),
                released_streams.leave(cluster.nodes[0], 0),
            ):
                yield cluster


def check(cluster: MqttCluster, *, is_restored: bool = False) -> None:
    def states() -> list[tuple[str, list[object]]]:
        return [(each["version"], each["alarms"]) for each in (node.status() for node in cluster.nodes)]

    released_letters.check(cluster.nodes[-1], 1)
    assert wait_for(lambda: states() == [(present.__version__, [])] * len(cluster.nodes), READY_S_MAX), (
        states()
    )
    released_stores.check(cluster.nodes[-1])
    released_mqtt.check(cluster.mqtt_ports, NUMBERS, is_restored=is_restored)
    released_streams.check(cluster.nodes[-1], 1)
    released_records.check(cluster.nodes[-1], 1)
    released_task_queues.check(cluster.nodes[-1], 1)
    released_ids.check(cluster.nodes[-1], 1)
    assert [node.name for node in cluster.nodes if "Traceback" in node.log()] == []


def test_data_open_after_all_nodes_were_killed(old: MqttCluster) -> None:
    for node in old.nodes:
        node.pause()  # so that none outlives another
    for node in old.nodes:
        node.kill()
    start_new(old, old.nodes)
    check(old)


def test_data_outlast_a_rolling_upgrade_and_their_backup_restores(old: MqttCluster, tmp_path: Path) -> None:
    first = old.nodes[0]
    print(releases.succeed(first.program, "backup", tmp_path / "backup", "--url", api_url(first)), end="")
    result = asyncio.run(RollingUpgrade(old, [(node, PROGRAM) for node in old.nodes]).main())
    print(result.line())
    assert result.errors == []
    check(old)
    old.close()

    with contextlib.closing(MqttCluster(tmp_path / "new", nodes=5)) as new:
        open_stream_ports(new)
        succeed("restore", tmp_path / "backup", "--config", new.nodes[0].file)
        with new:
            check(new, is_restored=True)

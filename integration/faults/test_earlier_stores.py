"""A node goes on above the boot epochs and marks of its earlier stores, however high they are."""

import random
from pathlib import Path

import pytest

from integration.faults.kept_queue import kept, publish
from integration.harness import READY_S_MAX, Cluster, Node, wait_for
from integration.helpers.disk_damage import lose_disk, store_of
from node.storage.environment import Environment
from node.storage.log_store import LmdbStore

YEAR_2100_MS = 4_102_444_800_000


def start_in_the_future(cluster: Cluster, node: Node) -> None:
    """Releases up to 0.4.0 took both numbers from the wall clock."""
    node.stop()
    environment = Environment(store_of(node), cluster="test", node=node.name)
    LmdbStore(environment).environment.raise_boot_epoch(YEAR_2100_MS)
    environment.close_and_drop_journal(YEAR_2100_MS << 20)
    node.start()
    cluster.wait_ready()
    publish(node, 10)


@pytest.mark.long
@pytest.mark.parametrize("are_others_up", [True, False])
def test_blank_node_serves_after_a_store_from_the_future(tmp_path: Path, *, are_others_up: bool) -> None:
    """The others have restarted. If the one that knows the marks is down, the node learns them only later."""
    with Cluster(tmp_path, settings={"shards": 1}) as cluster:
        one, two, three = cluster.nodes
        start_in_the_future(cluster, three)
        three.kill()
        lose_disk(three, random.Random(1))
        for node in (one, two):
            node.stop()
        if not are_others_up:
            forget_marks(one)
        for node in (one, two) if are_others_up else (one,):
            node.start()
        three.start()
        if not are_others_up:
            assert wait_for(lambda: "this node resyncs" in three.log(), READY_S_MAX)
            two.start()
        cluster.wait_ready()
        publish(three, 10)
        assert kept(three) == 20
        assert not are_others_up or "older than what it has acknowledged" not in three.log()


def forget_marks(node: Node) -> None:
    """As if it had been killed before it stored them."""
    environment = Environment(store_of(node), cluster="test", node=node.name)
    environment.meta.put({b"marks": ""})
    environment.close()

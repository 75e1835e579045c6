"""The scrubber repairs real files that nobody reads, and stops no node that its peers cannot rebuild."""

import random
from pathlib import Path

import pytest

from integration.backup.commands import api_url, succeed
from integration.harness import READY_S_MAX, Cluster, Node, wait_for
from integration.helpers.disk_damage import checkpoint_position, flip_bodies, store_of
from integration.helpers.relayed_mode import not_relayed
from integration.nothing_lost import connected
from tests.storage.damage import flip, flip_all

pytestmark = not_relayed("it damages the replicas of the nodes that it asks")

SETTINGS = {"scrub_bytes_per_s_max": "4GiB", "shards": 1}
BODIES = [b"message %06d " % number + random.Random(number).randbytes(3_000) for number in range(100)]


def publish(node: Node, bodies: list[bytes]) -> None:
    with connected(node) as channel:
        channel.confirm_delivery()
        channel.queue_declare("kept", durable=True)
        for body in bodies:
            channel.basic_publish("", "kept", body)


def move_into_lmdb(cluster: Cluster, *nodes: Node) -> None:
    for node in nodes:
        node.stop()
        cluster.restart(node)


def damage_of(node: Node) -> str:
    return next((each["text"] for each in node.status()["alarms"] if each["name"] == "damaged_store"), "")


def flip_row(node: Node, *, is_undone: bool = False) -> None:
    """The cluster's name in the table meta, which only a start reads."""
    assert flip_all(store_of(node) / "data.mdb", b"rcrubbed-cluster" if is_undone else b"scrubbed-cluster")


@pytest.mark.long
def test_flipped_bits_in_messages_that_nobody_reads_are_repaired_within_one_pass(tmp_path: Path) -> None:
    """All nodes find damage at once: one in its WAL, and two in LMDB, where one message has one copy left."""
    with Cluster(tmp_path, settings=SETTINGS) as cluster:
        one, two, three = cluster.nodes
        publish(one, BODIES)
        for node, damaged in ((two, BODIES[10:12]), (three, BODIES[11:13])):
            move_into_lmdb(cluster, node)
            assert flip_bodies(node, damaged) == 2
        assert sum(flip_all(file, BODIES[20][:15]) for file in store_of(one).glob("journal.*"))

        assert succeed("disks", "scrub", "--url", api_url(one)).count("now repaired\n") == 3

        assert "ago, and found damage in 2 places, now repaired" in succeed("status", "--url", api_url(two))
        assert (two.metric("warren_scrub_found"), two.metric("warren_scrub_unrepaired")) == (2, 0)
        for node in cluster.nodes:
            stored = (store_of(node) / "data.mdb").read_bytes()
            assert all(body in stored for body in BODIES) and "resyncs" not in node.log()
        assert succeed("disks", "scrub", "--url", api_url(one)).count("found no damage\n") == 3


@pytest.mark.long
def test_damaged_stores_are_rebuilt_in_turn_once_a_peer_has_proved_its_own(tmp_path: Path) -> None:
    with Cluster(tmp_path, settings=SETTINGS, name="scrubbed-cluster") as cluster:
        one, two, three = cluster.nodes
        publish(one, BODIES[:50])
        for node in cluster.nodes:
            flip_row(node)
        one.api("POST", "cluster/disks/scrub", {"names": ["n1"]})
        assert wait_for(
            lambda: all("has damage too" in damage_of(node) for node in cluster.nodes), READY_S_MAX, 0.5
        )
        publish(one, BODIES[50:])
        assert not any("resyncs" in node.log() for node in cluster.nodes)
        flip_row(three, is_undone=True)
        assert wait_for(
            lambda: all("have recovered" in node.log().partition("resyncs")[2] for node in (one, two)),
            READY_S_MAX,
        )
        cluster.wait_ready()
        with connected(one) as channel:
            assert channel.take("kept", len(BODIES), READY_S_MAX) == BODIES
        assert "resyncs" not in three.log() and not damage_of(one) and not damage_of(two)


@pytest.mark.long
@pytest.mark.parametrize("nodes", [1, 3])
def test_checkpoint_that_is_damaged_on_all_nodes_is_written_again(tmp_path: Path, nodes: int) -> None:
    with Cluster(tmp_path, nodes=nodes, settings=SETTINGS) as cluster:
        one = cluster.nodes[0]
        publish(one, BODIES)
        move_into_lmdb(cluster, *cluster.nodes)
        for node in cluster.nodes:
            assert flip_all(store_of(node) / "data.mdb", checkpoint_position(node, 1))

        assert succeed("disks", "scrub", "--url", api_url(one)).count("now repaired\n") == nodes

        move_into_lmdb(cluster, *cluster.nodes)
        assert all("from memory" in node.log() and "resyncs" not in node.log() for node in cluster.nodes)
        with connected(one) as channel:
            assert channel.take("kept", len(BODIES), READY_S_MAX) == BODIES


@pytest.mark.long
def test_single_node_reports_its_damage_and_goes_on(tmp_path: Path) -> None:
    with Cluster(tmp_path, nodes=1, settings=SETTINGS, name="scrubbed-cluster") as cluster:
        (node,) = cluster.nodes
        publish(node, BODIES)
        move_into_lmdb(cluster, node)
        flip_bodies(node, BODIES[50:51])
        flip_row(node)
        flip(store_of(node) / "journal.7", 4095)
        node.api("POST", "cluster/disks/scrub", {})
        assert wait_for(lambda: "ended at" in damage_of(node), READY_S_MAX, 0.5)
        assert "3 places, 2 not repaired" in damage_of(node) and "cannot do without it" in damage_of(node)
        assert [each["name"] for each in node.status()["alarms"]] == ["damaged_store"]
        with connected(node) as channel:
            assert channel.queue_purge("kept").method.message_count == len(BODIES)
        node.api("POST", "cluster/disks/scrub", {})
        assert wait_for(lambda: "1 not repaired" in damage_of(node), READY_S_MAX, 0.5)

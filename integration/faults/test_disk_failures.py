"""Disks that are lost, damaged or too old, and configurations that grow: the data stay, and the node comes back."""

import contextlib
import random
from pathlib import Path

import pika
import pytest

from integration.faults.kept_queue import kept, publish
from integration.harness import READY_S_MAX, Cluster, wait_for
from integration.helpers.disk_damage import flip_a_bit, flip_bodies, lose_disk, truncate_table
from integration.helpers.relayed_mode import not_relayed
from integration.nothing_lost import connected
from tests.management.advice import advice_of

CHANCE = random.Random(1)


@pytest.mark.parametrize("damage", [lose_disk, truncate_table], ids=["lost", "truncated"])
def test_node_without_its_data_gets_them_back_by_itself(tmp_path: Path, damage: object) -> None:
    """No flag, no command, no restart of others; afterwards the node carries a majority with one other."""
    assert callable(damage)
    with Cluster(tmp_path) as cluster:
        one, two, three = cluster.nodes
        publish(one, 50)
        two.kill()
        damage(two, CHANCE)
        publish(one, 50)
        cluster.restart(two)
        cluster.wait_recovered()
        assert kept(two) == 100
        three.kill()
        publish(two, 1)
        assert kept(two) == 101


def test_confirmed_message_outlives_a_flipped_bit_and_a_node_that_missed_it(tmp_path: Path) -> None:
    """Two nodes have the message, one of their journals is damaged, and the third node knows nothing of it."""
    with Cluster(tmp_path) as cluster:
        one, two, three = cluster.holders
        publish(cluster.nodes[0], 10)
        group = cluster.group_of("kept")
        three.kill()
        publish(cluster.nodes[0], 10)
        one.kill()
        two.kill()
        flip_a_bit(two, CHANCE)
        two.start()
        three.start()
        assert wait_for(lambda: "this node resyncs" in two.log(), READY_S_MAX)
        # Nobody may lead until the node with the whole copy is there.
        assert not wait_for(lambda: cluster.leader(group), 3)
        cluster.restart(one)
        cluster.wait_ready()
        cluster.wait_recovered()
        assert [kept(node) for node in cluster.nodes] == [20, 20, 20]


@not_relayed("it damages the replica on the consumer's own node")
def test_consumer_gets_messages_whose_rows_are_damaged_on_its_node(tmp_path: Path) -> None:
    """The other nodes give them back one by one; the node keeps its store, and its clients notice nothing."""
    bodies = [b"message %06d " % number + CHANCE.randbytes(3_000) for number in range(200)]
    with Cluster(tmp_path) as cluster:
        two = cluster.nodes[1]
        with connected(two) as channel:
            channel.confirm_delivery()
            channel.queue_declare("kept", durable=True)
            for body in bodies:
                channel.basic_publish("", "kept", body, pika.BasicProperties(delivery_mode=2))
        two.stop()
        damaged = bodies[50:150:10]
        assert flip_bodies(two, damaged) == len(damaged)
        cluster.restart(two)
        cluster.wait_ready()
        with connected(two) as channel:
            got = channel.take("kept", len(bodies), READY_S_MAX)
        assert got == bodies
        assert "this node resyncs" not in two.log()


@not_relayed("it needs a cluster of one member")
def test_cluster_of_one_node_grows_when_its_configuration_names_three(tmp_path: Path) -> None:
    """The new nodes start first, and must not found an empty cluster beside the only node with data. They join it."""
    cluster = Cluster(tmp_path, nodes=3)  # gives files and ports; it is never started as a whole
    one, two, three = cluster.nodes
    settings = one.file.read_text()
    with contextlib.closing(cluster), Cluster(tmp_path / "alone", nodes=1) as alone:
        publish(alone.nodes[0], 5)
        (alone.nodes[0].file).write_text(settings.replace(str(one.home), str(alone.nodes[0].home)))
        alone.nodes[0].stop()
        grown = alone.nodes[0]
        grown.amqp, grown.http = one.amqp, one.http

        def waiting() -> str | None:
            return next((each["text"] for each in two.status()["alarms"] if each["name"] == "waiting"), None)

        for node in (two, three):
            node.start()
        try:
            with advice_of("waiting", waiting, lambda condition: wait_for(condition, READY_S_MAX)):
                assert wait_for(lambda: "waits for all nodes" in str(waiting()), READY_S_MAX)
                alone.restart(grown)
            assert wait_for(lambda: two.status()["is_ready"] and three.status()["is_ready"], READY_S_MAX)
            assert [kept(node) for node in (grown, two, three)] == [5, 5, 5]
        finally:
            for node in (two, three):
                node.stop()

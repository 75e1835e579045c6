"""Damage on all nodes at once, in different places: nothing is lost while each entry has one intact copy."""

import os
import random
from collections.abc import Iterator
from pathlib import Path

import pytest

from integration.faults.kept_queue import MESSAGES, fill, has_all, tag, wait_healed
from integration.harness import PROGRAM, READY_S_MAX, Cluster, wait_for
from integration.helpers.disk_damage import (
    flip_bodies,
    flip_checkpoint,
    store_of,
    truncate_table,
)
from integration.helpers.relayed_mode import not_relayed
from integration.nothing_lost import connected
from tests.compatibility.releases import NEWEST, program_or_skip

pytestmark = [pytest.mark.long, not_relayed("it damages every replica")]


def checkpoint_metadata(cluster: Cluster) -> None:
    with connected(cluster.nodes[0]) as channel:
        for number in range(MESSAGES):
            channel.exchange_declare(f"large{number}", durable=True, arguments={"padding": "." * 100_000})
    assert all(cluster.wait_caught_up(0, node) for node in cluster.nodes)


def heal(cluster: Cluster) -> None:
    for node in cluster.nodes:
        node.start()
    wait_healed(cluster)


@pytest.fixture
def filled(tmp_path: Path) -> Iterator[Cluster]:
    with Cluster(tmp_path, settings={"shards": 1}) as cluster:
        fill(cluster)
        yield cluster


def test_every_journal_is_damaged(filled: Cluster) -> None:
    for node in filled.nodes:
        node.kill()
    for spared, node in enumerate(filled.nodes):
        tags = [tag(number) for number in (10, 11, 12, 100, 101, 102) if number % 3 != spared]
        assert sum(flip_bodies(node, tags, f"journal.{segment}") for segment in range(10))
    os.truncate(store_of(filled.nodes[0]) / "journal.9", 1 << 20)
    heal(filled)
    assert all("the store is rebuilt" in node.log() for node in filled.nodes)
    assert has_all(filled.nodes[0])


def test_checkpoints_of_different_groups_are_damaged(filled: Cluster) -> None:
    """One node has the queue without its definition. Another has the only copy of a message, but no checkpoint."""
    checkpoint_metadata(filled)
    one, two, three = filled.nodes
    for node in filled.nodes:
        node.stop()
    flip_checkpoint(one, 0)
    flip_checkpoint(two, 1)
    assert flip_bodies(one, [tag(10)]) and flip_bodies(three, [tag(10)])
    heal(filled)
    assert has_all(two)


def test_one_store_is_truncated_and_the_others_share_the_intact_copies(filled: Cluster) -> None:
    one, two, three = filled.nodes
    for node in filled.nodes:
        node.stop()
    truncate_table(one, random.Random(1))
    assert flip_bodies(two, [tag(10), tag(100)]) and flip_bodies(three, [tag(11), tag(101)])
    heal(filled)
    assert has_all(one)


def test_majority_without_definitions_deletes_no_queue(filled: Cluster) -> None:
    """These nodes lead the shard, whose queue looks like an orphan. The third node's metadata needs a recovery."""
    checkpoint_metadata(filled)
    one, *others = filled.nodes
    for node in filled.nodes:
        node.stop()
    for node in others:
        flip_checkpoint(node, 0)
        node.start()
    assert wait_for(lambda: all("the store is rebuilt" in node.log() for node in others), READY_S_MAX)
    filled.wait_leader(1)
    one.start()
    assert wait_for(lambda: one.status()["shards"], READY_S_MAX)
    assert filled.wait_caught_up(1, one)
    result = one.command("recover", "--lost", "n2,n3", "--yes")
    assert result.returncode == 0, result.stderr
    filled.wait_ready([one])
    assert has_all(one)


def test_recovery_goes_on_without_an_entry_that_is_damaged_on_all_nodes(tmp_path: Path) -> None:
    bodies = [tag(number).center(1_000, b".") for number in range(5)]
    with Cluster(tmp_path, settings={"shards": 1}) as cluster:
        one = cluster.nodes[0]
        with connected(one) as channel:
            channel.confirm_delivery()
            channel.queue_declare("kept", durable=True)
            for body in bodies:
                channel.basic_publish("", "kept", body)
        assert all(cluster.wait_caught_up(1, node) for node in cluster.nodes)
        for node in cluster.nodes:
            node.kill()
        for node in cluster.nodes:
            files = [each.name for each in store_of(node).glob("journal.*")] + ["data.mdb"]
            assert sum(flip_bodies(node, [tag(1)], name) for name in files)
            node.start()
        assert wait_for(lambda: "`warren recover` names" in one.command("status").stdout, READY_S_MAX, 1)
        result = one.command("recover", "--yes")
        assert result.returncode == 0 and "kept" in result.stdout + result.stderr, result
        cluster.wait_ready()
        with connected(cluster.nodes[2]) as channel:
            assert channel.take("kept", 4, READY_S_MAX) == [bodies[0], *bodies[2:]]
        assert wait_for(lambda: one.command("status").returncode == 0, READY_S_MAX, 1)


def test_peers_of_the_last_release_refill_a_replica(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, settings={"shards": 1})
    for node in cluster.nodes:
        node.program = program_or_skip(NEWEST)
    with cluster:
        fill(cluster)
        one, two, _ = cluster.nodes
        one.stop()
        flip_checkpoint(one, 1)
        one.program = PROGRAM
        one.start()
        wait_healed(cluster)
        assert "supply 1 of its groups" in one.log()
        two.stop()
        assert has_all(one)

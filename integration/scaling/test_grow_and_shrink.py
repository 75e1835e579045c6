"""A cluster grows from one node and shrinks again under load, until no founder is left.

With `-s`, each step prints the largest gap between confirms.
"""

import asyncio
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

import pytest

from integration.harness import READY_S_MAX, Cluster, Node, wait_for
from integration.helpers.relayed_mode import not_relayed
from integration.scaling.load import Load

Victim = Callable[[Cluster, list[Node]], Node]
"""Chooses the node to kill. It is given the nodes that join or leave."""


def a_moving_node(_cluster: Cluster, moving: list[Node]) -> Node:
    return moving[0]


def the_metadata_leader(cluster: Cluster, _moving: list[Node]) -> Node:
    return cluster.wait_leader(0)


def a_shard_leader(cluster: Cluster, _moving: list[Node]) -> Node:
    return cluster.wait_leader(cluster.group_of("load-n1"))


def grow(cluster: Cluster, size: int, victim: Victim | None) -> list[Node]:
    witness = cluster.nodes[0]
    added = cluster.start_joiners(size - len(cluster.nodes))
    killed = []
    if victim is not None:
        killed.append(victim(cluster, added))
        is_admitted = wait_for(lambda: added[0].name in member_names(witness), READY_S_MAX, every_s=0.01)
        assert is_admitted, added[0].log()
        killed[0].kill()
        killed[0].start()
    cluster.wait_ready()
    cluster.wait_settled()
    return killed


def shrink(cluster: Cluster, size: int, victim: Victim | None) -> list[Node]:
    """The oldest nodes leave."""
    leaving, witness = cluster.nodes[:-size], cluster.nodes[-1]
    if victim is None:
        cluster.drain(*leaving)
        cluster.wait_settled()
        return leaving
    killed = victim(cluster, leaving)
    witness.api("POST", "cluster/drain", {"names": [node.name for node in leaving]})
    killed.kill()
    killed.start()
    for node in leaving:
        cluster.forget(node)
    cluster.wait_ready()
    cluster.wait_settled()
    if killed in leaving:
        killed.stop()  # if it was removed while it was down, it waits for an undrain
    assert wait_for(lambda: not any(node.is_running for node in leaving), READY_S_MAX)
    return [*leaving, killed]


def member_names(node: Node) -> list[str]:
    return [member["name"] for member in node.status()["members"]]


async def resize(cluster: Cluster, sizes: Sequence[int], victim: Victim | None) -> None:
    async with Load(cluster) as load:
        for size in sizes:
            before = len(cluster.nodes)
            await load.during(
                f"{before} -> {size}", partial(grow if size > before else shrink, cluster, size, victim)
            )
            await load.cover_new_nodes()
    status = cluster.nodes[0].status()
    assert "n1" not in member_names(cluster.nodes[0])
    assert [member["votes"] for member in status["members"]] == [len(status["shards"])] * 3


@not_relayed("it counts the members, and wants a replica of each shard on each")
def test_one_node_grows_and_is_drained(tmp_path: Path) -> None:
    with Cluster(tmp_path, 1, {"shards": 4}) as cluster:
        asyncio.run(resize(cluster, (3, 4, 3), None))


@pytest.mark.long
def test_one_three_five_nine_three(tmp_path: Path) -> None:
    with Cluster(tmp_path, 1) as cluster:
        asyncio.run(resize(cluster, (3, 5, 9, 3), None))


@pytest.mark.long
@pytest.mark.parametrize("victim", [a_moving_node, the_metadata_leader, a_shard_leader])
def test_a_node_is_killed_in_each_step(tmp_path: Path, victim: Victim) -> None:
    with Cluster(tmp_path, 1, {"shards": 4}) as cluster:
        asyncio.run(resize(cluster, (3, 5, 3), victim))

"""What more nodes are for: a dead one is replaced, and five replicas outlive two failures."""

import asyncio
from pathlib import Path

import pytest

from integration.harness import READY_S_MAX, Cluster, Node, wait_for
from integration.scaling.load import Load


def kill(*nodes: Node) -> tuple[Node, ...]:
    for node in nodes:
        node.kill()
    return nodes


def id_of(name: str, witness: Node) -> int | None:
    return next((member["id"] for member in witness.status()["members"] if member["name"] == name), None)


@pytest.mark.long
def test_a_dead_node_is_replaced_and_joins_again_when_it_returns(tmp_path: Path) -> None:
    with Cluster(tmp_path, 4, {"shards": 4, "dead_node_timeout_s": 6}) as cluster:
        dead, second, witness, _ = cluster.nodes

        def lose() -> list[Node]:
            dead.kill()
            assert wait_for(lambda: id_of(dead.name, witness) is None, READY_S_MAX)
            cluster.forget(dead)
            cluster.wait_settled()
            return [dead]

        def come_back() -> list[Node]:
            cluster.former_nodes.remove(dead)
            cluster.nodes.append(dead)
            second.start()
            cluster.restart(dead)
            cluster.wait_settled()
            return []

        async def run() -> None:
            async with Load(cluster) as load:
                await load.during("n1 is replaced", lose)
                # Before the replacement, groups in which both vote would have lost their majority.
                await load.during("n2 is killed too", lambda: kill(second))
                await load.during("both return", come_back)

        asyncio.run(run())
        assert id_of(dead.name, witness) == 5


@pytest.mark.long
def test_five_replicas_outlive_two_kills(tmp_path: Path) -> None:
    with Cluster(tmp_path, 3, {"shards": 4}) as cluster:

        def add_replicas() -> list[Node]:
            done = cluster.nodes[0].command("replicas", "5")
            assert done.returncode == 0, done.stderr
            return []

        async def run() -> None:
            async with Load(cluster) as load:
                await load.during("3 -> 5 nodes", lambda: cluster.add(2)[:0])
                await load.cover_new_nodes()
                await load.during("3 -> 5 replicas", add_replicas)
                await load.during("two founders are killed", lambda: kill(*cluster.nodes[:2]))

        asyncio.run(run())

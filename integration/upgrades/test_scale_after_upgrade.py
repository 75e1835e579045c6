"""A cluster of a release is upgraded under load, and can then grow and shrink."""

import asyncio
import time
from functools import partial
from pathlib import Path

import pytest

from integration import released_records
from integration.harness import PROGRAM, READY_S_MAX, Cluster, Node, wait_for
from integration.helpers.raw_stream import open_stream_ports
from integration.helpers.traffic import PERSISTENT
from integration.nothing_lost import connected
from integration.scaling.load import Load
from integration.upgrades.rolling import check_upgraded, old_cluster, start_new, store
from tests.compatibility.releases import NEWEST, program_or_skip


def upgrade(cluster: Cluster, node: Node) -> list[Node]:
    assert node.stop() == 0, node.log()
    node.program = PROGRAM
    cluster.restart(node)
    return [node]


def grow(cluster: Cluster) -> list[Node]:
    cluster.add(2)
    return []


def drain_founders(cluster: Cluster) -> list[Node]:
    cluster.drain(*cluster.nodes[:2])
    cluster.wait_settled()
    return cluster.former_nodes


async def run(cluster: Cluster) -> None:
    first, second, third = cluster.nodes
    async with Load(cluster) as load:
        await load.during("n1 is upgraded", partial(upgrade, cluster, first))
        await load.during("n2 is upgraded", partial(upgrade, cluster, second))
        await load.during("n3 is upgraded", partial(upgrade, cluster, third))
        await load.during("3 -> 5", partial(grow, cluster))
        await load.cover_new_nodes()
        await load.during("5 -> 3", partial(drain_founders, cluster))


@pytest.mark.long
def test_an_upgraded_cluster_grows_and_shrinks(tmp_path: Path) -> None:
    old = program_or_skip(NEWEST)
    cluster = Cluster(tmp_path)
    for node in cluster.nodes:
        node.program = old
    with cluster:
        store(cluster.nodes[0])
        asyncio.run(run(cluster))
        check_upgraded(cluster)


def copies_per_shard(cluster: Cluster) -> float:
    shard_count = len(cluster.nodes[0].status()["shards"]) - 1
    return sum(node.metric("warren_shards_held") for node in cluster.nodes) / shard_count


@pytest.mark.long
@pytest.mark.parametrize("release", ["0.1.0", "0.3.0"])
def test_five_upgraded_nodes_shed_their_surplus_copies(tmp_path: Path, release: str) -> None:
    """In these releases the members are fixed, and each has every shard. The first copies go while a node is away."""
    with old_cluster(Cluster(tmp_path, 5), release) as cluster:
        *present, missing = cluster.nodes
        store(present[0])
        assert [node.stop() for node in cluster.nodes] == [0] * 5
        start_new(cluster, present)
        assert wait_for(lambda: any(node.metric("warren_shards_held") < 16 for node in present), READY_S_MAX)
        start_new(cluster, [missing])
        assert wait_for(lambda: copies_per_shard(cluster) == 3, READY_S_MAX, every_s=0.5)
        cluster.wait_settled()
        check_upgraded(cluster)


@pytest.mark.long
@pytest.mark.parametrize("old_names", [("n1", "n2"), ("n3",)], ids=["old sender", "old receiver"])
def test_snapshots_pass_between_the_releases(tmp_path: Path, old_names: tuple[str, ...]) -> None:
    """The limit of the new side slows the transfer down. One shard has all queues, and so all ids and offsets."""
    old = program_or_skip(NEWEST)
    cluster = Cluster(tmp_path, settings={"shards": 1})
    open_stream_ports(cluster)
    for node in cluster.nodes:
        if node.name in old_names:
            node.program = old
        else:
            node.file.write_text(f'{node.file.read_text()}copy_bytes_per_s_max = "8MiB"\n')
    bodies = [bytes([number]) * (256 << 10) for number in range(160)]
    with cluster:
        first, _, late = cluster.nodes
        late.kill()
        released_records.leave(first, 0)
        with connected(first) as channel:
            channel.queue_declare("backlog", durable=True)
            channel.confirm_delivery()
            for body in bodies:
                channel.basic_publish("", "backlog", body, PERSISTENT)
        began_s = time.monotonic()
        cluster.restart(late)
        assert cluster.wait_caught_up(cluster.group_of("backlog"), late)
        assert time.monotonic() - began_s > 3
        assert late.metric("warren_snapshots_installed_total") == 1
        with connected(late) as channel:
            assert channel.take("backlog", len(bodies), within_s=READY_S_MAX) == bodies
        released_records.check(late, 1)

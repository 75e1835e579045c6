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
from integration.upgrades.rolling import check_upgraded, store
from tests.compatibility.releases import NEWEST, check_out_or_skip, program

BEFORE_SCALING = "0.3.0"
"""Its members are fixed, and each has every shard."""


def upgrade(cluster: Cluster, node: Node) -> list[Node]:
    assert node.stop() == 0, node.log()
    node.program = PROGRAM
    cluster.restart(node)
    return [node]


def change_too_early(cluster: Cluster) -> list[Node]:
    """The joiner keeps waiting, and gets in by itself when the upgrade is complete."""
    for arguments, reason in ((("drain", "n2"), "add a node first"), (("replicas", "2"), "release")):
        refused = cluster["n1"].command(*arguments)
        print(refused.stderr, end="")
        assert (refused.returncode, refused.stderr.count("\n")) == (1, 1)
        assert reason in refused.stderr
    (joiner,) = cluster.start_joiners()
    line = "nodes can join once all its members are up and run this release"
    assert wait_for(lambda: line in joiner.log(), READY_S_MAX), joiner.log()
    return []


def grow(cluster: Cluster) -> list[Node]:
    cluster.add()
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
        await load.during("a join and a drain come too early", partial(change_too_early, cluster))
        await load.during("n3 is upgraded", partial(upgrade, cluster, third))
        await load.during("3 -> 5", partial(grow, cluster))
        await load.cover_new_nodes()
        await load.during("5 -> 3", partial(drain_founders, cluster))


@pytest.mark.long
@pytest.mark.timeout(600)
def test_an_upgraded_cluster_grows_and_shrinks(tmp_path: Path) -> None:
    old = program(check_out_or_skip(BEFORE_SCALING, tmp_path / "release"))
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
@pytest.mark.timeout(600)
def test_five_upgraded_nodes_shed_their_surplus_copies(tmp_path: Path) -> None:
    old = program(check_out_or_skip(BEFORE_SCALING, tmp_path / "release"))
    cluster = Cluster(tmp_path, 5)
    for node in cluster.nodes:
        node.program = old

    def upgrade_and_shed(node: Node) -> list[Node]:
        upgrade(cluster, node)
        assert wait_for(lambda: copies_per_shard(cluster) == 3, READY_S_MAX, every_s=0.5)
        cluster.wait_settled()
        return [node]

    async def run_upgrade() -> None:
        *first, last = cluster.nodes
        async with Load(cluster) as load:
            for node in first:
                await load.during(f"{node.name} is upgraded", partial(upgrade, cluster, node))
            assert first[0].metric("warren_shards_held") == 16
            await load.during("the last node is upgraded, and all shed", partial(upgrade_and_shed, last))

    with cluster:
        store(cluster.nodes[0])
        asyncio.run(run_upgrade())
        check_upgraded(cluster)


@pytest.mark.long
@pytest.mark.parametrize("old_names", [("n1", "n2"), ("n3",)], ids=["old sender", "old receiver"])
@pytest.mark.parametrize("release", [BEFORE_SCALING, NEWEST])
def test_snapshots_pass_between_the_releases(
    tmp_path: Path, release: str, old_names: tuple[str, ...]
) -> None:
    """The limit of the new side slows the transfer down. One shard has all queues, and so all ids and offsets."""
    old = program(check_out_or_skip(release, tmp_path / "release"))
    cluster = Cluster(tmp_path, settings={"shards": 1})
    has_records = release not in released_records.RELEASES_WITHOUT
    if has_records:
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
        if has_records:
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
        if has_records:
            released_records.check(late, 1)

"""A cluster that grows moves queues into its new shards, while their clients go on."""

import asyncio
from pathlib import Path

from integration.harness import Cluster, Node, wait_for
from integration.helpers.relayed_mode import not_relayed
from integration.scaling.load import Load

MOVES = "warren_queue_moves_total"
SPREAD_S_MAX = 180
"""On a busy machine, a move may be aborted, and is tried again after its backoff."""


@not_relayed("it needs the real planner to add shards")
def test_queues_under_traffic_spread_over_the_new_shards(tmp_path: Path) -> None:
    with Cluster(tmp_path, 3, {"shards": 1}) as cluster:
        queues = [f"load-{node.name}" for node in cluster.nodes]

        def grow() -> list[Node]:
            cluster.add(3)
            return []

        def spread() -> list[Node]:
            assert wait_for(lambda: len(set(map(cluster.group_of, queues))) == 3, SPREAD_S_MAX, every_s=1)
            return []

        async def run() -> None:
            async with Load(cluster, rate=30) as load:
                await load.during("grow", grow)
                await load.during("move", spread)

        asyncio.run(run())
        assert sum(node.metric(MOVES) for node in cluster.nodes) >= 2
        assert sum(node.log().count("has moved from shard 1 to shard") for node in cluster.nodes) == 2

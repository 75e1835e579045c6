"""Clients on nodes that have no replica of their queues, while relays and replicas die."""

import asyncio
from pathlib import Path

from integration.harness import READY_S_MAX, Cluster, Node
from integration.helpers.traffic import PERSISTENT
from integration.nothing_lost import connected
from integration.scaling.load import Load


def test_clients_of_gateways_outlive_the_relay_and_a_follower(tmp_path: Path) -> None:
    with Cluster(tmp_path, 2, {"shards": 3}, is_relayed=True) as cluster:

        def restart(node: Node) -> list[Node]:
            node.kill()
            cluster.restart(node)
            return []

        def kill(node: Node) -> list[Node]:
            node.kill()
            return []

        async def run() -> None:
            async with Load(cluster) as load:
                group = cluster.group_of("load-n1")
                relay = cluster.wait_leader(group)
                follower = next(node for node in cluster.storage_nodes if node is not relay)
                await load.during("a follower is killed and returns", lambda: restart(follower))
                await load.during("the relay is killed and returns", lambda: restart(relay))
                await load.during("the next relay is killed", lambda: kill(cluster.wait_leader(group)))

        asyncio.run(run())


def test_a_backlog_larger_than_a_gateway_caches_is_delivered_in_order(tmp_path: Path) -> None:
    bodies = [number.to_bytes(2, "big") * (64 << 10) for number in range(400)] + [b"x" * (40 << 20)]
    settings = {"shards": 1, "message_size_bytes_max": 64 << 20}
    with Cluster(tmp_path, 1, settings, is_relayed=True) as cluster, connected(cluster.nodes[0]) as channel:
        channel.queue_declare("backlog", durable=True)
        channel.confirm_delivery()
        for body in bodies:
            channel.basic_publish("", "backlog", body, PERSISTENT)
        assert channel.take("backlog", len(bodies), within_s=READY_S_MAX) == bodies

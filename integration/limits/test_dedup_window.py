"""Deduplication ids on three nodes: they outlast a flood and a failover, and then give their memory back."""

import struct
from pathlib import Path

import pytest

from integration.harness import READY_S_MAX, Cluster, Node, wait_for
from integration.helpers.raw_client import BODY, CONTENT, frame, method, short
from integration.limits.many_messages import BURST, QUEUE, fill


def with_id(number: int, queue: str = QUEUE) -> bytes:
    headers = short("x-dedup-id") + b"l" + struct.pack(">q", number)
    content = struct.pack(">HHQHI", 60, 0, 1, 0x2000, len(headers)) + headers
    return (
        method(1, 60, 40, bytes(2) + short("") + short(queue) + bytes(1))
        + frame(CONTENT, 1, content)
        + frame(BODY, 1, b"m")
    )


@pytest.mark.parametrize("arguments", [{}, {"x-dedup-window": "10m"}], ids=["default", "window"])
def test_id_that_is_sent_again_after_100_000_others_and_a_failover_is_stored_once(
    tmp_path: Path, arguments: dict[str, str]
) -> None:
    count = BURST + 100_000
    with Cluster(tmp_path) as cluster:
        cluster.nodes[0].api("PUT", f"queues/%2F/{QUEUE}", {"durable": True, "arguments": arguments})
        fill(cluster.nodes[0], with_id, count)
        leader = cluster.wait_leader(cluster.group_of(QUEUE))
        leader.kill()
        survivor = next(node for node in cluster.nodes if node is not leader)
        fill(survivor, with_id, BURST)
        assert cluster.counts(QUEUE, survivor) == (count, 0)
        leader.start()
        cluster.wait_ready()
        fill(leader, with_id, BURST)
        assert cluster.counts(QUEUE, leader) == (count, 0)


def _ids_bytes(node: Node) -> float:
    return node.metric('warren_memory_bytes{holder="dedup_ids"}')


@pytest.mark.long
def test_a_thousand_idle_queues_give_the_memory_of_their_ids_back(tmp_path: Path) -> None:
    """They keep no messages, and share no ids as those of a fanout would. A node trims its heap every two minutes."""
    names, count = [f"idle-{number}" for number in range(1000)], 1000 * BURST

    def set_window(window: str) -> None:
        policy = {"pattern": "^idle", "definition": {"dedup-window": window, "max-length": 0}}
        cluster.nodes[0].api("PUT", "policies/%2F/ids", policy)

    with Cluster(tmp_path) as cluster:
        nodes = cluster.nodes
        set_window("1h")
        queues = [{"vhost": "/", "name": name, "durable": True} for name in names]
        nodes[0].api("POST", "definitions", {"queues": queues})
        empty = [node.rss_bytes() for node in nodes]
        fill(nodes[0], lambda number: with_id(number, names[number // BURST]), count)
        assert wait_for(lambda: min(map(_ids_bytes, nodes)) >= 18 * count, READY_S_MAX, every_s=1)
        full = {node.pid: node.rss_bytes() for node in nodes}
        print("counted:", [*map(_ids_bytes, nodes)], "resident:", empty, "and then", [*full.values()])
        set_window("15s")
        assert wait_for(lambda: not any(map(_ids_bytes, nodes)), READY_S_MAX, every_s=3)
        is_freed = wait_for(
            lambda: all(node.rss_bytes() < full[node.pid] - 12 * count for node in nodes),
            120 + READY_S_MAX,
            every_s=1,
        )
        print("resident at the end:", [node.rss_bytes() for node in nodes])
        assert is_freed

"""Nodes join a cluster that has a backlog, and copy it at the pace that is set."""

import asyncio
import time
from pathlib import Path

import pytest

from integration.harness import READY_S_MAX, Cluster, Node, wait_for
from integration.helpers.traffic import PERSISTENT, decode, encode
from integration.nothing_lost import connected
from integration.scaling.load import Load

MiB = 1 << 20
SIZE = 64 << 10
MESSAGES = 2048
"""128 MiB."""
RATE = 8 * MiB
REPEATED_BYTES_MAX = 20 * MiB
UNPACED_BYTES = 17 * MiB
"""The end of a shard's log, which is replicated after the snapshot."""


def fill(node: Node) -> None:
    with connected(node) as channel:
        channel.queue_declare("backlog", durable=True)
        channel.confirm_delivery()
        for number in range(MESSAGES):
            channel.basic_publish("", "backlog", encode(("b", 0, number), SIZE), PERSISTENT)


def take_all(node: Node) -> list[int]:
    with connected(node) as channel:
        return [decode(body)[2] for body in channel.take("backlog", MESSAGES, within_s=READY_S_MAX)]


@pytest.mark.long
@pytest.mark.parametrize("is_killed", [False, True])
def test_a_joiner_copies_a_backlog_at_the_set_pace(tmp_path: Path, is_killed: bool) -> None:
    """The joiner is the only node in the end, so its copy must be whole. A kill halfway costs little."""
    with Cluster(tmp_path, 1, {"shards": 4, "replicas": 1}) as cluster:
        (founder,) = cluster.nodes
        fill(founder)

        def sent_bytes() -> float:
            return founder.metric("warren_snapshot_sent_bytes_total")

        def join() -> list[Node]:
            began_s = time.monotonic()
            (joiner,) = cluster.start_joiners(1, {"copy_bytes_per_s_max": RATE})
            if is_killed:
                assert wait_for(lambda: sent_bytes() > MESSAGES * SIZE / 2, READY_S_MAX, every_s=0.5)
                joiner.kill()
                joiner.start()
            cluster.wait_ready()
            cluster.wait_settled(timeout_s=300)  # the joiner is ready before it has copied a shard
            took_s, copied = time.monotonic() - began_s, sent_bytes()
            print(
                f"{copied / MiB:.0f} MiB in {took_s:.1f} s: {copied / took_s / MiB:.1f} MiB/s, limit {RATE // MiB}"
            )
            assert MESSAGES * SIZE - UNPACED_BYTES < copied < MESSAGES * SIZE + REPEATED_BYTES_MAX
            assert copied / took_s < RATE
            return [founder] if is_killed else []  # one of two nodes is no majority

        async def run() -> None:
            async with Load(cluster) as load:
                await load.during("a node joins", join)

        asyncio.run(run())
        cluster.drain(founder)
        assert take_all(cluster.nodes[0]) == list(range(MESSAGES))

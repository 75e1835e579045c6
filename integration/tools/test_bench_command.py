"""`warren bench` against a cluster, as a user runs it."""

import asyncio
import json
import signal
import subprocess
import sys
from typing import Any

from integration.harness import HOST, Cluster, Node
from node.cli.commands.bench import run_load
from node.cli.load_generator import ClientPair, LoadTarget


def _bench(node: Node, *arguments: str) -> subprocess.Popen[str]:
    url = f"http://guest:guest@{HOST}:{node.http}"
    command = [sys.executable, "-m", "node", "bench", "--url", url, *arguments]
    return subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)


def test_load_is_measured_and_leaves_nothing(cluster: Cluster) -> None:
    """Neither does a test that is interrupted."""
    node = cluster.nodes[0]
    others = ",".join(f"{HOST}:{each.amqp}" for each in cluster.nodes)
    done = _bench(node, "--seconds", "4", "--json", "--amqp", others)
    shown = json.loads(done.communicate()[0])
    assert done.returncode == 0
    for found in shown["results"]:
        assert found["rate"] > 0
        assert 0 < found["confirm_ms"]["p50"] <= found["confirm_ms"]["p99"]
        assert 0 < found["delivery_ms"]["p50"] <= found["delivery_ms"]["p99"]
    stopped = _bench(node)
    assert stopped.stderr is not None
    assert "1 s of" in stopped.stderr.readline()
    stopped.send_signal(signal.SIGINT)
    assert stopped.communicate()[0] == ""
    assert stopped.returncode == 130
    assert node.api("GET", "queues") == []


def test_messages_that_outlast_the_time_are_measured(cluster: Cluster) -> None:
    node = cluster.nodes[0]

    async def run() -> dict[str, Any]:
        pair = ClientPair("late", 100)
        try:
            await pair.open(LoadTarget(HOST, node.amqp, "guest", "guest", "/"))
            return (await run_load("late", [pair], 100, 0))[0]
        finally:
            pair.close()

    node.api("PUT", "queues/%2F/late", {"durable": True})
    found = asyncio.run(run())
    node.api("DELETE", "queues/%2F/late")
    assert min(found["rate"], found["confirm_ms"]["p50"], found["delivery_ms"]["p50"]) > 0

"""The members and their moves on the management page, in a real Chromium."""

from pathlib import Path

import pytest

from integration.backup.commands import channel_of
from integration.harness import Cluster
from integration.helpers.relayed_mode import not_relayed
from integration.page.browser import needs_browser, run_scenario


@needs_browser
@not_relayed("it counts the members, and needs the real planner to move replicas")
def test_drain_is_shown_cancelled_and_refused(tmp_path: Path) -> None:
    """With one replica, a drain is accepted while a node is down, and then waits for that node's shard."""
    settings = {"shards": 4, "replicas": 1, "host": "rack-7", "zone": "east"}
    with Cluster(tmp_path, nodes=4, settings=settings) as cluster:
        first, _, third, _ = cluster.nodes
        commands = {
            "kill n3": third.kill,
            "start n3": lambda: cluster.restart(third),
            "4 replicas": lambda: first.api("PUT", "cluster/replicas", {"replicas": 4}),
            "3 replicas": lambda: first.api("PUT", "cluster/replicas", {"replicas": 3}),
        }
        run_scenario("members", first, commands)
        assert [member["name"] for member in first.api("GET", "cluster/members")] == ["n1", "n2", "n4"]


@pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")
@needs_browser
@not_relayed("it names the node that a move waits for")
def test_moves_of_queues_are_shown_and_stopped(tmp_path: Path) -> None:
    settings = {"shards": 2, "move_queues": False, "copy_bytes_per_s_max": 128 << 10}
    with Cluster(tmp_path, settings=settings) as cluster:
        first, _, third = cluster.nodes
        with channel_of(first.url) as channel:
            for name, count in (("invoices", 1), ("orders", 60)):
                channel.queue_declare(name, durable=True)
                for _ in range(count):
                    channel.basic_publish("", name, bytes(50_000))
        commands = {
            "kill n3": third.kill,
            "move invoices": lambda: first.api("POST", "queues/%2F/invoices/move", {}),
            "move orders": lambda: first.api("POST", "queues/%2F/orders/move", {}),
        }
        run_scenario("queue-moves", first, commands)
        assert [move["queue"] for move in first.api("GET", "cluster")["queue_moves"]] == ["orders"]

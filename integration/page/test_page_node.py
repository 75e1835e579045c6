"""The view of a node, the move of a queue and the recent losses on the management page, in a real Chromium."""

from pathlib import Path

import pika
import pytest

from integration.backup.commands import channel_of
from integration.harness import READY_S_MAX, Cluster, Node, wait_for
from integration.helpers.relayed_mode import not_relayed
from integration.nothing_lost import connected
from integration.page.browser import needs_browser, run_scenario

pytestmark = [
    pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated"),
    needs_browser,
    not_relayed("it names the nodes that hold the replicas"),
]


def add_users(node: Node) -> None:
    """Mona monitors, and may enter no vhost. Ben may do everything in `/`, but does not monitor."""
    for name, tag in (("mona", "monitoring"), ("ben", "management")):
        node.api("PUT", f"users/{name}", {"password": "guest", "tags": tag})
    node.api("PUT", "permissions/%2F/ben", dict.fromkeys(("configure", "write", "read"), ".*"))


def test_node_is_shown_scrubbed_and_shrunk_from_another(tmp_path: Path) -> None:
    with Cluster(tmp_path, settings={"shards": 2, "memory_bytes_max": 1 << 30}) as cluster:
        first, _, third = cluster.nodes

        def store() -> dict[str, int]:
            return dict(first.api("GET", "cluster/disks")[1])

        add_users(first)
        with channel_of(first.url) as channel:
            for name in ("backlog", "bulk"):
                channel.queue_declare(name, durable=True)
            for _ in range(170):
                channel.basic_publish("", "bulk", bytes(1 << 20))
            assert wait_for(lambda: store()["used_bytes"] > 60 << 20, READY_S_MAX)
            channel.queue_delete("bulk")
        with connected(first) as channel:  # without confirms, which would take long
            for number in range(20_000):
                headers = {"x-delay": 10**8 + number, "x-dedup-id": str(number)}
                channel.basic_publish("", "backlog", b"", pika.BasicProperties(headers=headers))
        assert wait_for(lambda: store()["reclaimable_bytes"] > 50 << 20, READY_S_MAX)
        run_scenario("node", first, {"kill n3": third.kill, "start n3": lambda: cluster.restart(third)})
        assert [each["shrink"] for each in first.api("GET", "cluster/disks")] == ["idle", "done", "idle"]
        scrubs = first.api("GET", "cluster/disks/scrub")
        assert [each["name"] for each in scrubs if each["ended_ms"]] == ["n2"]


def test_node_of_several_processes_and_one_that_leaves(tmp_path: Path) -> None:
    settings = {"shards": 2, "replicas": 1, "processes": 2, "memory_bytes_max": 1 << 30}
    with Cluster(tmp_path, nodes=2, settings=settings) as cluster:
        cluster.wait_settled()
        run_scenario("node-processes", cluster.nodes[0])


def test_queue_is_moved_from_its_view(tmp_path: Path) -> None:
    settings = {"shards": 2, "move_queues": False, "copy_bytes_per_s_max": 128 << 10}
    with Cluster(tmp_path, nodes=1, settings=settings) as cluster:
        (node,) = cluster.nodes
        add_users(node)
        with channel_of(node.url) as channel:
            for name, count in (("invoices", 1), ("orders", 300)):
                channel.queue_declare(name, durable=True)
                for _ in range(count):
                    channel.basic_publish("", name, bytes(50_000))
        run_scenario("queue-shard", node)
        queues = node.api("GET", "queues")
        assert [(each["shard"], each["messages"]) for each in queues] == [(2, 1), (1, 300)]


def test_only_real_losses_are_a_warning(tmp_path: Path) -> None:
    with Cluster(tmp_path, nodes=1, settings={"shards": 1}) as cluster:
        (node,) = cluster.nodes

        def publish(exchange: str, key: str, **properties: object) -> None:
            with channel_of(node.url) as channel:
                channel.basic_publish(exchange, key, b"", pika.BasicProperties(**properties))

        node.api("PUT", "queues/%2F/jobs", {"durable": True})
        for name in ("first", "twice"):
            publish("", "jobs", message_id=name, headers={"x-dedup-id": "same"})
        publish("amq.topic", "worker.heartbeat", message_id="heartbeat", delivery_mode=1)
        lose = {"lose": lambda: publish("amq.topic", "order.piad", message_id="order-17", delivery_mode=2)}
        run_scenario("losses", node, lose)

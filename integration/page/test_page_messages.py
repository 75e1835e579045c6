"""The messages of a queue in the management page, in a real Chromium."""

import sys
from collections.abc import Iterable
from pathlib import Path

import pika
import pytest

from integration.harness import Cluster, Node
from integration.nothing_lost import connected
from integration.page.browser import needs_browser, run_scenario

MOVED_COUNT = 25_000
"""Three batches."""


@needs_browser
@pytest.mark.long
def test_message_lists(tmp_path: Path) -> None:
    """Searches, pages and selections cover the whole queue, and nothing that came later."""
    with Cluster(tmp_path, nodes=1) as cluster:
        node = cluster.nodes[0]
        fill(node, "few", map(str, range(4)))
        fill(node, "hundred", map(str, range(100)))
        fill(node, "many", [f"{'needle' if n in (11_500, 11_600) else 'hay'} {n}" for n in range(12_000)])
        for overflow in ("drop-head", "reject-publish"):
            arguments = {"x-max-length": 100, "x-overflow": overflow}
            node.api("PUT", f"queues/%2F/{overflow}", {"durable": True, "arguments": arguments})
            fill(node, overflow, map(str, range(60)))
        publish_odd_values(node)
        reject_two(node)
        strand_four(node)
        holder = pika.Connection(pika.URLParameters(node.url))
        holder.channel().basic_get("few")

        def add_to_few() -> None:
            holder.close()
            fill(node, "few", ["later"] * 7)

        policy = {"pattern": "^odd$", "definition": {"max-length-bytes": 2**53 + 3}}
        commands = {
            "add to few": add_to_few,
            "add to many": lambda: fill(node, "many", ["later"] * 7),
            "limit odd": lambda: node.api("PUT", "policies/%2F/long", policy),
        }
        run_scenario("message-lists", node, commands)


@needs_browser
@pytest.mark.long
def test_a_node_dies_during_a_move(tmp_path: Path) -> None:
    """The page tells the truth, and each message is in exactly one of the two queues."""
    bodies = [str(number) for number in range(MOVED_COUNT)]
    with Cluster(tmp_path) as cluster:
        for source in ("first", "second"):
            fill(cluster.nodes[0], source, bodies)
            fill(cluster.nodes[0], f"{source}-to", [])
        leader = cluster.wait_leader(cluster.group_of("first"))
        server = next(node for node in cluster.nodes if node is not leader)

        def start() -> None:
            cluster.restart(leader if server.is_running else server)
            cluster.wait_recovered()

        commands = {"kill the leader": leader.kill, "kill this node": server.kill, "start": start}
        run_scenario("interrupted-move", server, commands, TOTAL=str(MOVED_COUNT))
        for source in ("first", "second"):
            assert sorted(drain(server, source) + drain(server, f"{source}-to")) == sorted(bodies)


def fill(node: Node, queue: str, bodies: Iterable[str]) -> None:
    """Declare a queue unless it exists, and publish. The message ids are `id-0` and so on."""
    if queue not in [each["name"] for each in node.api("GET", "queues?columns=name")]:
        node.api("PUT", f"queues/%2F/{queue}", {"durable": True})
    with connected(node) as channel:
        for number, body in enumerate(bodies):
            channel.basic_publish("", queue, body.encode(), pika.BasicProperties(message_id=f"id-{number}"))
        channel.queue_declare(queue, passive=True)  # its answer comes after the publishes


def drain(node: Node, queue: str) -> list[str]:
    with connected(node) as channel:
        return [body.decode() for body in channel.take(queue, sys.maxsize, 3)]


def publish_odd_values(node: Node) -> None:
    node.api("PUT", "queues/%2F/odd", {"durable": True})
    headers = {"type": "of the header", "long": 1234567890123456789, "list": [1 - 2**63, 0.5]}
    message = {
        "routing_key": "odd",
        "properties": {"type": "of the property", "headers": headers},
        "payload": '{"order": 9007199254740993}',
        "payload_encoding": "string",
    }
    node.api("POST", "exchanges/%2F/amq.default/publish", message)


def strand_four(node: Node) -> None:
    """They wait in `stranded` for their dead letter exchange, beside a ready message. `saved` is empty."""
    with connected(node) as channel:
        channel.queue_declare("saved", durable=True)
        channel.queue_declare("stranded", durable=True, arguments={"x-dead-letter-exchange": "missing"})
        for number in range(4):
            channel.basic_publish("", "stranded", b"letter %d" % number)
            channel.basic_reject(channel.basic_get("stranded")[0].delivery_tag, requeue=False)
        channel.basic_publish("", "stranded", b"ready")


def reject_two(node: Node) -> None:
    """Both are rejected. That with the id `consumed` is dead-lettered and acknowledged, and `dropped` is not."""
    to_dead = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}
    with connected(node) as channel:
        channel.queue_declare("dead", durable=True)
        for name, arguments in (("dropped", {}), ("consumed", to_dead)):
            channel.queue_declare(name, durable=True, arguments=arguments)
            channel.basic_publish("", name, b"cup", pika.BasicProperties(message_id=name))
            channel.basic_reject(channel.basic_get(name)[0].delivery_tag, requeue=False)
    assert drain(node, "dead") == ["cup"]

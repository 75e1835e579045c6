"""The management page in a real Chromium, against three nodes. The scenarios are in page/browser/."""

import contextlib
import threading
from collections.abc import Iterator

import pika
import pytest
from pika.exceptions import ConnectionClosedByBroker

from integration.harness import Cluster, Node
from integration.nothing_lost import connected
from integration.page.browser import needs_browser, run_scenario


@needs_browser
def test_basic_use(cluster: Cluster) -> None:
    """They log in, make a queue, publish, browse, purge, search, and close a connection. Axe checks each page."""
    client = pika.Connection(pika.URLParameters(cluster.nodes[1].url))
    run_scenario("smoke", cluster.nodes[0])
    with pytest.raises(ConnectionClosedByBroker):
        client.channel()


@needs_browser
def test_message_operations(cluster: Cluster) -> None:
    """They publish files and headers, and move, delay, delete and redrive messages, also all that a search finds."""
    cluster.nodes[0].api("PUT", "queues/%2F/other", {"durable": True})
    make_dead_letter(cluster.nodes[0])
    run_scenario("messages", cluster.nodes[0])
    assert cluster.nodes[0].api("GET", "queues/%2F/other")["messages_ready"] == 3


def make_dead_letter(node: Node) -> None:
    """Reject a message in the queue `work`, so that it is dead-lettered to `dead-letters`."""
    arguments = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead-letters"}
    node.api("PUT", "queues/%2F/dead-letters", {"durable": True})
    node.api("PUT", "queues/%2F/work", {"durable": True, "arguments": arguments})
    with connected(node) as channel:
        channel.basic_publish("", "work", b"lost cup")
        method, _, _ = channel.basic_get("work")
        channel.basic_reject(method.delivery_tag, requeue=False)


@needs_browser
def test_failover_is_shown(cluster: Cluster) -> None:
    """Charts begin with the nodes' history. Others lead the shards of a dead node, and it gets some back."""
    first, victim = cluster.nodes[0], cluster.holders[2]
    first.api("PUT", "queues/%2F/flow", {"durable": True, "arguments": {"x-max-length": 10}})
    with publishing(first, "flow"):
        run_scenario(
            "overview",
            first,
            {"kill": victim.kill, "start": lambda: cluster.restart(victim)},
            VICTIM=victim.name,
        )


@contextlib.contextmanager
def publishing(node: Node, queue: str) -> Iterator[None]:
    """Publish to a queue in the background."""
    stopped = threading.Event()

    def publish() -> None:
        with connected(node) as channel:
            while not stopped.wait(0.1):
                channel.basic_publish("", queue, b"x")

    thread = threading.Thread(target=publish)
    thread.start()
    try:
        yield
    finally:
        stopped.set()
        thread.join()

"""The management page in a real Chromium, against three nodes. page/browser/ tells what is done there."""

import contextlib
import threading
from collections.abc import Iterator

import pika
import pytest
from pika.exceptions import ConnectionClosedByBroker

from integration.browser import needs_browser, run_scenario
from integration.harness import Cluster, Node
from integration.nothing_lost import connected


@pytest.mark.timeout(300)  # axe looks at six pages, each in three looks
@needs_browser
def test_people_can_use_the_page(cluster: Cluster) -> None:
    """They log in, make a queue, publish, browse, purge, search, and close a connection. Axe looks at each page."""
    client = pika.Connection(pika.URLParameters(cluster.nodes[1].url))
    run_scenario("smoke", cluster.nodes[0])
    with pytest.raises(ConnectionClosedByBroker):
        client.channel()


@pytest.mark.timeout(300)
@needs_browser
def test_people_put_messages_right(cluster: Cluster) -> None:
    """They publish files and headers, and move, delay, delete and send back messages, also all that a search finds."""
    cluster.nodes[0].api("PUT", "queues/%2F/other", {"durable": True})
    lose_a_cup(cluster.nodes[0])
    run_scenario("messages", cluster.nodes[0])
    assert cluster.nodes[0].api("GET", "queues/%2F/other")["messages_ready"] == 3


def lose_a_cup(node: Node) -> None:
    """Make a message that nobody could handle: it was in the queue `work`, and is a dead letter in `letters` now."""
    arguments = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "letters"}
    node.api("PUT", "queues/%2F/letters", {"durable": True})
    node.api("PUT", "queues/%2F/work", {"durable": True, "arguments": arguments})
    with connected(node) as channel:
        channel.basic_publish("", "work", b"lost cup")
        method, _, _ = channel.basic_get("work")
        channel.basic_reject(method.delivery_tag, requeue=False)


@pytest.mark.timeout(300)
@needs_browser
def test_people_see_a_node_die_and_come_back(cluster: Cluster) -> None:
    """Charts begin with what the nodes remember. Others lead the shards of a dead node, and it gets some back."""
    first, _, third = cluster.nodes
    first.api("PUT", "queues/%2F/flow", {"durable": True, "arguments": {"x-max-length": 10}})
    with publishing(first, "flow"):
        run_scenario(
            "overview",
            first,
            {"kill n3": third.kill, "start n3": lambda: cluster.restart(third)},
        )


@contextlib.contextmanager
def publishing(node: Node, queue: str) -> Iterator[None]:
    """Somebody publishes to a queue again and again."""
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

"""Fills the queue `kept` before a fault of the disks, and checks it afterwards."""

from integration.harness import READY_S_MAX, Cluster, Node, wait_for
from integration.nothing_lost import connected

MESSAGES = 120
"""With their size, enough for a checkpoint."""


def publish(node: Node, count: int) -> None:
    """So many confirmed messages into the queue `kept`."""
    with connected(node) as channel:
        channel.confirm_delivery()
        channel.queue_declare("kept", durable=True)
        for number in range(count):
            channel.basic_publish("", "kept", b"%d" % number)


def kept(node: Node) -> int:
    """How many messages the node says are in the queue."""
    with connected(node) as channel:
        return int(channel.queue_declare("kept", durable=True).method.message_count)


def tag(number: int) -> bytes:
    """The middle of a message."""
    return b"<%03d>" % number


BODIES = [tag(number).center(100_000, b".") for number in range(MESSAGES)]


def fill(cluster: Cluster, count: int = MESSAGES) -> None:
    with connected(cluster.nodes[0]) as channel:
        channel.confirm_delivery()
        channel.queue_declare("kept", durable=True)
        for body in BODIES[:count]:
            channel.basic_publish("", "kept", body)
    assert all(cluster.wait_caught_up(1, node) for node in cluster.nodes)


def has_all(node: Node, count: int = MESSAGES) -> bool:
    with connected(node) as channel:
        return bool(channel.take("kept", count, READY_S_MAX) == BODIES[:count])


def wait_healed(cluster: Cluster) -> None:
    cluster.wait_ready()
    assert wait_for(lambda: not list(cluster.directory.glob("*/data/store.damaged*")), READY_S_MAX)

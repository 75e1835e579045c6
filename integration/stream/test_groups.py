"""Single active consumers share a super stream behind HAProxy while nodes end. `pytest -s` prints the figures."""

import threading
import time
from collections import Counter
from itertools import cycle
from pathlib import Path

import pytest

from integration.harness import READY_S_MAX, Node, wait_for
from integration.libraries.load import PROGRESS, Load
from integration.stream.clients import installed
from integration.stream.cluster import behind_haproxy, read_over_amqp

# On a busy machine a Subscribe may time out, and the client then forgets that subscription.
pytestmark = [pytest.mark.long, pytest.mark.alone]

PARTITIONS = [f"java.live-{index}" for index in range(4)]
MEMBERS = 3
JVM_OPTIONS = f"-XX:ActiveProcessorCount={len(PARTITIONS)}"
"""stream-client 1.13.1 has a recovery thread for each processor, from 2 to 4, and needs one for each partition.

With fewer, all can wait for the connection's thread, while that waits in a ConsumerUpdate for one of them. A Subscribe
then times out, and the client forgets that subscription without ending it."""


def turns(node: Node) -> Counter[tuple[str, bool]]:
    """How many subscriptions of each partition are active, and how many wait."""
    return Counter((each["queue"]["name"], each["active"]) for each in node.api("GET", "stream/consumers"))


def describe_subscriptions(node: Node) -> str:
    return "\n".join(
        sorted(
            f"{each['queue']['name']}: id {each['subscription_id']} of {each['connection_details']['name']} "
            f"on {each['connection_details']['node']}, {each['activity_status']}, {each['credits']} credits"
            for each in node.api("GET", "stream/consumers")
        )
    )


def wait_whole(load: Load, node: Node) -> None:
    """Wait until all members are back, one is active in each partition, and they have missed no number."""
    goal = max(load.confirmed, default=0) + PROGRESS
    numbers = set(range(1, goal))
    assert wait_for(lambda: numbers <= set(load.received), READY_S_MAX), (
        f"{min(numbers - set(load.received))} is missed; confirmed {len(load.confirmed)}\n"
        f"{describe_subscriptions(node)}"
    )
    whole = {
        (name, is_active): 1 if is_active else MEMBERS - 1
        for name in PARTITIONS
        for is_active in (True, False)
    }
    assert wait_for(lambda: turns(node) == whole, READY_S_MAX, every_s=0.5), describe_subscriptions(node)


def test_each_partition_gets_an_active_consumer_again_and_nothing_is_missed(tmp_path: Path) -> None:
    """The nodes are killed and stopped by turns."""
    library, load = installed("java"), Load("java")
    with behind_haproxy(tmp_path) as cluster:
        nodes = cluster.nodes
        variables = {"NAME": load.name, "PORT": str(cluster.port), "JDK_JAVA_OPTIONS": JVM_OPTIONS}
        with library.running("group", variables) as process:
            threading.Thread(target=load.read, args=(process.stdout,), daemon=True).start()
            wait_whole(load, nodes[0])
            for node, other, end in zip(nodes, nodes[1:] + nodes[:1], cycle((Node.kill, Node.stop))):
                started_s = time.monotonic()
                end(node)
                wait_whole(load, other)
                print(
                    f"{end.__name__} {node.name}: the group is whole after {time.monotonic() - started_s:.1f} s"
                )
                cluster.restart(node)
            confirmed = load.wait_delivered()
        stored = Counter(
            int(body)
            for name in PARTITIONS
            for body in read_over_amqp(nodes[0], name, nodes[0].api("GET", f"queues/%2F/{name}")["messages"])
        )
    missed, repeats = confirmed - set(load.received), len(load.received) - len(set(load.received))
    twice = stored.total() - len(stored)
    print(
        f"confirmed {len(confirmed)}, missed {len(missed)}, stored twice {twice}, delivered twice {repeats}"
    )
    assert (missed, twice) == (set(), 0)
    assert repeats < len(confirmed) / 2, "successors do not begin at the stored offsets"

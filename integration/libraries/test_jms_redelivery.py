"""Qpid JMS with maxRedeliveries discards the poison messages, and no others. `pytest -s` prints the figures."""

import json

import pytest

from integration.harness import READY_S_MAX, wait_for
from integration.libraries.cluster import StompCluster
from integration.libraries.runner import JMS_REDELIVERY

SCENES = {"rollback": 200, "consumer": 30, "session": 30, "connection": 30}
"""What returns the prefetched messages, a rollback or the close of such an object, and the messages of each queue."""
POISON_EVERY = 10


@pytest.mark.long
@pytest.mark.parametrize(("scene", "count"), SCENES.items())
def test_only_poison_messages_are_discarded(cluster: StompCluster, scene: str, count: int) -> None:
    if JMS_REDELIVERY.missing_tools:
        pytest.skip(f"not installed: {JMS_REDELIVERY.missing_tools}")
    node, dead, poison = cluster.nodes[0], f"discarded.{scene}", range(0, count, POISON_EVERY)
    node.api("PUT", f"queues/%2F/{dead}", {"durable": True})
    expected = {}
    for kind in ("classic", "quorum"):
        arguments = {"x-queue-type": kind, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead}
        for limit in (0, 3):
            queue = f"{kind}.{scene}.{limit}"
            node.api("PUT", f"queues/%2F/{queue}", {"durable": True, "arguments": arguments})
            attempts = [1 + limit if number in poison else 1 for number in range(count)]
            expected[queue] = [[number, 1 + at] for number in range(count) for at in range(attempts[number])]
    variables = {"PORTS": cluster.ports("amqp"), "QUEUES": ",".join(expected), "MESSAGES": str(count)}
    seen = {}
    for line in JMS_REDELIVERY.play(variables).splitlines():
        queue, _, text = line.partition(": ")
        assert text.startswith("["), line
        seen[queue] = json.loads(text)
        first = dict(reversed(seen[queue]))
        print(
            f"{queue}: of {count}, lost {count - len(first)}, "
            f"first seen as redelivered {sum(each > 1 for each in first.values())}; "
            f"counts of a poison message {[each for number, each in seen[queue] if number == 0]}"
        )
    assert seen == expected
    assert wait_for(
        lambda: node.api("GET", f"queues/%2F/{dead}").get("messages") == len(poison) * len(seen), READY_S_MAX
    )

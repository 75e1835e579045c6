"""Queues in the management page, in a real Chromium against three nodes."""

import pytest

from integration.browser import needs_browser, run_scenario
from integration.harness import Cluster
from integration.nothing_lost import connected


@pytest.mark.timeout(300)  # axe checks each page in four variants
@needs_browser
@pytest.mark.long
def test_queues_sort_by_oldest_message(cluster: Cluster) -> None:
    """They find the queue with the oldest message."""
    node = cluster.nodes[0]
    with connected(node) as channel:
        for queue in ("tea comes", "tea waits"):
            channel.queue_declare(queue, durable=True)
        channel.basic_publish("", "tea waits", b"green")
    run_scenario("queues", node)


@needs_browser
def test_people_with_few_rights_are_told_what_they_lack(cluster: Cluster) -> None:
    """One may enter no virtual host at first, and then see a queue, but not its messages. One makes policies."""
    node = cluster.nodes[0]
    node.api("PUT", "queues/%2F/tea", {"durable": True})
    node.api("PUT", "vhosts/closed")
    for name, tag in (("anna", "management"), ("paul", "policymaker")):
        node.api("PUT", f"users/{name}", {"password": "guest", "tags": tag})
    nothing = {"configure": "", "write": "", "read": ""}
    run_scenario(
        "permissions", node, {"let anna in": lambda: node.api("PUT", "permissions/%2F/anna", nothing)}
    )
    assert node.api("GET", "queues/%2F/tea")["durable"]

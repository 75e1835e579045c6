"""Queues in the management page, in a real Chromium against one node."""

import pytest

from integration.harness import Node
from integration.nothing_lost import connected
from integration.page.browser import needs_browser, run_scenario


@needs_browser
@pytest.mark.long
def test_queues_sort_by_oldest_message(node: Node) -> None:
    """They find the queue with the oldest message, the one that grows, and the one without a consumer."""
    with connected(node) as channel:
        channel.queue_declare("tea comes", durable=True, arguments={"x-message-ttl": 1000})
        channel.queue_declare("tea waits", durable=True)
        channel.basic_consume("tea comes", lambda *_: None)
        channel.basic_publish("", "tea waits", b"green")
        run_scenario("queues", node, {"publish": lambda: channel.basic_publish("", "tea waits", b"black")})


@needs_browser
def test_only_permitted_actions_are_offered(node: Node) -> None:
    """Users with each tag, and one whose permissions grow from none to a few names."""
    node.api("PUT", "vhosts/closed")
    node.api("PUT", "policies/%2F/short", {"pattern": "^tea$", "definition": {"max-length": 10}})
    tags = {"anna": "management", "paul": "policymaker", "mona": "monitoring", "adam": "administrator"}
    for name, tag in tags.items():
        node.api("PUT", f"users/{name}", {"password": "guest", "tags": tag})
    nothing = {"configure": "", "write": "", "read": ""}
    tea = {"configure": "^teapot$", "write": "^(kitchen|teapot)$", "read": "^(kitchen|tea)$"}
    node.api("PUT", "permissions/%2F/paul", nothing)
    commands = {
        "let anna in": lambda: node.api("PUT", "permissions/%2F/anna", nothing),
        "let anna read tea": lambda: node.api("PUT", "permissions/%2F/anna", tea),
    }
    with connected(node) as channel:
        channel.exchange_declare("kitchen", durable=True)
        for queue, key in (("tea", "green"), ("teapot", "black"), ("steam", "hot")):
            channel.queue_declare(queue, durable=True)
            channel.queue_bind(queue, "kitchen", key)
        channel.queue_declare("private", exclusive=True)
        channel.basic_publish("", "tea", b"sencha")
        run_scenario("permissions", node, commands)
    assert node.api("GET", "queues/%2F/tea")["durable"]

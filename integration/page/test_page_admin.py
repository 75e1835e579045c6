"""The administration in the management page, in a real Chromium against one node."""

from integration.harness import Node
from integration.page.browser import needs_browser, run_scenario

MESSAGE = {"properties": {}, "payload": "two cups", "payload_encoding": "string"}


@needs_browser
def test_administrators_can_use_the_page(node: Node) -> None:
    """They add users, give permissions, set limits, delete a vhost, write policies, and import definitions."""
    node.api("PUT", "vhosts/shop", {"description": "Cups and pots"})
    for path in ("%2F/jobs", "shop/jobs", "shop/logs"):
        node.api("PUT", f"queues/{path}", {"durable": True})
    for key in ("order.new", "stock.low"):
        node.api("POST", "bindings/%2F/e/amq.topic/q/jobs", {"routing_key": key})
    for vhost in ("%2F", "shop"):
        node.api("POST", f"exchanges/{vhost}/amq.default/publish", {**MESSAGE, "routing_key": "jobs"})
    run_scenario("admin", node)
    assert node.api("GET", "queues/%2F/cups")["durable"]


@needs_browser
def test_flood_is_stopped_despite_an_older_policy(node: Node) -> None:
    """The form says that the older policy keeps the queue, and offers the policy that works."""
    node.api("PUT", "policies/%2F/house-rules", {"pattern": "", "definition": {"delivery-limit": 20}})
    node.api("PUT", "queues/%2F/imports", {"durable": True, "arguments": {"delivery-rate": "1/s"}})
    for _ in range(5):
        node.api("POST", "exchanges/%2F/amq.default/publish", {**MESSAGE, "routing_key": "imports"})
    run_scenario("policies", node)
    get = {"count": 5, "ackmode": "ack_requeue_false", "encoding": "auto"}
    assert len(node.api("POST", "queues/%2F/imports/get", get)) == 1


@needs_browser
def test_a_login_can_end_and_other_sites_can_do_nothing(node: Node) -> None:
    """What was typed is still there after the next login. Forms, scripts and frames of other sites fail."""
    run_scenario("security", node)

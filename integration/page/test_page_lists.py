"""Long lists in the management page, in a real Chromium against one node."""

import pytest

from integration.harness import Node
from integration.page.browser import needs_browser, run_scenario

QUEUES = 5000


@needs_browser
@pytest.mark.long
def test_long_lists_are_paginated_and_exported(node: Node) -> None:
    """Only one page of a list is drawn, and all that a search finds can be saved as a file."""
    names = ["=1+1", *[f"orders.{number}" for number in range(1, QUEUES)]]
    node.api(
        "POST",
        "definitions/%2F",
        {"queues": [{"name": name, "durable": True, "arguments": {}} for name in names]},
    )
    node.api("POST", "bindings/%2F/e/amq.fanout/q/=1+1", {})
    run_scenario("lists", node)

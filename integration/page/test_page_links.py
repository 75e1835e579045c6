"""The page of the links in a real Chromium."""

from pathlib import Path
from urllib.parse import quote

import pytest

from integration.harness import Cluster
from integration.links.shovels import fill, shovel
from integration.page.browser import needs_browser, run_scenario

ODD = "<img src=x onerror=alert(1)> 주문/#?%" + "long" * 30


@pytest.mark.timeout(300)
@needs_browser
def test_links(tmp_path: Path) -> None:
    with Cluster(tmp_path, nodes=1, settings={"link_targets": "none"}) as cluster:
        node = cluster.nodes[0]
        fill(node, "orders", 120)
        fill(node, "invoices", 30)
        fill(node, "unrouted", 7)
        shovel(node, "unrouted", dest_exchange="amq.direct")
        shovel(node, quote(ODD, safe=""), src_queue=ODD, dest_uri=node.url, dest_queue="far")
        node.api("PUT", "vhosts/paris")
        node.api("PUT", "parameters/federation-upstream/%2F/paris", {"value": {"uri": "amqp:///paris"}})
        node.api(
            "PUT",
            "policies/%2F/p",
            {"pattern": "^amq.fanout", "definition": {"federation-upstream": "paris"}},
        )
        node.api("PUT", "users/watcher", {"password": "guest", "tags": "monitoring"})
        run_scenario("links", node, ODD=ODD)
        assert cluster.counts("archive", node) == (150, 0)
        assert {each["name"] for each in node.api("GET", "parameters/shovel")} == {
            "unrouted",
            "mover",
            "feeder",
        }

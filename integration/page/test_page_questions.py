"""Three everyday incidents are explained by the management page, in a real Chromium against three nodes."""

from pathlib import Path

import pytest

from integration.mqtt.cluster import MqttCluster
from integration.page import shop
from integration.page.browser import needs_browser, run_scenario


@needs_browser
@pytest.mark.long
def test_each_question_takes_at_most_two_clicks(tmp_path: Path) -> None:
    """A lost message, a deleted queue and a stuck consumer."""
    with MqttCluster(tmp_path, {"shards": 2}) as cluster, shop.running(cluster.nodes):
        node = cluster.nodes[0]
        shop.hasten_stuck_warning(node)
        node.api("PUT", "users/ben", {"password": "guest", "tags": "management"})
        node.api("PUT", "permissions/%2F/ben", {"configure": "", "write": "", "read": "^stock$"})
        run_scenario("questions", node)
        assert node.api("GET", "vhosts/staging")["tracing"] is True

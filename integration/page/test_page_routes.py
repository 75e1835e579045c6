"""Publishing, routes, the binding graph and the live view in a real Chromium."""

from pathlib import Path

import pytest

from integration.mqtt.cluster import MqttCluster
from integration.mqtt.device import Device
from integration.page.browser import needs_browser, run_scenario


@pytest.mark.long
@needs_browser
def test_the_page_tells_what_the_router_does(tmp_path: Path) -> None:
    with (
        MqttCluster(tmp_path, {"shards": 2}, nodes=1) as cluster,
        Device(cluster.nodes[0], "phone", is_persistent=True) as phone,
        Device(cluster.nodes[0], "display") as display,
    ):
        phone.subscribe("home/#")
        display.subscribe("home/+")

        def check_devices() -> None:
            assert phone.payloads(1) == display.payloads(1) == [b"on"]

        run_scenario("routes", cluster.nodes[0], {"check devices": check_devices})

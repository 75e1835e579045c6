"""Each page of the management page, with the data of a small shop. `make pictures` takes pictures of it for docs/."""

import os
from pathlib import Path

import pytest

from integration.mqtt.cluster import MqttCluster
from integration.page import shop
from integration.page.browser import needs_browser, run_scenario


@needs_browser
@pytest.mark.long
def test_each_page_passes_the_checks_in_all_variants(tmp_path: Path) -> None:
    """Light and dark, wide and narrow: nothing overflows, and axe finds no violation."""
    settings = {"cluster_name": "shop", "guest_warning": False}
    with MqttCluster(tmp_path, settings) as cluster, shop.running(cluster.nodes):
        if "GALLERY" not in os.environ:  # the charts of the pictures need that minute to fill
            shop.hasten_stuck_warning(cluster.nodes[0])
        run_scenario("gallery", cluster.nodes[0], {"kill": cluster.nodes[2].kill})

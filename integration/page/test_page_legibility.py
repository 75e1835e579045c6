"""The management page shows what explains a mistake, in a real Chromium against three nodes."""

from pathlib import Path

import pytest

from integration.harness import Cluster
from integration.page.browser import needs_browser, run_scenario


@pytest.mark.long
@needs_browser
def test_stray_spaces_and_refusals_can_be_seen(tmp_path: Path) -> None:
    with Cluster(tmp_path, nodes=3) as cluster:
        run_scenario("legibility", cluster.nodes[0])

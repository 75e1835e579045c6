"""The forms for policies and for arguments, in a real Chromium against one node."""

from pathlib import Path

import pytest

from integration.harness import Cluster
from integration.page.browser import needs_browser, run_scenario


@needs_browser
@pytest.mark.long
def test_forms_for_settings_write_what_they_show(tmp_path: Path) -> None:
    """They keep every key, overwrite no colleague, and warn of an exchange that is missing."""
    with Cluster(tmp_path, 1) as cluster:
        run_scenario("settings", cluster.nodes[0])

"""Every form and every changing button of the management page, in a real Chromium."""

from pathlib import Path

import pytest

from integration.harness import Cluster
from integration.page.browser import PAGE, needs_browser, run_scenario

AREAS = sorted(each.stem for each in (PAGE / "browser/forms/cases").glob("*.ts"))


@needs_browser
@pytest.mark.parametrize("area", AREAS)
def test_forms_do_what_they_show(tmp_path: Path, area: str) -> None:
    """None writes what its user has not changed, acts twice, or takes what its dialog has not named."""
    with Cluster(tmp_path, nodes=3 if area == "cluster" else 1) as cluster:
        run_scenario("forms", cluster.nodes[0], AREA=area)

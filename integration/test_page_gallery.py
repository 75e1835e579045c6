"""Each page of the management page, with the data of a small shop. `make pictures` takes pictures of it for docs/."""

import pytest

from integration import shop
from integration.browser import needs_browser, run_scenario
from integration.harness import Cluster


@pytest.mark.timeout(600)  # axe looks at each page four times
@needs_browser
@pytest.mark.long
def test_each_page_can_be_read_in_all_looks(cluster: Cluster) -> None:
    """Light and dark, wide and narrow: nothing sticks out, and everybody can read it."""
    with shop.opened(cluster.nodes):
        run_scenario("gallery", cluster.nodes[0])

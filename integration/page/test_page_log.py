"""The log in the management page, in a real Chromium against three nodes that have just started."""

from integration.harness import Cluster
from integration.page.browser import needs_browser, run_scenario


@needs_browser
def test_log(cluster: Cluster) -> None:
    """That of all nodes, with the names that clients have chosen."""
    run_scenario("log", cluster.nodes[0])

"""The members and their moves on the management page, in a real Chromium."""

from pathlib import Path

import pytest

from integration.harness import Cluster, wait_for
from integration.page.browser import needs_browser, run_scenario


@pytest.mark.timeout(300)
@needs_browser
def test_drain_is_shown_cancelled_and_refused(tmp_path: Path) -> None:
    with Cluster(tmp_path, nodes=4, settings={"shards": 4, "host": "rack-7", "zone": "east"}) as cluster:
        first = cluster["n1"]

        def drain_as_a_node_dies() -> None:
            # A frozen node counts as up for a moment, so the drain is accepted. It must not lead the metadata.
            assert wait_for(lambda: cluster.leader(0) is first, 60)
            cluster["n3"].pause()
            first.api("PUT", "cluster/members/n4/drain")
            cluster["n3"].kill()

        run_scenario("members", first, {"drain n4 as n3 dies": drain_as_a_node_dies})
        assert [member["name"] for member in first.api("GET", "cluster/members")] == ["n1", "n2", "n4"]

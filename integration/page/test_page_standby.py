"""Both sites of a switch on the management page, in a real Chromium."""

from pathlib import Path

import pytest

from integration.harness import HOST, READY_S_MAX, Cluster, wait_for
from integration.page.browser import needs_browser, run_scenario

HOUR_MS = 3_600_000


@pytest.mark.long
@needs_browser
def test_standby_is_shown_and_then_its_retired_primary(tmp_path: Path) -> None:
    with Cluster(tmp_path / "east", 1, {"shards": 2}, is_relayed=False) as east:
        (primary,) = east.nodes
        primary.api("PUT", "users/west", {"password": "secret", "tags": "standby"})
        settings = {"standby_of": f"http://west:secret@{HOST}:{primary.http}"}
        west = Cluster(tmp_path / "west", 1, settings, is_relayed=False)
        try:
            (standby,) = west.nodes
            standby.start()
            (report,) = wait_for(lambda: primary.api("GET", "standby")["standbys"], READY_S_MAX)
            old = {
                "cluster_id": primary.api("GET", "standby")["cluster_id"],
                "instant_ms": report["instant_ms"] - HOUR_MS,
            }
            primary.api("PUT", "standby/standbys/south", old)
            run_scenario(
                "standby", standby, {"promote": lambda: standby.api("POST", "standby/promotion", {})}
            )
            run_scenario("retired", primary)
        finally:
            west.close()

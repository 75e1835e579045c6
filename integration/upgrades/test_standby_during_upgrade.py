"""A standby and its primary come from the last release, one node at a time, and the copy stays whole."""

from collections.abc import Iterable
from pathlib import Path

import pytest

from integration.harness import PROGRAM, READY_S_MAX, Node, wait_for
from integration.nothing_lost import connected
from integration.standby.sites import two_sites
from integration.upgrades.standby_steps import await_copy_of_now, publish
from node.broker.version import NEWEST as NEWEST_BEHAVIOUR
from tests.compatibility.releases import NEWEST, program_or_skip

pytestmark = pytest.mark.long


def upgrade(nodes: Iterable[Node]) -> None:
    for node in nodes:
        assert node.stop() == 0
        node.program = PROGRAM
        node.start()


def test_standby_follows_in_each_mix_of_the_releases_and_takes_over(tmp_path: Path) -> None:
    """The last node of the primary waits for the standby, which could not read the newer data."""
    old = program_or_skip(NEWEST)
    confirmed: list[bytes] = []
    with two_sites(tmp_path, with_way_back=False, program=old) as (east, west):
        first, second, last = east.nodes
        for nodes in ([], [first], [second], west.nodes, [last]):
            upgrade(nodes)
            east.wait_ready()
            publish(first, confirmed)
            await_copy_of_now(west)
        assert wait_for(lambda: f"has reached version {NEWEST_BEHAVIOUR:d}:" in first.log(), READY_S_MAX)
        publish(first, confirmed)

        assert "planned switch" in west.standby("promote")

        west.wait_ready()
        with connected(west.nodes[-1]) as channel:
            assert channel.take("orders", len(confirmed), within_s=READY_S_MAX) == confirmed

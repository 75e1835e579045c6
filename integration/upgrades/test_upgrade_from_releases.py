"""Clusters of the real earlier releases are upgraded as docs/operations/upgrade.md says, and lose nothing."""

import asyncio
from pathlib import Path

import pytest

from cluster.replication.version import FLOOR, OLDER_RELEASE_TEXT
from integration.harness import PROGRAM, READY_S_MAX, Cluster, Node, wait_for
from integration.helpers.relayed_mode import not_relayed
from integration.nothing_lost import connected
from integration.upgrades.filled_cluster import check, cluster_of, filled, has_reached
from integration.upgrades.rolling import KEPT, RollingUpgrade, old_cluster, start_new, store
from node.broker import version
from tests.compatibility.releases import NEWEST, RELEASES

pytestmark = not_relayed("the release does not keep its shards on storage nodes")
BEFORE_FLOOR = list(RELEASES)[-2]
QUICK = (BEFORE_FLOOR, "killed")
STOPS = [
    pytest.param(release, end, marks=() if (release, end) == QUICK else pytest.mark.long)
    for release in RELEASES
    for end in ("stopped", "killed")
    if end == "killed" or release in (BEFORE_FLOOR, NEWEST)
]
"""test_released_stores.py opens what each release leaves after a clean stop."""


def is_told_of_older_release(node: Node) -> bool:
    return wait_for(lambda: OLDER_RELEASE_TEXT in node.log(), READY_S_MAX)


def test_rolling_upgrade_from_the_last_release(tmp_path: Path) -> None:
    """The first node goes back once. integration/helpers/history.py says what is checked of each message."""
    with cluster_of(NEWEST, tmp_path) as cluster:
        first, second, third = cluster.nodes
        steps = [
            (first, PROGRAM),
            (second, PROGRAM),
            (first, first.program),
            (third, PROGRAM),
            (first, PROGRAM),
        ]
        with filled(cluster, NEWEST):
            result = asyncio.run(RollingUpgrade(cluster, steps).main())
        print(result.line())
        assert result.errors == []
        check(cluster, NEWEST)


@pytest.mark.parametrize(("release", "end"), STOPS)
def test_cluster_comes_up_without_a_node_that_returns_later(tmp_path: Path, release: str, end: str) -> None:
    """That node first tries its old program."""
    with cluster_of(release, tmp_path) as cluster:
        first, second, missing = cluster.nodes
        with filled(cluster, release):
            for node in cluster.nodes:
                node.kill() if end == "killed" else node.stop()
        start_new(cluster, [first, second])
        with connected(second) as channel:
            assert channel.queue_declare("kept", passive=True).method.message_count == len(KEPT)
            channel.queue_declare("new", durable=True, arguments={"x-queue-type": "stream"})
        assert wait_for(lambda: has_reached(first, FLOOR), READY_S_MAX)

        missing.start()
        if release == NEWEST:
            cluster.wait_ready()
        else:
            assert is_told_of_older_release(first), first.log()
            assert release == "0.1.0" or is_told_of_older_release(missing)
        missing.kill()
        assert not has_reached(first, version.NEWEST)

        start_new(cluster, [missing])
        assert wait_for(lambda: has_reached(missing, version.NEWEST), READY_S_MAX)
        check(cluster, release)


def test_node_that_skips_the_last_release_changes_nothing_and_can_go_back(tmp_path: Path) -> None:
    """Nor does a new node join such a cluster."""
    with old_cluster(Cluster(tmp_path), BEFORE_FLOOR) as cluster:
        first, *_, early = cluster.nodes
        store(first)
        (joiner,) = cluster.start_joiners()
        assert is_told_of_older_release(joiner), joiner.log()
        assert [early.stop(), joiner.stop()] == [0, 0]
        early.program = PROGRAM
        early.start()
        assert is_told_of_older_release(early) and is_told_of_older_release(first)
        assert early.stop() == 0
        early.program = first.program
        cluster.restart(early)
        with connected(early) as channel:
            assert channel.take("kept", len(KEPT), within_s=READY_S_MAX) == KEPT

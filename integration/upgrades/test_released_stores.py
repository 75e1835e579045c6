"""What a release has stored opens, whole, after a clean stop and after a kill."""

from pathlib import Path

import pytest

from integration.harness import IS_RELAYED, SECRET, Cluster
from integration.nothing_lost import connected
from integration.released_stores import (
    ACKED,
    COUNT,
    LIVES,
    QUEUES,
    SETTINGS,
    STORES,
    body,
    drained,
    properties,
    unpack,
)
from tests.compatibility.releases import RELEASES

ARCHIVES = sorted(STORES.glob("*.tar.xz"))


def test_each_release_has_left_both_stores() -> None:
    wanted = {f"{release}-{end}.tar.xz" for release in RELEASES for end in ("stopped", "killed")}
    assert wanted <= {archive.name for archive in ARCHIVES}


@pytest.mark.parametrize("archive", ARCHIVES, ids=lambda archive: archive.name.removesuffix(".tar.xz"))
def test_store_of_a_release_opens_intact(tmp_path: Path, archive: Path) -> None:
    """Messages with their properties and order, acks, dead letters, delays, arguments, exchanges and bindings."""
    secret = {"cluster_secret": SECRET} if IS_RELAYED else {}  # storage nodes join, and copy the shards
    cluster = Cluster(tmp_path, nodes=1, settings=SETTINGS | secret)
    (node,) = cluster.nodes
    unpack(archive, node.home)
    numbers = range(LIVES * COUNT)
    expected = {
        "plain": numbers[LIVES * ACKED :],
        "ranked": sorted(numbers, key=lambda number: -(number % 5)),
    }
    with cluster, connected(node) as channel:
        for name, arguments in QUEUES.items():
            channel.queue_declare(name, passive=True)
            channel.queue_declare(name, durable=True, arguments=arguments)
        for queue, order in expected.items():
            assert list(drained(channel, queue)) == [(properties(number), body(number)) for number in order]
        dead = [(found.headers["x-death"][0]["queue"], data) for found, data in drained(channel, "dead")]
        assert dead == [("dying", body(life)) for life in range(LIVES)]
        assert list(drained(channel, "dying")) == []
        (delayed,) = (queue for queue in node.status()["queues"] if queue["name"] == "delayed")
        assert delayed["ready"] + delayed["delayed"] == LIVES
        channel.confirm_delivery()
        for life in range(LIVES):
            channel.basic_publish(f"topics{life}", "a.b", b"routed", mandatory=True)
        assert [data for _, data in drained(channel, "routed")] == [b"routed"] * LIVES

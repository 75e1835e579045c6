"""A cluster of a release with all that this release can store, and the check that an upgrade has kept it."""

import contextlib
from collections.abc import Iterator
from pathlib import Path

from integration import (
    released_ids,
    released_letters,
    released_mqtt,
    released_records,
    released_streams,
    released_task_queues,
)
from integration.harness import READY_S_MAX, Cluster, Node, wait_for
from integration.helpers.raw_stream import open_stream_ports
from integration.mqtt.cluster import MqttCluster, port
from integration.upgrades.rolling import check_upgraded, old_cluster, store

SHOVEL = {"src-uri": "amqp://", "src-queue": "kept", "dest-uri": "amqp://", "dest-queue": "elsewhere"}
"""Releases up to 0.4.0 store it without effect. It must not start by itself."""
PARTS = (released_records, released_task_queues, released_ids)


def cluster_of(release: str, directory: Path) -> Cluster:
    cluster = Cluster(directory) if release in released_mqtt.RELEASES_WITHOUT else MqttCluster(directory)
    if release not in released_records.RELEASES_WITHOUT:
        open_stream_ports(cluster)
    return old_cluster(cluster, release)


@contextlib.contextmanager
def filled(cluster: Cluster, release: str) -> Iterator[None]:
    """Leave all that the release can store. Some clients stay connected meanwhile."""
    first = cluster.nodes[0]
    store(first)
    for part in (*PARTS, released_letters):
        if release not in part.RELEASES_WITHOUT:
            part.leave(first, 0)
    with contextlib.ExitStack() as stack:
        if release not in released_mqtt.RELEASES_WITHOUT:
            stack.enter_context(released_mqtt.leave([port(node) for node in cluster.nodes], [0]))
        if release not in released_streams.RELEASES_WITHOUT:
            stack.enter_context(released_streams.leave(first, 0))
        elif release != "0.1.0":  # it has no HTTP API
            first.api("PUT", "parameters/shovel/%2F/old", {"value": SHOVEL})
        yield


def link_states(node: Node) -> list[str]:
    return sorted(row["state"] for row in node.api("GET", "links"))


def check(cluster: Cluster, release: str) -> None:
    first, _, third = cluster.nodes
    if release not in released_letters.RELEASES_WITHOUT:
        released_letters.check(third, 1)
    has_links = release not in released_streams.RELEASES_WITHOUT
    states = ["paused", "running", "running"] if has_links else [] if release == "0.1.0" else ["paused"]
    assert wait_for(lambda: link_states(first) == states, READY_S_MAX)
    for part in PARTS:
        if release not in part.RELEASES_WITHOUT:
            part.check(third, 1)
    check_upgraded(cluster)
    if has_links:
        released_streams.check(third, 1)
    elif states:
        first.api("DELETE", "links/%2F/shovel/old/pause")
        assert wait_for(lambda: link_states(first) == ["running"], READY_S_MAX)
    if release not in released_mqtt.RELEASES_WITHOUT:
        released_mqtt.check([port(node) for node in cluster.nodes], [0])


def has_reached(node: Node, number: int) -> bool:
    return f"the cluster has reached version {number:d}:" in node.log()

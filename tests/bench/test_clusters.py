"""Clusters that the benchmark starts end with it."""

import subprocess
from itertools import pairwise

import pytest

from bench import clusters, rabbitmq
from bench.clusters import Warren
from node.cli.dev.directory import METRICS_ABOVE


def test_nodes_end_when_their_start_is_broken_off(monkeypatch: pytest.MonkeyPatch) -> None:
    """Nodes that go on would answer on the ports of the next cluster."""
    started: list[subprocess.Popen[bytes] | None] = []

    def break_off(cluster: Warren, _: int) -> bool:
        started.append(cluster._process)
        raise KeyboardInterrupt

    monkeypatch.setattr(Warren, "_command", lambda _: ["sleep", "60"])
    monkeypatch.setattr(Warren, "is_ready", break_off)
    with pytest.raises(KeyboardInterrupt), Warren():
        pass
    (process,) = started
    assert process is not None and process.returncode is not None


def test_clusters_that_run_together_share_no_port() -> None:
    """Each port is the first of one for each node. epmd has one for all of them."""
    ours = (clusters.AMQP_PORT, clusters.HTTP_PORT, clusters.HTTP_PORT + METRICS_ABOVE, clusters.CLUSTER_PORT)
    theirs = (rabbitmq.AMQP_PORT, rabbitmq.AMQP_PORT + 10, rabbitmq.AMQP_PORT + 20)
    firsts = sorted([*ours, *[port + clusters.SECOND_OFFSET for port in ours], *theirs])
    assert all(later - earlier >= clusters.NODES for earlier, later in pairwise(firsts))

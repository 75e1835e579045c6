"""Clusters that the benchmark starts end with it."""

import subprocess
from itertools import pairwise

import pytest

from bench.clusters import AMQP_OFFSET, CLUSTER_OFFSET, HTTP_OFFSET, NODES_MAX, Warren
from bench.ports import BLOCKS, PortBlock
from node.cli.dev.directory import METRICS_PORT_OFFSET


def test_nodes_end_when_their_start_is_broken_off(monkeypatch: pytest.MonkeyPatch) -> None:
    """Nodes that go on would answer on the ports of the next cluster."""
    started: list[subprocess.Popen[bytes] | None] = []

    def break_off(cluster: Warren, _: int) -> bool:
        started.append(cluster._process)
        raise KeyboardInterrupt

    monkeypatch.setattr(Warren, "_command", lambda _: ["sh", "-c", "exec sleep 60"])
    monkeypatch.setattr(Warren, "is_ready", break_off)
    with pytest.raises(KeyboardInterrupt), Warren():
        pass
    (process,) = started
    assert process is not None and process.returncode is not None


def test_clusters_that_run_together_share_no_port() -> None:
    offsets = [AMQP_OFFSET, HTTP_OFFSET, HTTP_OFFSET + METRICS_PORT_OFFSET, CLUSTER_OFFSET]
    assert all(later - earlier >= NODES_MAX for earlier, later in pairwise([0, *offsets, BLOCKS.step]))
    one, other = PortBlock(), PortBlock()
    one.release()
    other.release()
    assert one.base != other.base

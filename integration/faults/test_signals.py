"""Hooks for logs and certificates send signals. None of them ends a node, or one of its processes."""

import os
import resource
import signal
from pathlib import Path

import pytest

from integration.harness import READY_S_MAX, Cluster, Node, wait_for
from integration.limits.tenants import channel_at

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")

HOOK_SIGNALS = (signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2)


def _processes(node: Node) -> set[int]:
    return {node.pid, *map(int, Path(f"/proc/{node.pid}/task/{node.pid}/children").read_text().split())}


def _signal_all(node: Node) -> None:
    for pid in _processes(node):
        for number in HOOK_SIGNALS:
            os.kill(pid, number)


@pytest.mark.parametrize("processes", [1, pytest.param(2, marks=pytest.mark.long)])
def test_node_starts_and_keeps_its_clients_under_the_signals_of_hooks(tmp_path: Path, processes: int) -> None:
    with Cluster(tmp_path, nodes=1, is_relayed=False, settings={"processes": processes}) as cluster:
        (node,) = cluster.nodes
        assert node.stop() == 0
        starts = node.log().count("serves AMQP")
        node.start()
        # Python itself takes some milliseconds before it runs any of Warren's code.
        assert wait_for(lambda: _is_ignored(node.pid, signal.SIGUSR2), READY_S_MAX, 0.005)
        assert wait_for(lambda: _signal_all(node) or node.log().count("serves AMQP") > starts, READY_S_MAX)
        cluster.wait_ready()
        with channel_at(node) as channel:
            before = _processes(node)
            _signal_all(node)
            channel.queue_declare("alive", durable=True)
        assert _processes(node) == before and "started again" not in node.log()


def _is_ignored(pid: int, number: int) -> bool:
    mask = Path(f"/proc/{pid}/status").read_text().split("SigIgn:")[1].split()[0]
    return bool(int(mask, 16) & 1 << (number - 1))


def test_node_that_exceeds_its_processor_time_says_where_it_was(tmp_path: Path) -> None:
    with Cluster(tmp_path, nodes=1, is_relayed=False) as cluster:
        (node,) = cluster.nodes
        resource.prlimit(node.pid, resource.RLIMIT_CORE, (0, 0))
        os.kill(node.pid, signal.SIGXCPU)
        assert wait_for(lambda: not node.is_running, READY_S_MAX)
        assert "most recent call first" in node.log()

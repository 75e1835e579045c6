"""A node takes its limit, its use and its kills from a real cgroup v2."""

import contextlib
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from integration.cgroups.container import Container, contained
from integration.harness import READY_S_MAX, Cluster, Node, wait_for

pytestmark = [pytest.mark.cgroup_v2, pytest.mark.long]

MIB = 1 << 20


def _alarms(node: Node) -> dict[str, str]:
    return {alarm["name"]: alarm["text"] for alarm in node.status()["alarms"]}


@contextlib.contextmanager
def _neighbour(container: Container, size_bytes: int) -> Iterator[None]:
    """Another process in the container, which holds so much memory."""
    program = ("-c", f"import sys; held = b'x' * {size_bytes}; print(flush=True); sys.stdin.read()")
    command = [sys.executable, *container.around(program)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None and process.stdout.readline()
        yield


@pytest.mark.parametrize("file", ["memory.max", "memory.high"])
def test_alarm_counts_other_processes_but_no_page_cache_and_follows_the_limit(
    tmp_path: Path, file: str
) -> None:
    cluster = Cluster(tmp_path, nodes=1, is_relayed=False)
    (node,) = cluster.nodes
    with contained(cluster.nodes, 320 * MIB, file) as (container,), cluster:
        assert node.api("GET", "nodes")[0]["mem_limit"] == 320 * MIB
        fill = f"with open({str(tmp_path / 'cached')!r}, 'wb') as file: file.writelines([bytes({MIB})] * 400)"
        subprocess.run([sys.executable, *container.around(("-c", fill))], check=True)
        node.api("PUT", "queues/%2F/q", {"durable": True})
        assert "alarm memory" not in node.log()

        with _neighbour(container, 280 * MIB - container.held_bytes()):
            assert wait_for(lambda: "for other processes" in _alarms(node).get("memory", ""), READY_S_MAX)
            container.limit(512 * MIB, file)
            assert wait_for(lambda: not _alarms(node), READY_S_MAX)
        assert container.kills() == 0


def test_only_a_kill_by_the_kernel_is_one_for_memory(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, nodes=1, is_relayed=False)
    (node,) = cluster.nodes
    with contained(cluster.nodes, 320 * MIB) as (container,), cluster:
        with _neighbour(container, 280 * MIB - container.held_bytes()):
            assert wait_for(
                lambda: "memory alarm" in (node.home / "data/warren.memory").read_text(), READY_S_MAX
            )
            node.kill()
        cluster.restart(node)
        assert _alarms(node) == {} and "short of memory" not in node.log()

        container.limit(16 * MIB)
        assert wait_for(lambda: not node.is_running, READY_S_MAX) and container.kills() > 0
        container.limit(320 * MIB)
        cluster.restart(node)
        assert "for its memory" in _alarms(node)["out_of_memory"]

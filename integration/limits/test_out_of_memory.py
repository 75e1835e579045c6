"""A process that runs out of memory says so, and the next one starts with its links held back."""

import contextlib
import os
import resource
import signal
from pathlib import Path

import pytest

from integration.harness import READY_S_MAX, Cluster, Node, wait_for
from integration.helpers.raw_client import Raw
from integration.limits.many_messages import capped

SHOVEL = {"src-uri": "amqp://", "src-queue": "in", "dest-uri": "amqp://", "dest-queue": "out"}


def _alarms(node: Node) -> dict[str, str]:
    return {alarm["name"]: alarm["text"] for alarm in node.status()["alarms"]}


def _data_bytes(node: Node) -> int:
    return int(Path(f"/proc/{node.pid}/status").read_text().split("VmData:")[1].split()[0]) << 10


def _link_state(node: Node) -> tuple[str, str]:
    (link,) = node.api("GET", "links")
    return link["state"], link["reason"]


def test_node_that_aborts_during_its_alarm_holds_back_until_a_clean_restart(tmp_path: Path) -> None:
    with Cluster(tmp_path, nodes=1, is_relayed=False) as cluster:
        (node,) = cluster.nodes
        node.api("PUT", "parameters/shovel/%2F/s", {"value": SHOVEL})
        assert wait_for(lambda: _link_state(node)[0] == "running", READY_S_MAX)
        resource.prlimit(
            node.pid, resource.RLIMIT_DATA, (_data_bytes(node) * 21 // 20, resource.RLIM_INFINITY)
        )
        assert wait_for(
            lambda: "memory alarm" in (node.home / "data" / "warren.memory").read_text(), READY_S_MAX
        )
        resource.prlimit(node.pid, resource.RLIMIT_CORE, (0, 0))
        os.kill(node.pid, signal.SIGABRT)  # as a library does that gets no memory
        assert wait_for(lambda: not node.is_running, READY_S_MAX)
        node.start()
        cluster.wait_ready()
        assert "ended during a memory alarm" in _alarms(node)["out_of_memory"]
        assert wait_for(lambda: "holds it back" in _link_state(node)[1], READY_S_MAX)
        assert node.stop() == 0
        node.start()
        cluster.wait_ready()
        assert wait_for(lambda: _link_state(node)[0] == "running", READY_S_MAX)
        assert _alarms(node) == {}


@pytest.mark.long
def test_alarm_and_reported_limit_follow_a_limit_that_changes(tmp_path: Path) -> None:
    with Cluster(tmp_path, nodes=1, is_relayed=False) as cluster:
        (node,) = cluster.nodes

        def resize(size_bytes: int, *, has_alarm: bool) -> None:
            resource.prlimit(node.pid, resource.RLIMIT_DATA, (size_bytes, resource.RLIM_INFINITY))
            assert wait_for(lambda: node.api("GET", "nodes")[0]["mem_limit"] == size_bytes, READY_S_MAX)
            assert wait_for(lambda: ("memory" in _alarms(node)) == has_alarm, READY_S_MAX)

        node.api("GET", "nodes")  # the check of the password takes memory
        resize(_data_bytes(node) * 11 // 10, has_alarm=True)
        resize(1 << 30, has_alarm=False)


@pytest.mark.parametrize(
    "place",
    ["node.session.frontend.Frontend.tick", "node.storage.log_store.LmdbStore.settle"],
    ids=["core", "store"],
)
def test_failed_allocation_is_named_in_the_last_line_and_at_the_next_start(
    tmp_path: Path, place: str
) -> None:
    """The node fails as it does at a limit, but at a known place."""
    script = (
        "import sys; from unittest import mock; from node.__main__ import main;"
        "mock.patch('node.session.frontend.Frontend.connect', autospec=True, side_effect=lambda self, *_, **__:"
        f" mock.patch({place!r}, lambda *_: bytes(1 << 60)).start()).start(); sys.exit(main())"
    )
    cluster = Cluster(tmp_path, nodes=1, is_relayed=False)
    (node,) = cluster.nodes
    usual, node.program = node.program, ("-c", script)
    with cluster:
        with contextlib.suppress(OSError), Raw(node):
            with contextlib.suppress(OSError):
                node.api("PUT", "vhosts/written")
            assert wait_for(lambda: not node.is_running, READY_S_MAX)
        assert "out of memory; most is held by" in node.log().splitlines()[-1]
        node.program = usual
        cluster.restart(node)
        assert "ran out of memory" in _alarms(node)["out_of_memory"]


@pytest.mark.long
def test_node_that_cannot_swap_says_so_and_goes_on_with_more_memory(tmp_path: Path) -> None:
    """Any RLIMIT_AS rules the swap file out."""
    with Cluster(tmp_path, nodes=1, is_relayed=False) as cluster:
        (node,) = cluster.nodes
        limit = (_data_bytes(node), resource.RLIM_INFINITY)
        for number in range(600):
            node.api(
                "PUT",
                f"queues/%2F/q{number}",
                {"durable": True, "arguments": {"x-note": str(number) * 33_000}},
            )
        assert node.stop() == 0
        node.program = capped(1 << 46, kind=resource.RLIMIT_AS)
        node.start()
        resource.prlimit(node.pid, resource.RLIMIT_DATA, limit)
        assert wait_for(lambda: "lacks the memory for its data" in node.log(), READY_S_MAX)
        assert "give it more memory" in _alarms(node)["waiting"]
        resource.prlimit(node.pid, resource.RLIMIT_DATA, (1 << 30, resource.RLIM_INFINITY))
        cluster.wait_ready()
        assert len(node.api("GET", "queues?columns=name")) == 600

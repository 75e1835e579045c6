"""What the management page shows when its own node hangs, leaves or runs short, in a real Chromium."""

import resource
from contextlib import suppress
from pathlib import Path
from urllib.error import HTTPError

import pytest

from integration.harness import READY_S_MAX, Cluster, Node, wait_for
from integration.helpers.relayed_mode import not_relayed
from integration.page.browser import needs_browser, run_scenario

pytestmark = [
    pytest.mark.long,
    needs_browser,
    not_relayed("it counts the nodes, and fills the disk of the one that serves the page"),
]


def test_node_hangs(tmp_path: Path) -> None:
    with Cluster(tmp_path, nodes=1, settings={"shards": 1}) as cluster:
        (node,) = cluster.nodes
        run_scenario("hanging", node, {"pause": node.pause, "resume": node.resume})


def test_node_is_drained(tmp_path: Path) -> None:
    with Cluster(tmp_path, nodes=4, settings={"shards": 2}) as cluster:
        first = cluster.nodes[0]
        cluster.wait_settled()

        def await_end() -> None:
            assert wait_for(lambda: not first.is_running, READY_S_MAX)

        run_scenario("leaving", first, {"await its end": await_end})


def test_node_runs_short_of_disk_and_memory(tmp_path: Path) -> None:
    settings = {"shards": 1, "store_size_bytes_max": "160MiB", "disk_free_bytes_min": "100MiB"}
    with Cluster(tmp_path, nodes=1, settings=settings) as cluster:
        (node,) = cluster.nodes
        limits = resource.prlimit(node.pid, resource.RLIMIT_DATA)
        commands = {
            "fill the disk": lambda: fill_disk(node),
            "limit the memory": lambda: limit_memory(node, hard_limit=limits[1]),
            "lift the limit": lambda: resource.prlimit(node.pid, resource.RLIMIT_DATA, limits),
        }
        run_scenario("shortages", node, commands)


def fill_disk(node: Node) -> None:
    node.api("PUT", "queues/%2F/bulk", {"durable": True})
    message = {
        "routing_key": "bulk",
        "properties": {},
        "payload": "x" * (1 << 20),
        "payload_encoding": "string",
    }

    def publish_until_alarm() -> bool:
        with suppress(HTTPError):  # the alarm may come first
            node.api("POST", "exchanges/%2F/amq.default/publish", message)
        return bool(node.status()["alarms"])

    assert wait_for(publish_until_alarm, READY_S_MAX)


def limit_memory(node: Node, *, hard_limit: int) -> None:
    """To a little more than it uses."""
    status = Path(f"/proc/{node.pid}/status").read_text(encoding="ascii")
    used_bytes = int(status.partition("VmData:")[2].split()[0]) << 10
    resource.prlimit(node.pid, resource.RLIMIT_DATA, (used_bytes * 11 // 10, hard_limit))

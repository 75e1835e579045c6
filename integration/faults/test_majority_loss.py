"""Nodes are lost for good, and the operator follows docs/operations/recovery.md."""

import os
import shutil
import subprocess
import sys
import time
from pathlib import Path

import pytest

from integration import fork_server
from integration.backup.commands import api_url
from integration.docs.pages import commands
from integration.harness import ANSWER_S_MAX, READY_S_MAX, Cluster, Node, wait_for
from integration.helpers.relayed_mode import not_relayed
from integration.nothing_lost import connected

SETTINGS = {"shards": 4}
QUEUES = ("a", "b", "c", "d")


def run(node: Node, line: str) -> subprocess.CompletedProcess[str]:
    return fork_server.run(line.split()[1:], 2 * READY_S_MAX, {"WARREN_URL": api_url(node)})


def shell(node: Node, line: str, typed: str) -> subprocess.CompletedProcess[str]:
    tools = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    return subprocess.run(
        ["bash", "-euo", "pipefail", "-c", line],
        env={**os.environ, "PATH": tools, "WARREN_URL": api_url(node)},
        cwd=node.home, input=typed, capture_output=True, text=True, timeout=2 * READY_S_MAX, check=False,
    )  # fmt: skip


def refusal(node: Node, line: str) -> str:
    done = run(node, line)
    assert done.returncode == 1, done
    (text,) = done.stderr.splitlines()
    return text


def publish(node: Node, numbers: range, queues: tuple[str, ...] = QUEUES) -> None:
    with connected(node) as channel:
        channel.confirm_delivery()
        for queue in queues:
            channel.queue_declare(queue, durable=True)
            for number in numbers:
                channel.basic_publish("", queue, b"%d" % number)


def take_all(node: Node, queue: str) -> list[int]:
    with connected(node) as channel:
        count = channel.queue_declare(queue, passive=True).method.message_count
        return [int(channel.basic_get(queue, auto_ack=True)[2]) for _ in range(count)]


def await_copy(cluster: Cluster, node: Node) -> None:
    assert all(cluster.wait_caught_up(group, node) for group in range(SETTINGS["shards"] + 1))


def await_members(node: Node, count: int) -> None:
    def has_grown() -> bool:
        members = node.api("GET", "cluster/members")
        return [member["state"] for member in members] == ["active"] * count

    assert wait_for(has_grown, READY_S_MAX), node.api("GET", "cluster/members")
    assert wait_for(lambda: node.metric("warren_failures_tolerated") == 1, READY_S_MAX)


@not_relayed("one member of three survives, with a replica of each shard")
def test_one_of_three_goes_on_and_the_cluster_grows_back(tmp_path: Path) -> None:
    """The survivor was down for the last messages, and is restarted alone. With -s it prints what the operator sees."""
    with Cluster(tmp_path, settings=SETTINGS) as cluster:
        survivor, *lost = cluster.nodes
        survivor.api("PUT", "users/watcher", {"password": "secret", "tags": "monitoring"})
        publish(survivor, range(50))
        await_copy(cluster, survivor)
        survivor.stop()
        publish(lost[0], range(50, 55), ("a",))
        for node in lost:
            node.kill()
        survivor.start()
        assert wait_for(lambda: survivor.status()["shards"], READY_S_MAX)

        watcher = f"--url {api_url(survivor, 'watcher:secret')}"
        assert "Not administrator" in refusal(survivor, f"warren recover --lost n2,n3 --yes {watcher}")
        assert "no answer from n3" in refusal(survivor, "warren recover --lost n2")
        assert "nothing was changed" in refusal(survivor, "warren recover --lost n2 n3")
        begun_s = time.monotonic()
        page = shell(survivor, "".join(commands("recovery")), typed="yes\n")
        print(f"{page.stdout}the commands of the page took {time.monotonic() - begun_s:.1f} s")
        assert page.returncode == 0, page
        listed = [line.split()[1] for line in page.stdout.splitlines() if line.startswith("/ ")]
        assert listed == list(QUEUES)
        assert "changes to definitions may be lost" in page.stdout
        publish(survivor, range(100, 105))

        for node in lost:
            node.start()
        for node in lost:
            assert wait_for(lambda node=node: "warren undrain" in node.log(), ANSWER_S_MAX), node.log()
            assert node.is_running
            assert not node.status()["is_ready"]
        publish(survivor, range(105, 110))
        for node in lost:
            node.stop()
            assert (node.home / "data/store").is_dir()
            shutil.rmtree(node.home / "data")
            node.start()
        await_members(survivor, 3)
        assert "recover the cluster without the nodes" in run(survivor, "warren audit --kind cluster").stdout
        assert "already" in run(survivor, "warren recover --lost n2,n3").stdout
        survivor.kill()
        cluster.wait_ready(lost)
        for queue in QUEUES:
            assert take_all(lost[1], queue) == [*range(50), *range(100, 110)]


@not_relayed("it needs the real planner to put shards on different nodes")
def test_shard_without_any_copy_goes_on_empty(tmp_path: Path) -> None:
    """The definitions keep their majority. With -s it prints what the operator sees."""
    with Cluster(tmp_path, 5, SETTINGS | {"replicas": 2}) as cluster:
        assert wait_for(lambda: len(cluster.nodes[0].status()["shards"]) > 5, READY_S_MAX)
        cluster.wait_settled()
        for node, queue in zip(cluster.nodes, QUEUES, strict=False):
            publish(node, range(10), (queue,))
        shards = {shard["group"]: shard["replicas"] for shard in cluster.nodes[0].status()["shards"]}
        homes = {queue: {each["node"] for each in shards[cluster.group_of(queue)]} for queue in QUEUES}
        emptied = [queue for queue in QUEUES if homes[queue] == homes["a"]]
        assert len(emptied) < len(QUEUES)
        for name in homes["a"]:
            cluster[name].kill()
        survivors = [node for node in cluster.nodes if node.is_running]
        line = f"warren recover --yes --lost {','.join(homes['a'])}"
        assert wait_for(
            lambda: "is alive" not in run(survivors[0], line.replace("--yes", "")).stderr, READY_S_MAX
        )
        done = run(survivors[0], line)
        print(done.stdout)
        assert done.returncode == 0, done
        named = done.stdout.partition("These queues lose ALL their messages")[2].splitlines()
        assert [row.split()[1] for row in named if row.startswith("/ ")] == emptied
        for number, node in enumerate(survivors):
            publish(node, range(100 + number, 101 + number))
        for queue in QUEUES:
            assert take_all(survivors[-1], queue) == [*range(0 if queue in emptied else 10), 100, 101, 102]


@pytest.mark.long
def test_blank_replacements_that_start_before_the_recovery_become_new_members(tmp_path: Path) -> None:
    with Cluster(tmp_path, settings=SETTINGS) as cluster:
        survivor, *lost = cluster.nodes
        publish(survivor, range(20))
        await_copy(cluster, survivor)
        assert "n2 is alive" in refusal(survivor, "warren recover --lost n2,n3 --yes")
        lost[0].kill()
        assert "`warren drain n2`" in refusal(survivor, "warren recover --lost n2 --yes")
        lost[1].kill()
        for node in lost:
            shutil.rmtree(node.home / "data")
            node.start()
        for node in lost:
            assert wait_for(node.status, READY_S_MAX)
        done = run(survivor, "warren recover --lost n2,n3 --yes")
        assert done.returncode == 0, done
        await_members(survivor, 3)
        survivor.kill()
        cluster.wait_ready(lost)
        assert take_all(lost[0], "a") == list(range(20))

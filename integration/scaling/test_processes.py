"""Nodes of several processes: to an operator each is one node, and it loses nothing."""

import asyncio
import os
import re
import signal
import socket
import subprocess
import time
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from cluster.timeouts import SESSION_GRACE_MS
from integration.backup.commands import succeed, warren
from integration.harness import (
    END_S_MAX,
    HOST,
    IS_RELAYED,
    READY_S_MAX,
    SECRET,
    Cluster,
    Node,
    wait_for,
)
from integration.helpers.relayed_mode import not_relayed
from integration.nothing_lost import connected
from integration.scaling.all_ports import children, pids_by_name
from integration.scaling.load import Load

STEP = 5
"""Up to five nodes of six processes fit into a block of ports."""
QUEUES = [f"q{number}" for number in range(8)]
MESSAGES = 20


def settings(processes: int, **more: object) -> dict[str, object]:
    return {"shards": 4, "cluster_port_step": STEP, "processes": processes, **more}


def set_processes(node: Node, processes: int) -> None:
    node.file.write_text(re.sub(r"(?m)^processes = \d+", f"processes = {processes}", node.file.read_text()))


def is_alive(pid: int) -> bool:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except OSError:
        return False


def processes_of(node: Node, witness: Node) -> list[str]:
    member = next(each for each in witness.status()["members"] if each["name"] == node.name)
    return [each["name"] for each in member["processes"]]


def further_directories(node: Node) -> list[str]:
    return sorted(each.name for each in (node.home / "data").glob("warren.process-*"))


def fill(node: Node) -> None:
    with connected(node) as channel:
        channel.confirm_delivery()
        for queue in QUEUES:
            channel.queue_declare(queue, durable=True)
            for number in range(MESSAGES):
                channel.basic_publish("", queue, b"%d" % number)


def assert_filled(node: Node) -> None:
    """Leaves the messages in their queues."""
    with connected(node) as channel:
        for queue in QUEUES:
            bodies = [channel.basic_get(queue)[2] for _ in range(MESSAGES + 1)]
            assert bodies == [*[b"%d" % number for number in range(MESSAGES)], None]


def serve(node: Node, *flags: str) -> subprocess.CompletedProcess[str]:
    return warren("serve", "--config", node.file, *flags)


@pytest.fixture
def single(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """One node of two processes, without a secret unless storage nodes must join it."""
    alone = settings(2, cluster_secret=SECRET if IS_RELAYED else None, peers=None)
    with Cluster(tmp_path_factory.mktemp("single"), 1, alone) as cluster:
        cluster.wait_settled()
        fill(cluster.nodes[0])
        yield cluster


@not_relayed("it counts the members")
def test_two_processes_look_like_one_node(single: Cluster) -> None:
    (node,) = single.nodes
    with ExitStack() as stack:
        for _ in range(24):
            stack.enter_context(connected(node))
        connections = node.api("GET", "connections")
        assert {each["node"] for each in connections} == {"n1"}
        assert {each.get("process") for each in connections} == {None, "n1+2"}
        assert wait_for(lambda: node.status()["connections"] == 24, READY_S_MAX)
        assert node.metric("rabbitmq_connections") == 24
        assert [(row["name"], row["sockets_used"]) for row in node.api("GET", "nodes")] == [("n1", 24)]
    assert node.metric("rabbitmq_global_messages_received_total") == len(QUEUES) * MESSAGES
    assert node.metric("rabbitmq_queue_messages_ready") == len(QUEUES) * MESSAGES
    with urllib.request.urlopen(f"http://{HOST}:{node.http}/metrics/queues") as answer:
        assert answer.read().count(b"warren_queue_messages_ready{") == len(QUEUES)
    assert all(shard["log_bytes"] for shard in node.status()["shards"] if shard["queues"])
    assert {each["node"] for each in node.api("GET", "queues")} == {"n1"}
    header, row, *_ = node.command("nodes").stdout.splitlines()
    assert (header.split()[-1], row.split()[0], row.split()[-1]) == ("PROCESSES", "n1", "2")
    assert int((node.home / "data/warren.pid").read_text()) == node.pid


def test_a_second_node_cannot_share_the_port(single: Cluster, tmp_path: Path) -> None:
    (node,) = single.nodes
    for processes in ("1", "2"):
        ports = (f"--http={node.http + 1}", f"--cluster={node.cluster + 1}")
        done = serve(node, f"--data={tmp_path}", f"--processes={processes}", *ports)
        line = f"warren: cannot listen on {HOST}:{node.amqp} (amqp): the port is in use"
        assert (done.returncode, done.stderr.splitlines()[-1]) == (1, line)


def test_a_process_that_dies_is_started_again(single: Cluster) -> None:
    (node,) = single.nodes
    for victim in children(node):
        os.kill(victim, signal.SIGKILL)
        assert wait_for(lambda: victim not in children(node) and len(children(node)) == 2, READY_S_MAX)  # noqa: B023
        single.wait_ready()
    assert node.log().count("has ended by signal 9, and is started again") == 2
    assert_filled(node)


@not_relayed("it needs a cluster of one node")
def test_the_second_process_serves_while_the_first_one_is_slow_to_start_again(single: Cluster) -> None:
    (node,) = single.nodes
    with ExitStack() as stack:
        processes: list[str | None] = []
        while processes != ["n1+2"]:  # the kernel chooses
            stack.close()
            channel = stack.enter_context(connected(node))
            processes = [each.get("process") for each in node.api("GET", "connections")]
        queue = channel.queue_declare("", exclusive=True).method.queue
        channel.confirm_delivery()

        def use_queue() -> None:
            channel.basic_publish("", queue, b"x")
            assert channel.basic_get(queue, auto_ack=True)[2] == b"x"

        use_queue()
        before = children(node)
        os.kill(pids_by_name(node)["n1"], signal.SIGKILL)
        (successor,) = wait_for(lambda: set(children(node)) - set(before), READY_S_MAX)
        os.kill(successor, signal.SIGSTOP)
        end_s = time.monotonic() + 1.2 * SESSION_GRACE_MS / 1000
        while time.monotonic() < end_s:
            use_queue()
        os.kill(successor, signal.SIGCONT)
        single.wait_ready()
        use_queue()


def test_no_process_outlives_its_supervisor(single: Cluster) -> None:
    (node,) = single.nodes
    pids = children(node)
    node.kill()
    assert wait_for(lambda: not any(map(is_alive, pids)), END_S_MAX)
    single.restart(node)
    assert_filled(node)


def test_lowering_and_raising_the_number_loses_nothing(single: Cluster) -> None:
    (node,) = single.nodes
    for processes, names, directories in ((1, [], []), (2, ["n1", "n1+2"], ["warren.process-2"])):
        assert node.stop() == 0
        set_processes(node, processes)
        single.restart(node)
        assert wait_for(lambda: further_directories(node) == directories, READY_S_MAX)  # noqa: B023
        assert wait_for(lambda: processes_of(node, node) == names, READY_S_MAX)  # noqa: B023
        single.wait_settled()
        assert_filled(node)
    assert "Traceback" not in node.log()


def test_a_stranger_that_would_share_the_port_is_in_the_way(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, 1, settings(2))
    (node,) = cluster.nodes
    try:
        for port, purpose in ((node.amqp, "amqp"), (node.cluster + STEP, "cluster, process 2")):
            with socket.create_server((HOST, port), reuse_port=True):
                done = serve(node)
            assert done.returncode == 1
            assert done.stderr.startswith(f"warren: cannot listen on {HOST}:{port} ({purpose}")
    finally:
        cluster.close()


def test_a_host_is_killed_under_load(tmp_path: Path) -> None:
    with Cluster(tmp_path, 3, settings(2)) as cluster:
        cluster.wait_settled()
        victim = cluster.nodes[0]

        def kill() -> list[Node]:
            victim.kill()
            return [victim]

        def come_back() -> list[Node]:
            cluster.restart(victim)
            return []

        async def run() -> None:
            async with Load(cluster) as load:
                await load.during("n1 is killed", kill)
                await load.during("n1 returns", come_back)

        asyncio.run(run())
        assert {each["leader"] for each in victim.status()["shards"]} <= {n.name for n in cluster.members}


@pytest.mark.long
def test_the_number_changes_in_rolling_restarts_under_load(tmp_path: Path) -> None:
    with Cluster(tmp_path, 3, settings(1)) as cluster:

        def roll(processes: int) -> list[Node]:
            for node in cluster.nodes:
                assert node.stop() == 0
                set_processes(node, processes)
                cluster.restart(node)
            for node in cluster.nodes:
                assert wait_for(lambda: len(further_directories(node)) == processes - 1, READY_S_MAX)  # noqa: B023
            cluster.wait_settled()
            return cluster.nodes

        async def run() -> None:
            async with Load(cluster) as load:
                await load.during("1 -> 3 processes", lambda: roll(3))
                await load.during("3 -> 1 process", lambda: roll(1))

        asyncio.run(run())
        assert [processes_of(node, node) for node in cluster.nodes] == [[], [], []]


@pytest.mark.long
def test_a_node_is_drained_as_a_whole_and_returns(tmp_path: Path) -> None:
    with Cluster(tmp_path, 4, settings(2)) as cluster:
        cluster.wait_settled()
        witness, *_, node = cluster.nodes
        fill(node)
        refused = witness.command("drain", "n4+2")
        assert (refused.returncode, "is a process of the node n4" in refused.stderr) == (1, True)
        done = node.command("drain", "n4")
        assert (done.returncode, done.stdout.splitlines()[-1]) == (0, "n4 is no member any more")
        assert node.process is not None and node.process.wait(END_S_MAX) == 0
        assert [each["name"] for each in witness.api("GET", "nodes")] == ["n1", "n2", "n3"]
        assert witness.command("undrain", "n4").returncode == 0
        cluster.restart(node)
        assert processes_of(node, witness) == ["n4", "n4+2"]
        assert_filled(node)


@pytest.mark.long
def test_a_dead_node_is_replaced_as_a_whole_and_returns(tmp_path: Path) -> None:
    with Cluster(tmp_path, 4, settings(2, dead_node_timeout_s=6)) as cluster:
        cluster.wait_settled()
        node, witness, *_ = cluster.nodes
        fill(node)
        node.kill()
        assert wait_for(lambda: len(witness.status()["members"]) == 3, READY_S_MAX)
        cluster.restart(node)
        cluster.wait_settled()
        assert processes_of(node, witness) == ["n1", "n1+2"]
        assert_filled(node)


@pytest.mark.long
def test_a_process_resyncs_and_a_node_goes_on_without_the_others(tmp_path: Path) -> None:
    with Cluster(tmp_path, 3, settings(2)) as cluster:
        cluster.wait_settled()
        node, *others = cluster.nodes
        fill(node)
        assert node.stop() == 0
        (node.home / "data/warren.process-2/store/data.mdb").write_bytes(b"damaged" * 4096)
        cluster.restart(node)
        assert "[n1+2] disk" in node.log() and "resyncs from the other nodes" in node.log()
        cluster.wait_settled()
        for each in others:
            each.kill()
            cluster.forget(each)
        assert wait_for(
            lambda: node.command("recover", "--lost", "n2,n3", "--yes").returncode == 0, READY_S_MAX
        )
        cluster.wait_ready()
        assert_filled(node)


@pytest.mark.long
def test_a_backup_is_restored_into_a_node_with_another_number(tmp_path: Path) -> None:
    with Cluster(tmp_path / "old", 1, settings(2)) as cluster:
        fill(cluster.nodes[0])
        done = cluster.nodes[0].command("backup", str(tmp_path / "backups"))
        assert done.returncode == 0, done.stderr
    cluster = Cluster(tmp_path / "new", 1, settings(3))
    (node,) = cluster.nodes
    succeed("restore", tmp_path / "backups", "--config", node.file)
    with cluster:
        assert_filled(node)


@pytest.mark.long
def test_a_frozen_process_is_replaced(tmp_path: Path) -> None:
    with Cluster(tmp_path, 1, settings(2)) as cluster:
        (node,) = cluster.nodes
        frozen = children(node)[1]
        os.kill(frozen, signal.SIGSTOP)
        assert wait_for(lambda: not node.status()["is_ready"], READY_S_MAX)
        assert wait_for(lambda: frozen not in children(node), READY_S_MAX)
        cluster.wait_ready()

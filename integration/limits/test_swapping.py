"""Nodes whose state exceeds their memory start, and recover when an operator has freed it under the same limit."""

import contextlib
import re
import uuid
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

from integration import fork_server
from integration.harness import HOST, PROGRAM, Cluster, Node, wait_for
from integration.limits.many_messages import QUEUE, capped, fill, numbered
from integration.limits.tenants import channel_at

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")

Limit = Callable[[], contextlib.AbstractContextManager[tuple[str, ...]]]

KEPT = [b"%d" % number for number in range(100)]
UNIQUE_JOBS = 1_500_000
LARGE_QUEUES = [f"large-{number:04}" for number in range(300)]


def _under_rlimit() -> contextlib.AbstractContextManager[tuple[str, ...]]:
    return contextlib.nullcontext(capped(200 << 20))


@contextlib.contextmanager
def _in_cgroup() -> Iterator[tuple[str, ...]]:
    """The group is below that of the test, whose limits thus still hold."""
    own = re.search(r":memory:(.*)", Path("/proc/self/cgroup").read_text())
    try:
        if own is None:
            raise FileNotFoundError
        group = Path(f"/sys/fs/cgroup/memory{own[1]}/warren-test-{uuid.uuid4().hex[:8]}")
        group.mkdir()
    except OSError:
        pytest.skip("this needs root, and the controller memory of cgroup v1")
    try:
        (group / "memory.limit_in_bytes").write_text(str(160 << 20))
        script = (
            f"import os, pathlib, sys; pathlib.Path('{group}/cgroup.procs').write_text(str(os.getpid()));"
            "os.execv(sys.executable, [sys.executable, '-P', *sys.argv[1:]])"
        )
        yield ("-c", script, *PROGRAM)
    finally:
        group.rmdir()


def _declare_large_queues(node: Node) -> None:
    for name in LARGE_QUEUES:
        node.api("PUT", f"queues/%2F/{name}", {"durable": True, "arguments": {"x-note": name * 10_000}})


def _delete_large_queues(node: Node) -> None:
    _as_operator(node, "queues", "delete", LARGE_QUEUES[0])
    for name in LARGE_QUEUES[1:]:
        node.api("DELETE", f"queues/%2F/{name}")


def _publish_unique_jobs(node: Node) -> None:
    policy = {"pattern": f"^{QUEUE}$", "definition": {"message-deduplication": True}}
    node.api("PUT", "policies/%2F/unique", policy)
    node.api("PUT", f"queues/%2F/{QUEUE}", {"durable": True})
    fill(node, numbered("x-deduplication-header"), UNIQUE_JOBS)


class Excess(NamedTuple):
    """`holder`: words by which the alarm names it."""

    grow: Callable[[Node], None]
    holder: str
    free: Callable[[Node], object]


DELETED = Excess(_declare_large_queues, "queues", _delete_large_queues)
PURGED = Excess(_publish_unique_jobs, QUEUE, lambda node: _as_operator(node, "purge", QUEUE))
UNDONE = Excess(_publish_unique_jobs, QUEUE, lambda node: _as_operator(node, "policies", "delete", "unique"))


def _alarms(node: Node) -> dict[str, str]:
    return {alarm["name"]: alarm["text"] for alarm in node.status()["alarms"]}


def _as_operator(node: Node, *arguments: str) -> str:
    """Unlike guest's, this user's password takes memory to check."""
    done = fork_server.run([*arguments, "--url", f"http://operator:operator@{HOST}:{node.http}"], 120)
    assert done.returncode == 0 or arguments == ("status",), done.stdout + done.stderr
    return done.stdout


def _recover(directory: Path, nodes: int, limit: Limit, excess: Excess = DELETED) -> None:
    with contextlib.ExitStack() as stack:
        programs = [stack.enter_context(limit()) for _ in range(nodes)]
        cluster = stack.enter_context(Cluster(directory, nodes=nodes, is_relayed=False))
        first, last = cluster.nodes[0], cluster.nodes[-1]
        first.api("PUT", "users/operator", {"password": "operator", "tags": "administrator"})
        first.api("PUT", "permissions/%2F/operator", dict.fromkeys(("configure", "write", "read"), ".*"))
        first.api("PUT", "queues/%2F/kept", {"durable": True})
        _publish(first, KEPT)
        excess.grow(first)
        for node in cluster.nodes:
            node.kill()
        for node, program in zip(cluster.nodes, programs, strict=True):
            node.program = program
            node.start()
        cluster.wait_ready(timeout_s=240)
        for node in cluster.nodes:
            assert wait_for(lambda node=node: "swapped out" in _alarms(node).get("memory", ""), 60), (
                node.log()
            )
        assert wait_for(lambda: excess.holder in _as_operator(last, "status").partition("held by")[2], 120, 1)

        excess.free(last)

        assert wait_for(lambda: not any(map(_alarms, cluster.nodes)), 180, 0.5), _alarms(first)
        _publish(last, [b"new"])
        for node in cluster.nodes:
            assert wait_for(lambda node=node: cluster.counts("kept", node) == (len(KEPT) + 1, 0), 30)
            assert "out of memory" not in node.log() and "replicas_differ" not in node.log()
        with channel_at(first) as channel:
            assert [channel.basic_get("kept", auto_ack=True)[2] for _ in KEPT] == KEPT


def _publish(node: Node, bodies: list[bytes]) -> None:
    with channel_at(node) as channel:
        channel.confirm_delivery()
        for body in bodies:
            channel.basic_publish("", "kept", body)


@pytest.mark.timeout(300)
def test_operator_deletes_the_queues_that_do_not_fit(tmp_path: Path) -> None:
    _recover(tmp_path, 1, _under_rlimit)


@pytest.mark.long
@pytest.mark.timeout(900)
@pytest.mark.parametrize("limit", [_under_rlimit, _in_cgroup], ids=["rlimit", "cgroup"])
@pytest.mark.parametrize("nodes", [1, 3])
def test_all_nodes_recover_under_each_limit(tmp_path: Path, nodes: int, limit: Limit) -> None:
    _recover(tmp_path, nodes, limit)


@pytest.mark.long
@pytest.mark.timeout(900)
@pytest.mark.parametrize("excess", [PURGED, UNDONE], ids=["purge", "policy"])
def test_operator_frees_the_ids_of_a_backlog_that_do_not_fit(tmp_path: Path, excess: Excess) -> None:
    _recover(tmp_path, 1, _under_rlimit, excess)

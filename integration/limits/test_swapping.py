"""Nodes whose state exceeds their memory start, and recover when an operator has freed it under the same limit."""

import contextlib
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

import pytest

from integration import fork_server
from integration.cgroups.container import contained
from integration.harness import HOST, READY_S_MAX, Cluster, Node, wait_for
from integration.limits.many_messages import QUEUE, Limit, fill, numbered, under_rlimit
from integration.limits.tenants import channel_at

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")

KEPT = [b"%d" % number for number in range(100)]
UNIQUE_JOBS = 1_500_000
LARGE_QUEUES = [f"large-{number:04}" for number in range(300)]
RLIMIT_BYTES, CONTAINER_BYTES = 225 << 20, 180 << 20
"""An empty node takes two thirds of each. RLIMIT_DATA also counts what is mapped and never used."""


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
    done = fork_server.run([*arguments, "--url", f"http://operator:operator@{HOST}:{node.http}"], READY_S_MAX)
    assert done.returncode == 0 or arguments == ("status",), done.stdout + done.stderr
    return done.stdout


def _recover(directory: Path, nodes: int, limit: Limit, excess: Excess = DELETED) -> None:
    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context(Cluster(directory, nodes=nodes, is_relayed=False))
        first, last = cluster.nodes[0], cluster.nodes[-1]
        first.api("PUT", "users/operator", {"password": "operator", "tags": "administrator"})
        first.api("PUT", "permissions/%2F/operator", dict.fromkeys(("configure", "write", "read"), ".*"))
        first.api("PUT", "queues/%2F/kept", {"durable": True})
        _publish(first, KEPT)
        excess.grow(first)
        for node in cluster.nodes:
            node.kill()
        stack.enter_context(limit(cluster.nodes, RLIMIT_BYTES if limit is under_rlimit else CONTAINER_BYTES))
        stack.callback(cluster.close)  # before their containers go
        for node in cluster.nodes:
            node.start()
        cluster.wait_ready(timeout_s=2 * READY_S_MAX)
        for node in cluster.nodes:
            assert wait_for(
                lambda node=node: "swapped out" in _alarms(node).get("memory", ""), READY_S_MAX
            ), node.log()
        assert wait_for(
            lambda: excess.holder in _as_operator(last, "status").partition("held by")[2], READY_S_MAX, 1
        )

        excess.free(last)

        assert wait_for(lambda: not any(map(_alarms, cluster.nodes)), READY_S_MAX, 0.5), _alarms(first)
        _publish(last, [b"new"])
        for node in cluster.nodes:
            assert wait_for(lambda node=node: cluster.counts("kept", node) == (len(KEPT) + 1, 0), READY_S_MAX)
            assert "out of memory" not in node.log() and "replicas_differ" not in node.log()
        with channel_at(first) as channel:
            assert [channel.basic_get("kept", auto_ack=True)[2] for _ in KEPT] == KEPT


def _publish(node: Node, bodies: list[bytes]) -> None:
    with channel_at(node) as channel:
        channel.confirm_delivery()
        for body in bodies:
            channel.basic_publish("", "kept", body)


def test_operator_deletes_the_queues_that_do_not_fit(tmp_path: Path) -> None:
    _recover(tmp_path, 1, under_rlimit)


@pytest.mark.long
@pytest.mark.parametrize(
    ("nodes", "limit"),
    [(3, under_rlimit), pytest.param(1, contained, marks=pytest.mark.cgroup_v2)],
)
def test_all_nodes_recover_under_each_limit(tmp_path: Path, nodes: int, limit: Limit) -> None:
    _recover(tmp_path, nodes, limit)


@pytest.mark.long
@pytest.mark.parametrize("excess", [PURGED, UNDONE], ids=["purge", "policy"])
def test_operator_frees_the_ids_of_a_backlog_that_do_not_fit(tmp_path: Path, excess: Excess) -> None:
    _recover(tmp_path, 1, under_rlimit, excess)

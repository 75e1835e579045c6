"""Real processes join a cluster, move, are renamed, leave it and return."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from integration.harness import END_S_MAX, HOST, READY_S_MAX, SECRET, Cluster, Node, wait_for


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    """Ports and directories for four nodes. Each test starts them with settings of its own."""
    cluster = Cluster(tmp_path, 4)
    yield cluster
    cluster.close()


def start(node: Node, **settings: object) -> None:
    lines = {
        "name": node.name,
        "data": str(node.home / "data"),
        "amqp": f"{HOST}:{node.amqp}",
        "http": f"{HOST}:{node.http}",
        "cluster": address(node),
        "cluster_secret": SECRET,
        "shards": 2,
        **settings,
    }
    node.file.write_text("".join(f"{key} = {json.dumps(value)}\n" for key, value in lines.items()))
    node.start()


def address(node: Node) -> str:
    return f"{HOST}:{node.cluster}"


def peers(*nodes: Node) -> str:
    return ",".join(f"{node.name}={address(node)}" for node in nodes)


def wait_logged(node: Node, text: str) -> None:
    assert wait_for(lambda: text in node.log(), READY_S_MAX), node.log()


def wait_members(node: Node, expected: dict[str, int]) -> None:
    """Wait until a node knows exactly these members by name and id, and all are up."""

    def members() -> dict[str, int]:
        return {each["name"]: each["id"] if each["is_up"] else 0 for each in node.status()["members"]}

    assert wait_for(lambda: members() == expected, READY_S_MAX), f"{members()}\n{node.log()}"


def test_one_node_grows_and_a_drained_node_returns_only_when_it_is_welcome(cluster: Cluster) -> None:
    n1, n2, n3, n4 = cluster.nodes
    start(n2, seeds=[address(n4), address(n2), f"localhost:{n1.cluster}"], shards=5)
    wait_logged(n2, "waits for a seed that has a cluster")
    start(n1, replicas=1)
    cluster.wait_ready([n1, n2])
    assert "shards = 5 has no effect: this cluster has 2" in n2.log()
    n1.api("PUT", "queues/%2F/kept", {"durable": True})
    start(n3, peers=peers(n2, n3, n4))
    cluster.wait_ready([n3])

    n2.api("PUT", "cluster/members/n1/drain")
    assert n1.process is not None and n1.process.wait(END_S_MAX) == 0
    wait_members(n3, {"n2": 2, "n3": 3})
    start(n1, seeds=address(n3))
    wait_logged(n1, "was drained, and is no member any more: stop it, or let it join again")
    n2.api("DELETE", "cluster/members/n1/drain")
    cluster.wait_ready([n1])
    wait_members(n1, {"n1": 4, "n2": 2, "n3": 3})
    assert n1.api("GET", "queues/%2F/kept")["durable"]
    assert wait_for(lambda: not (n1.home / "data/store.damaged").exists(), READY_S_MAX)

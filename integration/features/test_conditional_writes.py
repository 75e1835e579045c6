"""Two nodes get the same conditional request at the same moment, and only one of them carries it out."""

import threading
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from integration.harness import Cluster, Node
from integration.helpers.api_responses import send

ROUNDS = 10
POLICY = {"pattern": "^none$", "definition": {"max-length": 1}}


def race(cluster: Cluster, method: str, path: str, bodies: list[Any], headers: dict[str, str]) -> list[int]:
    start = threading.Barrier(2)

    def send_at_start(node: Node, body: object) -> int:
        start.wait()
        return send(node, method, path, body, headers).status

    with ThreadPoolExecutor(2) as pool:
        return sorted(pool.map(send_at_start, cluster.nodes[:2], bodies))


def as_read(cluster: Cluster, path: str) -> dict[str, str]:
    """On the node that has taken no part."""
    return {"If-Match": send(cluster.nodes[2], "GET", path, None, {}).headers["ETag"]}


def test_loser_leaves_no_audit_record(cluster: Cluster) -> None:
    bodies = [{"tags": "management"}, {"tags": "monitoring"}]
    assert race(cluster, "PUT", "users/audited", bodies, {"If-None-Match": "*"}) == [201, 412]
    records = cluster.nodes[2].api("GET", "audit?name=audited")["items"]
    assert [record["action"] for record in records] == ["created"]


@pytest.mark.parametrize(
    ("path", "body", "method", "changes"),
    [
        ("users/racer", {"tags": ""}, "PUT", [{"tags": "management"}, {"tags": "monitoring"}]),
        ("vhosts/race", {"description": "new"}, "PUT", [{"description": "a"}, {"tracing": True}]),
        ("policies/%2F/race", POLICY, "PUT", [POLICY | {"priority": 1}, POLICY | {"priority": 2}]),
        ("queues/%2F/race", {"durable": True}, "PATCH", [{"arguments": {"x-max-length": n}} for n in (1, 2)]),
        ("exchanges/%2F/race", {"type": "topic"}, "PUT", []),
    ],
    ids=["user", "vhost", "policy", "queue", "exchange"],
)
def test_one_of_two_requests_wins(
    cluster: Cluster, path: str, body: object, method: str, changes: list[object]
) -> None:
    for _ in range(ROUNDS):
        assert race(cluster, "PUT", path, [body, body], {"If-None-Match": "*"}) == [201, 412]
        if changes:
            assert race(cluster, method, path, changes, as_read(cluster, path)) == [204, 412]
        deleted = race(cluster, "DELETE", path, [None, None], as_read(cluster, path))
        # A queue goes in two steps. Both may take part, and RFC 9110 lets a change that is made already succeed.
        assert deleted == [204, 412] or (path.startswith("queues") and deleted == [204, 204])

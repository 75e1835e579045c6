"""While a cluster has nodes of two releases, the HTTP API of each shows and changes what is on the others."""

import contextlib
from pathlib import Path
from urllib.parse import quote

from pika.exceptions import ConnectionClosedByBroker

from integration.harness import READY_S_MAX, Cluster, Node, wait_for
from integration.helpers.api_responses import send
from integration.helpers.relayed_mode import not_relayed
from integration.nothing_lost import connected
from tests.compatibility.releases import NEWEST, program_or_skip


@not_relayed("the release does not keep its shards on storage nodes")
def test_each_release_answers_the_other(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path)
    old, new, _ = cluster.nodes
    old.program = program_or_skip(NEWEST)
    names = {node.name for node in cluster.nodes}
    with cluster:
        assert old.status()["version"] != new.status()["version"]
        for asking, asked in ((old, new), (new, old)):
            assert {row["name"] for row in asking.api("GET", "nodes") if row["running"]} == names
            assert {line["node"] for line in asking.api("GET", f"log?node={asked.name}")["lines"]} == {
                asked.name
            }
            assert asking.api("GET", "cluster/recovery") == asked.api("GET", "cluster/recovery")
            with contextlib.ExitStack() as stack:
                stack.enter_context(connected(asked))
                assert [row["node"] for row in asking.api("GET", "channels")] == [asked.name]
                (connection,) = asking.api("GET", "connections?page=1")["items"]
                asking.api("DELETE", f"connections/{quote(connection['name'])}")
                with contextlib.suppress(ConnectionClosedByBroker):
                    stack.close()
            assert wait_for(lambda: new.api("GET", "connections") == [], READY_S_MAX)
        assert [node.name for node in cluster.nodes if "Traceback" in node.log()] == []


@not_relayed("the release does not keep its shards on storage nodes")
def test_requests_of_the_page_beside_the_last_release(tmp_path: Path) -> None:
    """Each shard gets a turn, whoever leads it."""
    cluster = Cluster(tmp_path)
    old, new, _ = cluster.nodes
    old.program = program_or_skip(NEWEST)
    with cluster:
        _write_conditionally(new, "users/ann", {"tags": ""}, {"tags": "monitoring"})
        _write_conditionally(new, "vhosts/shop", {"description": "a"}, {"description": "b"})
        assert wait_for(lambda: old.api("GET", "vhosts/shop")["description"] == "b", READY_S_MAX)
        assert {each["user"] for each in new.api("GET", "audit?actor=UES")["items"]} == {"guest"}
        assert new.api("GET", "audit?actor=nobody")["items"] == []
        for number in range(4):
            _move_shovel_and_purge(new, f"from{number}", f"via{number}", f"to{number}")
        assert [node.name for node in cluster.nodes if "Traceback" in node.log()] == []


def _write_conditionally(node: Node, path: str, first: object, second: object) -> None:
    assert [send(node, "PUT", path, first, {"If-None-Match": "*"}).status for _ in range(2)] == [201, 412]
    as_read = {"If-Match": send(node, "GET", path, None, {}).headers["ETag"]}
    assert [send(node, "PUT", path, second, as_read).status for _ in range(2)] == [204, 412]


def _move_shovel_and_purge(node: Node, source: str, via: str, target: str) -> None:
    for name in (source, via, target):
        node.api("PUT", f"queues/%2F/{name}", {"durable": True})
    message = {"routing_key": source, "payload": "job", "payload_encoding": "string", "properties": {}}
    for _ in range(3):
        assert node.api("POST", "exchanges/%2F/amq.default/publish", message)["queues"] == [source]
    for prefix in ("dry-run/", ""):
        moved = node.api("POST", f"{prefix}queues/%2F/{source}/messages/move", {"all": True, "to": via})
        assert moved["moved"] == 3

    shovel = {"value": {"src-uri": "amqp://", "src-queue": via, "dest-uri": "amqp://", "dest-queue": target}}
    assert node.api("PUT", f"dry-run/parameters/shovel/%2F/{via}", shovel) == {"warnings": []}
    assert send(node, "PUT", f"parameters/shovel/%2F/{via}", shovel, {"If-None-Match": "*"}).status == 201
    contents = f"queues/%2F/{target}/contents"
    assert wait_for(lambda: node.api("DELETE", f"dry-run/{contents}")["removed"] == 3, READY_S_MAX)
    assert via in [row["parameter"] for row in node.api("GET", "links")]

    bound = node.api("DELETE", f"dry-run/{contents}")["bound"]
    assert node.api("DELETE", f"{contents}?count=true&bound={bound}") == {"removed": 3}

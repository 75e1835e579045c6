"""Users, policies and definitions change while a node is down."""

from pathlib import Path

import pika

from integration.harness import HOST, Cluster
from integration.helpers.failover_scenario import confirming, connect, declare, drain, send

POLICY = {"pattern": "^governed", "definition": {"max-length": 2}}
USER = {"name": "imported", "password": "secret", "tags": "monitoring"}
PERMISSION = {"user": "imported", "vhost": "shop", "configure": ".*", "write": ".*", "read": ".*"}


def test_node_that_returns_has_what_has_changed(tmp_path: Path) -> None:
    """The leader of the metadata dies. The two others take the changes, and the third one has them when it is back."""
    with Cluster(tmp_path) as cluster:
        first = cluster.wait_leader(0)
        other = next(node for node in cluster.nodes if node is not first)
        with connect(other) as client:
            channel = confirming(client)
            declare(channel, "governed.old")
            send(channel, "governed.old", "a", "b", "c")
            first.kill()
            cluster.wait_leader(0)
            other.api("PUT", "policies/%2F/short", POLICY)
        wanted = {"vhosts": [{"name": "shop"}], "users": [USER], "permissions": [PERMISSION]}
        other.api("POST", "definitions", wanted)
        cluster.restart(first)
        assert first.api("POST", "definitions?dry_run=true", wanted)["changes"] == []
        login = pika.PlainCredentials(USER["name"], USER["password"])
        pika.Connection(pika.ConnectionParameters(HOST, first.amqp, "shop", login)).close()
        with connect(first) as client:
            channel = confirming(client)
            declare(channel, "governed.new")
            send(channel, "governed.new", "b", "c", "d")
            send(channel, "governed.old", "d")
            assert [drain(channel, f"governed.{name}") for name in ("old", "new")] == [["c", "d"]] * 2

"""Connections, channels, consumers and nodes: who sees them, and who may close a connection."""

from typing import Any
from urllib.parse import quote

import pytest

from node.protocols.amqp091.wire import methods as m
from tests.management.api.client import ApiDriver
from tests.session.client import Client


@pytest.fixture
def api() -> ApiDriver:
    api = ApiDriver()
    api.add_user("monitor", "monitoring")
    api.add_user("ann", "management", vhost="/")
    api.add_user("bob", "management", vhost="/")
    return api


def _busy(api: ApiDriver) -> Client:
    """A client of ann with a queue, a consumer and three messages."""
    client = api.connect("ann")
    client.send(1, m.QueueDeclare(queue="q"))
    client.publish("q", b"a", b"b", b"c")
    client.send(1, m.BasicConsume(queue="q", consumer_tag="t"))
    client.send(1, m.BasicAck(delivery_tag=1))
    return client


def _names(api: ApiDriver, path: str, user: str, name: str = "name") -> list[Any]:
    return [row[name] for row in api("GET", path, user=user).json]


def test_everybody_sees_what_is_their_own_and_monitors_see_all(api: ApiDriver) -> None:
    _busy(api)
    api.connect("guest").send(1, m.BasicConsume(queue="q", consumer_tag="t"))
    for user, seen in (("ann", [0]), ("bob", []), ("monitor", [0, 1]), ("guest", [0, 1])):
        assert _names(api, "connections", user) == [f"client {number}" for number in seen]
        assert _names(api, "channels", user) == [f"client {number} (1)" for number in seen]
    assert _names(api, "consumers", "ann", "consumer_tag") == ["t"]
    assert _names(api, "consumers", "guest", "consumer_tag") == ["t", "t"]
    refused = api("GET", "connections/client%200", user="bob")
    assert (refused.status, refused.json["reason"]) == (401, "User not authorised to access object")
    assert api("GET", "connections/client%207").status == 404


def test_rows_have_what_tools_read(api: ApiDriver) -> None:
    _busy(api)
    row = api("GET", "connections/client%200").json
    assert {
        "user": "ann",
        "vhost": "/",
        "node": "n1",
        "channels": 1,
        "type": "network",
    }.items() <= row.items()
    row = api("GET", "channels/client%200%20(1)").json
    assert row["connection_details"] == {"name": "client 0", "peer_host": "127.0.0.1", "peer_port": 0}
    assert (row["messages_unacknowledged"], row["consumer_count"]) == (2, 1)
    stats = row["message_stats"]
    assert (stats["publish"], stats["deliver"], stats["deliver_get"], stats["ack"]) == (3, 3, 3, 1)
    assert stats["publish_details"]["rate"] > 0
    (row,) = api("GET", "consumers/%2F").json
    assert (row["queue"], row["channel_details"]["name"]) == ({"name": "q", "vhost": "/"}, "client 0 (1)")
    for path in ("connections/client%200/channels", "vhosts/%2F/channels", "vhosts/%2F/connections"):
        assert len(api("GET", path).json) == 1


def test_only_the_owner_and_administrators_close_a_connection(api: ApiDriver) -> None:
    client = _busy(api)
    for user in ("bob", "monitor"):
        assert api("DELETE", "connections/client%200", user=user).status == 401
    assert not client.is_closed
    assert api("DELETE", "connections/client%200", user="ann").status == 204
    close = client.received[-1].method
    assert (close.reply_code, close.reply_text) == (320, "CONNECTION_FORCED - Closed via management plugin")
    assert api("DELETE", "connections/client%200").status == 404


@pytest.mark.parametrize("reason", ["go home", "x" * 5000, "ü" * 200])
def test_closed_client_gets_the_reason(api: ApiDriver, reason: str) -> None:
    """A reply text holds 255 bytes: whatever the header contains, the client gets a valid frame."""
    client = _busy(api)
    assert api("DELETE", "connections/username/ann", **{"X-Reason": reason}).status == 204
    assert client.received[-1].method.reply_text.startswith(f"CONNECTION_FORCED - {reason[:7]}")


def test_connections_without_a_name_sort_by_their_address(api: ApiDriver) -> None:
    for _ in range(2):
        api.connect("ann")
    rows = api("GET", "connections?sort=client_name&sort_reverse=true&columns=name").json
    assert rows == [{"name": "client 1"}, {"name": "client 0"}]


def test_unreachable_node_is_listed() -> None:
    api = ApiDriver("n2")
    api.add_user("monitor", "monitoring")
    api.add_user("ann", "management")
    nodes = api("GET", "nodes", user="monitor").json
    assert [(node["name"], node["running"]) for node in nodes] == [("n1", True), ("n2", False)]
    assert api("GET", "nodes/n2").json["running"] is False
    assert api("GET", "nodes/rabbit%40n2").json["name"] == "n2"
    assert api("GET", "nodes/n9").status == 404
    assert api("GET", "nodes", user="ann").json["reason"] == "Not monitor user"
    assert api("GET", "nodes/n1/memory").json["memory"]["total"]["rss"] > 0


def test_names_may_hold_anything(api: ApiDriver) -> None:
    """Nothing in a path is more than a name."""
    for name in ("../../x", "a/b", "%", "\udcff", "' or 1=1"):
        assert api("GET", f"connections/{quote(name, safe='', errors='surrogateescape')}").status == 404


def test_connection_names_its_consumers_and_what_they_hold(api: ApiDriver) -> None:
    """And not those of others."""
    _busy(api)
    api.connect("guest").send(1, m.BasicConsume(queue="q", consumer_tag="other"))
    (row,) = api("GET", "connections/client%200/consumers").json
    assert (row["consumer_tag"], row["messages_unacknowledged"]) == ("t", 2)
    assert row["held_since_ms"] > 0
    assert api("GET", "connections/client%200/consumers", user="bob").status == 401


def test_queue_and_channel_list_their_consumers(api: ApiDriver) -> None:
    """Scripts read a queue's consumers there, because RabbitMQ lists them nowhere else."""
    _busy(api)
    (listed,) = api("GET", "consumers").json
    queue = api("GET", "queues/%2F/q").json
    channel = api("GET", "channels/client%200%20(1)").json
    assert [queue["consumer_details"], channel["consumer_details"]] == [[listed], [listed]]


def test_queue_names_its_consumers_only(api: ApiDriver) -> None:
    """Those of others are no business of a user without a tag for it."""
    _busy(api)
    guest = api.connect("guest")
    guest.send(1, m.QueueDeclare(queue="other"))
    guest.send(1, m.BasicConsume(queue="other", consumer_tag="o"))
    assert _names(api, "queues/%2F/q/consumers", "guest", "consumer_tag") == ["t"]
    assert _names(api, "queues/%2F/other/consumers", "guest", "consumer_tag") == ["o"]
    assert _names(api, "queues/%2F/other/consumers", "ann", "consumer_tag") == []
    assert api("GET", "queues/%2F/none/consumers").status == 404


@pytest.mark.parametrize("user", ["guest", "anna"])
def test_page_in_the_default_order_needs_only_its_own_rows(user: str) -> None:
    """With `sort=vhost` the order is the same, and the nodes send all rows."""
    api = ApiDriver()
    api.add_user("anna", "management", vhost="/")
    for number in range(24):
        api.connect("anna" if number % 2 else "guest")
    asked: list[int] = []
    socket_stats_of = api.here.socket_stats_of
    api.here.socket_stats_of = lambda conn: asked.append(conn) or socket_stats_of(conn)  # type: ignore[func-returns-value]  # a spy
    path = "connections?page=2&page_size=3&name=T%201"
    page = api("GET", path, user=user).json
    assert (len(asked), len(page["items"])) == (6, 3)
    assert page == api("GET", f"{path}&sort=vhost", user=user).json

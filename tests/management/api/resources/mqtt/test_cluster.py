"""Sessions and retained messages of a simulated cluster, as any of its nodes shows them."""

from typing import Any
from urllib.parse import quote

import pytest

from node.broker.metadata import changes
from node.management.api.resources.mqtt import retained, sessions
from node.management.mqtt import metrics, queries
from node.management.view.node import NodeView
from node.protocols.mqtt.session.service import MqttService
from tests.management.api.client import ApiDriver
from tests.management.api.simulated import apis_of
from tests.node.parts import groups_of
from tests.protocols.mqtt import client as wire
from tests.protocols.mqtt.session.fleet import Fleet, kinds

ANNA: dict[str, Any] = {"user": "anna", "password": "right"}


def read_all(api: ApiDriver, path: str, *fields: str, user: str = "guest") -> list[Any]:
    """Follow the cursors. Args: path: with a query."""
    cursor, items = "", []
    while cursor is not None:
        page = api("GET", f"mqtt/{path}&cursor={quote(cursor, safe='')}", user=user).json
        items += page["items"]
        cursor = page["next"]
    return [tuple(each[name] for name in fields) if fields[1:] else each[fields[0]] for each in items]


def test_lists_are_empty_before_the_first_client(api: ApiDriver) -> None:
    for collection in ("sessions", "subscriptions", "retained", "topics"):
        assert api("GET", f"mqtt/{collection}/%2F").json == {"items": [], "next": None}
        assert api("GET", f"mqtt/{collection}/nowhere").status == 404
    for method in ("GET", "DELETE"):
        assert [api(method, f"mqtt/{each}/%2F/x").status for each in ("sessions", "retained")] == [404, 404]
    assert api("GET", "overview").json["mqtt_enabled"] is False


def test_pages_merge_all_home_shards(fleet: Fleet, api: ApiDriver, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sessions, "FIRST_QUERY_ROWS", 1)
    for module, name in ((sessions, "SHARD_ROWS_MAX"), (sessions, "FILTERS_MAX"), (queries, "FILTERS_MAX")):
        monkeypatch.setattr(module, name, 2)
    names = [f"d{number:02}" for number in range(14)]
    for number, name in reversed(list(enumerate(names))):
        device = (fleet.persistent if number % 3 == 0 else fleet.connect)(name, node=1 + number % 2)
        if number != 4:
            device.subscribe(("b", 1), ("a/#", 0))
    assert len({fleet.cores[1].service(MqttService).shard_of("/", name) for name in names}) > 1
    assert read_all(api, "sessions/%2F?count=5", "client_id") == names
    expected = [(name, *each) for name in names if name != "d04" for each in (("a/#", 0), ("b", 1))]
    assert read_all(api, "subscriptions/%2F?count=7", "client_id", "filter", "qos") == expected


@pytest.mark.parametrize(
    "nodes", [pytest.param(3, marks=pytest.mark.long), 5], ids=["with all replicas", "without some"]
)
def test_reading_sessions_writes_to_no_log(nodes: int) -> None:
    def logged() -> list[int]:
        return [group.applied for core in fleet.cores.values() for group in groups_of(core).values()]

    fleet = Fleet(nodes)
    fleet.change(changes.add_user(0, "guest", b"", b"", ("administrator",)))
    names = [f"d{number}" for number in range(6)]
    for name in names:
        fleet.persistent(name).subscribe(("t", 1))
    fleet.wait(10_000)
    apis, before = apis_of(fleet.cluster), logged()
    for api in apis.values():
        for collection in ("sessions", "subscriptions"):
            assert read_all(api, f"{collection}/%2F?count=4", "client_id") == names
        assert api("GET", "mqtt/sessions/%2F/d1").json["connected"]
    fleet.wait(500)
    assert logged() == before


def test_session_is_shown_and_deleted_from_another_node(fleet: Fleet, api: ApiDriver) -> None:
    watcher = fleet.subscriber("gone")
    device = fleet.connect("a/b", node=2, will=wire.Will("gone", b"bye"))
    device.subscribe(("x/+", 2 + wire.NO_LOCAL), subscription_id=7)
    shown = api("GET", "mqtt/sessions/%2F/a%2Fb").json
    assert [shown[key] for key in ("node", "protocol", "queue", "has_will")] == ["n2", "MQTT 5-0", None, True]
    assert shown["subscriptions"] == [
        {"filter": "x/+", "qos": 2, "no_local": True, "retain_as_published": False, "identifier": 7}
    ]
    assert api("DELETE", "mqtt/sessions/%2F/a%2Fb").status == 204
    fleet.wait(500)
    assert (kinds(device.take()), watcher.messages()) == ([("DISCONNECT", 0x98)], [("gone", b"bye")])
    assert api("GET", "mqtt/sessions/%2F/a%2Fb").status == 404
    assert [each["kind"] for each in api("GET", "audit?name=a/b").json["items"]] == ["mqtt_session"]


def test_persistent_session_without_a_connection(fleet: Fleet, api: ApiDriver) -> None:
    device = fleet.persistent("k")
    device.subscribe(("t", 1), ("$share/g/t", 1))
    device.drop()
    fleet.subscriber("t", node=2).publish("r", retain=True)
    shown = api("GET", "mqtt/sessions/%2F/k").json
    assert [shown[key] for key in ("connected", "queue", "subscription_count")] == [
        False,
        "mqtt-subscription-kqos1",
        2,
    ]
    assert shown["expires_at_ms"] > 0
    assert "persistent MQTT session" in api("POST", f"queues/%2F/{shown['queue']}/move").json["reason"]
    totals: dict[tuple[str, ...], float] = {}
    for metric in [each for core in fleet.cores.values() for each in metrics.metrics(NodeView(core))]:
        for labels, value in metric.samples:
            key = (metric.name.removeprefix("mqtt_"), *labels.values())
            totals[key] = totals.get(key, 0) + value
    assert totals.pop(("retained_bytes",)) > 0
    assert {key: value for key, value in totals.items() if value} == {
        ("connections", "MQTT 5-0"): 1, ("sessions", "connected"): 1, ("sessions", "disconnected"): 1,
        ("subscriptions", "clean"): 1, ("subscriptions", "kept"): 3, ("retained_messages",): 1,
    }  # fmt: skip
    fleet.change(changes.bind_queue(0, "/", "mqtt-subscription-kqos1", "amq.fanout", "", {}, 0))
    exported = api("GET", "definitions").json
    assert (len(fleet.queue_names()), exported["queues"], exported["bindings"]) == (2, [], [])
    assert api("DELETE", "mqtt/sessions/%2F/k").status == 204
    fleet.wait(3000)
    assert "mqtt-subscription-kqos1" not in fleet.queue_names()


def test_sessions_show_their_backlog_and_address(fleet: Fleet, api: ApiDriver) -> None:
    """None of them acknowledges. The messages of a clean session are known only at its node."""
    slow = {"properties": {"receive_maximum": 2}}
    away, clean, kept = (
        fleet.persistent("away"),
        fleet.connect("clean", 2, **slow),
        fleet.persistent("kept", **slow),
    )
    for device in (away, clean, kept):
        device.subscribe(("t", 1))
    away.drop()
    fleet.connect("sender").send(*[wire.publish("t", b"x", qos=1, packet_id=1 + each) for each in range(7)])
    fields = ("messages_ready", "messages_unacknowledged")
    rows = read_all(api, "sessions/%2F?count=9", *fields)
    assert (rows[0], rows[1], sum(rows[2]), rows[3]) == ((7, 0), (5, 2), 7, (0, 0))
    peer = next(iter(fleet.cores[2].service(MqttService).sessions.values())).peer
    assert read_all(api, "sessions/%2F?count=9", "address")[:2] == [None, peer]
    clean.send(*[wire.ack("PUBACK", each.packet_id) for each in clean.take()])
    assert read_all(api, "sessions/%2F?count=9", *fields)[1] == (3, 2)
    assert [each["name"] for each in api("GET", "queues?only=mqtt,no_consumer").json] == [
        "mqtt-subscription-awayqos1"
    ]
    assert [each["features"] for each in api("GET", "queues").json] == [["mqtt"]] * 2
    assert api("GET", "queues?only=not_mqtt").json == []


def test_users_see_and_delete_their_own_sessions(fleet: Fleet, api: ApiDriver) -> None:
    for name, login in (("a", {}), ("b", ANNA), ("c", {}), ("d", ANNA)):
        fleet.connect(name, **login).subscribe(("t", 0))
    for collection in ("sessions", "subscriptions"):
        assert read_all(api, f"{collection}/%2F?count=1", "client_id", user="anna") == ["b", "d"]
        assert read_all(api, f"{collection}/%2F?count=9", "client_id", user="watcher") == list("abcd")
    assert (
        api("GET", "mqtt/subscriptions/%2F?cursor=a&count=1", user="anna").json["items"][0]["client_id"]
        == "b"
    )
    assert api("GET", "mqtt/sessions/%2F/a", user="anna").status == 401
    assert [api("DELETE", "mqtt/sessions/%2F/a", user=user).status for user in ("anna", "watcher")] == [
        401,
        401,
    ]
    assert api("DELETE", "mqtt/sessions/%2F/b", user="anna").status == 204
    fleet.change(changes.set_permissions(0, "anna", "/", "", ".*", ".*"))
    assert api("DELETE", "mqtt/sessions/%2F/d", user="anna").status == 401


def test_retained_messages_by_filter_and_as_a_tree(
    fleet: Fleet, api: ApiDriver, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(retained, "LEVELS_PER_READ_MAX", 1)
    device = fleet.subscriber("a/b.c")
    for topic in ("/x", "$own", "a", "a/b.c", "a/d/e", "z"):
        device.publish(topic, topic.encode(), retain=True)
    assert read_all(api, "retained/%2F?count=2", "payload") == ["/x", "a", "a/b.c", "a/d/e", "z"]
    assert read_all(api, "retained/%2F?filter=a/%2B", "topic") == ["a/b.c"]
    level = ("topic", "retained", "topics_below")
    first = [("", False, 1), ("$own", True, 0), ("a", True, 2), ("z", True, 0)]
    assert read_all(api, "topics/%2F?count=1", *level) == first
    assert read_all(api, "topics/%2F?prefix=a/", *level) == [("a/b.c", True, 0), ("a/d", False, 1)]
    assert read_all(api, "topics/%2F?prefix=/", *level) == [("/x", True, 0)]
    properties = [("content_type", "x/y"), ("user_property", ("k", "v")), ("message_expiry", 60)]
    device.publish("$own", b"\xff\x00", qos=1, retain=True, properties=properties)
    shown = api("GET", "mqtt/retained/%2F/%24own").json
    assert (shown["payload"], shown["payload_encoding"], shown["qos"]) == ("/wA=", "base64", 1)
    assert shown["properties"] == {"content_type": "x/y", "user_properties": [["k", "v"]]}
    assert 0 < shown["expires_at_ms"] - fleet.cores[1].cluster_ms() <= 60_000
    assert [api("DELETE", "mqtt/retained/%2F/a%2Fb.c").status for _ in range(2)] == [204, 404]
    assert [each["kind"] for each in api("GET", "audit?name=a/b.c").json["items"]] == ["retained_message"]
    fleet.wait()
    assert device.messages() == fleet.subscriber("a/+", node=2).messages() == []


def test_topic_permissions_hide_and_protect_retained_messages(fleet: Fleet, api: ApiDriver) -> None:
    device = fleet.connect()
    for topic in ("a/1", "b", "b/1", "b/2", "c/1"):
        device.publish(topic, retain=True)
    fleet.change(changes.set_topic_permission(0, "anna", "/", "amq.topic", write="^b[.]1$", read="^b[.]"))
    assert read_all(api, "retained/%2F?count=1", "topic", user="anna") == ["b/1", "b/2"]
    assert read_all(api, "topics/%2F?count=1", "topic", "retained", "topics_below", user="anna") == [
        ("b", False, 2)
    ]
    requests = (
        ("GET", "a%2F1"),
        ("GET", "a%2Fnone"),
        ("GET", "b%2F2"),
        ("DELETE", "b%2F2"),
        ("DELETE", "b%2F1"),
    )
    statuses = [api(method, f"mqtt/retained/%2F/{topic}", user="anna").status for method, topic in requests]
    assert statuses == [401, 401, 200, 401, 204]
    fleet.change(changes.set_permissions(0, "anna", "/", ".*", ".*", "^q"))
    assert [api("GET", f"mqtt/{each}/%2F", user="anna").status for each in ("retained", "topics")] == [
        401,
        401,
    ]


def test_shared_qos_2_message_that_ends_with_its_member_is_traced(fleet: Fleet, api: ApiDriver) -> None:
    member = fleet.subscriber("$share/g/t", 2, node=2)
    fleet.connect().publish("t", qos=2)
    fleet.subscriber("$share/g/t", 2)
    member.drop()
    fleet.wait(1_000)
    events = api("GET", "trace/losses").json["events"]
    assert [(each["queue"], each["event"]) for each in events] == [("mqtt-share-g/t", "delivery_limit")]


def test_message_without_a_subscriber_is_no_loss(fleet: Fleet, api: ApiDriver) -> None:
    fleet.connect().publish("t", qos=1)
    fleet.wait(1_000)
    assert api("GET", "trace/losses").json["events"] == []
    assert [each["event"] for each in api("GET", "trace/losses?all=true").json["events"]] == ["unroutable"]

"""An operator drops deduplication ids, stored offsets and the names of publishers."""

import pytest

from node.broker.queues.streams import commands as streams
from node.message.properties import BasicProperties
from node.protocols.amqp091.wire import methods
from node.session.flow_control.memory_guard import Room
from tests.management.api.client import ApiDriver

QUEUES = (("/", "a"), ("/", "b"), ("v", "a"))
STREAM = {"durable": True, "arguments": {"x-queue-type": "stream"}}


@pytest.fixture
def api() -> ApiDriver:
    api = ApiDriver()
    assert api("PUT", "vhosts/v").status == 201
    for path in ("%2F/a", "%2F/b", "v/a", "v/unused"):
        assert api("PUT", f"queues/{path}", {"durable": True}).status == 201
    assert api("PUT", "queues/%2F/log", STREAM).status == 201
    return api


def resend(api: ApiDriver) -> list[int]:
    """Send the same id to each queue. Returns their lengths."""
    for vhost, name in QUEUES:
        api.connect(vhost=vhost).publish(name, b"m", properties=BasicProperties(headers={"x-dedup-id": "1"}))
    records = [api.core.metadata.topology.queue(*each) for each in QUEUES]
    return [api.core.shards[each.group].counts(each.uid)[0] for each in records]


@pytest.mark.parametrize(
    ("scope", "lengths"),
    [("", [2, 2, 2]), ("/%2F", [2, 2, 1]), ("/%2F/b", [1, 2, 1]), ("/v/unused", [1, 1, 1])],
)
def test_ids_are_forgotten_where_the_path_says(
    api: ApiDriver, monkeypatch: pytest.MonkeyPatch, scope: str, lengths: list[int]
) -> None:
    monkeypatch.setattr("node.management.api.resources.topology.forgetting.QUEUES_AT_ONCE", 2)
    assert resend(api) == resend(api) == [1, 1, 1]
    assert api("DELETE", f"dedup-ids{scope}").json == {"forgotten": lengths.count(2)}
    assert resend(api) == resend(api) == lengths


def test_offsets_that_are_recent_or_attached_stay(api: ApiDriver) -> None:
    arguments = {"x-stream-consumer": "attached"}
    api.connect().send(1, methods.BasicConsume(queue="log", arguments=arguments))
    api("PUT", "queues/%2F/log/readers/old", {"offset": 0})
    api.alone.now_ms += 10_000
    api("PUT", "queues/%2F/log/readers/recent", {"offset": 0})
    recent_ms = api("GET", "queues/%2F/log/readers/recent").json["updated_at_ms"]
    assert api("DELETE", f"publisher-names?before_ms={recent_ms}").json == {"forgotten": 0}
    assert api("DELETE", f"stored-offsets?before_ms={recent_ms}").json == {"forgotten": 1}
    assert [each["name"] for each in api("GET", "queues/%2F/log/readers").json] == ["attached", "recent"]


def test_names_of_publishers_are_forgotten(api: ApiDriver) -> None:
    api("PUT", "queues/%2F/log/readers/reader", {"offset": 0})
    record = api.core.metadata.topology.queue("/", "log")
    api.core.submit(record.group, streams.declare_publisher(0, record.uid, b"writer"))
    answers = [api("DELETE", f"publisher-names/%2F/log?before_ms={1 << 50}").json for _ in range(2)]
    assert answers == [{"forgotten": 1}, {"forgotten": 0}]
    assert len(api("GET", "queues/%2F/log/readers").json) == 1


@pytest.mark.parametrize(
    ("path", "status"),
    [
        ("dedup-ids/none", 404),
        ("dedup-ids/v/none", 404),
        ("stored-offsets", 400),
        ("publisher-names?before_ms=-1", 400),
        ("stored-offsets/v/a?before_ms=1", 400),
    ],
)
def test_wrong_request_is_refused(api: ApiDriver, path: str, status: int) -> None:
    assert api("DELETE", path).status == status


@pytest.mark.parametrize("resource", ["dedup-ids", "stored-offsets", "publisher-names"])
def test_only_an_administrator_may_forget(api: ApiDriver, resource: str) -> None:
    api.add_user("ann", "monitoring", "policymaker", vhost="/")
    for scope in ("", "/%2F", "/%2F/log"):
        assert api("DELETE", f"{resource}{scope}?before_ms=1", user="ann").status == 401


def test_many_offsets_are_listed_and_forgotten_in_parts(
    api: ApiDriver, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("node.broker.queues.streams.forgetting.NAMES_PER_SCAN", 2)
    for name in "ebdca":
        api("PUT", f"queues/%2F/log/readers/{name}", {"offset": 0})
    monkeypatch.setattr("node.management.api.resources.topology.streams.LISTABLE_NAMES_MIN", 4)
    api.core.frontend.set_headroom(Room(0, 1 << 20), [])
    for path in ("queues/%2F/log/readers", "stream/%2F/log/tracking"):
        assert "no memory to list more than 4 names" in api("GET", path).json["reason"]
    page = api("GET", "queues/%2F/log/readers?page=2&page_size=2").json
    assert ([each["name"] for each in page["items"]], page["total_count"]) == (["c", "d"], 5)
    assert api("DELETE", f"stored-offsets?before_ms={1 << 50}").json == {"forgotten": 5}

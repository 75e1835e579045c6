"""Streams in the HTTP API and in the metrics."""

import asyncio
import logging
from typing import Any

import pytest

from node.broker.queues.streams import merging
from node.management.api.resources.messages import search
from node.management.api.resources.messages.history_search import HistorySearch
from node.management.metrics import streams as stream_metrics
from node.management.stats.recorder import sample
from node.protocols.amqp091.wire import methods
from tests.management.api.client import ApiDriver
from tests.session.client import Client

LOG = "queues/%2F/log"
STREAM = {"durable": True, "arguments": {"x-queue-type": "stream"}}


@pytest.fixture
def api() -> ApiDriver:
    """The stream `log` has m0 to m4, and from ten seconds later m5 to m9. The queue `plain` has one message."""
    api = ApiDriver()
    assert api("PUT", LOG, STREAM).status == api("PUT", "queues/%2F/plain").status == 201
    api.connect().publish("log", *[b"m%d" % number for number in range(5)])
    api.alone.now_ms += 10_000
    api.connect().publish("log", *[b"m%d" % number for number in range(5, 10)])
    api.connect().publish("plain", b"p")
    return api


def _attach(api: ApiDriver, name: str) -> Client:
    client = api.connect()
    arguments = {"x-stream-consumer": name, "x-stream-offset": "first"}
    client.send(1, methods.BasicConsume(queue="log", arguments=arguments))
    return client


def _browse(api: ApiDriver, query: str = "") -> list[int]:
    """The offsets on all pages."""
    found, cursor = [], ""
    while cursor is not None:
        page = api("GET", f"{LOG}/messages?count=3&from={cursor}&{query}").json
        found += page["messages"]
        cursor = page["next"]
    assert [each["payload"] for each in found] == [f"m{each['offset']}" for each in found]
    return [each["offset"] for each in found]


def test_stream_shows_its_offsets_and_size_after_each_truncation(api: ApiDriver) -> None:
    def figures() -> tuple[Any, ...]:
        queue = api("GET", LOG).json
        offsets = [queue["stream"][f"{name}_offset"] for name in ("first", "last", "next")]
        return queue["messages"], queue["message_bytes"], *offsets

    stream = api("GET", LOG).json["stream"]
    assert stream["last_at_ms"] - stream["first_at_ms"] >= 10_000
    assert [each["stream"] for each in api("GET", "queues?only=stream").json] == [stream]
    assert figures() == (10, 20, 0, 9, 10)
    assert api("POST", f"{LOG}/truncate", {"before_offset": 2}).json == {"deleted": 2}
    assert figures() == (8, 16, 2, 9, 10)
    assert api("POST", f"{LOG}/truncate", {"before_ms": stream["last_at_ms"]}).json == {"deleted": 3}
    assert _browse(api, "offset=1") == [5, 6, 7, 8, 9]
    assert api("POST", f"{LOG}/truncate", {"before_offset": "next"}).json == {"deleted": 5}
    assert figures() == (0, 0, None, None, 10)


def test_stream_that_was_never_used_takes_an_offset(api: ApiDriver) -> None:
    api("PUT", "queues/%2F/new", STREAM)
    assert api("GET", "queues/%2F/new").json["stream"]["next_offset"] == 0
    assert api("GET", "queues/%2F/new/messages").json["next"] is None
    assert api("PUT", "queues/%2F/new/readers/a", {"offset": 0}).json == {"offset": 0}


def test_browsing_begins_at_an_offset_or_a_time(api: ApiDriver, monkeypatch: pytest.MonkeyPatch) -> None:
    _attach(api, "holds all")
    monkeypatch.setattr(search, "SEARCHED_MAX", 4)
    later_ms = api("GET", LOG).json["stream"]["last_at_ms"]
    for query, offsets in {
        "": range(10),
        "offset=3": range(3, 10),
        "offset=99999999999": [],
        "position=9": [8, 9],
        f"since_ms={later_ms}": range(5, 10),
        "age_s_max=5": range(5, 10),
        "age_s_min=5": range(5),
        "text=m8": [8],
        "ids=9,2,4,2,77": [2, 4, 9],
        "state=delayed": [],
    }.items():
        assert _browse(api, query) == list(offsets), query
    assert api("GET", f"{LOG}/messages/9/payload").body == b"m9"
    assert api("GET", f"{LOG}/messages/10/payload").status == 404


def test_search_misses_nothing_when_a_merge_comes_between(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(merging, "WINDOW_WEIGHT", 20 * merging.EXTENT_WEIGHT)
    api = ApiDriver()
    api("PUT", LOG, STREAM)
    client, record = api.connect(), api.core.metadata.topology.queue("/", "log")
    assert record is not None
    filters = search.Filters(search.STATES["retained"])

    async def read() -> list[search.FoundMessage]:
        found = []
        for number in range(10):
            client.publish("log", b"%d" % number)
        async for each in HistorySearch(api.view, record.group, record.uid, filters, None).results():
            for number in range(10, 30) if not found else ():
                client.publish("log", b"%d" % number)
            found.append(each)
        return found

    found = asyncio.run(read())
    offsets = [int(each.browse_id()) for each in found]
    assert offsets == [int(each.record.body) for each in found] == list(range(30))
    assert found[1].cursor.position[3] == found[2].cursor.position[3], "they were merged"


def test_readers_show_their_lag_and_what_they_missed(api: ApiDriver) -> None:
    later_ms = api("GET", LOG).json["stream"]["last_at_ms"]
    assert api("PUT", f"{LOG}/readers/a%2Fb", {"since_ms": later_ms}).json == {"offset": 5}
    api("PUT", f"{LOG}/readers/done", {"offset": "next"})
    _attach(api, "busy")
    _attach(api, "busy")
    api("POST", f"{LOG}/truncate", {"before_offset": 2})
    fields = ("name", "offset", "lag", "missed", "attached", "consumers")
    assert [tuple(map(each.get, fields)) for each in api("GET", f"{LOG}/readers").json] == [
        ("a/b", 5, 5, 0, False, 0),
        ("busy", 0, 8, 2, True, 2),
        ("done", 10, 0, 0, False, 0),
    ]
    assert api("GET", LOG).json["stream"]["max_lag"] == 8
    statuses = [api(method, f"{LOG}/readers/done").status for method in ("GET", "DELETE") * 2]
    assert statuses == [200, 204, 404, 404]
    assert _attach(api, "a/b").take()[1].body == b"m5"


def test_refusals_say_why_and_change_nothing(api: ApiDriver) -> None:
    _attach(api, "busy")
    before = api("GET", LOG).json["stream"]
    for method, path, body, reason in (
        ("PUT", "log/readers/busy", {"offset": 1}, "is attached"),
        ("DELETE", "log/readers/busy", None, "is attached"),
        ("PUT", "log/readers/other", {"offset": 11}, "next offset is 10"),
        ("PUT", "log/readers/other", {"offset": 1, "since_ms": 1}, "either"),
        ("PUT", f"log/readers/{'n' * 256}", {"offset": 1}, "255 bytes"),
        ("POST", "log/truncate", {}, "either"),
        ("POST", "log/truncate", {"before_offset": 11}, "next offset is 10"),
        ("POST", "log/truncate", {"before_offset": True}, "must be an offset"),
        ("POST", "log/truncate", {"before_ms": 1 << 64}, "18 digits"),
        ("POST", "log/get", {"count": 1, "ackmode": "ack_requeue_true", "encoding": "auto"}, "is a stream"),
        ("POST", "log/messages/delete", {"all": True}, "is a stream"),
        ("POST", "log/messages/move", {"all": True, "to": "plain"}, "is a stream"),
        ("GET", "log/messages?state=unacked", None, "is a stream"),
        ("POST", "plain/truncate", {"before_offset": 1}, "not a stream"),
        ("GET", "plain/readers", None, "not a stream"),
        ("GET", "plain/messages?offset=1", None, "only a stream"),
    ):
        response = api(method, f"queues/%2F/{path}", body)
        assert response.status == 400, path
        assert reason in response.json["reason"], path
    assert api("GET", LOG).json["stream"] == before


def test_stream_can_be_paused_and_purged(api: ApiDriver) -> None:
    api("PUT", f"{LOG}/pause")
    reader = _attach(api, "a")
    assert len(reader.take()) == 1
    api("DELETE", f"{LOG}/pause")
    assert len(reader.take()) == 10
    assert api("DELETE", f"{LOG}/contents").status == 204
    assert _browse(api) == []


def test_retained_messages_of_a_queue_are_browsed_like_a_stream(api: ApiDriver) -> None:
    kept = "queues/%2F/kept"
    api("PUT", kept, {"durable": True, "arguments": {"x-retain-acked": "1h"}})
    api.connect().publish("kept", b"a", b"b", b"c")
    api("POST", f"{kept}/get", {"count": 2, "ackmode": "ack_requeue_false", "encoding": "auto"})
    messages = api("GET", f"{kept}/messages?state=retained").json["messages"]
    assert [api("GET", f"{kept}/messages/{each['id']}/payload").body for each in messages] == [b"a", b"b"]
    assert api("POST", f"{kept}/messages/delete", {"all": True, "state": "retained"}).status == 400


def test_message_can_be_moved_into_a_stream(api: ApiDriver) -> None:
    assert api("POST", "queues/%2F/plain/messages/move", {"all": True, "to": "log"}).json["moved"] == 1
    assert api("GET", f"{LOG}/messages/10/payload").body == b"p"


def test_offsets_need_the_permission_to_read_and_truncation_that_to_configure(
    api: ApiDriver, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO)
    api.add_user("anna", "management")
    requests = (
        ("PUT", "readers/a", {"offset": 1}),
        ("DELETE", "readers/a", None),
        ("POST", "truncate", {"before_offset": 1}),
    )
    for configure, read, statuses in (
        ("^plain$", "^log$", [200, 204, 401]),
        ("^log$", "^plain$", [401, 401, 200]),
    ):
        api("PUT", "permissions/%2F/anna", {"configure": configure, "write": ".*", "read": read})
        assert [
            api(method, f"{LOG}/{path}", body, user="anna").status for method, path, body in requests
        ] == statuses
    assert caplog.text.count("user 'anna' requested a change: stream 'log'") == 3
    assert "truncate before offset 1" in caplog.text


def test_reader_may_purge_a_queue_but_no_stream(api: ApiDriver) -> None:
    api.add_user("anna", "management")
    api("PUT", "permissions/%2F/anna", {"configure": "", "write": ".*", "read": ".*"})
    assert api("DELETE", "queues/%2F/plain/contents", user="anna").status == 204
    assert api("DELETE", f"{LOG}/contents", user="anna").status == 401
    assert _browse(api) == list(range(10))


def test_who_may_configure_may_purge_a_stream_but_no_queue(api: ApiDriver) -> None:
    api.add_user("anna", "management")
    api("PUT", "permissions/%2F/anna", {"configure": ".*", "write": "", "read": ""})
    assert api("DELETE", "queues/%2F/plain/contents", user="anna").status == 401
    assert api("DELETE", f"{LOG}/contents", user="anna").status == 204
    assert _browse(api) == []


def test_stored_messages_are_no_backlog(api: ApiDriver) -> None:
    for at_s in range(1000, 1100, 5):
        for queue in ("log", "plain"):
            api.connect().publish(queue, b"x")
        asyncio.run(sample(api.here, at_s))
    for only in ("growing", "no_consumer"):
        assert [each["name"] for each in api("GET", f"queues?only={only}").json] == ["plain"]
    for totals in (api("GET", "overview").json["queue_totals"], api("GET", "vhosts/%2F").json):
        assert (totals["messages_ready"], totals["messages_in_streams"]) == (21, 30)
    lines = asyncio.run(api.read("/metrics")).splitlines()
    assert {"rabbitmq_queue_messages_ready 21.0", "warren_streams_messages 30.0"} <= set(lines)
    assert 'messages_ready{vhost="/",queue="log"} 0\n' in asyncio.run(api.read("/metrics/per-object"))


def test_series_of_readers_are_bounded_but_no_lag_is_hidden(
    api: ApiDriver, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(stream_metrics, "READERS_MAX", 1)
    api("PUT", f"{LOG}/readers/z", {"offset": 1})
    api("PUT", f"{LOG}/readers/a%22%0A%FF", {"offset": 7})
    lines = asyncio.run(api.read("/metrics/queues")).splitlines()
    assert [line for line in lines if "lag_messages{" in line] == [
        'warren_stream_max_lag_messages{vhost="/",queue="log"} 9',
        'warren_stream_max_consumer_lag_messages{vhost="/",queue="log"} 0',
        r'warren_stream_reader_lag_messages{vhost="/",queue="log",reader="a\"\n\\xff"} 3',
    ]


def test_consumers_show_their_lag_and_a_standby_is_not_active(api: ApiDriver) -> None:
    _attach(api, "ann").send(1, methods.BasicAck(7, multiple=True))
    _attach(api, "ann")
    unnamed = api.connect()
    unnamed.send(1, methods.BasicConsume(queue="log", arguments={"x-stream-offset": 1}))
    unnamed.send(1, methods.BasicAck(2, multiple=True))
    api.alone.wait(100)
    api("POST", f"{LOG}/truncate", {"before_offset": 4})
    consumers = sorted(api("GET", "consumers").json, key=lambda each: each["consumer_id"])
    assert all(0 < each["consumer_id"] < 1000 for each in consumers)
    assert [(each["active"], each["activity_status"], each["stream"]) for each in consumers] == [
        (True, "up", {"offset": 7, "lag": 3, "missed": 0}),
        (False, "waiting", {"offset": 7, "lag": 3, "missed": 0}),
        (True, "up", {"offset": 3, "lag": 6, "missed": 1}),
    ]
    stream = api("GET", LOG).json["stream"]
    assert (stream["max_lag"], stream["max_consumer_lag"]) == (3, 6)


def test_reader_needs_a_known_name_during_a_memory_alarm(api: ApiDriver) -> None:
    assert api("PUT", f"{LOG}/readers/old", {"offset": 0}).status == 200
    api.core.frontend.set_shortage("low on memory", is_low_on_memory=True)
    refused = api("PUT", f"{LOG}/readers/new", {"offset": 1})
    assert (refused.status, "no new name of a stored offset" in refused.json["reason"]) == (503, True)
    assert api("PUT", f"{LOG}/readers/old", {"offset": 1}).json == {"offset": 1}

"""What operators see of fair and limited queues: in the API, the commands, a trace and the metrics."""

import asyncio
from typing import Any
from urllib.parse import quote, urlencode

import pytest
from aiohttp.test_utils import TestClient, TestServer
from prometheus_client.parser import text_string_to_metric_families

from node.broker.queues.ordering import fair_order
from node.cli.api_client import ApiClient
from node.cli.main import main
from node.management.http.server import build_metrics_app
from node.message.properties import BasicProperties
from node.protocols.amqp091.wire import methods as m
from node.session.monitoring.counters import SAMPLE_MS
from tests.management.api.client import ApiDriver
from tests.session.client import Client

JOBS = "queues/%2F/jobs"
FAIR = {"x-fair-by": "header:user"}


def _queue(arguments: dict[str, Any], counts: dict[str, int] | None = None) -> ApiDriver:
    api = ApiDriver()
    api.use_real_status()
    assert api("PUT", JOBS, {"durable": True, "arguments": arguments}).status == 201
    client = api.connect()
    for user, count in (counts or {"bob": 3, "ann": 5}).items():
        properties = BasicProperties(headers={"user": user}, message_id=user[:9])
        client.publish("jobs", *[b"job"] * count, properties=properties)
    return api


def _consume(api: ApiDriver, prefetch: int = 10) -> Client:
    client = api.connect()
    client.send(1, m.BasicQos(prefetch_count=prefetch), m.BasicConsume(queue="jobs"))
    return client


def _keys(api: ApiDriver, query: str = "") -> list[tuple[Any, ...]]:
    fields = ("key", "messages_waiting", "messages_unacknowledged", "held_by")
    return [tuple(map(row.get, fields)) for row in api("GET", f"{JOBS}/keys?{query}").json]


def _samples(
    api: ApiDriver, path: str, name: str, label: str = "", user: str = "guest"
) -> list[tuple[Any, float]]:
    families = text_string_to_metric_families(api("GET", f"../{path}", user=user).body.decode())
    samples = [each for family in families for each in family.samples if each.name == f"warren_{name}"]
    return [(each.labels.get(label), each.value) for each in samples]


def test_backlogs_count_returned_messages_and_the_largest_comes_first() -> None:
    api = _queue(FAIR | {"x-key-max-unacked": 2}, {"bob": 3, "": 1, "ann": 5})
    api.alone.wait(40)
    client = _consume(api)
    assert _keys(api) == [
        ("ann", 3, 2, "x-key-max-unacked"),
        ("bob", 1, 2, "x-key-max-unacked"),
        ("", 0, 1, None),
    ]
    assert [row["oldest_age_ms"] for row in api("GET", f"{JOBS}/keys").json] == [2_000, 2_000, None]
    api("PUT", f"{JOBS}/pause")
    client.send(1, m.BasicNack(delivery_tag=5, multiple=True, requeue=True))
    assert _keys(api, "count=2") == [("ann", 5, 0, "paused"), ("bob", 3, 0, "paused")]
    assert [_keys(api, f"key={key}") for key in ("bob", "", "eve")] == [
        [("bob", 3, 0, "paused")], [("", 1, 0, "paused")], [],
    ]  # fmt: skip


@pytest.mark.parametrize(
    ("reason", "value"),
    [
        ("x-delivery-rate", "1/h"),
        ("x-max-unacked", 1),
        ("x-key-delivery-rate", "1/h"),
        ("x-key-max-unacked", 1),
    ],
)
def test_every_view_names_the_limit(reason: str, value: object) -> None:
    api = _queue(FAIR | {reason: value})
    assert api("GET", JOBS).json["held_by"] == "no_consumer"
    assert _samples(api, "metrics", "queues_messages_limited") == [(None, 0)]
    _consume(api)
    (row,) = api("GET", "queues?columns=held_by,messages_ready").json
    assert {row["held_by"], *[key[3] for key in _keys(api)]} == {reason}
    assert f"held back by {reason}" in api("GET", "trace?id=ann").json["summary"]
    assert _samples(api, "metrics", "queues_messages_limited") == [(None, row["messages_ready"])]
    assert _samples(api, "metrics/queues", "queue_held_back", "reason") == [(reason, 1)]
    assert _samples(api, "metrics/keys", "queue_key_held_back", "reason") == [(reason, 1)] * 2
    assert _samples(api, "metrics/queues", "queue_busy_keys") == []


def test_rate_is_not_blamed_for_a_consumer_that_hangs() -> None:
    api = _queue({"x-delivery-rate": "1/s"})
    _consume(api, prefetch=1)
    assert api("GET", JOBS).json["held_by"] == "x-delivery-rate"
    api.alone.wait(30)
    assert api("GET", JOBS).json["held_by"] == "no_credit"
    assert api("GET", f"{JOBS}/keys").status == 400


def test_ordered_queue_shows_its_backlogs_only_when_asked() -> None:
    api = _queue({"x-order-by": "header:user"})
    _consume(api)
    assert api("GET", JOBS).json.keys().isdisjoint(["held_by", "fairness"])
    assert "x-fair-by" in api("GET", f"{JOBS}/keys?view=backlog").json["reason"]
    api("PATCH", JOBS, {"arguments": FAIR})
    api.alone.wait(5)
    assert [(row["key"], row["state"]) for row in api("GET", f"{JOBS}/keys?key=bob").json] == [
        ("bob", "unacked")
    ]
    assert _keys(api, "view=backlog") == [("ann", 4, 1, "x-order-by"), ("bob", 2, 1, "x-order-by")]


def test_keys_that_are_not_read_yet_are_not_guessed(monkeypatch: pytest.MonkeyPatch) -> None:
    api = _queue({})
    monkeypatch.setattr("node.broker.queues.handlers.reconfigure.backfill", lambda *_: None)
    api("PATCH", JOBS, {"arguments": FAIR | {"x-key-max-unacked": 1}})
    api.alone.wait(5)
    _consume(api)
    queue = api("GET", JOBS).json
    assert queue["fairness"] == {"by": "header:user", "messages_unindexed": 7, "rekeying": True}
    assert (queue["held_by"], _keys(api)) == ("reading_keys", [])


def test_labels_are_few_and_unique_whatever_clients_send(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("node.management.stats.keys.SILENCE_S_MAX", 0)
    odd, long = 'a"\n\\<b>é', "x" * 300
    api = _queue(FAIR, {odd: 4, f"{long}1": 3, f"{long}2": 2} | {str(number): 1 for number in range(20)})
    ready = _samples(api, "metrics/keys", "queue_key_messages_ready", "key")
    assert (ready[:2], len(ready)) == ([(odd, 4), (long[:255], 3)], 9)
    assert [_keys(api, f"key={quote(key)}")[0][1] for key in (odd, f"{long}2")] == [4, 2]


def test_keys_need_the_permission_to_read_in_the_metrics_too() -> None:
    api = _queue(FAIR)
    api.add_user("watcher", "monitoring", vhost="/")
    assert _samples(api, "metrics/keys", "queue_key_messages_ready", "key", "watcher") == [
        ("ann", 5),
        ("bob", 3),
    ]
    api("PUT", "permissions/%2F/watcher", {"configure": ".*", "write": ".*", "read": "^other$"})
    assert _samples(api, "metrics/keys", "queue_key_messages_ready", "key", "watcher") == []
    assert api("GET", f"{JOBS}/keys", user="watcher").status == 401
    assert api("GET", "../metrics/keys", user=None).status == 401

    async def ask_open_port() -> int:
        async with TestClient[Any, Any](TestServer(build_metrics_app(api.node.status, api.node))) as client:
            return (await client.get("/metrics/keys")).status

    assert asyncio.run(ask_open_port()) == 403


@pytest.mark.parametrize("answer", [m.BasicAck(delivery_tag=1), m.BasicNack(delivery_tag=1, requeue=True)])
def test_consumer_that_waits_for_the_rate_is_never_stuck(answer: Any) -> None:
    api = _queue({"x-delivery-rate": "1/h", "x-stuck-after": 1_000})
    _consume(api).send(1, answer)
    for _ in range(4):
        api.alone.wait(60)
        assert api("GET", "consumers?only=stuck").json == []


def test_waits_leave_the_totals_when_a_running_queue_gets_a_limit() -> None:
    api = _queue({})
    client = _consume(api, prefetch=1)
    api.alone.wait(2 * SAMPLE_MS // 50)
    for tag, (limit, total) in enumerate([(1, 1), (None, 2)], 1):
        api("PATCH", JOBS, {"arguments": {"x-max-unacked": limit}})
        api.alone.wait(2 * SAMPLE_MS // 50)
        client.send(1, m.BasicAck(delivery_tag=tag))
        api.alone.wait(2)
        assert _samples(api, "metrics", "queues_wait_seconds_count") == [(None, total)]
    assert _samples(api, "metrics/queues", "queue_wait_seconds_count") == [(None, 3)]


def test_commands_show_who_hangs_on_the_only_slot(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def get(_client: ApiClient, *path: str, **query: str) -> Any:
        return api("GET", "/".join([quote(each, safe="") for each in path]) + "?" + urlencode(query)).json

    monkeypatch.setattr(ApiClient, "get", get)
    monkeypatch.setattr(fair_order, "PARKED_KEYS_MAX", 1)
    api = _queue(FAIR | {"x-max-unacked": 1, "x-stuck-after": 1_000})
    _consume(api)
    _consume(api)
    api.alone.wait(40)
    assert main(["queues", "keys", "jobs"]) == 0
    out, notes = capsys.readouterr()
    assert out.splitlines()[1].split() == ["bob", "2", "1", "2", "s", "x-max-unacked"]
    assert "5 of 7 ready messages are not listed" in notes
    assert main(["consumers"]) == 0
    out, notes = capsys.readouterr()
    assert "STUCK" in out and "limited" in out and "x-max-unacked holds them back" in notes

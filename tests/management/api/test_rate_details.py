"""Rates and samples beside the numbers, in the shape of RabbitMQ 4.2."""

import asyncio
from collections.abc import Iterator
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from node.management.api import rate_details
from node.management.api.responses.pagination import column_value
from node.management.queries import Queries
from node.management.stats.cluster import ClusterStats
from node.management.stats.recorder import sample
from node.protocols.amqp091.wire import methods as m
from tests.management.api.client import ApiDriver

START_S = 1_800_000_000
RANGES = "lengths_age=10&lengths_incr=5&msg_rates_age=10&msg_rates_incr=5&node_stats_age=10&node_stats_incr=5"


def _filled() -> ApiDriver:
    """At the three samples, `jobs` has 0, 10 and 30 messages and `own` 0, 5 and 10. Then `jobs` gets one more."""
    api_client = ApiDriver()
    client = api_client.connect()
    client.send(1, m.QueueDeclare(queue="jobs"), m.QueueDeclare(queue="own", exclusive=True))
    for second, jobs, own in ((0, 10, 5), (5, 20, 5), (10, 1, 0)):
        asyncio.run(sample(api_client.here, START_S + second))
        client.publish("jobs", *[b"x"] * jobs)
        client.publish("own", *[b"x"] * own)
    return api_client


@pytest.fixture(scope="module")
def api() -> Iterator[ApiDriver]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(rate_details, "time", SimpleNamespace(time=lambda: START_S + 12))
        yield _filled()


def values(shown: Any, column: str) -> list[int]:
    item = shown[0] if isinstance(shown, list) else shown
    return [each["sample"] for each in column_value(item, f"{column}_details.samples")]


@pytest.mark.parametrize(
    ("path", "column", "rate"),
    [
        ("queues/%2F/jobs", "messages", 4.0),
        ("queues/%2F/jobs", "messages_ready", 4.0),
        ("queues/%2F/jobs", "messages_unacknowledged", 0.0),
        ("queues/%2F/own", "messages", 1.0),
        ("vhosts/%2F", "messages", 5.0),
        ("overview", "queue_totals.messages", 5.0),
    ],
)
def test_number_of_messages_has_a_rate(api: ApiDriver, path: str, column: str, rate: float) -> None:
    assert column_value(api("GET", path).json, f"{column}_details") == {"rate": rate}


def test_newest_length_of_a_queue_is_that_of_now(api: ApiDriver) -> None:
    """It has the time of the next increment. Counters end with the last one."""
    queue = api("GET", f"queues/%2F/jobs?{RANGES}").json
    assert queue["messages_details"] == {
        "rate": 4.0,
        "avg": 71 / 3,
        "avg_rate": 2.1,
        "samples": [
            {"sample": count, "timestamp": (START_S + second) * 1000}
            for count, second in ((31, 15), (30, 10), (10, 5))
        ],
    }
    assert queue["message_stats"]["publish_details"]["samples"][0]["timestamp"] == (START_S + 10) * 1000


@pytest.mark.parametrize(
    ("path", "column", "expected"),
    [
        ("queues", "messages_ready", [31, 30, 10]),
        ("queues", "message_stats.publish", [30, 10, 0]),
        ("queues/%2F/own", "messages", [10, 10, 5]),
        ("queues/%2F/jobs", "message_stats.deliver_get", [0, 0, 0]),
        ("exchanges", "message_stats.publish_in", [40, 15, 0]),
        ("exchanges/%2F/amq.default", "message_stats.publish_out", [40, 15, 0]),
        ("vhosts", "messages", [40, 15, 0]),
        ("vhosts/%2F", "message_stats.publish", [40, 15, 0]),
        ("overview", "queue_totals.messages", [40, 15, 0]),
        ("overview", "message_stats.publish", [40, 15, 0]),
        ("nodes", "disk_free", [8, 8, 8]),
        ("nodes/n1", "queue_declared", [2, 2, 2]),
    ],
)
def test_range_brings_samples(api: ApiDriver, path: str, column: str, expected: list[int]) -> None:
    assert values(api("GET", f"{path}?{RANGES}").json, column) == expected


def test_counters_of_all_nodes_are_added_and_replicas_count_once(api: ApiDriver) -> None:
    """The other node has the same replica of `jobs`, and has counted as many publishes of its own."""
    other, api_client = api, _filled()

    async def ask_other(_node: int, question: bytes) -> list[bytes]:
        return [part async for part in other.node.queries.answer_peer(question)]

    api_client.node = replace(
        api_client.node, stats=ClusterStats(api_client.here, Queries(1, {2: "n2"}, ask_other))
    )
    queue = api_client("GET", f"queues/%2F/jobs?{RANGES}").json
    assert (values(queue, "message_stats.publish"), values(queue, "messages")) == ([60, 20, 0], [31, 30, 10])


def test_queues_are_sorted_by_growth(api: ApiDriver) -> None:
    assert [queue["name"] for queue in api("GET", "queues?sort=messages_details.rate").json] == [
        "own",
        "jobs",
    ]


@pytest.mark.parametrize(("age", "increment"), [(0, 5), (5, 0), (-5, 5)])
def test_invalid_range_is_refused(api: ApiDriver, age: int, increment: int) -> None:
    answer = api("GET", f"queues?lengths_age={age}&lengths_incr={increment}")
    assert (answer.status, answer.json["reason"]) == (
        400,
        f"Invalid range parameters: age {age}, incr {increment}",
    )


@pytest.mark.parametrize("query", ["lengths_age=60", "lengths_age=x&lengths_incr=5"])
def test_incomplete_range_is_ignored(api: ApiDriver, query: str) -> None:
    assert api("GET", f"queues/%2F/jobs?{query}").json["messages_details"] == {"rate": 4.0}


@pytest.mark.parametrize(
    ("age", "increment", "count", "apart"), [(2500, 5, 501, 5), (3600, 5, 361, 10), (501, 1, 251, 2)]
)
def test_too_fine_a_range_gets_a_multiple_of_its_increment(
    api: ApiDriver, age: int, increment: int, count: int, apart: int
) -> None:
    """Release 0.3.0 answered any range."""
    details = api("GET", f"queues/%2F/jobs?lengths_age={age}&lengths_incr={increment}").json[
        "messages_details"
    ]
    newest, before, *_ = samples = details["samples"]
    assert (len(samples), newest["timestamp"] - before["timestamp"], newest["sample"]) == (
        count,
        apart * 1000,
        31,
    )


def test_many_rows_get_fewer_samples_than_a_page(api: ApiDriver, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rate_details, "SAMPLES_MAX", 5)
    assert len(values(api("GET", f"queues?{RANGES}").json, "messages")) == 2
    assert len(values(api("GET", f"queues?{RANGES}&page=1&page_size=1").json["items"], "messages")) == 3
    monkeypatch.setattr(rate_details, "SAMPLES_MAX", 1)
    assert values(api("GET", f"queues?{RANGES}").json, "messages") == [31]

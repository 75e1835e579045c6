"""Browsing and searching a queue over HTTP: results, pagination and permissions."""

from base64 import b64encode
from typing import Any

import pytest

from node.protocols.amqp091.wire import methods as m
from tests.management.api.client import ApiDriver

JOBS = "queues/%2F/jobs/messages"


@pytest.fixture
def api() -> ApiDriver:
    api_client = ApiDriver()
    api_client.alone.declare("jobs")
    return api_client


def publish(api: ApiDriver, text: str, key: str = "jobs", **headers: Any) -> None:
    """Publish to the queue, and let its shard have the message."""
    body = {
        "properties": {"headers": headers},
        "routing_key": key,
        "payload": text,
        "payload_encoding": "string",
    }
    assert api("POST", "exchanges/%2F/amq.default/publish", body).json["routed"] is True


def texts(api: ApiDriver, query: str = "") -> list[str]:
    return [message["payload"] for message in api("GET", f"{JOBS}?{query}").json["messages"]]


def test_message_is_shown_and_stays_as_it_is(api: ApiDriver) -> None:
    publish(api, "two cups", customer="anna")
    api.alone.wait(20)
    for _ in range(2):
        answer = api("GET", JOBS).json
        (message,) = answer["messages"]
        assert message.pop("id").count("-") == 3
        assert message == {
            "state": "ready",
            "position": 1,
            "age_ms": 1000,
            "redelivered": False,
            "exchange": "",
            "routing_key": "jobs",
            "properties": {"headers": {"customer": "anna"}},
            "payload_bytes": 8,
            "payload": "two cups",
            "payload_encoding": "string",
        }
        assert (answer["next"], answer["unreadable"]) == (None, 0)


def test_pages_show_each_message_once(api: ApiDriver) -> None:
    for number in range(5):
        publish(api, str(number))
    found, place = [], ""
    while place is not None:
        page = api("GET", f"{JOBS}?count=2&from={place}").json
        found += [(message["payload"], message["position"]) for message in page["messages"]]
        place = page["next"]
    assert found == [("0", 1), ("1", 2), ("2", 3), ("3", 4), ("4", 5)]


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ("header=size", ["small", "large"]),
        ("header=size=9", ["large"]),
        ("text=mal", ["small"]),
        ("routing_key=other", []),
        ("exchange=", ["old", "small", "large"]),
        ("age_s_min=1", ["old"]),
        ("age_s_max=0", ["small", "large"]),
        ("position=3", ["large"]),
        ("state=delayed", []),
    ],
)
def test_search_applies_its_criteria(api: ApiDriver, query: str, expected: list[str]) -> None:
    publish(api, "old")
    api.alone.wait(20)
    publish(api, "small", size=1)
    publish(api, "large", size=9)
    assert texts(api, query) == expected


def test_messages_are_found_by_their_ids(api: ApiDriver) -> None:
    for text in "abc":
        publish(api, text)
    ids = [message["id"] for message in api("GET", JOBS).json["messages"]]
    assert texts(api, f"ids={ids[2]},{ids[0]}") == ["a", "c"]


def test_unacked_message_names_its_consumer(api: ApiDriver) -> None:
    publish(api, "x")
    api.connect().send(1, m.BasicConsume(queue="jobs", consumer_tag="t"))
    (message,) = api("GET", JOBS).json["messages"]
    assert (message["state"], message["held_since_ms"]) == ("held", None)
    for state in ("unacked", "held"):
        found = api("GET", f"queues/%2F/jobs/messages?state={state}").json["messages"]
        assert [each["id"] for each in found] == [message["id"]]
    assert message["holder"] == {
        "node": "n1",
        "consumer_tag": "t",
        "channel": "client 0 (1)",
        "connection": "client 0",
    }


def test_long_payloads_are_truncated_between_characters(api: ApiDriver) -> None:
    publish(api, "caffè")
    (message,) = api("GET", f"{JOBS}?truncate=5").json["messages"]
    assert (message["payload"], message["payload_bytes"], message["payload_encoding"]) == (
        "caff",
        6,
        "string",
    )


def test_page_has_a_bounded_size(api: ApiDriver) -> None:
    for _ in range(3):
        publish(api, 600_000 * "x")
    page = api("GET", JOBS).json
    assert len(page["messages"]) == 1
    assert len(api("GET", f"{JOBS}?from={page['next']}").json["messages"]) == 1


def test_browsing_requires_read_permission(api: ApiDriver) -> None:
    api.add_user("ada", "administrator")
    assert api("GET", JOBS, user="ada").status == 401


def test_exclusive_queue_cannot_be_browsed(api: ApiDriver) -> None:
    api.connect().send(1, m.QueueDeclare(queue="own", exclusive=True))
    answer = api("GET", "queues/%2F/own/messages")
    assert (answer.status, "exclusive" in answer.json["reason"]) == (400, True)


@pytest.mark.parametrize("query", ["state=x", "from=1.2", "count=-1", "from=9.1.0.0.0.0.0.0", "age_s_min=x"])
def test_invalid_search_is_rejected(api: ApiDriver, query: str) -> None:
    assert api("GET", f"{JOBS}?{query}").status == 400


def test_payload_is_downloaded_in_full(api: ApiDriver) -> None:
    """Lists truncate long payloads. A browser must not render the download."""
    payload = b"\x00<html>\xff" * 20_000
    body = {
        "properties": {},
        "routing_key": "jobs",
        "payload": b64encode(payload).decode(),
        "payload_encoding": "base64",
    }
    api("POST", "exchanges/%2F/amq.default/publish", body)
    (message,) = api("GET", f"{JOBS}?truncate=1").json["messages"]
    answer = api("GET", f"{JOBS}/{message['id']}/payload")
    assert (answer.status, answer.body) == (200, payload)
    assert answer.headers["Content-Type"] == "application/octet-stream"
    assert answer.headers["Content-Disposition"] == "attachment"
    assert api("GET", f"{JOBS}/{message['id']}1/payload").status == 404
    assert api("GET", f"{JOBS}/1/payload").status == 400

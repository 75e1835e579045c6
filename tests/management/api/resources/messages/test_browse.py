"""Looking for messages over HTTP: what is found, page by page, and who may look."""

from base64 import b64encode
from typing import Any

import pytest

from node.protocols.amqp091.wire import methods as m
from tests.management.api.client import Asking

JOBS = "queues/%2F/jobs/messages"


@pytest.fixture
def ask() -> Asking:
    asking = Asking()
    asking.alone.declare("jobs")
    return asking


def publish(ask: Asking, text: str, key: str = "jobs", **headers: Any) -> None:
    """Publish to the queue, and let its shard have the message."""
    body = {
        "properties": {"headers": headers},
        "routing_key": key,
        "payload": text,
        "payload_encoding": "string",
    }
    assert ask("POST", "exchanges/%2F/amq.default/publish", body).json["routed"] is True


def texts(ask: Asking, query: str = "") -> list[str]:
    return [message["payload"] for message in ask("GET", f"{JOBS}?{query}").json["messages"]]


def test_message_is_shown_and_stays_as_it_is(ask: Asking) -> None:
    publish(ask, "two cups", customer="anna")
    ask.alone.wait(20)
    for _ in range(2):
        answer = ask("GET", JOBS).json
        (message,) = answer["messages"]
        assert message.pop("id").count("-") == 2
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


def test_pages_show_each_message_once(ask: Asking) -> None:
    for number in range(5):
        publish(ask, str(number))
    found, place = [], ""
    while place is not None:
        page = ask("GET", f"{JOBS}?count=2&from={place}").json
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
def test_search_finds_what_is_asked_for(ask: Asking, query: str, expected: list[str]) -> None:
    publish(ask, "old")
    ask.alone.wait(20)
    publish(ask, "small", size=1)
    publish(ask, "large", size=9)
    assert texts(ask, query) == expected


def test_messages_are_found_by_their_ids(ask: Asking) -> None:
    for text in "abc":
        publish(ask, text)
    ids = [message["id"] for message in ask("GET", JOBS).json["messages"]]
    assert texts(ask, f"ids={ids[2]},{ids[0]}") == ["a", "c"]


def test_message_of_a_consumer_names_it(ask: Asking) -> None:
    publish(ask, "x")
    ask.connect().send(1, m.BasicConsume(queue="jobs", consumer_tag="t"))
    (message,) = ask("GET", JOBS).json["messages"]
    assert (message["state"], message["held_since_ms"]) == ("held", None)
    assert message["holder"] == {
        "node": "n1",
        "consumer_tag": "t",
        "channel": "client 0 (1)",
        "connection": "client 0",
    }


def test_long_payloads_are_cut_between_characters(ask: Asking) -> None:
    publish(ask, "caffè")
    (message,) = ask("GET", f"{JOBS}?truncate=5").json["messages"]
    assert (message["payload"], message["payload_bytes"], message["payload_encoding"]) == (
        "caff",
        6,
        "string",
    )


def test_page_has_a_bounded_size(ask: Asking) -> None:
    for _ in range(3):
        publish(ask, 600_000 * "x")
    page = ask("GET", JOBS).json
    assert len(page["messages"]) == 1
    assert len(ask("GET", f"{JOBS}?from={page['next']}").json["messages"]) == 1


def test_only_who_may_read_the_queue_may_look(ask: Asking) -> None:
    ask.add_user("ada", "administrator")
    assert ask("GET", JOBS, user="ada").status == 401


def test_exclusive_queue_is_closed(ask: Asking) -> None:
    ask.connect().send(1, m.QueueDeclare(queue="own", exclusive=True))
    answer = ask("GET", "queues/%2F/own/messages")
    assert (answer.status, "exclusive" in answer.json["reason"]) == (400, True)


@pytest.mark.parametrize("query", ["state=x", "from=1.2", "count=-1", "from=9.1.0.0.0.0.0.0", "age_s_min=x"])
def test_senseless_search_is_refused(ask: Asking, query: str) -> None:
    assert ask("GET", f"{JOBS}?{query}").status == 400


def test_payload_is_sent_whole_as_its_bytes(ask: Asking) -> None:
    """A list cuts long ones. No browser takes the bytes for a page."""
    payload = b"\x00<html>\xff" * 20_000
    body = {
        "properties": {},
        "routing_key": "jobs",
        "payload": b64encode(payload).decode(),
        "payload_encoding": "base64",
    }
    ask("POST", "exchanges/%2F/amq.default/publish", body)
    (message,) = ask("GET", f"{JOBS}?truncate=1").json["messages"]
    answer = ask("GET", f"{JOBS}/{message['id']}/payload")
    assert (answer.status, answer.body) == (200, payload)
    assert answer.headers["Content-Type"] == "application/octet-stream"
    assert answer.headers["Content-Disposition"] == "attachment"
    assert ask("GET", f"{JOBS}/{message['id']}1/payload").status == 404
    assert ask("GET", f"{JOBS}/1/payload").status == 400

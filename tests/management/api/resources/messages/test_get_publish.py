"""Messages over HTTP: published, looked at, taken."""

from typing import Any

import pytest

from tests.management.api.client import Asking

PUBLISH = {"properties": {}, "routing_key": "jobs", "payload": "aGk=", "payload_encoding": "base64"}
GET = {"count": 5, "ackmode": "ack_requeue_true", "encoding": "auto"}


@pytest.fixture
def ask() -> Asking:
    asking = Asking()
    asking.alone.declare("jobs")
    return asking


def publish(ask: Asking, **changed: Any) -> Any:
    return ask("POST", "exchanges/%2F/amq.default/publish", PUBLISH | changed).json


def get(ask: Asking, **changed: Any) -> Any:
    return ask("POST", "queues/%2F/jobs/get", GET | changed).json


def test_message_goes_in_and_comes_out(ask: Asking) -> None:
    properties = {"delivery_mode": 2, "headers": {"a": 1}, "type": "t"}
    assert publish(ask, properties=properties) == {"routed": True}
    assert get(ask) == [
        {
            "payload_bytes": 2,
            "redelivered": False,
            "exchange": "",
            "routing_key": "jobs",
            "message_count": 0,
            "properties": properties,
            "payload": "hi",
            "payload_encoding": "string",
        }
    ]


def test_message_stays_or_goes_as_the_mode_says(ask: Asking) -> None:
    publish(ask)
    assert len(get(ask)) == 1
    assert len(get(ask, ackmode="ack_requeue_false")) == 1
    assert get(ask) == []


def test_payload_that_is_no_text_is_in_base64(ask: Asking) -> None:
    publish(ask, payload="/wEC")
    (message,) = get(ask, truncate=2)
    assert (message["payload"], message["payload_encoding"], message["payload_bytes"]) == (
        "/wE=",
        "base64",
        3,
    )


def test_long_message_takes_several_frames(ask: Asking) -> None:
    payload = 300_000 * "x"
    publish(ask, payload=payload, payload_encoding="string")
    assert get(ask)[0]["payload"] == payload


def test_unrouted_message_is_told(ask: Asking) -> None:
    assert publish(ask, routing_key="none") == {"routed": False}


@pytest.mark.parametrize(
    ("path", "body", "reason"),
    [
        (
            "exchanges/%2F/none/publish",
            PUBLISH,
            "404 NOT_FOUND - no exchange 'none' in vhost '/'",
        ),
        (
            "exchanges/%2F/amq.topic/publish",
            PUBLISH | {"properties": {"delivery_mode": "2"}},
            "[not_int,delivery_mode]",
        ),
        ("exchanges/%2F/amq.topic/publish", PUBLISH | {"payload": "?"}, "payload is not in base64"),
        ("exchanges/%2F/amq.topic/publish", PUBLISH | {"payload": "ä"}, "payload is not in base64"),
        (
            "exchanges/%2F/amq.topic/publish",
            PUBLISH | {"properties": {"priority": 300}},
            "octet 300 out of range",
        ),
        ("exchanges/%2F/amq.topic/publish", {"payload": ""}, None),
        ("queues/%2F/jobs/get", GET | {"ackmode": "x"}, None),
        ("queues/%2F/jobs/get", GET | {"count": -1}, None),
    ],
)
def test_senseless_request_is_refused(ask: Asking, path: str, body: Any, reason: str | None) -> None:
    answer = ask("POST", path, body)
    assert answer.status == 400
    assert reason is None or answer.json["reason"] == reason


def test_permissions_of_amqp_count(ask: Asking) -> None:
    """An administrator without permissions sees the queue, and gets nothing out of it."""
    ask.add_user("ada", "administrator")
    answer = ask("POST", "queues/%2F/jobs/get", GET, user="ada")
    assert (answer.status, answer.json["reason"]) == (401, "Access refused.")

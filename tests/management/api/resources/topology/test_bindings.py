"""Exchanges and bindings over HTTP."""

from typing import Any

import pytest

from tests.management.api.client import Asking


@pytest.fixture
def ask() -> Asking:
    asking = Asking()
    asking.alone.declare("jobs")
    return asking


def test_exchange_is_declared_and_deleted(ask: Asking) -> None:
    wanted = {"type": "topic", "durable": "true", "arguments": {}, "vhost": "/", "name": "x1"}
    assert ask("PUT", "exchanges/%2F/x1", wanted).status == 201
    assert ask("PUT", "exchanges/%2F/x1", wanted).status == 204
    again = ask("PUT", "exchanges/%2F/x1", wanted | {"type": "fanout"})
    assert again.status == 400
    assert again.json["reason"].startswith("inequivalent arg 'type' for exchange 'x1' in vhost '/'")
    shown = ask("GET", "exchanges/%2F/x1").json
    assert (shown["type"], shown["durable"], shown["internal"]) == ("topic", True, False)
    assert ask("DELETE", "exchanges/%2F/x1").status == 204
    assert ask("DELETE", "exchanges/%2F/x1").status == 404


def test_default_exchange_has_a_name_in_paths(ask: Asking) -> None:
    assert ask("GET", "exchanges/%2F/amq.default").json["name"] == ""


def test_exchange_in_use_stays(ask: Asking) -> None:
    ask("PUT", "exchanges/%2F/x1")
    ask("POST", "bindings/%2F/e/x1/q/jobs")
    answer = ask("DELETE", "exchanges/%2F/x1?if-unused=true")
    assert (answer.status, answer.json["reason"]) == (400, "exchange 'x1' in vhost '/' in use")


@pytest.mark.parametrize(
    ("target", "body", "location"),
    [
        ("q/jobs", {"routing_key": "a.b/c"}, "jobs/a.b%252Fc"),
        ("q/jobs", {}, "jobs/~"),
        ("q/jobs", {"routing_key": "a b~"}, "jobs/a%2Bb%257E"),
        ("q/jobs", {"arguments": {"x": 1}}, "jobs/~"),
        ("e/amq.fanout", {"routing_key": "k"}, "amq.fanout/k"),
    ],
)
def test_binding_is_made_found_and_deleted(
    ask: Asking, target: str, body: dict[str, Any], location: str
) -> None:
    """By the path that the answer names."""
    path = "bindings/%2F/e/amq.topic"
    made = ask("POST", f"{path}/{target}", body)
    assert made.status == 201
    assert made.headers["Location"].startswith(location)
    (shown,) = ask("GET", f"{path}/{target}").json
    assert shown["routing_key"] == body.get("routing_key", "")
    one = f"{path}/{target[0]}/{made.headers['Location']}"
    assert ask("GET", one).json == shown
    assert shown in ask("GET", "bindings").json
    assert shown in ask("GET", "exchanges/%2F/amq.topic/bindings/source").json
    assert ask("DELETE", one).status == 204
    assert ask("GET", f"{path}/{target}").json == []


def test_binding_to_an_absent_queue_is_refused(ask: Asking) -> None:
    answer = ask("POST", "bindings/%2F/e/amq.topic/q/none")
    assert (answer.status, answer.json["reason"]) == (404, "no queue 'none' in vhost '/'")


def test_every_queue_is_bound_to_the_default_exchange(ask: Asking) -> None:
    (binding,) = ask("GET", "queues/%2F/jobs/bindings").json
    assert (binding["source"], binding["routing_key"]) == ("", "jobs")

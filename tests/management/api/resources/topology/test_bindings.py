"""Exchanges and bindings over HTTP."""

from typing import Any

import pytest

from tests.management.api.client import ApiDriver


@pytest.fixture
def api() -> ApiDriver:
    api_client = ApiDriver()
    api_client.alone.declare("jobs")
    return api_client


def test_exchange_is_declared_and_deleted(api: ApiDriver) -> None:
    wanted = {"type": "topic", "durable": "true", "arguments": {}, "vhost": "/", "name": "x1"}
    assert api("PUT", "exchanges/%2F/x1", wanted).status == 201
    assert api("PUT", "exchanges/%2F/x1", wanted).status == 204
    again = api("PUT", "exchanges/%2F/x1", wanted | {"type": "fanout"})
    assert again.status == 400
    assert again.json["reason"].startswith("inequivalent arg 'type' for exchange 'x1' in vhost '/'")
    shown = api("GET", "exchanges/%2F/x1").json
    assert (shown["type"], shown["durable"], shown["internal"]) == ("topic", True, False)
    assert api("DELETE", "exchanges/%2F/x1").status == 204
    assert api("DELETE", "exchanges/%2F/x1").status == 404


def test_default_exchange_has_a_name_in_paths(api: ApiDriver) -> None:
    assert api("GET", "exchanges/%2F/amq.default").json["name"] == ""


def test_exchange_in_use_stays(api: ApiDriver) -> None:
    api("PUT", "exchanges/%2F/x1")
    api("POST", "bindings/%2F/e/x1/q/jobs")
    answer = api("DELETE", "exchanges/%2F/x1?if-unused=true")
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
    api: ApiDriver, target: str, body: dict[str, Any], location: str
) -> None:
    """By the path that the answer names."""
    path = "bindings/%2F/e/amq.topic"
    made = api("POST", f"{path}/{target}", body)
    assert made.status == 201
    assert made.headers["Location"].startswith(location)
    (shown,) = api("GET", f"{path}/{target}").json
    assert shown["routing_key"] == body.get("routing_key", "")
    one = f"{path}/{target[0]}/{made.headers['Location']}"
    assert api("GET", one).json == shown
    assert shown in api("GET", "bindings").json
    assert shown in api("GET", "exchanges/%2F/amq.topic/bindings/source").json
    assert api("DELETE", one).status == 204
    assert api("GET", f"{path}/{target}").json == []


def test_binding_to_an_absent_queue_is_refused(api: ApiDriver) -> None:
    answer = api("POST", "bindings/%2F/e/amq.topic/q/none")
    assert (answer.status, answer.json["reason"]) == (404, "no queue 'none' in vhost '/'")


def test_every_queue_is_bound_to_the_default_exchange(api: ApiDriver) -> None:
    (binding,) = api("GET", "queues/%2F/jobs/bindings").json
    assert (binding["source"], binding["routing_key"]) == ("", "jobs")

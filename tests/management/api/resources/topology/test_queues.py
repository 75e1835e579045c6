"""Queues over HTTP."""

from typing import Any

import pytest

from node.protocols.amqp091.wire import methods as m
from tests.management.api.client import ApiDriver
from tests.node.parts import directory_of


@pytest.fixture
def api() -> ApiDriver:
    api_client = ApiDriver()
    api_client.alone.declare("jobs", "logs")
    return api_client


def test_queues_are_listed_with_their_counts(api: ApiDriver) -> None:
    (jobs, logs) = api("GET", "queues").json
    assert (jobs["name"], logs["name"]) == ("jobs", "logs")
    details = {"consumer_details": [], "settings": {}, "ignored_arguments": [], "hidden_policies": []}
    assert jobs | details == api("GET", "queues/%2F/jobs").json
    assert (jobs["vhost"], jobs["messages"], jobs["node"], jobs["members"]) == ("/", 0, "n1", ["n1"])


def test_message_bytes_is_reported_with_and_without_a_limit(api: ApiDriver) -> None:
    api("PUT", "queues/%2F/bounded", {"durable": True, "arguments": {"x-max-length-bytes": 100}})
    assert [queue["message_bytes"] for queue in api("GET", "queues").json] == [0, 0, 0]
    for name in ("bounded", "bounded", "jobs"):
        message = {"properties": {}, "routing_key": name, "payload": "four", "payload_encoding": "string"}
        api("POST", "exchanges/%2F/amq.default/publish", message)
    assert [queue.get("message_bytes") for queue in api("GET", "queues").json] == [8, 4, 0]


def test_head_message_timestamp_is_reported(api: ApiDriver) -> None:
    """It is the first one of the queue. Queues without a message come last in both orders."""

    def order(reverse: str) -> list[str]:
        found = api("GET", f"queues?sort=head_message_timestamp&sort_reverse={reverse}").json
        return [queue["name"] for queue in found]

    api.alone.declare("alerts")
    began_ms = directory_of(api.core).log_time(1)
    for name in ("logs", "jobs", "logs"):
        message = {"properties": {}, "routing_key": name, "payload": "", "payload_encoding": "string"}
        api("POST", "exchanges/%2F/amq.default/publish", message)
        api.alone.now_ms += 60_000
        api.alone.wait(1)
    timestamps = {queue["name"]: queue["head_message_timestamp"] for queue in api("GET", "queues").json}
    assert timestamps == {"alerts": None, "logs": began_ms // 1000, "jobs": began_ms // 1000 + 60}
    assert order("false") == ["logs", "jobs", "alerts"]
    assert order("true") == ["jobs", "logs", "alerts"]


def test_list_has_only_what_the_caller_may_enter(api: ApiDriver) -> None:
    api.add_user("mia", "management")
    assert api("GET", "queues", user="mia").json == []
    api.add_user("mia", "management", vhost="/")
    assert len(api("GET", "queues", user="mia").json) == 2


@pytest.mark.parametrize(
    ("body", "status"),
    [({"arguments": {"x-max-length": 5}}, 204), ({"x-max-length": 5}, 400), ({"arguments": []}, 400)],
)
def test_arguments_change_while_the_queue_runs(api: ApiDriver, body: Any, status: int) -> None:
    assert api("PATCH", "queues/%2F/jobs", body).status == status
    record = api.core.metadata.topology.queue("/", "jobs")
    assert record is not None
    assert record.settings.length_max == (5 if status == 204 else -1)


def test_queue_is_purged(api: ApiDriver) -> None:
    assert api("DELETE", "queues/%2F/jobs/contents").status == 204
    answer = api("DELETE", "queues/%2F/none/contents")
    assert (answer.status, answer.json["reason"]) == (404, "no queue 'none' in vhost '/'")


def test_queue_is_declared(api: ApiDriver) -> None:
    """Without a body it is not durable."""
    wanted = {"durable": True, "arguments": {"x-max-length": 5}, "vhost": "/", "name": "q 1"}
    assert api("PUT", "queues/%2F/q%201", wanted).status == 201
    assert api("PUT", "queues/%2F/q%201", wanted).status == 204
    answer = api("PUT", "queues/%2F/q%201", {})
    assert answer.status == 400
    assert answer.json["reason"] == (
        "inequivalent arg 'durable' for queue 'q 1' in vhost '/': received 'false' but current is 'true'"
    )
    assert api("PUT", "queues/%2F/passing").status == 201
    assert api("GET", "queues/%2F/passing").json["durable"] is False


@pytest.mark.parametrize(
    ("path", "body", "status", "reason"),
    [
        (
            "queues/%2F/amq.mine",
            {},
            401,
            "names that begin with 'amq.' are reserved for the broker: choose another",
        ),
        ("queues/none/q", {}, 404, "vhost_not_found"),
        ("queues/%2F/q", {"durable": "maybe"}, 400, "durable must be true or false, not 'maybe'"),
        ("queues/%2F/q", {"arguments": [1]}, 400, "arguments must be an object"),
    ],
)
def test_invalid_declaration_is_rejected(
    api: ApiDriver, path: str, body: Any, status: int, reason: str
) -> None:
    answer = api("PUT", path, body)
    assert (answer.status, answer.json["reason"]) == (status, reason)


def test_conditional_delete(api: ApiDriver) -> None:
    message = {"properties": {}, "routing_key": "jobs", "payload": "", "payload_encoding": "string"}
    api("POST", "exchanges/%2F/amq.default/publish", message)
    answer = api("DELETE", "queues/%2F/jobs?if-empty=true")
    assert (answer.status, answer.json["reason"]) == (400, "queue 'jobs' in vhost '/' not empty")
    assert api("DELETE", "queues/%2F/jobs").status == 204
    assert api("DELETE", "queues/%2F/jobs").status == 404


@pytest.mark.parametrize(
    ("method", "path"),
    [("PUT", "queues/%2F/new"), ("PUT", "exchanges/%2F/new"), ("POST", "bindings/%2F/e/amq.topic/q/jobs")],
)
@pytest.mark.parametrize("value", [-1 << 64, {"deep": [1 << 70]}, "\ud800"])
def test_argument_that_amqp_cannot_encode_is_rejected(
    api: ApiDriver, method: str, path: str, value: Any
) -> None:
    answer = api(method, path, {"arguments": {"x-any": value}})
    assert (answer.status, answer.json["error"]) == (400, "bad_request")


def test_name_that_is_too_long_is_refused(api: ApiDriver) -> None:
    assert api("PUT", f"queues/%2F/{256 * 'a'}").status == 400


def test_sole_consumers_and_owners_are_named(api: ApiDriver) -> None:
    api.connect().send(
        1,
        m.QueueDeclare(queue="ordered", arguments={"x-single-active-consumer": True}),
        m.QueueDeclare(queue="own", exclusive=True),
        m.BasicConsume(queue="jobs", consumer_tag="only", exclusive=True),
        m.BasicConsume(queue="ordered", consumer_tag="first"),
        m.BasicConsume(queue="ordered", consumer_tag="second"),
        m.BasicConsume(queue="own", consumer_tag="plain"),
    )
    queues = api("GET", "queues").json
    assert [each["exclusive_consumer_tag"] for each in queues] == ["only", None, None, None]
    assert [each["single_active_consumer_tag"] for each in queues] == [None, None, "first", None]
    assert [each["consumer_capacity"] for each in queues] == [1, 0, 1, 1]
    assert queues[3]["owner_pid_details"]["name"] == "client 0"
    consumers = api("GET", "queues/%2F/ordered").json["consumer_details"]
    states = [(each["active"], each["activity_status"]) for each in consumers]
    assert states == [(True, "single_active"), (False, "waiting")]

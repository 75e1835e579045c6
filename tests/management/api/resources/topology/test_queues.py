"""Queues over HTTP."""

from typing import Any

import pytest

from tests.management.api.client import Asking


@pytest.fixture
def ask() -> Asking:
    asking = Asking()
    asking.alone.declare("jobs", "logs")
    return asking


def test_queues_are_listed_with_their_counts(ask: Asking) -> None:
    (jobs, logs) = ask("GET", "queues").json
    assert (jobs["name"], logs["name"]) == ("jobs", "logs")
    assert jobs | {"consumer_details": [], "settings": {}} == ask("GET", "queues/%2F/jobs").json
    assert (jobs["vhost"], jobs["messages"], jobs["node"], jobs["members"]) == ("/", 0, "n1", ["n1"])


def test_bytes_of_messages_are_told_where_they_are_counted(ask: Asking) -> None:
    """A queue counts them only if there is a limit for them. An empty one has none in any case."""
    ask("PUT", "queues/%2F/bounded", {"durable": True, "arguments": {"x-max-length-bytes": 100}})
    assert [queue["message_bytes"] for queue in ask("GET", "queues").json] == [0, 0, 0]
    for name in ("bounded", "bounded", "jobs"):
        message = {"properties": {}, "routing_key": name, "payload": "four", "payload_encoding": "string"}
        ask("POST", "exchanges/%2F/amq.default/publish", message)
    assert [queue.get("message_bytes") for queue in ask("GET", "queues").json] == [8, None, 0]


def test_oldest_message_that_waits_tells_its_age(ask: Asking) -> None:
    """It is the first one of the queue. Queues without a message come last in both orders."""

    def order(reverse: str) -> list[str]:
        found = ask("GET", f"queues?sort=head_message_timestamp&sort_reverse={reverse}").json
        return [queue["name"] for queue in found]

    ask.alone.declare("alerts")
    began_ms = ask.core.host.log_time(1)
    for name in ("logs", "jobs", "logs"):
        message = {"properties": {}, "routing_key": name, "payload": "", "payload_encoding": "string"}
        ask("POST", "exchanges/%2F/amq.default/publish", message)
        ask.alone.now_ms += 60_000
        ask.alone.wait(1)
    told = {queue["name"]: queue["head_message_timestamp"] for queue in ask("GET", "queues").json}
    assert told == {"alerts": None, "logs": began_ms // 1000, "jobs": began_ms // 1000 + 60}
    assert order("false") == ["logs", "jobs", "alerts"]
    assert order("true") == ["jobs", "logs", "alerts"]


def test_list_has_only_what_the_caller_may_enter(ask: Asking) -> None:
    ask.add_user("mia", "management")
    assert ask("GET", "queues", user="mia").json == []
    ask.add_user("mia", "management", vhost="/")
    assert len(ask("GET", "queues", user="mia").json) == 2


@pytest.mark.parametrize(
    ("body", "status"),
    [({"arguments": {"x-max-length": 5}}, 204), ({"x-max-length": 5}, 400), ({"arguments": []}, 400)],
)
def test_arguments_change_while_the_queue_runs(ask: Asking, body: Any, status: int) -> None:
    assert ask("PATCH", "queues/%2F/jobs", body).status == status
    record = ask.core.metadata.topology.queue("/", "jobs")
    assert record is not None
    assert record.settings.length_max == (5 if status == 204 else -1)


def test_queue_is_purged(ask: Asking) -> None:
    assert ask("DELETE", "queues/%2F/jobs/contents").status == 204
    answer = ask("DELETE", "queues/%2F/none/contents")
    assert (answer.status, answer.json["reason"]) == (404, "no queue 'none' in vhost '/'")


def test_queue_is_declared(ask: Asking) -> None:
    """Without a body it is not durable."""
    wanted = {"durable": True, "arguments": {"x-max-length": 5}, "vhost": "/", "name": "q 1"}
    assert ask("PUT", "queues/%2F/q%201", wanted).status == 201
    assert ask("PUT", "queues/%2F/q%201", wanted).status == 204
    answer = ask("PUT", "queues/%2F/q%201", {})
    assert answer.status == 400
    assert answer.json["reason"] == (
        "inequivalent arg 'durable' for queue 'q 1' in vhost '/': received 'false' but current is 'true'"
    )
    assert ask("PUT", "queues/%2F/passing").status == 201
    assert ask("GET", "queues/%2F/passing").json["durable"] is False


@pytest.mark.parametrize(
    ("path", "body", "status", "reason"),
    [
        ("queues/%2F/amq.mine", {}, 401, "Access refused."),
        ("queues/none/q", {}, 404, "vhost_not_found"),
        ("queues/%2F/q", {"durable": "maybe"}, 400, "durable must be true or false, not 'maybe'"),
        ("queues/%2F/q", {"arguments": [1]}, 400, "arguments must be an object"),
    ],
)
def test_queue_that_cannot_be_is_refused(ask: Asking, path: str, body: Any, status: int, reason: str) -> None:
    answer = ask("PUT", path, body)
    assert (answer.status, answer.json["reason"]) == (status, reason)


def test_queue_is_deleted_if_it_is_as_wished(ask: Asking) -> None:
    message = {"properties": {}, "routing_key": "jobs", "payload": "", "payload_encoding": "string"}
    ask("POST", "exchanges/%2F/amq.default/publish", message)
    answer = ask("DELETE", "queues/%2F/jobs?if-empty=true")
    assert (answer.status, answer.json["reason"]) == (400, "queue 'jobs' in vhost '/' not empty")
    assert ask("DELETE", "queues/%2F/jobs").status == 204
    assert ask("DELETE", "queues/%2F/jobs").status == 404


@pytest.mark.parametrize(
    ("method", "path"),
    [("PUT", "queues/%2F/new"), ("PUT", "exchanges/%2F/new"), ("POST", "bindings/%2F/e/amq.topic/q/jobs")],
)
@pytest.mark.parametrize("value", [-1 << 64, {"deep": [1 << 70]}, "\ud800"])
def test_argument_that_amqp_cannot_carry_is_refused(ask: Asking, method: str, path: str, value: Any) -> None:
    answer = ask(method, path, {"arguments": {"x-any": value}})
    assert (answer.status, answer.json["error"]) == (400, "bad_request")


def test_name_that_is_too_long_is_refused(ask: Asking) -> None:
    assert ask("PUT", f"queues/%2F/{256 * 'a'}").status == 400

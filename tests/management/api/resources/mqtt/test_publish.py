"""Publishing to an MQTT topic over HTTP, and what the API refuses."""

from typing import Any

import pytest

from node.broker.metadata import changes
from node.broker.metadata.records import Scope
from tests.management.api.client import ApiDriver

MESSAGE = {"topic": "a/b", "payload": "on"}


@pytest.fixture
def api() -> ApiDriver:
    return ApiDriver()


@pytest.mark.parametrize(("qos", "answers"), [(0, [None, None]), (1, [False, True]), (2, [False, True])])
def test_message_is_retained_and_reaches_queues(api: ApiDriver, qos: int, answers: list[bool | None]) -> None:
    message = MESSAGE | {"qos": qos, "retain": True, "message_expiry_s": 60}
    first = api("POST", "mqtt/publish/%2F", message).json
    api.alone.declare("q")
    api("POST", "bindings/%2F/e/amq.topic/q/q", {"routing_key": "a.*"})
    assert [first["routed"], api("POST", "mqtt/publish/%2F", message).json["routed"]] == answers
    assert [each["payload"] for each in api("GET", "queues/%2F/q/messages").json["messages"]] == ["on"]
    shown = api("GET", "mqtt/retained/%2F/a%2Fb").json
    assert (shown["payload"], shown["qos"], shown["expires_at_ms"] > 0) == ("on", qos, True)
    assert api("GET", "mqtt/sessions/%2F").json["items"] == []


@pytest.mark.parametrize("qos", [0, 1])
def test_caller_has_its_own_permissions_and_no_connection_limit(api: ApiDriver, qos: int) -> None:
    api.add_vhost("v:1")
    api.add_user("a%41", "management", vhost="v:1")
    api.core.submit(0, changes.set_topic_permission(0, "a%41", "v:1", "amq.topic", write="^a[.]", read=""))
    api.core.submit(0, changes.set_limits(0, Scope.VHOST, "v:1", {"max-connections": 0}))
    api.alone.turn()
    answers = [
        api("POST", "mqtt/publish/v%3A1", MESSAGE | {"topic": topic, "qos": qos}, user="a%41")
        for topic in ("a/b", "b/a")
    ]
    assert [each.status for each in answers] == [200, 401]


def test_full_queue_is_reported(api: ApiDriver) -> None:
    api(
        "PUT",
        "queues/%2F/q",
        {"durable": True, "arguments": {"x-max-length": 0, "x-overflow": "reject-publish"}},
    )
    api("POST", "bindings/%2F/e/amq.topic/q/q", {"routing_key": "#"})
    answer = api("POST", "mqtt/publish/%2F", MESSAGE)
    assert (answer.status, answer.json["reason"][:15]) == (400, "a queue is full")


def test_bad_input_gets_400(api: ApiDriver) -> None:
    bodies: list[dict[str, Any]] = [
        *[{"topic": topic} for topic in ("", "a/+", "a\0", "\ud800", "x" * 65_536, "/" * 300)],
        *({"qos": 3}, {"message_expiry_s": 1 << 32}, {"payload": "!", "payload_encoding": "base64"}),
    ]
    assert {api("POST", "mqtt/publish/%2F", MESSAGE | body).status for body in bodies} == {400}
    paths = (
        "retained/%2F?filter=a/%23/b", "retained/%2F?filter=%24share/g/a", "retained/%2F/a%2F%23", "retained/%2F/%FF",
        "topics/%2F?prefix=a", "sessions/%2F?count=0", "sessions/%2F?count=501", "sessions/%2F/%FF",
    )  # fmt: skip
    assert {api("GET", f"mqtt/{path}").status for path in paths} == {400}


def test_import_warns_of_the_queues_of_rabbitmqs_sessions(api: ApiDriver) -> None:
    names = ("mqtt-subscription-door-17qos0", "mqtt-subscription-door-17qos1", "mqtt-subscription-log")
    binding = {"vhost": "/", "source": "amq.topic", "routing_key": "doors.#"}
    definitions = {
        "queues": [{"vhost": "/", "name": name, "arguments": {"x-expires": 86_400_000}} for name in names],
        "bindings": [binding | {"destination": name} for name in names],
        "global_parameters": [
            {"name": "mqtt_port_to_vhost_mapping", "value": {"1884": "/"}},
            {"name": "mqtt_default_vhosts", "value": {"CN=door": "/"}},
        ],
    }
    remarks = api("POST", "definitions", definitions).json
    assert [each["kind"] for each in remarks["no_effect"]] == ["queue", "queue"]
    assert remarks["left_out"] == []
    assert api("GET", "global-parameters/mqtt_port_to_vhost_mapping").json["value"] == {"1884": "/"}

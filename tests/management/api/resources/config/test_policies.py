"""Policies, operator policies and parameters over HTTP."""

from typing import Any

import pytest

from tests.management.api.client import ApiDriver

SHORT = {"pattern": "^j", "definition": {"max-length": 5}}


@pytest.fixture
def api() -> ApiDriver:
    api_client = ApiDriver()
    api_client.alone.declare("jobs", "logs")
    api_client.alone.wait(40)
    return api_client


def test_policy_is_set_changed_and_deleted(api: ApiDriver) -> None:
    """Omitted fields get their defaults."""
    assert api("PUT", "policies/%2F/p", SHORT | {"vhost": "/", "name": "p", "apply-to": None}).status == 201
    shown = {
        "vhost": "/",
        "name": "p",
        "pattern": "^j",
        "apply-to": "all",
        "definition": {"max-length": 5},
        "priority": 0,
    }
    for path in ("policies", "policies/%2F"):
        assert api("GET", path).json == [shown]
    assert api("PUT", "policies/%2F/p", SHORT | {"priority": 7, "apply-to": "queues"}).status == 204
    assert api("GET", "policies/%2F/p").json == shown | {"priority": 7, "apply-to": "queues"}
    assert api("GET", "operator-policies").json == []
    assert api("DELETE", "policies/%2F/p").status == 204
    assert api("DELETE", "policies/%2F/p").status == 404
    assert api("GET", "policies/%2F/p").status == 404


def test_queue_names_its_policies_and_what_they_set(api: ApiDriver) -> None:
    """The lower limit counts. A queue without a policy has an empty definition, and not null."""
    api("PUT", "policies/%2F/p", SHORT | {"definition": {"max-length": 5, "dead-letter-exchange": "d"}})
    assert api("PUT", "operator-policies/%2F/o", SHORT | {"definition": {"max-length": 3}}).status == 201
    jobs, logs = api("GET", "queues").json
    assert (jobs["policy"], jobs["operator_policy"]) == ("p", "o")
    assert jobs["effective_policy_definition"] == {"max-length": 3, "dead-letter-exchange": "d"}
    assert jobs["arguments"] == {}
    assert (logs["policy"], logs["operator_policy"], logs["effective_policy_definition"]) == (None, None, {})


def test_queue_says_where_each_setting_comes_from(api: ApiDriver) -> None:
    """An argument that was changed while the queue ran counts in place of the declared one."""
    declared = {
        "x-max-length": 5,
        "x-message-ttl": 900,
        "x-overflow": "reject-publish",
        "x-delivery-limit": 3,
    }
    api("PUT", "queues/%2F/jam", {"durable": True, "arguments": declared})
    api("PATCH", "queues/%2F/jam", {"arguments": {"x-max-length": 8, "x-delivery-limit": 4}})
    api(
        "PUT",
        "policies/%2F/p",
        SHORT | {"definition": {"max-length": 5, "message-ttl": 1000, "queue-mode": "lazy"}},
    )
    api("PUT", "operator-policies/%2F/o", SHORT | {"definition": {"expires": 70_000}})
    settings = api("GET", "queues/%2F/jam").json["settings"]
    assert {key: (each["value"], each["source"], each["policy"]) for key, each in settings.items()} == {
        "max-length": (5, "policy", "p"),
        "message-ttl": (900, "argument", None),
        "overflow": ("reject-publish", "argument", None),
        "delivery-limit": (4, "change", None),
        "queue-mode": ("lazy", "policy", "p"),
        "expires": (70_000, "operator_policy", "o"),
    }


def test_error_names_each_invalid_field(api: ApiDriver) -> None:
    """So a form can say it beside the field."""
    definition = {"max-length": "many", "overflow": "drop-head", "cups": 2}
    answer = api("PUT", "policies/%2F/p", {"pattern": "(", "definition": definition})
    assert (answer.status, answer.json["fields"]) == (
        400,
        {
            "pattern": "invalid pattern '(': missing )",
            "max-length": '"many" is not a valid maximum length: '
            "expected a whole number without separators (messages, from 0)",
            "cups": "2 cannot be set: such a policy has no setting with this name",
        },
    )


def test_exchange_names_its_policy(api: ApiDriver) -> None:
    api("PUT", "policies/%2F/p", {"pattern": "fan", "definition": {"alternate-exchange": "amq.direct"}})
    assert api("GET", "exchanges/%2F/amq.fanout").json["policy"] == "p"
    assert "policy" not in api("GET", "exchanges/%2F/amq.direct").json


@pytest.mark.parametrize(
    ("body", "reason"),
    [
        ({}, "[{key_missing,pattern},{key_missing,definition}]"),
        (SHORT | {"definition": {}}, "Validation failed\n\nno policy provided\n"),
        (
            SHORT | {"definition": {"max-lenght": 1}},
            'Validation failed\n\n[{<<"max-lenght">>,1}] are not recognised policy settings\n',
        ),
        (SHORT | {"definition": []}, "definition must be an object"),
        (SHORT | {"priority": "high"}, "priority must be an integer"),
        (SHORT | {"pattern": 5}, "pattern must be a string"),
        (SHORT | {"pattern": "\ud800"}, "a name or a text is not valid Unicode"),
        (SHORT | {"pattern": "("}, "invalid pattern '(': missing )"),
        (SHORT | {"definition": {"ha-mode": 1 << 70}}, f"invalid arguments: {1 << 70} is out of range"),
    ],
)
def test_invalid_policy_is_rejected(api: ApiDriver, body: Any, reason: str) -> None:
    answer = api("PUT", "policies/%2F/p", body)
    assert (answer.status, answer.json["reason"]) == (400, reason)
    assert api("GET", "policies").json == []


@pytest.mark.parametrize(
    ("tag", "kind", "statuses"),
    [
        ("management", "policies", (200, 401, 401)),
        ("policymaker", "policies", (200, 201, 200)),
        ("monitoring", "policies", (200, 401, 401)),
        ("policymaker", "operator-policies", (200, 401, 404)),
        ("administrator", "operator-policies", (200, 201, 200)),
    ],
)
def test_policy_access_depends_on_tags(
    api: ApiDriver, tag: str, kind: str, statuses: tuple[int, ...]
) -> None:
    api.add_user("mia", tag, vhost="/")
    calls: list[tuple[str, str, Any]] = [
        ("GET", kind, None),
        ("PUT", f"{kind}/%2F/p", SHORT),
        ("GET", f"{kind}/%2F/p", None),
    ]
    found = [api(method, path, body, user="mia").status for method, path, body in calls]
    assert tuple(found) == statuses


def test_parameters_are_kept(api: ApiDriver, caplog: pytest.LogCaptureFixture) -> None:
    """The log does not show their values: they may hold the password of another broker."""
    body = {"value": {"src-uri": "amqp://u:secret@h", "delays": [1.5, None]}, "vhost": "/", "name": "s"}
    with caplog.at_level("INFO"):
        assert api("PUT", "parameters/tool/%2F/s", body).status == 201
    assert "tool" in caplog.text
    assert "secret" not in caplog.text
    assert api("PUT", "parameters/tool/%2F/s", body).status == 204
    shown = {"vhost": "/", "component": "tool", "name": "s", "value": body["value"]}
    for path in ("parameters", "parameters/tool", "parameters/tool/%2F"):
        assert api("GET", path).json == [shown]
    assert api("GET", "parameters/other").json == []
    assert api("GET", "parameters/tool/%2F/s").json == shown
    assert api("DELETE", "parameters/tool/%2F/s").status == 204
    assert api("GET", "parameters/tool/%2F/s").status == 404


@pytest.mark.parametrize("value", [{}, {"uri": None}, "amqp://other"])
def test_upstream_without_address_is_refused(api: ApiDriver, value: Any) -> None:
    """RabbitMQ would refuse to import it."""
    assert api("PUT", "parameters/federation-upstream/%2F/up", {"value": value}).status == 400
    good = {"value": {"uri": ["amqp://other"]}}
    assert api("PUT", "parameters/federation-upstream/%2F/up", good).status == 201


def test_global_parameters_have_no_vhost(api: ApiDriver) -> None:
    assert api("PUT", "global-parameters/mqtt_port_to_vhost_mapping", {"value": 5}).status == 201
    shown = {"name": "mqtt_port_to_vhost_mapping", "value": 5}
    assert api("GET", "global-parameters").json == [shown]
    assert api("GET", "global-parameters/mqtt_port_to_vhost_mapping").json == shown
    assert api("GET", "parameters").json == []
    assert api("DELETE", "global-parameters/mqtt_port_to_vhost_mapping").status == 204
    assert api("GET", "global-parameters").json == []


def test_reserved_component_points_to_its_resource(api: ApiDriver) -> None:
    answer = api("PUT", "parameters/vhost-limits/%2F/limits", {"value": {"max-queues": 5}})
    assert (answer.status, answer.json["reason"]) == (
        400,
        "vhost-limits is not a parameter: use /api/vhost-limits",
    )


def test_log_levels_are_validated(api: ApiDriver) -> None:
    """This is the only global parameter that the nodes read themselves."""
    path = "global-parameters/log_levels"
    refused = api("PUT", path, {"value": {"logins": "loud"}})
    assert (refused.status, refused.json["error"]) == (400, "bad_request")
    assert refused.json["reason"].startswith("the level of logins must be one of debug, ")
    assert api("PUT", path, {"value": {"logins": "debug"}}).status == 201


@pytest.mark.parametrize(
    ("name", "value", "statuses"),
    [("log_levels", {}, [401, 401]), ("protected_from_deletion:%2F", True, [401, 401]), ("a", 1, [204, 204])],
)
def test_policymaker_changes_no_global_parameter_of_an_administrator(
    api: ApiDriver, name, value, statuses
) -> None:
    api.add_user("mia", "policymaker", vhost="/")
    path, body = f"global-parameters/{name}", {"value": value}
    assert api("PUT", path, body).status == 201
    assert [api("PUT", path, body, user="mia").status, api("DELETE", path, user="mia").status] == statuses

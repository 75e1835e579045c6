"""An argument that does nothing is shown as that, with the name that may have been meant."""

from typing import Any

import pytest

from node.cli.effects import describe_ignored_arguments
from node.management.api.warnings import HEADER
from node.management.effects.names import nearest_argument
from tests.management.api.client import ApiDriver
from tests.management.api.resources.config.policies import POLICY, QUEUE, policy


def declared(api: ApiDriver, arguments: dict[str, Any]) -> Any:
    assert api("PUT", QUEUE, {"durable": True, "arguments": arguments}).status == 201
    return api("GET", QUEUE).json


@pytest.mark.parametrize(
    ("name", "meant"),
    [
        ("delivery-rate", "x-delivery-rate"),
        ("x-delivery-rte", "x-delivery-rate"),
        ("x_max_length", "x-max-length"),
        ("X-Max-Length", "x-max-length"),
        ("maxLength", "x-max-length"),
        ("x-max-lenght", "x-max-length"),
        ("x-message-ttl ", "x-message-ttl"),
        ("x-ttl", "x-message-ttl"),
        ("x-dlx", "x-dead-letter-exchange"),
        ("x-priority", "x-max-priority"),
        ("owner", None),
        ("type", None),
        ("x-queue-mode", None),
        ("x-ha-policy", None),
        ("x-cache-size", None),
        ("x-internal-purpose", None),
    ],
)
def test_nearest_name(name: str, meant: str | None) -> None:
    assert nearest_argument(name) == meant


def test_argument_without_its_prefix_is_no_setting() -> None:
    api = ApiDriver()
    queue = declared(api, {"delivery-rate": "6/m"})
    assert "did you mean x-delivery-rate?" in queue["settings"]["delivery-rate"]["no_effect"]
    assert queue["features"] == ["misspelled"]
    (line,) = describe_ignored_arguments(queue)
    assert line.startswith("the argument delivery-rate has no effect") and "x-delivery-rate" in line
    api("PUT", POLICY, policy({"delivery-rate": "9/m"}))
    queue = api("GET", "queues?settings=true").json[0]
    assert queue["settings"] == {"delivery-rate": {"value": "9/m", "source": "policy", "policy": "p"}}
    assert [each["suggestion"] for each in queue["ignored_arguments"]] == ["x-delivery-rate"]


@pytest.mark.parametrize(
    ("arguments", "reason"),
    [
        ({"owner": "me"}, "does not know"),
        ({"x-queue-mode": "lazy"}, "only because RabbitMQ has it"),
        ({"x-ha-policy": "all"}, "replicated without it"),
        ({"x-colocate": 5}, "not valid"),
        ({"x-unique-until": "delivered"}, "needs message-deduplication"),
        ({"x-delayed-retry-min": 5}, "needs delayed-retry-type"),
        ({"x-queue-type": "stream", "x-consumer-disconnected-timeout": 5}, "a stream does not have it"),
        ({"federation-upstream": "paris"}, "does not know"),
    ],
)
def test_reason_of_an_argument_without_effect(arguments: dict[str, Any], reason: str) -> None:
    queue = declared(ApiDriver(), arguments)
    (ignored,) = queue["ignored_arguments"]
    assert reason in ignored["reason"] and "misspelled" not in queue["features"]
    assert queue["settings"][ignored["name"].removeprefix("x-")]["no_effect"] == ignored["reason"]


def test_refusal_of_a_misspelled_name_suggests_the_right_one() -> None:
    api = ApiDriver()
    declared(api, {})
    for path in (QUEUE, f"dry-run/{QUEUE}"):
        refused = api("PATCH", path, {"arguments": {"delivery-rate": "6/m"}})
        assert refused.status == 400 and "did you mean x-delivery-rate?" in refused.json["reason"]
    fields = api("PUT", POLICY, policy({"x-delivery-rate": "6/m", "max-lenght": 1, "expires": "x"})).json[
        "fields"
    ]
    assert [each.partition("did you mean ")[2] for each in fields.values()] == [
        "delivery-rate?",
        "max-length?",
        "",
    ]


def test_exchange_names_an_argument_without_effect() -> None:
    api = ApiDriver()
    answer = api("PUT", "exchanges/%2F/wrong", {"arguments": {"x-alternate-exchange": "rest"}})
    assert answer.status == 201 and answer.headers[HEADER].endswith("write 'alternate-exchange'")
    for kind, arguments in (
        ("direct", {"alternate-exchange": "amq.fanout"}),
        ("x-delayed-message", {"x-delayed-type": "topic"}),
    ):
        answer = api("PUT", f"exchanges/%2F/{kind}", {"type": kind, "arguments": arguments})
        assert answer.status == 201 and HEADER not in answer.headers

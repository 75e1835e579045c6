"""Errors name the field and the cause in plain words, where clients of AMQP get RabbitMQ's terms."""

from typing import Any

import pytest

from tests.management.api.client import ApiDriver

RESERVED = "names that begin with 'amq.' are reserved for the broker: choose another"


@pytest.mark.parametrize("path", ["queues/%2F/q", f"queues/%2F/{'q' * 250}", "dry-run/queues/%2F/q"])
@pytest.mark.parametrize(
    ("key", "value", "cause"),
    [
        (
            "x-max-length",
            "1,000",
            "'1,000' is not valid: expected a whole number without separators (messages, from 0)",
        ),
        ("x-max-length", "1000", "'1000' is a text: write the number without quotes"),
        ("x-message-ttl", -1, "'-1' is not valid: expected a duration, 0 to ten years"),
        (
            "x-overflow",
            "drop",
            "'drop' is not valid: expected one of drop-head, reject-publish, reject-publish-dlx",
        ),
        ("x-dead-letter-routing-key", "k", "it needs x-dead-letter-exchange too"),
        ("x-dead-letter-exchange", 5, "expected the name of an exchange, as a text"),
        ("x-max-age", "1h", "a queue of the type classic does not take it"),
    ],
)
def test_invalid_argument_of_a_new_queue(path: str, key: str, value: Any, cause: str) -> None:
    refused = ApiDriver()("PUT", path, {"durable": True, "arguments": {key: value}})
    assert (refused.status, refused.json["fields"]) == (400, {key: cause})
    assert refused.json["reason"].startswith(f"invalid arg '{key}' for queue 'q")
    assert refused.json["reason"].endswith(cause)


@pytest.mark.parametrize("path", ["queues/%2F/q", "dry-run/queues/%2F/q"])
def test_invalid_change_of_an_argument(path: str) -> None:
    api = ApiDriver()
    api("PUT", "queues/%2F/q", {"durable": True})
    refused = api("PATCH", path, {"arguments": {"x-max-length": -1}})
    assert refused.json["fields"]["x-max-length"].startswith("'-1' is not valid")


@pytest.mark.parametrize("kind", ["queues", "exchanges"])
def test_reserved_name_keeps_the_status_of_rabbitmq(kind: str) -> None:
    refused = ApiDriver()("PUT", f"{kind}/%2F/amq.mine", {})
    assert (refused.status, refused.json["reason"], refused.json["fields"]) == (
        401,
        RESERVED,
        {"name": RESERVED},
    )


def test_invalid_expiration() -> None:
    message = {
        "routing_key": "q",
        "payload": "",
        "payload_encoding": "string",
        "properties": {"expiration": "-1"},
    }
    refused = ApiDriver()("POST", "exchanges/%2F/amq.direct/publish", message)
    assert refused.json["fields"]["expiration"].startswith("expected whole milliseconds")


def test_member_of_the_wrong_type() -> None:
    refused = ApiDriver()("PUT", "policies/%2F/p", {"pattern": "", "definition": {}, "priority": "1,000"})
    assert refused.json["fields"] == {"priority": "must be an integer"}


@pytest.mark.parametrize(
    ("path", "body"),
    [("bindings/%2F/e/amq.direct/q/ordres", {}), ("queues/%2F/q/messages/move", {"to": "ordres"})],
)
def test_misspelt_target_is_named(path: str, body: Any) -> None:
    api = ApiDriver()
    api("PUT", "queues/%2F/q", {"durable": True})
    refused = api("POST", path, body)
    assert (refused.status, "no queue 'ordres'" in refused.json["reason"]) == (404, True)

"""A setting that does nothing without another one says so, however it was set."""

from typing import Any

import pytest

from node.cli.main import main
from node.management.api.warnings import HEADER
from tests.management.api.client import ApiDriver
from tests.management.api.resources.config.policies import POLICY, QUEUE, policy
from tests.management.api.sockets import served

__all__ = ["served"]

RETRY = {"delayed-retry-type": "failed"}


@pytest.mark.parametrize(
    ("given", "key", "missing"),
    [
        (RETRY, "delayed-retry-type", {"delayed-retry-min": 5}),
        ({"delayed-retry-type": "returned"}, "delayed-retry-type", {"delayed-retry-min": 5}),
        (RETRY | {"delayed-retry-min": 0}, "delayed-retry-type", {"delayed-retry-min": 5}),
        (RETRY | {"delayed-retry-max": 9}, "delayed-retry-max", {"delayed-retry-min": 5}),
        (
            RETRY | {"delayed-retry-min": 20, "delayed-retry-max": 9},
            "delayed-retry-max",
            {"delayed-retry-min": 5},
        ),
        ({"delayed-retry-min": 5}, "delayed-retry-min", RETRY),
        ({"overflow": "reject-publish"}, "overflow", {"max-length": 5}),
        ({"overflow": "reject-publish"}, "overflow", {"max-length-bytes": 0}),
        (
            {"dead-letter-strategy": "at-least-once"},
            "dead-letter-strategy",
            {"dead-letter-exchange": "amq.fanout"},
        ),
        ({"retain-acked-bytes": 5}, "retain-acked-bytes", {"retain-acked": "1h"}),
        ({"unique-until": "acked"}, "unique-until", {"message-deduplication": True}),
    ],
)
def test_policy_and_declaration_name_what_is_missing(
    given: dict[str, Any], key: str, missing: dict[str, Any]
) -> None:
    api, needed = ApiDriver(), next(iter(missing))

    def is_named(path: str, body: dict[str, Any]) -> bool:
        answer = api("PUT", f"dry-run/{path}", body).json
        reasons = [each["reason"] for each in answer["warnings"] + answer["overridden"]]
        return any(key in each and "has no effect" in each and needed in each for each in reasons)

    assert is_named(POLICY, policy(given))
    assert is_named(
        QUEUE, {"durable": True, "arguments": {f"x-{name}": each for name, each in given.items()}}
    )
    api("PUT", QUEUE, {"durable": True})
    assert is_named(POLICY, policy(given))
    api("PUT", POLICY, policy(given))
    assert needed in api("GET", QUEUE).json["settings"][key]["no_effect"]
    assert api("PUT", f"{POLICY}?effects=true", policy(given | missing)).json["overridden"] == []
    assert "no_effect" not in api("GET", QUEUE).json["settings"][key]


def test_what_is_missing_may_come_from_the_queue() -> None:
    api = ApiDriver()
    api("PUT", QUEUE, {"durable": True, "arguments": {"x-delayed-retry-min": 5}})
    assert HEADER not in api("PUT", POLICY, policy(RETRY)).headers


def test_quota_of_the_vhost_is_no_limit_for_overflow() -> None:
    api = ApiDriver()
    api("PUT", "vhost-limits/%2F/max-stored-bytes", {"value": 1 << 30})
    api("PUT", QUEUE, {"durable": True})
    assert (
        "needs max-length"
        in api("PATCH", QUEUE, {"arguments": {"x-overflow": "reject-publish"}}).headers[HEADER]
    )


def test_federation_needs_its_upstream() -> None:
    api, federated = ApiDriver(), policy({"federation-upstream": "paris"})
    assert "until there is an upstream" in api("PUT", POLICY, federated).headers[HEADER]
    api("PUT", "parameters/federation-upstream/%2F/paris", {"value": {"uri": "amqp://127.0.0.1:1"}})
    assert HEADER not in api("PUT", POLICY, federated).headers


@pytest.mark.usefixtures("served")
def test_answer_gives_durations_in_words(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["queues", "declare", "jobs", "--argument", "x-expires=1h"]) == 0
    assert main(["policies", "set", "p", "jobs", "message-ttl=90s", "expires=2h"]) == 0
    notes = capsys.readouterr().err
    assert "message-ttl none -> 1 minute 30 seconds" in notes
    assert (
        "expires 2 hours of the policy 'p' is overridden: its own argument sets the stricter 1 hour" in notes
    )

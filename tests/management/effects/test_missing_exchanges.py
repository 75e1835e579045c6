"""A setting that names an exchange which does not exist gets a warning, before it is stored."""

from typing import Any

import pytest

from tests.management.api.client import ApiDriver
from tests.management.api.resources.config.policies import POLICY, QUEUE, policy

ROUTES = [
    (POLICY, policy({"dead-letter-exchange": "spare"})),
    (POLICY, policy({"alternate-exchange": "spare"})),
    (QUEUE, {"durable": True, "arguments": {"x-dead-letter-exchange": "spare"}}),
    ("exchanges/%2F/front", {"arguments": {"alternate-exchange": "spare"}}),
]


def reasons(api: ApiDriver, method: str, path: str, body: Any) -> list[str]:
    return [each["reason"] for each in api(method, f"dry-run/{path}", body).json["warnings"]]


@pytest.mark.parametrize(("path", "body"), ROUTES)
def test_dry_run_warns_until_the_exchange_is_declared(path: str, body: Any) -> None:
    api = ApiDriver()
    (reason,) = reasons(api, "PUT", path, body)
    assert "there is no exchange 'spare'" in reason
    assert api("GET", path).status == 404
    api("PUT", "exchanges/%2F/spare", {})
    assert reasons(api, "PUT", path, body) == []


def test_change_of_a_running_queue_warns() -> None:
    api = ApiDriver()
    api("PUT", QUEUE, {"durable": True})
    (reason,) = reasons(api, "PATCH", QUEUE, {"arguments": {"x-dead-letter-exchange": "spare"}})
    assert "there is no exchange 'spare'" in reason
    assert reasons(api, "PATCH", QUEUE, {"arguments": {"x-dead-letter-exchange": ""}}) == []


def test_policy_that_keeps_its_exchange_is_not_warned_again() -> None:
    api = ApiDriver()
    api("PUT", POLICY, policy({"dead-letter-exchange": "spare"}))
    assert reasons(api, "PUT", POLICY, policy({"dead-letter-exchange": "spare", "max-length": 1})) == []


def test_dry_runs_need_what_their_requests_need() -> None:
    api = ApiDriver()
    api("PUT", "users/dev", {"password": "right", "tags": "management"})
    api("PUT", "permissions/%2F/dev", {"configure": "^own$", "write": "", "read": ""})
    for kind in ("queues", "exchanges"):
        assert api("PUT", f"dry-run/{kind}/%2F/own", {}, user="dev").status == 200
        assert api("PUT", f"dry-run/{kind}/%2F/other", {}, user="dev").status == 401
    api("PUT", "queues/%2F/own", {"durable": True})
    assert (
        api("PATCH", "dry-run/queues/%2F/own", {"arguments": {"x-max-length": 1}}, user="dev").status == 401
    )

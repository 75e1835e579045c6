"""The dry runs that warn before the last administrator goes."""

from typing import Any

import pytest

from tests.management.api.client import ApiDriver

REQUESTS = [
    ("DELETE", "dry-run/users/guest", None),
    ("PUT", "dry-run/users/guest", {"tags": "monitoring", "password": "secret"}),
    ("PUT", "dry-run/users/guest", {"tags": "administrator"}),
    ("POST", "definitions?dry_run=true", {"users": [{"name": "guest", "tags": []}]}),
]


def locked_out(api: ApiDriver, method: str, path: str, body: Any) -> list[str]:
    response = api(method, path, body)
    assert response.status == 200
    return [each["name"] for each in response.json.get("warnings", ()) if each["effect"] == "locks_out"]


@pytest.mark.parametrize(("method", "path", "body"), REQUESTS)
def test_only_another_administrator_with_a_password_ends_the_warning(
    method: str, path: str, body: Any
) -> None:
    api = ApiDriver()
    assert locked_out(api, method, path, body) == ["guest"]
    api("PUT", "users/anna", {"tags": "administrator"})
    assert locked_out(api, method, path, body) == ["guest"]
    api("PUT", "users/anna", {"tags": "administrator", "password": "secret"})
    assert locked_out(api, method, path, body) == []


def test_import_may_hand_over_to_a_new_administrator() -> None:
    api = ApiDriver()
    users = [{"name": "guest", "tags": []}, {"name": "anna", "tags": ["administrator"], "password": "secret"}]
    assert locked_out(api, "POST", "definitions?dry_run=true", {"users": users}) == []


def test_import_without_a_password_keeps_the_present_one() -> None:
    users = [{"name": "guest", "tags": ["administrator", "monitoring"]}]
    assert locked_out(ApiDriver(), "POST", "definitions?dry_run=true", {"users": users}) == []

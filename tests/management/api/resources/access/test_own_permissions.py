"""Callers can read their own permissions, and apply them to names."""

from typing import Any

import pytest

from node.session.access.token_scopes import Identity, read_scopes
from tests.management.api.client import ApiDriver

PATTERNS = {"configure": "", "write": "^amq.default$", "read": "(?i)^jobs"}


@pytest.fixture
def api() -> ApiDriver:
    api = ApiDriver()
    api.add_vhost("other")
    api.add_user("mia", "management")
    api("PUT", "permissions/%2F/mia", PATTERNS)
    return api


def test_patterns_are_listed_for_vhosts_with_permissions(api: ApiDriver) -> None:
    assert api("GET", "whoami/permissions", user="mia").json == [{"vhost": "/", **PATTERNS}]


def test_the_administrator_tag_gives_no_permissions(api: ApiDriver) -> None:
    assert [row["vhost"] for row in api("GET", "whoami/permissions").json] == ["/"]
    allowed = api("POST", "whoami/permissions/other", {"names": ["jobs"]}).json
    assert allowed == {"configure": [], "write": [], "read": []}


def test_names_are_checked_per_action(api: ApiDriver) -> None:
    body = {"names": ["JOBS.1", "old-jobs", "amq.default", "\ud800"]}
    allowed = api("POST", "whoami/permissions/%2F", body, user="mia").json
    assert allowed == {"configure": [], "write": ["amq.default"], "read": ["JOBS.1"]}
    assert api("POST", "whoami/permissions/other", body, user="mia").status == 401


def test_a_token_has_its_scopes(api: ApiDriver, monkeypatch: pytest.MonkeyPatch) -> None:
    scopes = ["tag:administrator", "read:other/*", "write:other/a.*", "write:other/b"]

    async def identify(_user: str, _password: str, _address: str) -> Identity:
        return Identity("guest", read_scopes(scopes, "", 2**40))

    monkeypatch.setattr(api.node.status, "identify", identify)
    patterns = {"vhost": "other", "configure": "", "write": r"^a\..*$|^b$", "read": ".*"}
    assert api("GET", "whoami/permissions").json == [patterns]
    allowed = api("POST", "whoami/permissions/other", {"names": ["a.1", "a1"]}).json
    assert allowed == {"configure": [], "write": ["a.1"], "read": ["a.1", "a1"]}


@pytest.mark.parametrize("names", [None, "jobs", [1], ["x" * 256], 501 * ["x"]])
def test_invalid_names_are_rejected(api: ApiDriver, names: Any) -> None:
    assert api("POST", "whoami/permissions/%2F", {"names": names}).status == 400

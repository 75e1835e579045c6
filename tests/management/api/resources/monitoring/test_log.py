"""The newest lines of the logs, over HTTP."""

import logging
from collections.abc import Iterator
from typing import Any

import pytest

from tests.management.api.client import ApiDriver


@pytest.fixture
def api() -> Iterator[ApiDriver]:
    """A node whose log has what its requests have written."""
    api_client = ApiDriver("n2")
    logger = logging.getLogger("node")
    level = logger.level
    logger.setLevel("DEBUG")
    logger.addHandler(api_client.lines)
    yield api_client
    logger.removeHandler(api_client.lines)
    logger.setLevel(level)


def lines(api: ApiDriver, query: str = "") -> list[dict[str, Any]]:
    answer = api("GET", f"log?{query}")
    assert answer.status == 200
    return list(answer.json["lines"])


def test_log_records_who_changed_what(api: ApiDriver) -> None:
    """The newest line comes first, and the nodes that do not answer are named."""
    api("PUT", "vhosts/shop")
    api("PUT", "vhosts/%3Cb%3E")
    newest, oldest = (lines(api, "text=added")[at] for at in (0, -1))
    assert (newest["node"], newest["area"], newest["level"]) == ("n1", "changes", "info")
    assert ("'<b>'" in newest["message"], "'shop'" in oldest["message"]) == (True, True)
    assert len(lines(api, "count=1")) == 1
    assert api("GET", "log").json["unreachable"] == ["n2"]
    assert api("GET", "log?node=n1").json["unreachable"] == []


@pytest.mark.parametrize("query", ["node=n2", "area=tls", "level=error", "text=none"])
def test_other_lines_are_left_out(api: ApiDriver, query: str) -> None:
    api("PUT", "vhosts/shop")
    assert lines(api, query) == []


@pytest.mark.parametrize("query", ["level=loud", "count=x"])
def test_invalid_search_is_rejected(api: ApiDriver, query: str) -> None:
    assert api("GET", f"log?{query}").status == 400


def test_only_monitors_read_the_log(api: ApiDriver) -> None:
    """A user who may manage one vhost would see the names of others."""
    for tag in ("management", "policymaker", "monitoring", "administrator"):
        api.add_user(tag, tag, vhost="/")
    answered = {
        tag: api("GET", "log", user=tag).status
        for tag in ("management", "policymaker", "monitoring", "administrator")
    }
    assert answered == {"management": 401, "policymaker": 401, "monitoring": 200, "administrator": 200}


def test_no_password_is_in_the_log(api: ApiDriver) -> None:
    """Whatever one does with them, also what is refused."""
    hashed = "c2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0"
    api("PUT", "users/anna", {"password": "secret", "tags": ""})
    api("PUT", "users/bo", {"password_hash": hashed, "tags": ""})
    api("PUT", "users/cy", {"password": ["secret"], "tags": ""})
    api("POST", "definitions", {"users": [{"name": "di", "password": "secret", "tags": []}]})
    api("POST", "definitions", {"users": [{"name": "di", "password": ["secret"], "tags": []}]})
    api("PUT", "global-parameters/x", {"value": {"uri": "amqp://anna:secret@host"}})
    api("GET", "whoami", Authorization="Basic c2VjcmV0OnNlY3JldA==", user=None)
    written = str(lines(api, "count=1000"))
    assert "user 'anna': added" in written
    assert ("secret" in written.replace("user 'secret'", ""), hashed in written) == (False, False)

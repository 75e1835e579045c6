"""The newest lines of the logs, over HTTP."""

import logging
from collections.abc import Iterator
from typing import Any

import pytest

from tests.management.api.client import Asking


@pytest.fixture
def ask() -> Iterator[Asking]:
    """A node whose log has what its requests have written."""
    asking = Asking("n2")
    logger = logging.getLogger("node")
    level = logger.level
    logger.setLevel("DEBUG")
    logger.addHandler(asking.lines)
    yield asking
    logger.removeHandler(asking.lines)
    logger.setLevel(level)


def lines(ask: Asking, query: str = "") -> list[dict[str, Any]]:
    answer = ask("GET", f"log?{query}")
    assert answer.status == 200
    return list(answer.json["lines"])


def test_log_tells_who_has_changed_what(ask: Asking) -> None:
    """The newest line comes first, and the nodes that do not answer are named."""
    ask("PUT", "vhosts/shop")
    ask("PUT", "vhosts/%3Cb%3E")
    newest, oldest = (lines(ask, "text=added")[at] for at in (0, -1))
    assert (newest["node"], newest["area"], newest["level"]) == ("n1", "changes", "info")
    assert ("'<b>'" in newest["message"], "'shop'" in oldest["message"]) == (True, True)
    assert len(lines(ask, "count=1")) == 1
    assert ask("GET", "log").json["unreachable"] == ask("GET", "log").json["silent"] == ["n2"]
    assert ask("GET", "log?node=n1").json["silent"] == []


@pytest.mark.parametrize("query", ["node=n2", "area=tls", "level=error", "text=none"])
def test_other_lines_are_left_out(ask: Asking, query: str) -> None:
    ask("PUT", "vhosts/shop")
    assert lines(ask, query) == []


@pytest.mark.parametrize("query", ["level=loud", "count=x"])
def test_senseless_search_is_refused(ask: Asking, query: str) -> None:
    assert ask("GET", f"log?{query}").status == 400


def test_only_monitors_read_the_log(ask: Asking) -> None:
    """A user who may manage one vhost would see the names of others."""
    for tag in ("management", "policymaker", "monitoring", "administrator"):
        ask.add_user(tag, tag, vhost="/")
    answered = {
        tag: ask("GET", "log", user=tag).status
        for tag in ("management", "policymaker", "monitoring", "administrator")
    }
    assert answered == {"management": 401, "policymaker": 401, "monitoring": 200, "administrator": 200}


def test_no_password_is_in_the_log(ask: Asking) -> None:
    """Whatever one does with them, also what is refused."""
    hashed = "c2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0"
    ask("PUT", "users/anna", {"password": "secret", "tags": ""})
    ask("PUT", "users/bo", {"password_hash": hashed, "tags": ""})
    ask("PUT", "users/cy", {"password": ["secret"], "tags": ""})
    ask("POST", "definitions", {"users": [{"name": "di", "password": "secret", "tags": []}]})
    ask("POST", "definitions", {"users": [{"name": "di", "password": ["secret"], "tags": []}]})
    ask("PUT", "global-parameters/x", {"value": {"uri": "amqp://anna:secret@host"}})
    ask("GET", "whoami", Authorization="Basic c2VjcmV0OnNlY3JldA==", user=None)
    written = str(lines(ask, "count=1000"))
    assert "user 'anna': added" in written
    assert ("secret" in written.replace("user 'secret'", ""), hashed in written) == (False, False)

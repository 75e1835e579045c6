"""Users and permissions: access checks, and which patterns are accepted."""

import pytest

from node.broker.metadata import changes as commands
from node.broker.metadata.accounts.passwords import hash_password, verify_password
from node.broker.metadata.accounts.permissions import (
    allows,
    check_pattern_sizes,
    expand_variables,
)
from node.broker.metadata.effects import UserChanged
from node.broker.version import Behaviour
from node.errors import PreconditionFailed
from tests.broker.metadata.driver import MetadataDriver
from tests.counting import counted

SALT = bytes(16)


def with_user(configure: str, write: str, read: str) -> MetadataDriver:
    driver = MetadataDriver()
    driver.run(
        commands.add_user(1, "u", b"salt", b"hash", ("b", "a")),
        commands.set_permissions(1, "u", "/", configure, write, read),
    )
    return driver


def test_password_of_guest_is_guest() -> None:
    """The initial hash is a constant, because every node must start with the same state."""
    guest = MetadataDriver().machine.accounts.user("guest")
    assert verify_password(guest, "guest")
    assert not verify_password(guest, "Guest")
    assert not verify_password(None, "guest")


def test_password_changes_with_the_user() -> None:
    """add_user for one who is there changes password and tags, and keeps the permissions."""
    driver = with_user(".*", "", "")
    driver.run(commands.add_user(1, "u", SALT, hash_password("secret", SALT)))
    assert driver.effects[0] == UserChanged("u", deleted=False)
    assert verify_password(driver.machine.accounts.user("u"), "secret")
    assert driver.machine.accounts.permission("u", "/") is not None


@pytest.mark.parametrize(
    ("action", "name", "allowed"),
    [
        ("configure", "mine.1", True),
        ("configure", "not-mine.1", False),
        ("write", "something", True),
        ("read", "x", False),
        ("read", "", False),
    ],
)
def test_access_is_as_the_patterns_say(action: str, name: str, allowed: bool) -> None:
    """Patterns are searched, an empty one allows nothing; the answer is the same the second time."""
    machine = with_user(r"^mine\.", "thing", "").machine
    for _ in range(2):
        assert (machine.accounts.check_access("u", "/", action, "queue", name) is None) is allowed


def test_access_error_names_resource_and_user() -> None:
    """403 with RabbitMQ's text; the default exchange is called amq.default."""
    machine = with_user("", "", "").machine
    error = machine.accounts.check_access("u", "/", "read", "queue", "q")
    assert error is not None
    assert error.reply_text == "ACCESS_REFUSED - access to queue 'q' in vhost '/' refused for user 'u'"
    error = machine.accounts.check_access("u", "/", "write", "exchange", "")
    assert error is not None
    assert error.text == "access to exchange 'amq.default' in vhost '/' refused for user 'u'"


def test_vhost_is_closed_without_permissions() -> None:
    """530 when connection.open asks for a vhost the user has no permissions in."""
    driver = with_user("", "", "")
    assert driver.machine.accounts.check_vhost_access("u", "/") is None
    driver.run(commands.clear_permissions(1, "u", "/"))
    error = driver.machine.accounts.check_vhost_access("u", "/")
    assert error is not None
    assert error.reply_text == "NOT_ALLOWED - access to vhost '/' refused for user 'u'"


def test_changed_permissions_take_effect_at_once() -> None:
    """What was allowed is refused after the change, and publishers' plans are stale."""
    driver = with_user(".*", ".*", ".*")
    assert driver.machine.accounts.check_access("u", "/", "read", "queue", "q") is None
    version = driver.machine.routes_version
    driver.run(commands.set_permissions(1, "u", "/", "", "", ""))
    assert driver.machine.accounts.check_access("u", "/", "read", "queue", "q") is not None
    assert driver.machine.routes_version > version
    driver.run(commands.delete_user(1, "u"))
    assert driver.machine.accounts.user("u") is None
    assert driver.machine.accounts.check_access("u", "/", "read", "queue", "q") is not None


@pytest.mark.parametrize(
    "pattern", ["(", "a" * 2049, r"(a)\1", "(?P<x>a)(?P=x)", "(a{200}){200}", "(a|b)*a(a|b){20}c"]
)
def test_pattern_is_refused(pattern: str) -> None:
    """Before it is logged: what is no pattern, is too long, or needs too large a table."""
    with pytest.raises(PreconditionFailed):
        commands.set_permissions(1, "u", "/", ".*", pattern, ".*")


@pytest.mark.parametrize(
    "pattern",
    [
        "",
        ".*",
        "^$",
        r"^(amq\.gen.*|amq\.default)$",
        "[(a+)]+",
        r"\(a+\)+",
        "[]|]*",
        "(ab)+c?",
        "^q[0-9]{1,3}$",
    ],
)
def test_pattern_is_accepted(pattern: str) -> None:
    """What people write."""
    assert commands.set_permissions(1, "u", "/", pattern, pattern, pattern)


@pytest.mark.parametrize(
    "pattern",
    ["(a+)+$", "(a|a)*b", "^.*a.*a.*a.*a.*b", "(a|a)" * 49 + "b", "a?" * 80 + "a" * 80 + "b", "a*b"],
)
def test_crafted_name_causes_no_backtracking(pattern: str) -> None:
    """Python's own expressions would need hours for it, and every client of the node would wait."""
    with counted() as work:
        assert not allows(pattern, "a" * 254 + "!")
    assert work.lines < 100 * 255 * len(pattern)


def test_pattern_that_cannot_be_read_allows_nothing() -> None:
    """An older release may have stored it."""
    assert [allows(pattern, "abc") for pattern in ("b", "x", "(")] == [True, False, False]


def test_variable_in_a_topic_pattern_matches_literally() -> None:
    """A user cannot choose a name that opens other routing keys."""
    pattern = expand_variables("^{username}[.]{vhost}$", "a.*|b-c", "/")
    assert [allows(pattern, key) for key in ("a.*|b-c./", "axx./", "b-c./")] == [True, False, False]


@pytest.mark.parametrize(
    ("pattern", "name", "is_allowed"),
    [
        ("^[[:alpha:]]$", "a", True),
        ("^[[:alpha:]]$", "a]", False),
        (r"a\Z", "a\n", True),
        ("^a{,}$", "a", False),
    ],
)
def test_simple_pattern_is_read_as_pcre_where_python_differs(
    pattern: str, name: str, *, is_allowed: bool
) -> None:
    """Patterns without groups are left to Python only if it reads them in the same way."""
    assert allows(pattern, name) == is_allowed


def test_long_pattern_is_applied_from_release_0_4_on() -> None:
    """Replicas of an older release refuse it, so all do until then."""
    check_pattern_sizes("a" * 256, version=Behaviour.RELEASE_0_4)
    with pytest.raises(PreconditionFailed, match="longer than 255"):
        check_pattern_sizes("a" * 256, version=Behaviour.RELEASE_0_3)

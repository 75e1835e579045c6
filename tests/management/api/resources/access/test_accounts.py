"""Users, virtual hosts, permissions and limits over HTTP."""

import hashlib
from base64 import b64encode
from typing import Any

import pytest

from node.broker.metadata.accounts.passwords import verify_password
from tests.management.api.client import Asking


@pytest.fixture
def ask() -> Asking:
    asking = Asking()
    asking.add_vhost("v/1")
    asking.add_user("u")
    return asking


ALL = {"configure": ".*", "write": ".*", "read": ".*"}


def test_user_is_added_changed_and_deleted(ask: Asking) -> None:
    """Tags are a list or a text. A change without a password leaves none that is right."""
    assert ask("PUT", "users/mia", {"password": "p", "tags": "policymaker,monitoring"}).status == 201
    shown = ask("GET", "users/mia").json
    assert (shown["name"], shown["tags"], shown["limits"]) == ("mia", ["policymaker", "monitoring"], {})
    assert verify_password(ask.core.metadata.accounts.user("mia"), "p")
    assert ask("PUT", "users/mia", {"tags": ["administrator"]}).status == 204
    assert not verify_password(ask.core.metadata.accounts.user("mia"), "")
    assert ask("DELETE", "users/mia").status == 204
    assert ask("DELETE", "users/mia").status == ask("GET", "users/mia").status == 404


@pytest.mark.parametrize(
    ("algorithm", "digest"),
    [
        ("rabbit_password_hashing_sha256", hashlib.sha256),
        ("rabbit_password_hashing_sha512", hashlib.sha512),
        ("rabbit_password_hashing_md5", hashlib.md5),
    ],
)
def test_hash_of_rabbitmq_is_taken(ask: Asking, algorithm: str, digest: Any) -> None:
    """So its users log in with their old passwords, and the hash can be taken along again."""
    stored = b64encode(b"salt" + digest(b"salt" + "pässword".encode()).digest()).decode()
    body = {"password_hash": stored, "hashing_algorithm": algorithm, "tags": ""}
    assert ask("PUT", "users/old", body).status == 201
    assert [verify_password(ask.core.metadata.accounts.user("old"), each) for each in ("pässword", "x")] == [
        True,
        False,
    ]
    shown = ask("GET", "users/old").json
    assert (shown["password_hash"], shown["hashing_algorithm"]) == (stored, algorithm)
    ask("PUT", "users/unnamed", {"password_hash": stored, "tags": ""})
    assert ask("GET", "users/unnamed").json["hashing_algorithm"] == algorithm


def test_hash_of_warren_can_be_taken_along(ask: Asking) -> None:
    ask("PUT", "users/a", {"password": "secret", "tags": ""})
    shown = ask("GET", "users/a").json
    assert ask("PUT", "users/b", shown).status == 201
    assert verify_password(ask.core.metadata.accounts.user("b"), "secret")


@pytest.mark.parametrize(
    "body",
    [
        {},
        {"tags": 5},
        {"tags": "", "password": 5},
        {"tags": "", "password": "a", "password_hash": "b"},
        {"tags": "", "password_hash": "no base64"},
        {"tags": "", "password_hash": "c2hvcnQ="},
        {"tags": "", "password_hash": "c2hvcnQ=", "hashing_algorithm": "none"},
        {"tags": "\ud800"},
        {"tags": "", "password": "\ud800"},
    ],
)
def test_user_is_refused(ask: Asking, body: Any) -> None:
    assert ask("PUT", "users/bad", body).status == 400
    assert ask.core.metadata.accounts.user("bad") is None


def test_many_users_are_deleted_at_once(ask: Asking) -> None:
    ask.add_user("w", vhost="/")
    assert [user["name"] for user in ask("GET", "users/without-permissions").json] == ["u"]
    assert ask("POST", "users/bulk-delete", {"users": ["u", "w", "none"]}).status == 204
    assert [user["name"] for user in ask("GET", "users").json] == ["guest"]


def test_vhost_is_made_with_all_permissions_for_its_maker(ask: Asking) -> None:
    """To make it again changes what is written about it, and nothing else."""
    assert ask("PUT", "vhosts/new", {"description": "d", "tags": "a,b"}).status == 201
    assert ask("GET", "permissions/new/guest").json == {"user": "guest", "vhost": "new", **ALL}
    assert ask("PUT", "permissions/new/guest", ALL).status == 204
    assert ask("PUT", "vhosts/new", {"tags": ["c"]}).status == 204
    shown = ask("GET", "vhosts/new").json
    assert (shown["description"], shown["tags"]) == ("d", ["c"])
    assert ask("DELETE", "vhosts/new").status == 204
    assert ask("DELETE", "vhosts/new").status == 404
    assert [vhost["name"] for vhost in ask("GET", "vhosts").json] == ["/", "v/1"]


def test_protected_vhost_is_not_deleted(ask: Asking) -> None:
    """It says so itself. To protect it twice, or to lift a protection twice, is no error."""
    for method, is_protected in (("POST", True), ("POST", True), ("DELETE", False), ("DELETE", False)):
        assert ask(method, "vhosts/v%2F1/deletion/protection").status == 204
        assert ask("GET", "vhosts/v%2F1").json["protected_from_deletion"] is is_protected
        if is_protected:
            refused = ask("DELETE", "vhosts/v%2F1")
            assert refused.status == 412
            assert refused.json["reason"] == "vhost 'v/1' is protected from deletion"
    assert ask("DELETE", "vhosts/v%2F1").status == 204
    assert ask("POST", "vhosts/v%2F1/deletion/protection").status == 404


def test_vhost_that_shall_be_traced_is_refused(ask: Asking) -> None:
    """Nobody should wait for copies of messages that never come."""
    assert ask("PUT", "vhosts/new", {"tracing": True}).status == 400
    assert ask("PUT", "vhosts/new", {"tracing": False}).status == 201


def test_permissions_are_set_listed_and_cleared(ask: Asking) -> None:
    assert ask("PUT", "permissions/v%2F1/u", {**ALL, "vhost": "v/1"}).status == 201
    row = {"user": "u", "vhost": "v/1", **ALL}
    for path in ("users/u/permissions", "vhosts/v%2F1/permissions"):
        assert ask("GET", path).json == [row]
    assert row in ask("GET", "permissions").json
    assert ask("DELETE", "permissions/v%2F1/u").status == 204
    assert ask("DELETE", "permissions/v%2F1/u").status == 404


def test_topic_permissions_are_set_listed_and_cleared(ask: Asking) -> None:
    body = {"exchange": "amq.topic", "write": "^{username}", "read": ".*"}
    assert [ask("PUT", "topic-permissions/%2F/u", body).status for _ in range(2)] == [201, 204]
    row = {"user": "u", "vhost": "/", **body}
    for path in ("", "/%2F/u"):
        assert ask("GET", f"topic-permissions{path}").json == [row]
    for path in ("users/u/topic-permissions", "vhosts/%2F/topic-permissions"):
        assert ask("GET", path).json == [row]
    assert ask("GET", "topic-permissions/%2F/u/amq.topic").json == row
    assert ask("DELETE", "topic-permissions/%2F/u/amq.direct").status == 404
    assert ask("DELETE", "topic-permissions/%2F/u").status == 204
    assert ask("GET", "topic-permissions").json == []


@pytest.mark.parametrize(
    ("path", "key", "name"), [("user-limits/u", "user", "u"), ("vhost-limits/%2F", "vhost", "/")]
)
def test_limits_are_set_listed_and_lifted(ask: Asking, path: str, key: str, name: str) -> None:
    assert ask("GET", path).json == []
    assert ask("PUT", f"{path}/max-connections", {"value": 5}).status == 204
    row = {key: name, "value": {"max-connections": 5}}
    assert ask("GET", path).json == ask("GET", path.partition("/")[0]).json == [row]
    for wrong in ({}, {"value": "5"}, {"value": True}, {"value": 1 << 70}):
        assert ask("PUT", f"{path}/max-connections", wrong).status == 400
    assert ask("PUT", f"{path}/max-nonsense", {"value": 5}).status == 400
    assert ask("DELETE", f"{path}/max-connections").status == 204
    assert ask("GET", path).json == []


@pytest.mark.parametrize(
    ("path", "body", "reason"),
    [
        ("permissions/%2F/u", {"configure": ""}, "[{key_missing,write},{key_missing,read}]"),
        ("permissions/none/u", ALL, "vhost_or_user_not_found"),
        ("permissions/%2F/none", ALL, "vhost_or_user_not_found"),
        (
            "permissions/%2F/u",
            {**ALL, "read": "(a"},
            "invalid pattern '(a': missing )",
        ),
        ("topic-permissions/%2F/u", {"write": "", "read": ""}, "[{key_missing,exchange}]"),
    ],
)
def test_refusal_says_what_is_wrong(ask: Asking, path: str, body: Any, reason: str) -> None:
    answer = ask("PUT", path, body)
    assert (answer.status, answer.json["reason"]) == (400, reason)


PATHS = (
    "users", "users/u", "users/without-permissions", "permissions", "permissions/%2F/u", "topic-permissions",
    "user-limits", "vhost-limits", "vhosts/%2F", "vhosts/%2F/permissions",
)  # fmt: skip


@pytest.mark.parametrize("tag", ["management", "policymaker", "monitoring"])
def test_only_administrators_see_and_change_accounts(ask: Asking, tag: str) -> None:
    """Whoever manages sees the own virtual hosts, and monitoring sees all."""
    ask.add_user("mia", tag, vhost="/")
    asked = [ask("GET", path, user="mia") for path in PATHS]
    asked += [ask("PUT", path, {}, user="mia") for path in ("users/x", "vhosts/x", "permissions/%2F/mia")]
    asked += [
        ask("DELETE", path, user="mia") for path in ("users/u", "vhosts/v%2F1", "user-limits/u/max-channels")
    ]
    assert {(answer.status, answer.json["reason"]) for answer in asked} == {(401, "Not administrator user")}
    seen = [vhost["name"] for vhost in ask("GET", "vhosts", user="mia").json]
    assert seen == (["/", "v/1"] if tag == "monitoring" else ["/"])


def test_limit_of_connections_does_not_shut_out_who_can_lift_it(ask: Asking) -> None:
    """The HTTP API uses AMQP for queues. The limit for AMQP connections does not stop it."""
    ask("PUT", "vhost-limits/%2F/max-connections", {"value": 0})
    assert ask("PUT", "queues/%2F/q").status == 201
    assert ask("DELETE", "queues/%2F/q").status == 204


def test_lists_say_where_users_may_enter_and_how_much_a_vhost_holds(ask: Asking) -> None:
    ask.alone.declare("jobs", "logs")
    ask.add_vhost("shop")
    ask.add_user("mia", "management", vhost="shop")
    assert {user["name"]: user["vhosts"] for user in ask("GET", "users").json}["mia"] == ["shop"]
    assert {vhost["name"]: vhost["queues"] for vhost in ask("GET", "vhosts").json}.items() >= {
        ("/", 2),
        ("shop", 0),
    }

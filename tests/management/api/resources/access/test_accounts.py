"""Users, virtual hosts, permissions and limits over HTTP."""

import hashlib
from base64 import b64encode
from typing import Any

import pytest

from node.broker.metadata.accounts.passwords import verify_password
from tests.management.api.client import ApiDriver


@pytest.fixture
def api() -> ApiDriver:
    api_client = ApiDriver()
    api_client.add_vhost("v/1")
    api_client.add_user("u")
    return api_client


ALL = {"configure": ".*", "write": ".*", "read": ".*"}


def test_user_is_added_changed_and_deleted(api: ApiDriver) -> None:
    """Tags are a list or a string. An update without a password removes the password."""
    assert api("PUT", "users/mia", {"password": "p", "tags": "policymaker,monitoring"}).status == 201
    shown = api("GET", "users/mia").json
    assert (shown["name"], shown["tags"], shown["limits"]) == ("mia", ["policymaker", "monitoring"], {})
    assert verify_password(api.core.metadata.accounts.user("mia"), "p")
    assert api("PUT", "users/mia", {"tags": ["administrator"]}).status == 204
    assert not verify_password(api.core.metadata.accounts.user("mia"), "")
    assert api("DELETE", "users/mia").status == 204
    assert api("DELETE", "users/mia").status == api("GET", "users/mia").status == 404


@pytest.mark.parametrize(
    ("algorithm", "digest"),
    [
        ("rabbit_password_hashing_sha256", hashlib.sha256),
        ("rabbit_password_hashing_sha512", hashlib.sha512),
        ("rabbit_password_hashing_md5", hashlib.md5),
    ],
)
def test_rabbitmq_password_hash_is_accepted(api: ApiDriver, algorithm: str, digest: Any) -> None:
    """Migrated users keep their passwords, and the hash can be exported again."""
    stored = b64encode(b"salt" + digest(b"salt" + "pässword".encode()).digest()).decode()
    body = {"password_hash": stored, "hashing_algorithm": algorithm, "tags": ""}
    assert api("PUT", "users/old", body).status == 201
    assert [verify_password(api.core.metadata.accounts.user("old"), each) for each in ("pässword", "x")] == [
        True,
        False,
    ]
    shown = api("GET", "users/old").json
    assert (shown["password_hash"], shown["hashing_algorithm"]) == (stored, algorithm)
    api("PUT", "users/unnamed", {"password_hash": stored, "tags": ""})
    assert api("GET", "users/unnamed").json["hashing_algorithm"] == algorithm


def test_warren_password_hash_round_trips(api: ApiDriver) -> None:
    api("PUT", "users/a", {"password": "secret", "tags": ""})
    shown = api("GET", "users/a").json
    assert api("PUT", "users/b", shown).status == 201
    assert verify_password(api.core.metadata.accounts.user("b"), "secret")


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
def test_user_is_refused(api: ApiDriver, body: Any) -> None:
    assert api("PUT", "users/bad", body).status == 400
    assert api.core.metadata.accounts.user("bad") is None


def test_many_users_are_deleted_at_once(api: ApiDriver) -> None:
    api.add_user("w", vhost="/")
    assert [user["name"] for user in api("GET", "users/without-permissions").json] == ["u"]
    assert api("POST", "users/bulk-delete", {"users": ["u", "w", "none"]}).status == 204
    assert [user["name"] for user in api("GET", "users").json] == ["guest"]


def test_vhost_creator_gets_full_permissions(api: ApiDriver) -> None:
    """A second PUT changes only its metadata."""
    assert api("PUT", "vhosts/new", {"description": "d", "tags": "a,b"}).status == 201
    assert api("GET", "permissions/new/guest").json == {"user": "guest", "vhost": "new", **ALL}
    assert api("PUT", "permissions/new/guest", ALL).status == 204
    assert api("PUT", "vhosts/new", {"tags": ["c"]}).status == 204
    shown = api("GET", "vhosts/new").json
    assert (shown["description"], shown["tags"]) == ("d", ["c"])
    assert api("DELETE", "vhosts/new").status == 204
    assert api("DELETE", "vhosts/new").status == 404
    assert [vhost["name"] for vhost in api("GET", "vhosts").json] == ["/", "v/1"]


def test_protected_vhost_is_not_deleted(api: ApiDriver) -> None:
    """It says so itself. To protect it twice, or to lift a protection twice, is no error."""
    for method, is_protected in (("POST", True), ("POST", True), ("DELETE", False), ("DELETE", False)):
        assert api(method, "vhosts/v%2F1/deletion/protection").status == 204
        assert api("GET", "vhosts/v%2F1").json["protected_from_deletion"] is is_protected
        if is_protected:
            refused = api("DELETE", "vhosts/v%2F1")
            assert refused.status == 412
            assert refused.json["reason"] == "vhost 'v/1' is protected from deletion"
    assert api("DELETE", "vhosts/v%2F1").status == 204
    assert api("POST", "vhosts/v%2F1/deletion/protection").status == 404


def test_vhost_tracing_is_switched_by_put_and_by_definitions_and_lists_its_exchange(api: ApiDriver) -> None:
    def shown() -> tuple[bool, bool, bool]:
        (exported,) = [each for each in api("GET", "definitions").json["vhosts"] if each["name"] == "new"]
        names = [each["name"] for each in api("GET", "exchanges/new").json]
        return api("GET", "vhosts/new").json["tracing"], "tracing" in exported, "amq.rabbitmq.trace" in names

    assert api("PUT", "vhosts/new", {"tracing": True}).status == 201
    assert api("PUT", "vhosts/new", {"description": "an omitted field keeps its value"}).status == 204
    assert shown() == (True, True, True)
    assert api("PUT", "vhosts/new", {"tracing": False}).status == 204
    assert shown() == (False, False, False)
    for fields, is_on in (({"tracing": True}, True), ({"tags": ["a"]}, True), ({"tracing": False}, False)):
        assert api("POST", "definitions", {"vhosts": [{"name": "new", **fields}]}).status < 300
        assert shown() == (is_on, is_on, is_on)


def test_permissions_are_set_listed_and_cleared(api: ApiDriver) -> None:
    assert api("PUT", "permissions/v%2F1/u", {**ALL, "vhost": "v/1"}).status == 201
    row = {"user": "u", "vhost": "v/1", **ALL}
    for path in ("users/u/permissions", "vhosts/v%2F1/permissions"):
        assert api("GET", path).json == [row]
    assert row in api("GET", "permissions").json
    assert api("DELETE", "permissions/v%2F1/u").status == 204
    assert api("DELETE", "permissions/v%2F1/u").status == 404


def test_topic_permissions_are_set_listed_and_cleared(api: ApiDriver) -> None:
    body = {"exchange": "amq.topic", "write": "^{username}", "read": ".*"}
    assert [api("PUT", "topic-permissions/%2F/u", body).status for _ in range(2)] == [201, 204]
    row = {"user": "u", "vhost": "/", **body}
    for path in ("", "/%2F/u"):
        assert api("GET", f"topic-permissions{path}").json == [row]
    for path in ("users/u/topic-permissions", "vhosts/%2F/topic-permissions"):
        assert api("GET", path).json == [row]
    assert api("GET", "topic-permissions/%2F/u/amq.topic").json == row
    assert api("DELETE", "topic-permissions/%2F/u/amq.direct").status == 404
    assert api("DELETE", "topic-permissions/%2F/u").status == 204
    assert api("GET", "topic-permissions").json == []


@pytest.mark.parametrize(
    ("path", "key", "name"), [("user-limits/u", "user", "u"), ("vhost-limits/%2F", "vhost", "/")]
)
def test_limits_are_set_listed_and_cleared(api: ApiDriver, path: str, key: str, name: str) -> None:
    assert api("GET", path).json == []
    assert api("PUT", f"{path}/max-connections", {"value": 5}).status == 204
    row = {key: name, "value": {"max-connections": 5}}
    assert api("GET", path).json == api("GET", path.partition("/")[0]).json == [row]
    for wrong in ({}, {"value": "5"}, {"value": True}, {"value": 1 << 70}):
        assert api("PUT", f"{path}/max-connections", wrong).status == 400
    assert api("PUT", f"{path}/max-nonsense", {"value": 5}).status == 400
    assert api("DELETE", f"{path}/max-connections").status == 204
    assert api("GET", path).json == []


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
def test_error_names_the_cause(api: ApiDriver, path: str, body: Any, reason: str) -> None:
    answer = api("PUT", path, body)
    assert (answer.status, answer.json["reason"]) == (400, reason)


PATHS = (
    "users", "users/u", "users/without-permissions", "permissions", "permissions/%2F/u", "topic-permissions",
    "user-limits", "vhost-limits", "vhosts/%2F", "vhosts/%2F/permissions",
)  # fmt: skip


@pytest.mark.parametrize("tag", ["management", "policymaker", "monitoring"])
def test_only_administrators_see_and_change_accounts(api: ApiDriver, tag: str) -> None:
    """The tag management sees its own vhosts, and monitoring sees all."""
    api.add_user("mia", tag, vhost="/")
    asked = [api("GET", path, user="mia") for path in PATHS]
    asked += [api("PUT", path, {}, user="mia") for path in ("users/x", "vhosts/x", "permissions/%2F/mia")]
    asked += [
        api("DELETE", path, user="mia") for path in ("users/u", "vhosts/v%2F1", "user-limits/u/max-channels")
    ]
    assert {(answer.status, answer.json["reason"]) for answer in asked} == {(401, "Not administrator user")}
    seen = [vhost["name"] for vhost in api("GET", "vhosts", user="mia").json]
    assert seen == (["/", "v/1"] if tag == "monitoring" else ["/"])


def test_connection_limit_does_not_lock_out_the_api(api: ApiDriver) -> None:
    """The HTTP API uses AMQP for queues. The limit for AMQP connections does not stop it."""
    api("PUT", "vhost-limits/%2F/max-connections", {"value": 0})
    assert api("PUT", "queues/%2F/q").status == 201
    assert api("DELETE", "queues/%2F/q").status == 204


def test_lists_show_user_vhosts_and_vhost_totals(api: ApiDriver) -> None:
    api.alone.declare("jobs", "logs")
    api.add_vhost("shop")
    api.add_user("mia", "management", vhost="shop")
    assert {user["name"]: user["vhosts"] for user in api("GET", "users").json}["mia"] == ["shop"]
    assert {vhost["name"]: vhost["queues"] for vhost in api("GET", "vhosts").json}.items() >= {
        ("/", 2),
        ("shop", 0),
    }

"""What scopes allow, as RabbitMQ reads them."""

import pytest

from node.session.access.token_scopes import Grant, is_token, matches, read_scopes, read_wildcard

PREFIX = "rabbitmq."
NOW_MS = 1_000_000
ENDS_S = 2000


def grant(*scopes: str) -> Grant:
    return read_scopes([PREFIX + scope for scope in scopes], PREFIX, ENDS_S)


def may(scope: str, action: str = "read", vhost: str = "/", name: str = "q") -> bool:
    return grant(scope).check_access("u", vhost, action, "queue", name, now_ms=NOW_MS) is None


@pytest.mark.parametrize(
    ("pattern", "name", "is_match"),
    [
        ("*", "", True),
        ("*", "anything", True),
        ("a", "a", True),
        ("a", "ab", False),
        ("a*", "ab", True),
        ("a*", "ba", False),
        ("*b", "ab", True),
        ("*b", "abc", False),
        ("a*b", "ab", True),
        ("a*b", "a-b-b", True),
        ("a*a", "a", False),
        ("a*b*c", "a1b2c", True),
        ("a*b*c", "a1c2b", False),
        ("a**c", "abc", True),
        ("%2F", "/", True),
        ("100%25", "100%", True),
        ("a%2Ab", "a*b", True),
        ("a%2Ab", "axb", False),
        ("", "", True),
        ("", "a", False),
        (".", "a", False),
    ],
)
def test_star_stands_for_any_text(pattern: str, name: str, is_match: bool) -> None:
    """And an encoded character for itself."""
    assert matches(read_wildcard(pattern), name) is is_match


@pytest.mark.parametrize(
    ("scope", "is_allowed"),
    [
        ("read:%2F/q", True),
        ("read:*/*", True),
        ("read:*/*/a", True),
        ("write:*/*", False),
        ("read:v/*", False),
        ("read:%2F/r*", False),
        ("read:*", False),
        ("read://q", False),
        ("read:*/*/*/*", False),
        ("reads:*/*", False),
        ("read", False),
        ("", False),
    ],
)
def test_scope_allows_an_action_in_a_vhost(scope: str, is_allowed: bool) -> None:
    assert may(scope) is is_allowed


def test_scope_of_another_service_allows_nothing() -> None:
    assert read_scopes(["read:*/*", "other.read:*/*", "other.tag:administrator"], PREFIX, ENDS_S) == grant()


def test_default_exchange_has_its_name() -> None:
    """As in the patterns of other users."""
    assert may("write:*/amq.default", "write", name="")


def test_any_permission_opens_the_vhost() -> None:
    token = grant("read:v*/none", "tag:administrator")
    assert [token.check_vhost("u", vhost, NOW_MS) is None for vhost in ("v1", "/")] == [True, False]


def test_routing_keys_need_a_third_part() -> None:
    """Without it, a scope allows no routing key of a topic exchange. RabbitMQ's reads them so, too."""
    for scope, allowed in (("write:*/*", ""), ("write:*/x/a.*", "a.b"), ("write:*/*/*", "a.b c")):
        token = grant(scope)
        keys = ("a.b", "c")
        is_free = [token.check_topic("u", "/", "write", "x", (key,), now_ms=NOW_MS) is None for key in keys]
        assert [key for key, each in zip(keys, is_free, strict=True) if each] == allowed.split()


def test_tags_are_scopes() -> None:
    assert grant("tag:monitoring", "tag:impersonator").tags == ("monitoring", "impersonator")


def test_expired_token_allows_nothing_and_says_so() -> None:
    """In the words of RabbitMQ, which clients may look for."""
    token = grant("read:*/*/*")
    assert token.check_access("u", "/", "read", "queue", "q", now_ms=ENDS_S * 1000 - 1) is None
    error = token.check_access("u", "/", "read", "queue", "q", now_ms=ENDS_S * 1000 + 1500)
    assert error is not None
    assert error.reply_text == (
        "ACCESS_REFUSED - access to queue 'q' in vhost '/' refused for user 'u', backend "
        'rabbit_auth_backend_oauth2 returned an error: "Provided JWT token has expired at timestamp 2000 '
        '(validated at 2001)"'
    )
    assert token.check_topic("u", "/", "read", "x", ("a",), now_ms=ENDS_S * 1000) is not None
    assert token.check_vhost("u", "/", ENDS_S * 1000) is not None


@pytest.mark.parametrize(
    ("password", "is_one"),
    [
        ("eyJhbGciOiJSUzI1NiJ9.eyJhIjoxfQ.c2ln", True),
        ("eyJhbGciOiJub25lIn0.eyJhIjoxfQ.", True),
        ("guest", False),
        ("a.b.c", False),
        ("eyJh.b", False),
        ("eyJh.b.c.d", False),
        ("eyJh.b.c\n", False),
    ],
)
def test_token_is_known_by_its_form(password: str, is_one: bool) -> None:
    """All else is a password."""
    assert is_token(password) is is_one


def may_read(scope: str, vhost: str, queue: str, **claims: object) -> bool:
    found = read_scopes([scope], "", ENDS_S, claims)
    return found.check_access("u", vhost, "read", "queue", queue, now_ms=0) is None


@pytest.mark.parametrize("text", ["*", "a*", "a/b", "%2A", "a+b", "a b", "{vhost}", "{sub}", "auth0|ü"])
def test_text_of_a_variable_is_never_a_pattern(text: str) -> None:
    names = {text, "a", "ab", "*", "a b", "v"}
    assert [name for name in names if may_read("read:v/{sub}", "v", name, sub=text)] == [text]
    assert [name for name in names if may_read("read:*/{vhost}", text, name)] == [text]


@pytest.mark.parametrize("team", [None, "", 7, ["a"], "a" * 256])
def test_variable_without_a_text_means_itself(team: object) -> None:
    """It does not vanish, which would leave the star alone."""
    names = ["a", "team", "7", "{team}"]
    assert [name for name in names if may_read("read:v/{team}*", "v", name, team=team)] == ["{team}"]


def test_claim_makes_no_tag_and_no_variable() -> None:
    assert read_scopes(["tag:{sub}"], "", ENDS_S, {"sub": "administrator"}).tags == ("{sub}",)
    assert not may_read("read:v/{{sub}}", "v", "v", sub="vhost")


def test_a_key_names_the_id_of_an_mqtt_client_unless_a_claim_has_that_name() -> None:
    """A client chooses its id, so the id must not replace what the issuer has signed."""

    def allowed(key: str, client_id: str | None, claims: dict[str, object]) -> list[str]:
        token = read_scopes([f"read:{{vhost}}/x/{key}"], "", ENDS_S, claims)
        return [
            each
            for each in ("a.1", "b.1", "*.1", "a*.1", "%61.1", "{client_id}.1")
            if token.check_topic("u", "/", "read", "x", (each,), now_ms=NOW_MS, client_id=client_id) is None
        ]

    for client_id in ("a", "a*", "%61"):
        assert allowed("{client_id}.*", client_id, {}) == [f"{client_id}.1"]
    assert allowed("{client_id}.*", "*", {}) == []
    assert allowed("{client_id}.*", None, {}) == ["{client_id}.1"]
    assert allowed("{client_id}.*", "a", {"client_id": "b"}) == ["b.1"]
    assert allowed("{sub}.*", "a", {"sub": "{client_id}"}) == ["{client_id}.1"]

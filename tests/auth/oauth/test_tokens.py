"""Tokens that must be refused, and why: each attack that is known for them, and each honest mistake."""

import asyncio
import base64
import hmac
import json
import time
from collections.abc import Sequence
from typing import Any

import jwt
import pytest
from cryptography.hazmat.primitives.asymmetric import ec, ed25519

from node.auth.oauth.claims import ResourceServer
from node.auth.oauth.key_ring import READS_PER_INTERVAL_MAX, KeyRing
from node.auth.oauth.keys import Key, read_keys
from node.auth.oauth.tokens import TOKEN_CHARS_MAX, UNKNOWN_KEY_TEXT, TokenVerifier
from node.session.access.token_scopes import Identity, is_token, read_scopes
from tests.auth.oauth.signer import AUDIENCE, Signer, public_pem

SIGNER = Signer()
STRANGER = Signer()


class Source:
    """Keys that can change. `reads`: how often they were read."""

    max_age_s = 600.0

    def __init__(self, *data: bytes, refresh_interval_s: float = 30.0) -> None:
        self.data = list(data)
        self.refresh_interval_s = refresh_interval_s
        self.reads = 0

    def read(self) -> list[Key]:
        self.reads += 1
        return read_keys(self.data[min(self.reads, len(self.data)) - 1])


def check_all(tokens: Sequence[str], source: Source, user: str = "") -> list[Identity | str]:
    """Have tokens checked one after the other."""

    async def main() -> list[Identity | str]:
        checker = TokenVerifier([KeyRing(source)], ResourceServer(id=AUDIENCE, scope_prefix="rabbitmq."))
        try:
            return [await checker.check(token, user) for token in tokens]
        finally:
            checker.close()

    return asyncio.run(main())


def check(token: str, user: str = "") -> Identity | str:
    return check_all([token], Source(SIGNER.key_set), user)[0]


def encode(value: object) -> str:
    data = value if isinstance(value, bytes) else json.dumps(value).encode()
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def forged(header: dict[str, Any], signature: bytes = b"", **claims: Any) -> str:
    """A token that nobody has signed."""
    claims = {"aud": AUDIENCE, "exp": int(time.time()) + 60, "sub": "anna", **claims}
    return f"{encode(header)}.{encode(claims)}.{encode(signature)}"


def signed_with_the_public_key(secret: bytes) -> str:
    """Where a key has no fixed algorithm, the public key would be taken for the secret of HS256."""
    token = forged({"alg": "HS256", "kid": SIGNER.key_id}).rstrip(".")
    return f"{token}.{encode(hmac.digest(secret, token.encode(), 'sha256'))}"


def test_valid_token_names_the_user_and_what_it_allows() -> None:
    answer = check(SIGNER.token("rabbitmq.read:*/*", "other.write:*/*", "rabbitmq.tag:monitoring"))
    assert isinstance(answer, Identity) and answer.grant is not None
    expected = read_scopes(["read:*/*", "tag:monitoring"], "", answer.grant.ends_s, {"sub": "anna"})
    assert answer == Identity("anna", expected)


@pytest.mark.parametrize(
    ("claims", "user"),
    [
        ({"client_id": "shop"}, "anna"),
        ({"client_id": "shop", "sub": None}, "shop"),
        ({"client_id": "shop", "sub": 7}, "shop"),
        ({}, "anna"),
        ({"sub": None}, "given"),
        ({"client_id": 7, "sub": ""}, "given"),
    ],
)
def test_user_has_the_first_name_that_there_is(claims: dict[str, Any], user: str) -> None:
    answer = check(SIGNER.token(**claims), "given")
    assert isinstance(answer, Identity) and answer.user == user


@pytest.mark.parametrize("scope", ["rabbitmq.read:*/* openid", ["openid", "rabbitmq.read:*/*", 7]])
def test_scopes_are_a_list_or_a_text(scope: object) -> None:
    answer = check(SIGNER.token(scope=scope))
    assert isinstance(answer, Identity) and answer.grant is not None
    assert len(answer.grant.allowed) == 1


NESTED = b'{"a":' * 2000


def refused() -> dict[str, tuple[str, str]]:
    """Tokens, each with its reason. Made for each test: those of the collection might have expired."""
    now_s = int(time.time())
    return {
        "no signature": (forged({"alg": "none"}), UNKNOWN_KEY_TEXT),
        "no signature, in capitals": (forged({"alg": "NONE", "kid": SIGNER.key_id}), UNKNOWN_KEY_TEXT),
        "no algorithm": (forged({"kid": SIGNER.key_id}), UNKNOWN_KEY_TEXT),
        "an algorithm that is no text": (forged({"alg": ["RS256"]}), UNKNOWN_KEY_TEXT),
        "the public key as a secret": (signed_with_the_public_key(public_pem(SIGNER.key)), UNKNOWN_KEY_TEXT),
        "the set of keys as a secret": (signed_with_the_public_key(SIGNER.key_set), UNKNOWN_KEY_TEXT),
        "a stranger's key with a known name": (STRANGER.token(), UNKNOWN_KEY_TEXT),
        "a key that it brings along": (
            STRANGER.token(headers={"jwk": STRANGER.member, "kid": "x"}),
            UNKNOWN_KEY_TEXT,
        ),
        "an extension that must be understood": (
            SIGNER.token(headers={"crit": ["x"]}),
            "its token is malformed",
        ),
        "expired": (SIGNER.token(exp=now_s - 1), "its token has expired"),
        "valid for ever": (SIGNER.token(exp=None), "its token lacks the claim exp or aud"),
        "a time without end": (SIGNER.token(exp=float("inf")), "its token is malformed"),
        "a time that is no number": (SIGNER.token(exp="soon"), "its token is malformed"),
        "not yet valid": (
            SIGNER.token(nbf=now_s + 6000),
            "its token is not valid yet: compare the clocks, or raise oauth_leeway_s",
        ),
        "for another service": (
            SIGNER.token(aud=["other"]),
            "its token is for another service: see oauth_resource_server_id",
        ),
        "for nobody": (SIGNER.token(aud=None), "its token lacks the claim exp or aud"),
        "a user without a name": (SIGNER.token(sub=None), "its token names no user"),
        "a name without end": (SIGNER.token(sub="a" * 256), "the name of the user in its token is too long"),
        "a name that cannot be sent": (SIGNER.token(sub="\ud800"), "its token is malformed"),
        "deeply nested claims": (
            f"{encode({'alg': 'RS256', 'kid': SIGNER.key_id})}.{encode(b'[' * 9000)}.c2ln",
            UNKNOWN_KEY_TEXT,
        ),
        "a deeply nested header": (f"{encode(NESTED)}.e30.c2ln", "its token is malformed"),
        "a header that is valid, but nested beyond the limit": (
            forged({"alg": "RS256", "x": json.loads("[" * 100 + "]" * 100)}),
            "its token is malformed",
        ),
        "garbage": ("eyJh.b.c", "its token is malformed"),
        "enormous": (SIGNER.token(x="x" * TOKEN_CHARS_MAX), "its token is too long"),
    }


@pytest.mark.parametrize("what", refused())
def test_token_is_refused(what: str) -> None:
    """All of them look like tokens, so none of them is taken for a password."""
    token, reason = refused()[what]
    assert is_token(token)
    assert check(token) == reason


def test_deeply_nested_claims_are_refused_though_they_are_signed() -> None:
    token = jwt.PyJWS().encode(NESTED, SIGNER.signing_key)
    assert check(token) == "its token is malformed"


def test_part_of_a_token_is_none() -> None:
    """Somebody has changed the claims or the signature."""
    header, claims, signature = SIGNER.token("rabbitmq.read:v/*").split(".")
    other = SIGNER.token("rabbitmq.read:*/*").split(".")[1]
    answers = [check(f"{header}.{other}.{signature}"), check(f"{header}.{claims}.{signature[::-1]}")]
    assert UNKNOWN_KEY_TEXT in answers
    assert not any(isinstance(answer, Identity) for answer in answers)


def test_new_key_is_found_by_the_first_token_with_it() -> None:
    """The server has changed its key. Tokens with the old one are refused from then on."""
    new = Signer("k2")
    source = Source(SIGNER.key_set, new.key_set)
    answers = check_all([SIGNER.token(), new.token(), SIGNER.token()], source)
    assert [isinstance(answer, Identity) for answer in answers] == [True, True, False]


def test_reads_for_unknown_keys_are_rate_limited() -> None:
    source = Source(SIGNER.key_set)
    flood = [STRANGER.token(headers={"kid": f"made up {number}"}) for number in range(20)]
    answers = check_all([SIGNER.token(), *flood], source)
    assert isinstance(answers[0], Identity)
    assert answers[1:] == [UNKNOWN_KEY_TEXT] * len(flood)
    assert source.reads == READS_PER_INTERVAL_MAX


def test_reason_is_reported_while_there_are_no_keys() -> None:
    assert check_all([SIGNER.token()], Source(b"{}")) == ["it is neither PEM nor a JSON Web Key Set"]


@pytest.mark.parametrize(
    ("key", "algorithm"),
    [(ec.generate_private_key(ec.SECP384R1()), "ES384"), (ed25519.Ed25519PrivateKey.generate(), "EdDSA")],
)
def test_other_kinds_of_keys_are_known(key: Any, algorithm: str) -> None:
    """From a file in PEM, where keys have no names."""
    claims = {"aud": AUDIENCE, "exp": int(time.time()) + 600, "sub": "u"}
    token = jwt.encode(claims, jwt.Key.load(key, algorithm), headers={"kid": "any"})
    answer = check_all([token], Source(public_pem(SIGNER.key) + public_pem(key)))[0]
    assert isinstance(answer, Identity)

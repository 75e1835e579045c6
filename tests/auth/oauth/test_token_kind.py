"""Of the tokens that a provider signs, only access tokens log in. The claims here are those that tell them apart."""

import asyncio
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from node.auth.oauth.tokens import OTHER_KIND_TEXT, configured_verifier
from node.config.settings import load
from node.session.access.token_scopes import Identity
from tests.auth.oauth.signer import AUDIENCE, Signer

SIGNER = Signer()
ISSUER = "https://id.test"
SESSION = {"auth_time": 1, "sid": "s"}
UAA = {"zid": "uaa", "cid": "ui", "client_id": "ui", "azp": "ui", "auth_time": 1}
AUTHENTIK = {"acr": "goauthentik.io/providers/oauth2/default", **SESSION}

ACCESS_TOKENS: dict[str, dict[str, Any]] = {
    "Keycloak": {"typ": "Bearer", "azp": "ui", "scope": "openid", "nonce": "n", **SESSION},
    "Keycloak, lightweight": {"typ": "Bearer", "azp": "ui", "sid": "s"},
    "Entra 1, person": {"ver": "1.0", "tid": "t", "appid": "ui", "scp": "use", "amr": ["pwd"]},
    "Entra 1, program": {"ver": "1.0", "tid": "t", "appid": "job"},
    "Entra 2, person": {"ver": "2.0", "tid": "t", "azp": "ui", "scp": "use", **SESSION},
    "Entra 2, program": {"ver": "2.0", "tid": "t", "azp": AUDIENCE},
    "Okta": {"ver": 1, "jti": "AT.x", "cid": "ui", "scp": ["openid"], "auth_time": 1},
    "Auth0, person": {"azp": "ui", "scope": "openid profile"},
    "Auth0, program": {"azp": "job", "gty": "client-credentials"},
    "Cognito": {"token_use": "access", "client_id": "ui", "scope": "openid", "auth_time": 1},
    "UAA": {**UAA, "scope": ["openid", "rabbitmq.read:*/*"], "grant_type": "password", "nonce": "n"},
    "Authentik, person": {**AUTHENTIK, "nonce": "n", "azp": "ui", "uid": "u"},
    "Authentik, program": {**AUTHENTIK, "azp": "job", "uid": "u"},
    "Zitadel": {"client_id": "ui", "jti": "V2_1", "nbf": 1},
    "RFC 9068": {"headers": {"typ": "application/at+JWT"}, **SESSION},
    "signed by an operator": {"scope": "rabbitmq.read:*/*"},
}
OTHER_TOKENS: dict[str, dict[str, Any]] = {
    "Keycloak, ID": {"typ": "ID", "azp": "ui"},
    "Keycloak, refresh": {"typ": "Refresh", "azp": "ui", "scope": "openid"},
    "Entra, ID": {"ver": "2.0", "tid": "t", "nonce": "n"},
    "Entra, renewed ID": {"ver": "2.0", "tid": "t"},
    "Okta, ID": {"ver": 1, "jti": "ID.x", "at_hash": "h", "auth_time": 1},
    "Auth0, renewed ID": {"sid": "s"},
    "Cognito, ID": {"token_use": "id", "scope": "added by a hook"},
    "UAA, ID": {**UAA, "scope": ["openid"]},
    "UAA, refresh": {**UAA, "jti": "4f-r", "scope": ["rabbitmq.read:*/*"]},
    "Authentik, ID": AUTHENTIK,
    "Authentik, ID with a mapped uid": {**AUTHENTIK, "uid": "anna"},
    "Zitadel, ID": {"client_id": "ui", "azp": "ui", "auth_time": 1},
    "Dex, whose access tokens are ID tokens": {"at_hash": "h"},
    "ID with scopes and a nonce": {"scope": "openid", "nonce": "n"},
    "ID of the hybrid flow": {"scope": "openid", "azp": "ui", "c_hash": "h"},
    "logout": {"headers": {"typ": "logout+jwt"}},
}


def check(folder: Path, claims: dict[str, Any], ui_client: str) -> Identity | str:
    settings = {
        "oauth_resource_server_id": AUDIENCE,
        "oauth_issuer": ISSUER,
        "oauth_keys_file": str(SIGNER.write(folder / "keys")),
        "oauth_scope_claims": "roles",
        "sso_client_id": ui_client,
    }
    token = SIGNER.token(**{"iss": ISSUER, "scope": None, "roles": ["rabbitmq.tag:administrator"], **claims})
    with closing(configured_verifier(load(None, settings))) as verifier:
        return asyncio.run(verifier.check(token, ""))


@pytest.mark.parametrize("ui_client", ["", AUDIENCE])
@pytest.mark.parametrize("name", ACCESS_TOKENS)
def test_access_token_logs_in(tmp_path: Path, name: str, ui_client: str) -> None:
    assert isinstance(check(tmp_path, ACCESS_TOKENS[name], ui_client), Identity)


@pytest.mark.parametrize("name", OTHER_TOKENS)
def test_other_token_is_refused(tmp_path: Path, name: str) -> None:
    assert check(tmp_path, OTHER_TOKENS[name], "") == OTHER_KIND_TEXT


def test_token_without_any_mark_is_an_id_token_only_if_it_is_for_the_ui(tmp_path: Path) -> None:
    assert isinstance(check(tmp_path, {"iat": 1}, "ui"), Identity)
    assert check(tmp_path, {"iat": 1}, AUDIENCE) == OTHER_KIND_TEXT


def test_token_for_the_ui_that_lacks_a_required_claim_of_id_tokens_is_none(tmp_path: Path) -> None:
    assert isinstance(check(tmp_path, {}, AUDIENCE), Identity)


def test_marks_of_any_type_raise_nothing(tmp_path: Path) -> None:
    odd = {"typ": {}, "token_use": [], "jti": 7, "zid": 1, "tid": [], "ver": {}}
    assert isinstance(check(tmp_path, odd, ""), Identity)

"""Tells access tokens from the other tokens that a provider signs with the same keys.

An ID token only says who has signed in. It is not kept secret: a logout puts it into a URL. Few providers mark their
access tokens as RFC 9068 asks, and an operator who signs tokens marks nothing. So a token counts as an access token
unless it shows that it is something else.
"""

from collections.abc import Mapping
from typing import Any, Final

_KIND_CLAIMS: Final = ("typ", "token_use")
"""Where Keycloak and Cognito state the kind."""
_ACCESS_KINDS: Final = frozenset({"access", "bearer", "dpop"})
_OTHER_KINDS: Final = frozenset({"id", "refresh", "offline", "logout"})
_HASH_CLAIMS: Final = frozenset({"at_hash", "c_hash", "s_hash"})
"""They bind an ID token to what was issued with it."""
_SCOPE_CLAIMS: Final = frozenset({"scope", "scp"})
_CLIENT_CLAIMS: Final = frozenset({"azp", "appid", "client_id", "cid"})
_SESSION_CLAIMS: Final = frozenset({"auth_time", "sid"})


def is_access_token(header: Mapping[str, Any], claims: Mapping[str, Any], *, is_for_ui: bool) -> bool:
    """`is_for_ui`: its audience is the client of the management UI, as that of the UI's ID tokens is."""
    media_type = str(header.get("typ")).lower()
    if media_type.endswith("+jwt"):
        return media_type.endswith("at+jwt")
    kinds = {str(claims.get(claim)).lower() for claim in _KIND_CLAIMS}
    if kinds & _OTHER_KINDS:
        return False
    if kinds & _ACCESS_KINDS or _is_access_token_of_authentik(claims):
        return True
    if claims.keys() & _HASH_CLAIMS or _is_other_token_of_uaa(claims):
        return False
    return _has_shape_of_access_token(claims, is_for_ui=is_for_ui)


def _is_access_token_of_authentik(claims: Mapping[str, Any]) -> bool:
    """It is a copy of the ID token with two more claims, and may have no scopes."""
    return str(claims.get("acr")).startswith("goauthentik.io/") and claims.keys() >= {"azp", "uid"}


def _is_other_token_of_uaa(claims: Mapping[str, Any]) -> bool:
    """UAA's ID tokens and refresh tokens have scopes and name the client, as its access tokens do."""
    is_id_token = claims.get("scope") == ["openid"]
    is_refresh_token = str(claims.get("jti")).endswith("-r")
    return "zid" in claims and (is_id_token or is_refresh_token)


def _has_shape_of_access_token(claims: Mapping[str, Any], *, is_for_ui: bool) -> bool:
    has_scopes = bool(claims.keys() & _SCOPE_CLAIMS)
    has_client = bool(claims.keys() & _CLIENT_CLAIMS)
    if "nonce" in claims:
        # Some providers copy it from the ID token into the access token.
        return has_scopes and has_client
    if has_scopes:
        return True
    if claims.keys() & _SESSION_CLAIMS:
        return False
    # A renewed ID token may have none of the claims above. Each access token of Entra ID names its client.
    is_of_entra = "tid" in claims and claims.get("ver") in ("1.0", "2.0")
    # OpenID Connect demands `iat` of each ID token.
    may_be_id_token_of_ui = is_for_ui and "iat" in claims
    return has_client or not (may_be_id_token_of_ui or is_of_entra)

"""Verifies the tokens that clients log in with: signature, kind, audience, issuer and expiry."""

import asyncio
import logging
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final

import jwt
from jwt.utils import base64url_decode

from node.auth.oauth.claims import ResourceServer
from node.auth.oauth.issuers import OTHER_ISSUER_TEXT, DiscoveredIssuers, Issuers, check_issuer
from node.auth.oauth.key_ring import KeyRing
from node.auth.oauth.key_sources import Discovery, Issuer, JwksUrl, KeyFile
from node.auth.oauth.keys import ALGORITHMS, Key, KeysError
from node.auth.oauth.provider_client import discovery_url
from node.auth.oauth.token_kind import is_access_token
from node.config.settings import Config, ConfigError
from node.config.sign_on import ANY_ISSUER
from node.session.access.token_scopes import Identity, TryLater, read_scopes

logger = logging.getLogger(__name__)

TOKEN_CHARS_MAX: Final = 16 << 10
"""More than any client can log in with; connection.update-secret could bring more."""
HEADER_CONTAINERS_MAX: Final = 100
"""Arrays and objects in a header. It is parsed before any signature is checked, on a thread with a small stack."""
NAME_CHARS_MAX: Final = 255
"""As for the users whom the cluster knows."""
UNKNOWN_KEY_TEXT: Final = "no known key has signed its token"
MISSING_CLAIM_TEXT: Final = "its token lacks the claim exp or aud"
OTHER_KIND_TEXT: Final = "its token is no access token, but an ID token or the like"
WARNED_USERS_MAX: Final = 100
"""Users whose tokens the log names in one period as giving no permissions. It names each of them once."""
WARNING_PERIOD_S: Final = 600.0

# The library checks the signature and nbf. It would grant the leeway to exp too, and refuse an id that is a number.
_JWT_DECODE_OPTIONS: Final[Any] = {f"verify_{claim}": False for claim in ("exp", "aud", "iat", "sub", "jti")}


def configured_verifier(config: Config) -> TokenVerifier:
    """Raises ConfigError."""
    if unknown := [name for name in config.oauth_algorithms if name not in ALGORITHMS]:
        logger.warning(
            "oauth_algorithms: tokens with %s are refused; possible are %s", unknown, ", ".join(ALGORITHMS)
        )
    server = ResourceServer(
        id=config.oauth_resource_server_id,
        scope_prefix=config.scope_prefix,
        sso_client_id=config.sso_client_id,
        type=config.oauth_resource_server_type,
        verify_audience=config.oauth_verify_audience,
        user_claims=config.oauth_user_claims,
        scope_claims=config.oauth_scope_claims,
        scope_aliases=config.oauth_scope_aliases,
    )
    algorithms = config.oauth_algorithms or ALGORITHMS
    rings, issuers = _make_rings_and_issuers(config)
    return TokenVerifier(
        rings, server, issuers=issuers, algorithms=algorithms, leeway_s=config.oauth_leeway_s
    )


def _make_rings_and_issuers(config: Config) -> tuple[list[KeyRing], Issuers | None]:
    """The file comes first: its tokens never wait for a server."""
    rings = []
    if config.oauth_keys_file is not None:
        source = KeyFile(config.oauth_keys_file)
        try:
            rings.append(KeyRing(source, source.read()))
        except KeysError as error:
            raise ConfigError(str(error)) from error
    url = discovery_url(issuer=config.token_issuer, path=config.oauth_discovery_path)
    has_discovered_keys = bool(config.oauth_issuer) and not config.oauth_keys_url
    discovery = (Issuer if has_discovered_keys else Discovery)(url, config.oauth_ca_file)
    discovery_ring = KeyRing(discovery)
    if has_discovered_keys:
        rings.append(discovery_ring)
    elif config.oauth_keys_url:
        rings.append(KeyRing(JwksUrl(config.oauth_keys_url, config.oauth_ca_file)))

    if ANY_ISSUER in config.oauth_token_issuers or not config.named_token_issuers:
        return rings, None
    if config.oauth_token_issuers:
        return rings, Issuers(config.named_token_issuers)
    return rings, DiscoveredIssuers(config.named_token_issuers, discovery, discovery_ring)


class TokenVerifier:
    """Checks a token against each key ring in order. The issuer's clock may be `leeway_s` ahead.

    Without `issuers`, a token of any issuer counts.
    """

    def __init__(
        self,
        rings: Sequence[KeyRing],
        server: ResourceServer,
        *,
        issuers: Issuers | None = None,
        algorithms: Sequence[str] = ALGORITHMS,
        leeway_s: int = 0,
    ) -> None:
        self._rings = rings
        self._resource_server = server
        self._issuers = issuers
        self._algorithms = algorithms
        self._leeway_s = leeway_s
        self._thread = ThreadPoolExecutor(1, "tokens")
        self._warned_users: set[str] = set()  # users; only the thread uses it
        self._warned_since_s = time.monotonic()

    def close(self) -> None:
        """Cancel the checks that have not begun."""
        self._thread.shutdown(wait=False, cancel_futures=True)
        for ring in self._rings:
            ring.close()
        if self._issuers:
            self._issuers.close()

    async def check(self, token: str, user: str) -> Identity | str:
        """The identity in a token, or the reason for its rejection. `user` counts if the token names none."""
        if len(token) > TOKEN_CHARS_MAX:
            return "its token is too long"
        for ring in self._rings:
            result = await self._check_with(ring, token, user)
            if result != UNKNOWN_KEY_TEXT:
                return result
        ring = self._rings[-1]
        if ring.error:  # the token may be right
            return TryLater(f"{UNKNOWN_KEY_TEXT}, and {ring.error}" if ring.keys else ring.error)
        return UNKNOWN_KEY_TEXT

    async def _check_with(self, ring: KeyRing, token: str, user: str) -> Identity | str:
        before = ring.keys
        await ring.refresh()
        keys = ring.keys
        result = await self._verify(token, user, keys)
        if result == UNKNOWN_KEY_TEXT and keys is before:
            await ring.refresh_for_unknown_key()
            if ring.keys is not keys:
                result = await self._verify(token, user, ring.keys)
        if self._issuers and isinstance(result, str) and result.startswith(OTHER_ISSUER_TEXT):
            await self._issuers.refresh()
            result = await self._verify(token, user, ring.keys)
        return result

    async def _verify(self, token: str, user: str, keys: Sequence[Key]) -> Identity | str:
        return await asyncio.get_running_loop().run_in_executor(self._thread, self._read, token, user, keys)

    def _read(self, token: str, user: str, keys: Sequence[Key]) -> Identity | str:
        try:
            # The header alone is enough to choose a key. The library would also decode the rest, which may be long.
            header = _header(token.partition(".")[0])
            claims = self._verified_claims(token, header, keys)
            if isinstance(claims, str):
                return claims
            if not is_access_token(header, claims, is_for_ui=self._resource_server.is_for_ui(claims)):
                return OTHER_KIND_TEXT
            return self._identity(claims, user)
        except jwt.ImmatureSignatureError:
            return "its token is not valid yet: compare the clocks, or raise oauth_leeway_s"
        except jwt.PyJWTError, ValueError, TypeError, OverflowError, RecursionError:
            return "its token is malformed"

    def _verified_claims(
        self, token: str, header: dict[str, Any], keys: Sequence[Key]
    ) -> dict[str, Any] | str:
        """The claims of a token that one of the keys has signed, or the reason for its rejection."""
        name, algorithm = header.get("kid"), header.get("alg")
        for key in keys:
            if (name is not None and key.id not in (None, name)) or algorithm not in key.algorithms:
                continue
            if algorithm not in self._algorithms:
                return f"its token is signed with {algorithm}, which is not in oauth_algorithms"
            try:
                bound = jwt.Key.load(key.public, algorithm)
                return jwt.decode(token, bound, options=_JWT_DECODE_OPTIONS, leeway=self._leeway_s)
            except jwt.InvalidSignatureError:
                continue
        return UNKNOWN_KEY_TEXT

    def _identity(self, claims: dict[str, Any], user: str) -> Identity | str:
        server = self._resource_server
        if claims.get("exp") is None or (server.verify_audience and not claims.get("aud")):
            return MISSING_CLAIM_TEXT
        ends_s = int(claims["exp"])
        if ends_s <= time.time():
            return "its token has expired"
        if not server.is_audience(claims):
            return "its token is for another service: see oauth_resource_server_id"
        if self._issuers and (refusal := check_issuer(claims, self._issuers.accepted)):
            return refusal
        name = server.user(claims) or user
        if not name:
            return "its token names no user"
        if len(name) > NAME_CHARS_MAX:
            return "the name of the user in its token is too long"
        name.encode()  # raises for what no answer to a client could hold
        grant = read_scopes(server.scopes(claims), server.scope_prefix, ends_s, claims)
        if grant.is_empty:
            self._warn_no_permissions(name, claims)
        return Identity(name, grant)

    def _warn_no_permissions(self, user: str, claims: dict[str, Any]) -> None:
        now_s = time.monotonic()
        if now_s - self._warned_since_s >= WARNING_PERIOD_S:
            self._warned_users, self._warned_since_s = set(), now_s
        if user not in self._warned_users and len(self._warned_users) < WARNED_USERS_MAX:
            self._warned_users.add(user)
            logger.warning(
                "the token of user %r gives no rights: %s",
                user,
                self._resource_server.explain_no_permissions(claims),
            )


def _header(encoded: str) -> dict[str, Any]:
    text = base64url_decode(encoded)
    if text.count(b"[") + text.count(b"{") > HEADER_CONTAINERS_MAX:
        raise ValueError("the header is nested too deeply")
    return jwt.get_unverified_header(f"{encoded}.e30.")

"""The node's part in single sign-on: it tells the page about the provider, and relays its requests for tokens.

The page runs the code flow, and the node needs nothing of a login. So any node can serve any step. The node adds the
client's secret, and therefore relays only the grants of a person: never one that the secret alone would obtain.

Anybody can send a made-up grant. So those who are logged in have their own places, which strangers cannot take.
"""

import asyncio
import json
import time
from base64 import b64encode
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any, Final, NamedTuple
from urllib.parse import quote, quote_plus

import jwt

from cluster.token_bucket import TokenBucket
from node.auth.admission import Admission, KnownCredentials, Places
from node.auth.client_address import route_of
from node.auth.oauth.issuers import check_issuer
from node.auth.oauth.provider_client import ProviderError, converse, discovery_url, fetch, request
from node.config.settings import Config
from node.config.sign_on import check_provider_url, issuer_id

Json = dict[str, Any]

PLACES: Final = Places(running=4, running_per_address=4, running_per_route=3, waiting=64)
"""For requests to the provider: so many for those who are logged in, and as many for strangers."""
REQUESTS_PER_S_MAX: Final = 20
"""Anybody can cause them, and the provider must not lock the client out for that."""
METADATA_AGE_S_MAX: Final = 600.0
QUOTED_CHARS_MAX: Final = 300

_PARAMETERS_BY_GRANT: Final = {
    "authorization_code": ("code", "code_verifier", "redirect_uri"),
    "refresh_token": ("refresh_token",),
}
_SCOPE_ERRORS: Final = ("invalid_scope", "invalid_request")
_TOKEN_FIELDS: Final = ("access_token", "token_type", "expires_in", "refresh_token", "id_token")
_ENDPOINTS: Final = ("authorization_endpoint", "token_endpoint")
_OPTIONAL_ENDPOINTS: Final = ("end_session_endpoint", "revocation_endpoint")
_METADATA_FOR_PAGE: Final = (
    "issuer",
    *_ENDPOINTS,
    *_OPTIONAL_ENDPOINTS,
    "authorization_response_iss_parameter_supported",
    "id_token_signing_alg_values_supported",
)
_CLIENT_ADVICE: Final = (
    "check sso_client_id and sso_client_auth_method, "
    "and set sso_client_secret if and only if the client has one"
)
_ADVICE_BY_ERROR: Final = {
    "invalid_client": _CLIENT_ADVICE,
    "unauthorized_client": f"{_CLIENT_ADVICE}; the client needs the grants authorization_code and refresh_token",
    "invalid_scope": "check sso_scopes",
    "invalid_target": "check sso_authorization_params and sso_token_params",
    "invalid_grant": "sign in again",
}


class GrantRefused(Exception):
    """Repeating the request will not help. The text says what to change, and `code` is the provider's error."""

    def __init__(self, text: str, code: str = "") -> None:
        super().__init__(text)
        self.code = code


class Requester(NamedTuple):
    """Who asks, and from which page. `user` is None for a stranger."""

    address: str
    origin: str | None = None
    user: str | None = None


class SignOn:
    """Whatever asks the provider raises BusyError if too many requests wait."""

    def __init__(self, config: Config) -> None:
        self._config = config
        self._url = config.sso_discovery_url or discovery_url(
            issuer=config.sign_on_issuer, path=config.oauth_discovery_path
        )
        self._metadata: Json | None = None
        self._metadata_expiry_s = 0.0
        self._requests = TokenBucket(REQUESTS_PER_S_MAX, burst_ms=1000 // REQUESTS_PER_S_MAX)
        self._threads = ThreadPoolExecutor(2 * PLACES.running, "sign-on")
        self._for_users = Admission(PLACES)
        self._for_strangers = Admission(PLACES)
        self._refresh_tokens = KnownCredentials()

    @property
    def has_password_form(self) -> bool:
        config = self._config
        has_passwords = config.stored_user_login or bool(config.auth_backends)
        return config.sso_password_form and config.http_password_login and has_passwords

    @property
    def redirect_path(self) -> str:
        return self._config.sso_redirect_path

    @property
    def _scopes(self) -> list[str]:
        return list(dict.fromkeys(["openid", *self._config.sso_scopes.replace(",", " ").split()]))

    def close(self) -> None:
        self._threads.shutdown(wait=False, cancel_futures=True)

    def user_of(self, refresh_token: str) -> str | None:
        """None, unless the provider has given or accepted that token through this node."""
        return self._refresh_tokens.user_of(refresh_token)

    async def describe(self, requester: Requester) -> Json:
        """What the page needs. Anybody may read it. Raises ProviderError."""
        config, metadata = self._config, await self._discover(requester)
        provider = {name: metadata[name] for name in _METADATA_FOR_PAGE if metadata.get(name)}
        if config.sso_logout_url:
            provider["end_session_endpoint"] = config.sso_logout_url
        return {
            "provider": provider,
            "client_id": config.sso_client_id,
            "scope": " ".join(self._scopes),
            "authorization_params": config.sso_authorization_params,
            "redirect_path": config.sso_redirect_path,
            "scope_prefix": config.scope_prefix,
        }

    async def obtain_tokens(self, given: Mapping[str, str], requester: Requester) -> Json:
        """Redeem a code or a refresh token. Raises GrantRefused, ProviderError."""
        grant = given.get("grant_type", "")
        names = _PARAMETERS_BY_GRANT.get(grant)
        if names is None or not all(map(given.get, names)):
            raise GrantRefused("send a code with its code_verifier and redirect_uri, or a refresh_token")
        form = {**self._config.sso_token_params, "grant_type": grant, **{name: given[name] for name in names}}
        if grant == "refresh_token":
            answer = await self._renew(form, requester)
        else:
            answer = await self._post("token_endpoint", form, requester)
        if not isinstance(answer.get("access_token"), str):
            raise ProviderError(f"the token_endpoint of {self._url} gives no access_token")
        claims = self._checked_claims(answer["access_token"])
        spent = form.get("refresh_token", "")
        self._refresh_tokens.discard(spent)
        if refresh_token := answer.get("refresh_token") or spent:
            self._refresh_tokens.add(str(refresh_token), user=str(claims.get("sub", "")))
        return {name: answer[name] for name in _TOKEN_FIELDS if answer.get(name) is not None}

    async def revoke(self, refresh_token: str, requester: Requester) -> None:
        """Does nothing if the provider cannot revoke. Raises GrantRefused, ProviderError."""
        if (await self._discover(requester)).get("revocation_endpoint"):
            form = {"token": refresh_token, "token_type_hint": "refresh_token"}
            await self._post("revocation_endpoint", form, requester)
        self._refresh_tokens.discard(refresh_token)

    async def _renew(self, form: dict[str, str], requester: Requester) -> Json:
        """Providers disagree on `scope`, so a request that is refused for its form is sent in the other one.

        Without it, the new token has all that the login was granted (RFC 6749, 6), which may be more or less than was
        asked for. But Entra ID learns only from a scope which API the token is for.
        """
        if "scope" in form:  # from sso_token_params
            return await self._post("token_endpoint", form, requester)
        with_scope = form | {"scope": " ".join(self._scopes)}
        is_for_api = any("://" in scope or scope.endswith("/.default") for scope in self._scopes)
        first, second = (with_scope, form) if is_for_api else (form, with_scope)
        try:
            return await self._post("token_endpoint", first, requester)
        except GrantRefused as refusal:
            if refusal.code not in _SCOPE_ERRORS:
                raise
        return await self._post("token_endpoint", second, requester)

    def _checked_claims(self, token: str) -> Json:
        """Other clients may have tokens of any issuer, but nobody signs in with one. The API checks all the rest."""
        try:
            claims: Json = jwt.decode(token, options={"verify_signature": False})
        except jwt.PyJWTError, ValueError, RecursionError:
            return {}  # no login takes it
        if refusal := check_issuer(claims, self._config.named_token_issuers):
            raise GrantRefused(f"the node refuses the login: {refusal}")
        return claims

    async def _post(self, endpoint: str, form: dict[str, str], requester: Requester) -> Json:
        """It is never repeated: a code, and often a refresh token, is valid once."""
        metadata = await self._discover(requester)
        url, (credentials, headers) = metadata[endpoint], self._client_login(metadata, requester.origin)
        post = partial(request, url=url, form=form | credentials, headers=headers)
        status, body = await self._run(requester, partial(converse, url, self._config.oauth_ca_file, post))
        answer = _read_object(body)
        if status == 200:
            return answer
        if status not in (400, 401, 403) or "error" not in answer:
            raise ProviderError(f"{url} answers {status}")
        self._refresh_tokens.discard(form.get("refresh_token", ""))
        error = self._quote(answer["error"])
        detail = f" ({self._quote(answer['error_description'])})" if answer.get("error_description") else ""
        advice = _ADVICE_BY_ERROR.get(error, "check the client at the provider, and its allowed origins")
        raise GrantRefused(f"the provider answers {error}{detail}: {advice}", error)

    def _client_login(self, metadata: Json, origin: str | None) -> tuple[dict[str, str], dict[str, str]]:
        """The fields and the headers that name the client."""
        client, secret = self._config.sso_client_id, self._config.sso_client_secret
        headers = {"Accept": "application/json"}
        if not secret:
            # Entra ID redeems the codes of a single-page application only with an origin, and others only without.
            return {"client_id": client}, headers | ({"Origin": origin} if origin else {})
        method = self._config.sso_client_auth_method
        offered = str(metadata.get("token_endpoint_auth_methods_supported"))
        if method == "client_secret_post" or (method == "auto" and "client_secret_post" in offered):
            return {"client_id": client, "client_secret": secret}, headers
        return {}, headers | {"Authorization": f"Basic {_basic_login(client, secret)}"}

    async def _discover(self, requester: Requester) -> Json:
        if self._metadata is None or time.monotonic() >= self._metadata_expiry_s:
            read = partial(converse, self._url, self._config.oauth_ca_file, partial(fetch, url=self._url))
            self._metadata = self._checked(_read_object(await self._run(requester, read)))
            self._metadata_expiry_s = time.monotonic() + METADATA_AGE_S_MAX
        return self._metadata

    def _checked(self, metadata: Json) -> Json:
        """The browser goes to these endpoints, so none may be a script."""
        issuer, expected = metadata.get("issuer"), issuer_id(self._config.sign_on_issuer)
        if not isinstance(issuer, str):
            raise ProviderError(f"{self._url} is no discovery document: check oauth_issuer and sso_issuer")
        if issuer_id(issuer) != expected:
            raise ProviderError(
                f"{self._url} is of the issuer {self._quote(issuer)}, and not of {expected}: "
                "if that is right, make it sso_issuer, and make this address sso_discovery_url"
            )
        for name in (*_ENDPOINTS, *filter(metadata.get, _OPTIONAL_ENDPOINTS)):
            try:
                check_provider_url(str(metadata.get(name)))
            except ValueError as error:
                raise ProviderError(f"the {name} of {self._url} {error}") from None
        return metadata

    async def _run[T](self, requester: Requester, blocking: Callable[[], T]) -> T:
        route = route_of(requester.address)
        if requester.user is None:
            place = self._for_strangers.place(route)
        else:
            place = self._for_users.place((requester.user, *route))
        async with place:
            await asyncio.sleep(self._take_turn(time.monotonic()))
            return await asyncio.get_running_loop().run_in_executor(self._threads, blocking)

    def _take_turn(self, now_s: float) -> float:
        """The seconds until a request may begin."""
        return self._requests.take(1, int(now_s * 1000)) / 1000

    def _quote(self, value: object) -> str:
        """A text of the provider as one short line. It may repeat what it was sent."""
        text, secret = str(value), self._config.sso_client_secret
        login = _basic_login(self._config.sso_client_id, secret)
        for spelling in (login, quote(secret, safe=""), quote_plus(secret), secret) if secret else ():
            text = text.replace(spelling, "...")
        return "".join(each if each.isprintable() else " " for each in text[:QUOTED_CHARS_MAX])


def _basic_login(client: str, secret: str) -> str:
    return b64encode(f"{quote(client, safe='')}:{quote(secret, safe='')}".encode()).decode()


def _read_object(body: bytes) -> Json:
    """Empty if it is no JSON object."""
    try:
        value = json.loads(body)
    except ValueError, RecursionError:
        return {}
    return value if isinstance(value, dict) else {}

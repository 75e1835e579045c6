"""The node's part in single sign-on: it tells the page about the provider, and relays its requests for tokens.

The page runs the code flow, and the node keeps nothing of a login. So any node can serve any step. The node adds the
client's secret, and therefore relays only the grants of a person: never one that the secret alone would obtain.
"""

import asyncio
import json
import time
from base64 import b64encode
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any, Final
from urllib.parse import quote, quote_plus

import jwt

from cluster.token_bucket import TokenBucket
from node.auth.client_address import network_of
from node.auth.fair_queue import FairQueue, weight_of
from node.auth.oauth.issuers import check_issuer
from node.auth.oauth.provider_client import ProviderError, converse, discovery_url, fetch, request
from node.config.settings import Config
from node.config.sign_on import check_provider_url, issuer_id

Json = dict[str, Any]

REQUESTS_MAX: Final = 4
REQUESTS_PER_ADDRESS_MAX: Final = 3
"""Those to the provider at once. Behind a proxy, everybody has one address."""
REQUESTS_PER_S_MAX: Final = 20
"""Anybody can cause them, and the provider must not lock the client out for that."""
WAIT_S_MAX: Final = 10.0
METADATA_AGE_S_MAX: Final = 600.0
QUOTED_CHARS_MAX: Final = 300

_PARAMETERS_BY_GRANT: Final = {
    "authorization_code": ("code", "code_verifier", "redirect_uri"),
    "refresh_token": ("refresh_token",),
}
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
_CLIENT_ADVICE: Final = "check sso_client_id, and set sso_client_secret if and only if the client has one"
_ADVICE_BY_ERROR: Final = {
    "invalid_client": _CLIENT_ADVICE,
    "unauthorized_client": f"{_CLIENT_ADVICE}; the client needs the grants authorization_code and refresh_token",
    "invalid_scope": "check sso_scopes",
    "invalid_target": "check sso_authorization_params and sso_token_params",
    "invalid_grant": "sign in again",
}


class GrantRefused(Exception):
    """Repeating the request will not help. The text says what to change."""


class SignOn:
    """`address` is always the caller's: callers take turns, so that a flood delays only its sender."""

    def __init__(self, config: Config) -> None:
        self._config = config
        self._url = config.sso_discovery_url or discovery_url(
            issuer=config.sign_on_issuer, path=config.oauth_discovery_path
        )
        self._metadata: Json | None = None
        self._metadata_expiry_s = 0.0
        self._requests = TokenBucket(REQUESTS_PER_S_MAX, burst_ms=1000 // REQUESTS_PER_S_MAX)
        self._threads = ThreadPoolExecutor(REQUESTS_MAX, "sign-on")
        self._queue: FairQueue[Any] = FairQueue(
            running_max=REQUESTS_MAX, running_per_address_max=REQUESTS_PER_ADDRESS_MAX
        )

    @property
    def has_password_form(self) -> bool:
        config = self._config
        has_passwords = config.stored_user_login or bool(config.auth_backends)
        return config.sso_password_form and config.http_password_login and has_passwords

    @property
    def redirect_path(self) -> str:
        return self._config.sso_redirect_path

    def close(self) -> None:
        self._queue.close()
        self._threads.shutdown(wait=False, cancel_futures=True)

    async def describe(self, address: str) -> Json:
        """What the page needs. Anybody may read it. Raises ProviderError."""
        config, metadata = self._config, await self._discover(address)
        provider = {name: metadata[name] for name in _METADATA_FOR_PAGE if metadata.get(name)}
        if config.sso_logout_url:
            provider["end_session_endpoint"] = config.sso_logout_url
        return {
            "provider": provider,
            "client_id": config.sso_client_id,
            "scope": " ".join(dict.fromkeys(["openid", *config.sso_scopes.replace(",", " ").split()])),
            "authorization_params": config.sso_authorization_params,
            "redirect_path": config.sso_redirect_path,
            "scope_prefix": config.scope_prefix,
        }

    async def obtain_tokens(self, given: Mapping[str, str], *, address: str, origin: str | None) -> Json:
        """Redeem a code or a refresh token. Raises GrantRefused, ProviderError."""
        grant = given.get("grant_type", "")
        names = _PARAMETERS_BY_GRANT.get(grant)
        if names is None or not all(map(given.get, names)):
            raise GrantRefused("send a code with its code_verifier and redirect_uri, or a refresh_token")
        form = {**self._config.sso_token_params, "grant_type": grant, **{name: given[name] for name in names}}
        answer = await self._post("token_endpoint", form, address=address, origin=origin)
        if not isinstance(answer.get("access_token"), str):
            raise ProviderError(f"the token_endpoint of {self._url} gives no access_token")
        self._check_issuer(answer["access_token"])
        return {name: answer[name] for name in _TOKEN_FIELDS if answer.get(name) is not None}

    async def revoke(self, refresh_token: str, *, address: str, origin: str | None) -> None:
        """Does nothing if the provider cannot revoke. Raises GrantRefused, ProviderError."""
        if (await self._discover(address)).get("revocation_endpoint"):
            form = {"token": refresh_token, "token_type_hint": "refresh_token"}
            await self._post("revocation_endpoint", form, address=address, origin=origin)

    def _check_issuer(self, token: str) -> None:
        """Other clients may have tokens of any issuer, but nobody signs in with one. The API checks all the rest."""
        try:
            claims = jwt.decode(token, options={"verify_signature": False})
        except jwt.PyJWTError, ValueError, RecursionError:
            return  # no login takes it
        if refusal := check_issuer(claims, self._config.named_token_issuers):
            raise GrantRefused(f"the node refuses the login: {refusal}")

    async def _post(self, endpoint: str, form: dict[str, str], *, address: str, origin: str | None) -> Json:
        """It is never repeated: a code, and often a refresh token, is valid once."""
        metadata = await self._discover(address)
        url, (credentials, headers) = metadata[endpoint], self._client_login(metadata, origin)
        post = partial(request, url=url, form=form | credentials, headers=headers)
        weight = weight_of("", "".join(form.values()))
        status, body = await self._run(
            address, partial(converse, url, self._config.oauth_ca_file, post), weight
        )
        answer = _read_object(body)
        if status == 200:
            return answer
        if status not in (400, 401, 403) or "error" not in answer:
            raise ProviderError(f"{url} answers {status}")
        error = self._quote(answer["error"])
        detail = f" ({self._quote(answer['error_description'])})" if answer.get("error_description") else ""
        advice = _ADVICE_BY_ERROR.get(error, "check the client at the provider, and its allowed origins")
        raise GrantRefused(f"the provider answers {error}{detail}: {advice}")

    def _client_login(self, metadata: Json, origin: str | None) -> tuple[dict[str, str], dict[str, str]]:
        """The fields and the headers that name the client."""
        client, secret = self._config.sso_client_id, self._config.sso_client_secret
        headers = {"Accept": "application/json"}
        if not secret:
            # Entra ID redeems the codes of a single-page application only with an origin, and others only without.
            return {"client_id": client}, headers | ({"Origin": origin} if origin else {})
        if "client_secret_post" in str(metadata.get("token_endpoint_auth_methods_supported")):
            return {"client_id": client, "client_secret": secret}, headers
        return {}, headers | {"Authorization": f"Basic {_basic_login(client, secret)}"}

    async def _discover(self, address: str) -> Json:
        if self._metadata is None or time.monotonic() >= self._metadata_expiry_s:
            read = partial(converse, self._url, self._config.oauth_ca_file, partial(fetch, url=self._url))
            self._metadata = self._checked(_read_object(await self._run(address, read)))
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

    async def _run[T](self, address: str, blocking: Callable[[], T], weight: int = 1) -> T:
        async def work() -> T:
            await asyncio.sleep(self._take_turn(time.monotonic()))
            return await asyncio.get_running_loop().run_in_executor(self._threads, blocking)

        # Whoever has waited for long has given up, and must not lose a refresh token to an answer that nobody reads.
        deadline_s = time.monotonic() + WAIT_S_MAX
        result: T | None = await self._queue.submit(
            network_of(address), work, lambda: time.monotonic() < deadline_s, weight
        )
        if result is None:
            raise ProviderError("too many requests wait for the provider: try again")
        return result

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

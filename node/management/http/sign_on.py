"""The paths under `/sso`, by which the management page signs people in. They need no login.

Errors have the form of the API's: 400 if the provider or the node refuses. It may help to try again after 502,
which is a fault of the provider, and after 503, which says that too many requests wait.
"""

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final
from urllib.parse import parse_qsl

from aiohttp import web

from node.auth.admission import BusyError
from node.auth.failed_logins import FailedLoginLog
from node.auth.http_login import IS_LOGGED_IN_KEY, address_of, is_cross_site, parse_login
from node.auth.oauth.provider_client import ProviderError
from node.auth.oauth.sign_on import GrantRefused, Json, Requester, SignOn
from node.auth.oauth.tokens import MISSING_CLAIM_TEXT, UNKNOWN_KEY_TEXT
from node.management.interfaces import StatusSource
from node.session.access.token_scopes import TryLater, is_token

BODY_BYTES_MAX: Final = 32 << 10
BUSY_TEXT: Final = "too many requests wait for the provider: try again"
NO_JWT_TEXT: Final = (
    "the provider's access token is no signed JWT: have it issue one for oauth_resource_server_id, "
    "for which some need an audience or a resource in sso_authorization_params"
)
_ADVICE_BY_REFUSAL: Final = {
    MISSING_CLAIM_TEXT: ": have the provider put oauth_resource_server_id into aud",
    UNKNOWN_KEY_TEXT: ": oauth_issuer, oauth_keys_url or oauth_keys_file must give the keys of this provider",
}
_HEADERS: Final = {"Cache-Control": "no-store", "Referrer-Policy": "no-referrer"}


class SignOnHandlers:
    def __init__(self, sign_on: SignOn, source: StatusSource, failed_logins: FailedLoginLog) -> None:
        self._sign_on = sign_on
        self._source = source
        self._failed_logins = failed_logins
        self._routes = [
            web.get("/sso/settings", partial(self._answer, self._describe)),
            web.post("/sso/token", partial(self._answer, self._obtain_tokens)),
            web.post("/sso/revoke", partial(self._answer, self._revoke)),
        ]
        if sign_on.redirect_path:
            self._routes.append(web.get(f"/{sign_on.redirect_path}", self._return_to_page))

    @property
    def paths(self) -> frozenset[str]:
        return frozenset(route.path for route in self._routes)

    def add_to(self, app: web.Application) -> None:
        app.router.add_routes(self._routes)
        app.on_cleanup.append(self._close)

    async def _close(self, _app: web.Application) -> None:
        self._sign_on.close()

    async def _return_to_page(self, request: web.Request) -> web.Response:
        """The address is relative, so it keeps a proxy's scheme, host and prefix."""
        page = "../" * self._sign_on.redirect_path.count("/")
        location = f"{page}?{request.rel_url.raw_query_string}"
        return web.Response(status=303, headers={**_HEADERS, "Location": location})

    async def _answer(
        self, handle: Callable[[web.Request], Awaitable[Json]], request: web.Request
    ) -> web.Response:
        try:
            return web.json_response(await handle(request), headers=_HEADERS)
        except GrantRefused as error:
            return self._refuse(request, 400, "bad_request", str(error))
        except ProviderError as error:
            return self._refuse(request, 502, "unanswered", str(error))
        except BusyError:
            response = self._refuse(request, 503, "unanswered", BUSY_TEXT)
            response.headers["Retry-After"] = "1"
            return response

    def _refuse(self, request: web.Request, status: int, kind: str, reason: str) -> web.Response:
        self._failed_logins.note("", f"{address_of(request)} (single sign-on)", reason)
        return web.json_response({"error": kind, "reason": reason}, status=status, headers=_HEADERS)

    async def _describe(self, request: web.Request) -> Json:
        return await self._sign_on.describe(Requester(address_of(request)))

    async def _obtain_tokens(self, request: web.Request) -> Json:
        form = await _read_form(request)
        # A code proves nothing about a refresh token that comes with it.
        is_renewal = form.get("grant_type") == "refresh_token"
        requester = await self._recognize(request, form.get("refresh_token", "") if is_renewal else "")
        tokens = await self._sign_on.obtain_tokens(form, requester)
        if form["grant_type"] == "authorization_code":
            await self._check(tokens["access_token"], requester.address)
        return tokens

    async def _recognize(self, request: web.Request, refresh_token: str) -> Requester:
        """A node knows the refresh tokens that it has relayed. For the other nodes, the page adds its access token."""
        address, user = address_of(request), self._sign_on.user_of(refresh_token)
        _, token = parse_login(request.headers.get("Authorization", "")) or ("", "")
        if user is None and is_token(token):
            identity = await self._source.identify("", token, address)
            user = None if isinstance(identity, str) else identity.user
        if user is not None:
            request[IS_LOGGED_IN_KEY] = True
        return Requester(address, _origin_of(request), user)

    async def _check(self, token: str, address: str) -> None:
        """The API never says why it refuses a token. Whoever has just signed in at the provider may know it."""
        if not is_token(token):
            raise GrantRefused(NO_JWT_TEXT)
        identity = await self._source.identify("", token, address)
        if isinstance(identity, TryLater):
            raise ProviderError(f"the node cannot check the token now: {identity}")
        if isinstance(identity, str):
            raise GrantRefused(
                f"the node refuses the login: {identity}{_ADVICE_BY_REFUSAL.get(identity, '')}"
            )

    async def _revoke(self, request: web.Request) -> Json:
        if not (token := (await _read_form(request)).get("token")):
            raise GrantRefused("send the refresh token as token")
        await self._sign_on.revoke(token, await self._recognize(request, token))
        return {}


async def _read_form(request: web.Request) -> dict[str, str]:
    if is_cross_site(request):
        raise GrantRefused("a page of another site may not ask for tokens here")
    try:
        body = await request.clone(client_max_size=BODY_BYTES_MAX).read()
    except web.HTTPRequestEntityTooLarge:
        raise GrantRefused(f"the request has more than {BODY_BYTES_MAX} bytes") from None
    except TimeoutError:
        raise web.HTTPRequestTimeout from None
    return dict(parse_qsl(body.decode(errors="replace")))


def _origin_of(request: web.Request) -> str | None:
    origin = request.headers.get("Origin", "")
    return origin if origin.isascii() and origin.isprintable() else None

"""Who may see what of a node over HTTP, outside of `/api`, which asks for a login by itself (api/).

Everybody may see the page and the health, and read metrics, because probes and scrapers carry no password. But a proxy
brings callers from outside of the network: through one, the metrics that name queues need a login. Everything else
answers to this machine, or to a login. A user needs the tag `monitoring`, and sees the queues that `/api` would show.
"""

from collections.abc import Awaitable, Callable, Set

from aiohttp import web
from aiohttp.typedefs import Middleware

from node.auth.client_address import is_loopback
from node.auth.failed_logins import FailedLoginLog
from node.auth.forwarded_headers import is_forwarded
from node.auth.http_login import address_of, is_asked_by_own_name, is_asked_here_by_domain, parse_login
from node.management.api.request import ApiRequest, ManagedNode, Tag
from node.management.metrics.endpoints import PATHS, QUEUE_PATHS, VISIBLE_VHOSTS
from node.management.ports import StatusSource

Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]


@web.middleware
async def reject_cross_site(request: web.Request, handler: Handler) -> web.StreamResponse:
    """The middleware of a port that takes no logins."""
    if _is_by_site(request):
        return web.Response(status=403, text="on this machine, ask for localhost or for the address\n")
    return await handler(request)


class AccessGuard:
    """Asks for a login where one is needed.

    Args:
        refused_logins: is told of each refused login.
        open_paths: are for everybody, besides the metrics.
        managed: None while the node has no groups yet, and so neither users nor queues.
    """

    def __init__(
        self,
        source: StatusSource,
        refused_logins: FailedLoginLog,
        open_paths: Set[str],
        managed: ManagedNode | None,
    ) -> None:
        self._source = source
        self._refused_logins = refused_logins
        self._open_paths = open_paths
        self._managed = managed

    @property
    def check(self) -> Middleware:
        """The middleware."""

        @web.middleware
        async def check(request: web.Request, handler: Handler) -> web.StreamResponse:
            refusal = None if self._is_open(request) else await self._log_in(request)
            return refusal if refusal is not None else await _answer(request, handler)

        return check

    def _is_open(self, request: web.Request) -> bool:
        path = request.path
        if path in self._open_paths or (self._managed is not None and path.startswith("/api/")):
            return True
        if is_loopback(address_of(request)):
            return True
        return (
            path in PATHS and not _is_by_site(request) and not (path in QUEUE_PATHS and is_forwarded(request))
        )

    async def _log_in(self, request: web.Request) -> web.Response | None:
        """Check the login, and note what its user may see. Returns the refusal, if there is one."""
        login, address = parse_login(request.headers.get("Authorization", "")), address_of(request)
        if login is None:
            return _ask_for_login()
        identity = await self._source.identify(*login, address)
        if isinstance(identity, str):
            self._refused_logins.note(login[0], f"{address} (HTTP)", identity)
            return _ask_for_login()
        if self._managed is None:
            return None
        caller = self._managed.changes.caller(identity)
        call = ApiRequest(self._managed, "GET", caller, login[1], address, {}, request.query, request.headers)
        if not call.has_tag(Tag.MONITORING):
            return web.Response(status=401, text="the user needs the tag monitoring or administrator\n")
        if not call.has_tag(Tag.ADMINISTRATOR):
            VISIBLE_VHOSTS.set(frozenset(call.open_vhosts()))
        return None


def _ask_for_login() -> web.Response:
    headers = {"WWW-Authenticate": 'Basic realm="warren"'}
    return web.Response(status=401, text="a user and a password are needed\n", headers=headers)


def _is_by_site(request: web.Request) -> bool:
    """Whether a site may be behind it, which reads through a browser here what the network keeps from it."""
    return is_asked_here_by_domain(request) and not is_asked_by_own_name(request.headers)


async def _answer(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Ask the handler, unless there is none for this path and method.

    The error that aiohttp would raise then holds the request, and the request holds the error: both stay in memory
    until the collector looks.
    """
    error = request.match_info.http_exception
    if error is None:
        return await handler(request)
    return web.Response(status=error.status, headers=error.headers, body=error.body)

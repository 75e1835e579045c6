"""Access control outside `/api`, which authenticates by itself.

The page, the probes and the totals of `/metrics` are public, because probes and scrapers send no credentials. They
name no virtual host, queue, user or device. Everything else requires loopback or a login with the tag `monitoring`;
such a user sees the queues that `/api` would show. The metrics of keys always require that login, because a key is
part of a message.
"""

from collections.abc import Awaitable, Callable, Set
from dataclasses import dataclass

from aiohttp import web

from node.auth.client_address import is_loopback
from node.auth.failed_logins import FailedLoginLog
from node.auth.http_login import (
    IS_LOGGED_IN_KEY,
    PASSWORDS_OFF_TEXT,
    address_of,
    has_own_host_name,
    is_loopback_with_domain_host,
    parse_login,
)
from node.management.api.errors import AUTH_UNAVAILABLE_TEXT, ApiError
from node.management.api.request import ApiRequest, ManagedNode, Tag
from node.management.interfaces import StatusSource
from node.management.metrics.endpoints import KEYS_PATH, READABLE_UIDS, TOTALS_PATH, VISIBLE_VHOSTS
from node.management.metrics.fairness import readable_uids
from node.session.access.token_scopes import TryLater

Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]
CLUSTER_SIZE_PATH = "/api/health/checks/reached-target-cluster-size"
"""The startup probe of RabbitMQ's cluster operator, which is public too."""


@web.middleware
async def reject_cross_site(request: web.Request, handler: Handler) -> web.StreamResponse:
    """DNS rebinding protection for a port without authentication."""
    if _may_be_rebinding(request):
        return web.Response(status=403, text="on this machine, ask for localhost or for the address\n")
    return await handler(request)


@dataclass(slots=True)
class AccessGuard:
    """Requires a login where one is needed.

    Args:
        public_paths: public, in addition to the totals of the metrics.
        managed: None during bootstrap, when there are neither users nor queues.
        trusts_loopback: False: every request from this machine counts as one that a proxy has forwarded.
        has_api: something under `/api` answers, and checks the logins there.
    """

    source: StatusSource
    failed_logins: FailedLoginLog
    public_paths: Set[str]
    managed: ManagedNode | None
    trusts_loopback: bool
    has_api: bool

    @web.middleware
    async def check(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        if self._is_local(request) and request.path != KEYS_PATH:
            return await _handle(request, handler)
        if self._is_public(request):
            VISIBLE_VHOSTS.set(frozenset())
            return await _handle(request, handler)
        rejection = await self._log_in(request)
        return rejection if rejection is not None else await _handle(request, handler)

    def _is_local(self, request: web.Request) -> bool:
        return self.trusts_loopback and is_loopback(address_of(request))

    def _is_public(self, request: web.Request) -> bool:
        path = request.path
        if path in self.public_paths or (self.has_api and path.startswith("/api/")):
            return True
        # By the route, because a name in the path of another route may end in the same way.
        resource = request.match_info.route.resource
        if resource is not None and resource.canonical.endswith(CLUSTER_SIZE_PATH):
            return True
        return path == TOTALS_PATH and not _may_be_rebinding(request)

    async def _log_in(self, request: web.Request) -> web.Response | None:
        """Authenticate, and set `VISIBLE_VHOSTS`. Returns the error response, if any."""
        login, address = parse_login(request.headers.get("Authorization", "")), address_of(request)
        if login is None:
            return _challenge()
        identity = await self.source.identify(*login, address)
        if isinstance(identity, str):
            self.failed_logins.note(login[0], f"{address} (HTTP)", identity)
            if isinstance(identity, TryLater):
                return _auth_unavailable()
            return _challenge(identity) if identity == PASSWORDS_OFF_TEXT else _challenge()
        request[IS_LOGGED_IN_KEY] = True
        if self.managed is None:
            return None
        caller = self.managed.changes.caller(identity)
        api_request = ApiRequest(
            self.managed, "GET", caller, login[1], address, {}, request.query, request.headers
        )
        if not api_request.has_tag(Tag.MONITORING):
            return web.Response(status=401, text="the user needs the tag monitoring or administrator\n")
        try:
            if request.path == KEYS_PATH:
                READABLE_UIDS.set(await readable_uids(api_request))
            elif not api_request.has_tag(Tag.ADMINISTRATOR):
                VISIBLE_VHOSTS.set(frozenset(await api_request.decided(api_request.accessible_vhosts)))
        except ApiError:
            return _auth_unavailable()
        return None


def _challenge(text: str = "a user and a password are needed") -> web.Response:
    headers = {"WWW-Authenticate": 'Basic realm="warren"'}
    return web.Response(status=401, text=f"{text}\n", headers=headers)


def _auth_unavailable() -> web.Response:
    return web.Response(status=503, text=f"{AUTH_UNAVAILABLE_TEXT}\n")


def _may_be_rebinding(request: web.Request) -> bool:
    """Whether this may be DNS rebinding: a web site that reads the node through a local browser."""
    return is_loopback_with_domain_host(request) and not has_own_host_name(request.headers)


async def _handle(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Call the handler, or return the router's 404 or 405.

    Raising it, as aiohttp would, creates a reference cycle with the request that only the GC can free.
    """
    error = request.match_info.http_exception
    if error is None:
        return await handler(request)
    return web.Response(status=error.status, headers=error.headers, body=error.body)

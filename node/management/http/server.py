"""The HTTP server of a node: the management page, `/status`, the probes under `/health`, `/metrics`, `/sso` and `/api`.

access.py decides which requests need a login.
"""

import asyncio
import socket
from collections.abc import Callable, Sequence
from dataclasses import asdict, replace
from functools import partial
from typing import Final, cast

from aiohttp import web

from node.auth.admission import Load
from node.auth.client_address import ForwardedAddress, Route, hops_of, route_of
from node.auth.failed_logins import FailedLoginLog, RejectionLog
from node.auth.http_login import IS_LOGGED_IN_KEY
from node.config.addresses import Address
from node.errors import drop_traceback
from node.management.alarms.peers import collect_peer_alarms
from node.management.alarms.privacy import with_visible_alarms
from node.management.api.request import ManagedNode
from node.management.api.responses.json_writer import encode_json
from node.management.api.server import LIFT_TIME_LIMIT_KEY, Api
from node.management.attention import collect_attention
from node.management.http import malformed_requests
from node.management.http.access import CLUSTER_SIZE_PATH, AccessGuard, Handler, reject_cross_site
from node.management.http.page import Page
from node.management.interfaces import StatusSource, UnansweredError
from node.management.memory_holders import without_other_vhosts
from node.management.metrics.endpoints import VISIBLE_VHOSTS, ScrapeHandlers
from node.management.partial_results import check_shards_reachable
from node.management.view.health import HAS_LEFT_TEXT
from node.net.buffers.budget import BudgetedSocket, SocketBudget
from node.net.layer import ProtocolFactory
from node.net.tls.transport import TlsWrapper
from node.system.cooperative import map_cooperatively, yield_to_loop
from node.system.file_descriptors import DescriptorShares, budget
lazy from node.auth.oauth.sign_on import SignOn
lazy from node.management.http.sign_on import SignOnHandlers  # it loads the libraries of OAuth 2

PROBE_PATHS: Final = frozenset({"/health/live", "/health/ready", "/health/stoppable"})
STATUS_QUEUES_DEFAULT: Final = 1000
STATUS_QUEUES_MAX: Final = 10_000
SHUTDOWN_S: Final = 1.0
CLIENT_WAIT_S_MAX: Final = 30.0
"""How long a client may keep the node waiting, for its request or to take the answer."""
BYTES_PER_S_MIN: Final = 32 << 10
"""So many bytes of a body or an answer make up for a second of waiting."""
SWEEP_S: Final = 1.0
CONNECTION_LIMIT_KEY: Final = web.AppKey[Callable[[DescriptorShares], int]]("share")
"""Selects an application's connection limit from the file descriptor budget."""
BODY_BYTES_MAX: Final = 32 << 20
"""Allows for a message published over HTTP, which base64 enlarges by a third."""
HEADER_BYTES_MAX: Final = 24 << 10
"""Allows for the longest token as the password of the longest name, which base64 enlarges by a third."""
HEAD_BYTES_MAX: Final = 128 << 10
"""Of all headers together. Their sender has not logged in yet."""
LISTEN_BACKLOG: Final = 4096
"""Beyond it, the kernel drops attempts to connect, whoever makes them, and each is repeated only after seconds."""
STRANGERS_DIVISOR: Final = 8
"""An eighth of the connections is kept for probes, and for those who have yet to log in."""
READ_BUFFER_BYTES: Final = 16 << 10
"""A socket is not read while twice as much of its body waits. Hundreds of requests can wait for their turn."""


class AdminServer:
    """Serves an application from `build` or `build_metrics_app` on sockets that are already listening."""

    def __init__(
        self,
        app: web.Application,
        on_input: Callable[[], None] = lambda: None,
        buffers: SocketBudget | None = None,
    ) -> None:
        """`on_input` is called before anything that a client has sent is handled."""
        self._buffers = buffers or SocketBudget()
        self._on_input = on_input
        app[LIFT_TIME_LIMIT_KEY] = self._lift_time_limit
        app.middlewares.insert(0, self._note_request)
        # Never decompress a body, not even to discard it: a megabyte can inflate to a gigabyte, and stall clients.
        self._runner = web.AppRunner(
            app,
            access_log=None,
            logger=malformed_requests.logger,
            shutdown_timeout=SHUTDOWN_S,
            auto_decompress=False,
            max_field_size=HEADER_BYTES_MAX,
            read_bufsize=READ_BUFFER_BYTES,
        )
        self._servers: list[asyncio.Server] = []
        self._connection_limit = app[CONNECTION_LIMIT_KEY]
        self._connections: dict[_Socket, None] = {}
        self._rejections = RejectionLog("HTTP connections")
        self._sweep_timer: asyncio.TimerHandle | None = None
        self._is_closed = False

    async def start(
        self,
        listening: list[socket.socket],
        protected: Sequence[socket.socket] = (),
        protect: TlsWrapper | None = None,
    ) -> None:
        """Begin to serve; the sockets come from `node.net.sockets.listen` and are the server's from now on.

        Args:
            protected: those with TLS.
            protect: puts TLS before each connection.
        """
        await self._runner.setup()
        # Not an aiohttp site, which would wait forever for the rest of a request.
        serve = partial(asyncio.get_running_loop().create_server, backlog=LISTEN_BACKLOG)
        accept = partial(self._accept, self._make_protocol)
        self._servers = [await serve(accept, sock=each) for each in listening]
        if protect is not None:
            accept = partial(self._accept, protect(self._make_protocol))
            self._servers += [await serve(accept, sock=each) for each in protected]

    async def close(self) -> None:
        self._is_closed = True
        for server in self._servers:
            server.close()
        if self._sweep_timer is not None:
            self._sweep_timer.cancel()
        await self._runner.cleanup()

    def _accept(self, make: ProtocolFactory) -> asyncio.Protocol:
        """At the limit, abort another connection: stalled requests must not lock out a liveness probe."""
        limit = self._connection_limit(budget())
        while len(self._connections) >= limit:
            oldest = self._choose_evicted()
            reason = f"it is the oldest of the caller with the most of {limit}, and a new one needs its place"
            self._rejections.log(f"the HTTP connection of {oldest.peer}", reason)
            oldest.abort()
        return _Socket(make(), self._connections, self._schedule_sweep, self._buffers)

    def _choose_evicted(self) -> _Socket:
        """The oldest connection of the caller who has the most, among those without a login.

        Requests that the node works on are spared, unless they are the majority of that caller's.
        """
        candidates = [each for each in self._connections if not each.is_logged_in]
        if len(candidates) * STRANGERS_DIVISOR < len(self._connections):
            candidates = list(self._connections)
        routes = [each.route for each in candidates]
        greediest = max(dict.fromkeys(routes), key=Load(routes).rank)
        own = [each for each in candidates if each.route == greediest]
        waiting = [each for each in own if each.is_awaited]
        return waiting[0] if 2 * len(waiting) >= len(own) else own[0]

    def _make_protocol(self) -> asyncio.Protocol:
        if self._is_closed:
            return _RejectingProtocol()
        server = self._runner.server
        assert server is not None, "it is made by setup"
        return _Connection(server(), self._on_input)

    @web.middleware
    async def _note_request(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        for connection in self._sockets_of(request):
            connection.begin(request)
        return await handler(request)

    def _lift_time_limit(self, request: web.Request) -> None:
        for connection in self._sockets_of(request):
            connection.is_timed = False

    def _sockets_of(self, request: web.Request) -> list[_Socket]:
        peer = str(Address(*(request.get_extra_info("peername") or ("", 0))[:2]))
        return [each for each in self._connections if each.peer == peer]

    def _schedule_sweep(self) -> None:
        if self._connections and self._sweep_timer is None:
            self._sweep_timer = asyncio.get_running_loop().call_later(SWEEP_S, self._sweep)

    def _sweep(self) -> None:
        self._sweep_timer = None
        for connection in list(self._connections):
            connection.time_out_if_slow()
        self._schedule_sweep()


class _RejectingProtocol(asyncio.Protocol):
    """Ends a connection whose TLS handshake has outlasted the server, so that its client connects to the next one."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        transport.close()


class _Socket(asyncio.Protocol):
    """One socket, from before its TLS handshake. While it is open, it is in `opened`, which has the oldest first."""

    def __init__(
        self,
        inner: asyncio.Protocol,
        opened: dict[_Socket, None],
        on_open: Callable[[], None],
        budget: SocketBudget,
    ) -> None:
        self._budget = budget
        self._buffers: BudgetedSocket  # once it is open
        self._on_open = on_open
        self._inner = inner
        self._opened = opened
        self._transport: asyncio.Transport | None = None
        self._request: web.Request | None = None
        self._waited_s = 0.0
        self._transferred_bytes = 0  # of the request's body and its answer, at the last check
        self.is_timed = True
        self.peer = ""
        self.route: Route = ()
        self.eof_received = inner.eof_received  # type: ignore[method-assign]  # it gets these directly
        self.pause_writing = inner.pause_writing  # type: ignore[method-assign]
        self.resume_writing = inner.resume_writing  # type: ignore[method-assign]

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)  # uvloop's do not derive from asyncio's
        host, port = (transport.get_extra_info("peername") or ("", 0))[:2]
        self.peer, self.route = str(Address(host, port)), route_of(host)
        self._opened[self] = None
        self._buffers = self._budget.add(transport.get_extra_info("socket"), lambda _reason: self.abort())
        self._on_open()
        self._inner.connection_made(transport)

    def data_received(self, data: bytes) -> None:
        receiving = self._buffers.receiving
        receiving.until_check_bytes -= len(data)
        if receiving.until_check_bytes < 0:
            receiving.check(len(data))
        self._inner.data_received(data)

    def connection_lost(self, exc: Exception | None) -> None:
        self._buffers.release()
        self._opened.pop(self, None)
        self._transport = None
        self._inner.connection_lost(exc)

    def begin(self, request: web.Request) -> None:
        """Call it in the task of the request, which ends when the answer is written."""
        self._request, self._transferred_bytes = request, 0
        self.route = route_of(ForwardedAddress(request.remote or "", hops_of(request.headers.items())))
        cast("asyncio.Task[object]", asyncio.current_task()).add_done_callback(
            partial(self._end_request, request)
        )

    def _end_request(self, request: web.Request, _task: object) -> None:
        if self._request is request:
            self._request = None

    @property
    def is_logged_in(self) -> bool:
        return self._request is not None and IS_LOGGED_IN_KEY in self._request

    @property
    def is_awaited(self) -> bool:
        """Whether it is the client's turn to send or to read."""
        request, transport = self._request, self._transport
        if request is None or transport is None or transport.get_write_buffer_size():
            return True
        return not request.content.is_eof() and transport.is_reading()

    def time_out_if_slow(self) -> None:
        """It counts sweeps and reads no clock, so a node that stalls does not blame its clients."""
        request, transport = self._request, self._transport
        if request is not None and transport is not None:
            moved = (
                request.content.total_bytes + request.writer.output_size - transport.get_write_buffer_size()
            )
            self._waited_s = max(
                0.0, self._waited_s - max(0, moved - self._transferred_bytes) / BYTES_PER_S_MIN
            )
            self._transferred_bytes = moved
        if not (self.is_timed and self.is_awaited):
            return
        self._waited_s += SWEEP_S
        if self._waited_s < CLIENT_WAIT_S_MAX:
            return
        if request is None or request.content.is_eof() or request.content.exception():
            self.abort()
        else:
            request.content.set_exception(TimeoutError())  # its reader answers with 408

    def abort(self) -> None:
        self._opened.pop(self, None)
        if self._transport is not None:
            self._buffers.discard_unsent()
            self._transport.abort()


class _Connection(asyncio.Protocol):
    """One HTTP connection.

    When a client disconnects or sends invalid HTTP, aiohttp makes an error that refers to itself through its traceback.
    Such an error would keep the request and its answer in memory. This class prevents that; see `drop_traceback`.
    """

    def __init__(self, handler: web.RequestHandler, on_input: Callable[[], None]) -> None:
        self._handler = handler
        self._on_input = on_input
        self._head_bytes = 0
        self.eof_received = handler.eof_received  # type: ignore[method-assign]  # aiohttp gets these directly
        self.pause_writing = handler.pause_writing  # type: ignore[method-assign]
        self.resume_writing = handler.resume_writing  # type: ignore[method-assign]

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._handler.connection_made(transport)

    def data_received(self, data: bytes) -> None:
        self._on_input()
        self._handler.data_received(data)
        # aiohttp bounds each header and their number, but not their sum.
        if not self._handler._request_count:
            self._head_bytes += len(data)
            if self._head_bytes > HEAD_BYTES_MAX:
                self._handler.force_close()
        # If a request is not valid HTTP, aiohttp keeps an error in a private list. No public function returns it.
        for request, _ in self._handler._messages:
            if error := getattr(request, "exc", None):
                drop_traceback(error)

    def connection_lost(self, exc: Exception | None) -> None:  # noqa: ARG002
        # Do not pass `exc` on: aiohttp would then keep the answer in memory. Its next write fails anyway.
        self._handler.connection_lost(None)


def build_metrics_app(
    source: StatusSource, managed: ManagedNode | None = None, *, is_per_object: bool = False
) -> web.Application:
    """Make the application of the port that serves nothing but metrics."""
    app = web.Application(middlewares=[reject_cross_site])
    app[CONNECTION_LIMIT_KEY] = lambda shares: shares.metrics
    ScrapeHandlers(source, managed).add_to(app, is_per_object=is_per_object)
    return app


def build(
    source: StatusSource,
    managed: ManagedNode | None = None,
    *,
    trusts_loopback: bool = True,
    standby_api: Handler | None = None,
    sign_on: SignOn | None = None,
) -> web.Application:
    """Make the application of the port for HTTP.

    Args:
        managed: None during bootstrap.
        standby_api: answers under `/api` on a standby.
        sign_on: None without single sign-on. The application closes it.
    """
    failed_logins = FailedLoginLog()
    page, sign_on_handlers = Page(), None
    if sign_on is not None:
        page = Page(logins="sso password" if sign_on.has_password_form else "sso")
        sign_on_handlers = SignOnHandlers(sign_on, source, failed_logins)
    public_paths = PROBE_PATHS | page.paths | (sign_on_handlers.paths if sign_on_handlers else set())
    resources = _StatusHandlers(source, managed)
    api = standby_api if managed is None else Api(managed, failed_logins).answer
    guard = AccessGuard(source, failed_logins, public_paths, managed, trusts_loopback, api is not None)
    app = web.Application(middlewares=[_close_after_response, guard.check], client_max_size=BODY_BYTES_MAX)
    app[CONNECTION_LIMIT_KEY] = lambda shares: shares.http
    app.router.add_get("/status", resources.status)
    app.router.add_get("/health/live", resources.live)
    app.router.add_get("/health/ready", resources.ready)
    app.router.add_get("/health/stoppable", resources.stoppable)
    ScrapeHandlers(source, managed).add_to(app)
    page.add_to(app)
    if sign_on_handlers is not None:
        sign_on_handlers.add_to(app)
    # RabbitMQ's operator puts the path prefix of rabbitmq.conf before its probe. No other path has one in Warren.
    for prefix in ("", "/{prefix:(?!api/).+}"):
        app.router.add_get(prefix + CLUSTER_SIZE_PATH, resources.cluster_size)
    # A name in the path may contain a line break. The dot of a pattern does not match line breaks.
    app.router.add_route("*", r"/api/{path:[\s\S]+}", api or resources.api_unavailable)
    return app


@web.middleware
async def _close_after_response(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Close after each response, so that the timeout never hits a kept-alive connection between requests."""
    response = await handler(request)
    response.force_close()
    # A browser must not sniff a name or a message as HTML.
    response.headers["X-Content-Type-Options"] = "nosniff"
    return response


class _StatusHandlers:
    def __init__(self, source: StatusSource, managed: ManagedNode | None) -> None:
        self._source = source
        self._managed = managed

    async def status(self, request: web.Request) -> web.Response:
        if self._managed is not None and self._managed.view.health.has_left:
            return web.Response(status=503, text=f"{HAS_LEFT_TEXT}\n")
        try:
            start = int(request.query.get("start", "0"))
            count = int(request.query.get("queues", str(STATUS_QUEUES_DEFAULT)))
        except ValueError:
            return web.Response(status=400, text="start and queues are numbers\n")
        if start < 0 or not 0 <= count <= STATUS_QUEUES_MAX:
            return web.Response(
                status=400, text=f"start is not negative, queues is at most {STATUS_QUEUES_MAX}\n"
            )
        status, vhosts = await self._source.full_status(), VISIBLE_VHOSTS.get()
        queues, visible_count = await self._source.queues(start, count, vhosts)
        if vhosts is not None:
            status = replace(
                status, queue_count=visible_count, memory=without_other_vhosts(status.memory, vhosts)
            )
        try:
            check_shards_reachable({queue.shard for queue in queues if queue.ready is None}, request.headers)
        except UnansweredError as error:
            return web.Response(status=503, text=f"{error}\n")
        rows = await map_cooperatively(asdict, queues)
        await yield_to_loop()  # the status of all shards is a piece of work by itself
        body = {**with_visible_alarms(status.row(), vhosts), "queues": rows}
        if (managed := self._managed) is not None and request.query.get("peer_alarms") == "true":
            body["peer_alarms"] = await collect_peer_alarms(managed.queries, managed.view.node_name, vhosts)
            body["attention"] = await collect_attention(managed, vhosts)
        return web.Response(body=await encode_json(body), content_type="application/json", charset="utf-8")

    async def live(self, _request: web.Request) -> web.Response:
        return web.Response(text="live\n")

    async def ready(self, request: web.Request) -> web.Response:
        """With `standbyok`, a node that refuses clients because of its role passes too: it must stay in reach."""
        reason = self._source.unready_reason()
        if reason is not None and request.query.get("standbyok") == "true":
            role = (self._source.status().standby or {}).get("role")
            if role in ("standby", "retired"):
                return _probe_response(role, None)
        return _probe_response("ready", reason)

    async def stoppable(self, _request: web.Request) -> web.Response:
        return _probe_response("stoppable", self._source.unstoppable_reason())

    async def cluster_size(self, _request: web.Request) -> web.Response:
        """As in RabbitMQ, nodes count also while they are down: a pod must be able to start without the others."""
        if self._managed is None:
            reason = f"this node {self._source.unready_reason()}"
        else:
            size = self._managed.view.health.reached_size()
            target = self._managed.config().target_cluster_size
            if size >= target:
                return web.json_response({"status": "ok"})
            reason = f"the cluster has {size} of {target} nodes"
        return web.json_response({"status": "failed", "reason": reason}, status=503)

    async def api_unavailable(self, _request: web.Request) -> web.Response:
        """503 during bootstrap: a 404 would claim that the queue does not exist."""
        reason = f"this node {self._source.unready_reason()}"
        return web.json_response({"error": "unanswered", "reason": reason}, status=503)


def _probe_response(word: str, reason: str | None) -> web.Response:
    if reason is None:
        return web.Response(text=f"{word}\n")
    return web.Response(status=503, text=f"{reason}\n")

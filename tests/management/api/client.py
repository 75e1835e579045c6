"""A single-node cluster behind its HTTP server. Every user's password is `right`."""

import asyncio
import datetime as dt
import json
from base64 import b64encode
from dataclasses import replace
from pathlib import Path
from typing import Any, cast

from aiohttp import web

from cluster.replication.histogram import LATENCY_BUCKETS_MS, Histogram
from node.broker.metadata import changes
from node.broker.version import NEWEST
from node.config.settings import load
from node.links.manager import LinkManager, ManagerOptions
from node.management.actions import NodeActions
from node.management.administration import Administration
from node.management.api.request import ManagedNode, OpenPort
from node.management.backups import Backups
from node.management.disks import DiskUse, StoreSpace
from node.management.http.server import build
from node.management.queries import Queries
from node.management.scrubs import Scrub, ScrubStatus
from node.management.served_queries import serve_queries
from node.management.stats.cluster import ClusterStats
from node.management.stats.local import LocalStats
from node.management.stats.process import ProcessStats
from node.management.status import CoreStatus
from node.management.view.node import NodeView
from node.net.listener import Listener
from node.protocols.amqp091.session.session import AmqpSession
from node.runtime.processes.siblings import Siblings
from node.session.access.token_scopes import Identity
from node.session.interfaces import CheckLogin, Output, Write
from node.system.log_buffer import LogBuffer
from tests.management.api.exchange import Response, exchange
from tests.management.status_source import FakeStatusSource
from tests.node.parts import backups_of
from tests.node.single_node import SingleNode
from tests.session.client import Client

FIRST_CLIENT = 1000
"""Number of the first connection without a socket: no listener of a test comes so far."""


class InProcessNode(SingleNode):
    """A node with in-process clients. Every login succeeds."""

    def __init__(self) -> None:
        self.listener: Listener | None = None
        self.clients: dict[int, Client] = {}
        super().__init__(NEWEST)
        self.listener = Listener(self.core.frontend, self.turn, self._let_in, 10)

    def connect(self) -> Client:
        """A client without a socket, before its handshake."""
        client = Client(FIRST_CLIENT + len(self.clients), self._receive)
        self.clients[client.conn] = client
        self.core.frontend.connect(AmqpSession, client.conn, "127.0.0.1", loopback=True)
        return client

    def _receive(self, client: Client, data: bytes) -> None:
        self.core.frontend.receive(client.conn, data)
        self.turn()

    def carry_out(self, outputs: list[Output]) -> None:
        for output in outputs:
            client = self.clients.get(output.conn)
            if client is None:
                assert self.listener is not None, "it has all other clients"
                self.listener.execute([output])
            elif isinstance(output, Write):
                client.feed(output.chunks)
            elif isinstance(output, CheckLogin):
                self.core.frontend.login_result(output.conn, Identity(output.user))

    def _let_in(self, request: CheckLogin) -> None:
        self.core.frontend.login_result(request.conn, Identity(request.user))
        asyncio.get_running_loop().call_soon(self.turn)


async def _no_answer(_node: int, _query: bytes) -> None:
    return None


class ApiDriver:
    """A node, and an HTTP client for it."""

    _built: tuple[ManagedNode, web.Application] | None = None

    def __init__(self, *unreachable: str, send: Any = None, alone: Any = None) -> None:
        """`unreachable`: names of peers. They never respond, unless `send` takes the queries to them."""
        self.alone = alone or InProcessNode()
        self.core = self.alone.core
        self.view, actions = NodeView(self.core), NodeActions(self.core, self.alone.turn)
        administration = Administration(self.core, self.alone.turn)
        process = ProcessStats(
            "n1",
            self.view,
            sockets_max=10,
            memory_bytes_max=1 << 40,
            disk_bytes_min=7,
            disk_free_bytes=lambda: 8,
        )
        self.lines = LogBuffer()
        self.here = LocalStats(
            "n1",
            self.view,
            socket_stats_of=self._socket_of,
            name_of=self._name_of,
            actions=actions,
            describe_process=process.row,
            lines=self.lines,
        )
        queries = Queries(1, dict(enumerate(["n1", *unreachable], start=1)), send or _no_answer)
        self.node = ManagedNode(
            self.view,
            FakeStatusSource(),
            administration,
            actions,
            self.alone.listener.accept,
            [OpenPort("amqp", "h", 5672)],
            queries,
            ClusterStats(self.here, queries),
            Backups(backups_of(self.core), self.alone.turn, cluster_id="c1", cluster_name="warren"),
            lambda: [(Path("n1.pem"), dt.datetime.now(dt.UTC) + dt.timedelta(days=40))],
            links=LinkManager(self.core, cast("Any", None), ManagerOptions("warren"), lambda _report: None),
        )
        serve_queries(self.node)
        queries.serve(Scrub, lambda query: [ScrubStatus("running" if query.begins else "idle")])
        queries.serve(DiskUse, lambda query: [StoreSpace(9, 2, 6, 0, "running" if query.shrinks else "idle")])

    def connect(self, user: str = "guest", vhost: str = "/") -> Client:
        """A client over AMQP with channel 1. The name of its connection is `client NUMBER`, from 0."""
        return self.alone.connect().login(user=user, vhost=vhost).open()

    @staticmethod
    def _name_of(conn: int) -> str:
        return f"client {conn - FIRST_CLIENT}"

    def _socket_of(self, conn: int) -> dict[str, Any]:
        return {"name": self._name_of(conn), "peer_host": "127.0.0.1", "peer_port": 0}

    def add_user(self, name: str, *tags: str, vhost: str = "") -> None:
        """Args: vhost: where the user gets all permissions; "": nowhere."""
        self.core.submit(0, changes.add_user(0, name, b"", b"", tags))
        if vhost:
            self.core.submit(0, changes.set_permissions(0, name, vhost, ".*", ".*", ".*"))
        self.alone.turn()

    def add_vhost(self, name: str) -> None:
        self.core.submit(0, changes.add_vhost(0, name))
        self.alone.turn()

    def __call__(
        self, method: str, path: str, body: Any = None, *, user: str | None = "guest", **headers: str
    ) -> Response:
        """Request an encoded path below /api, or with `../` beside it. `body` is bytes, or is encoded as JSON."""
        return asyncio.run(self.request(method, path, body, user=user, **headers))

    async def request(
        self, method: str, path: str, body: Any = None, *, user: str | None = "guest", **headers: str
    ) -> Response:
        """The same inside a running event loop."""
        if user is not None and "Authorization" not in headers:
            headers["Authorization"] = f"Basic {b64encode(f'{user}:right'.encode()).decode()}"
        data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        target = f"/api/{path}".replace("/api/../", "/")
        return await exchange(self._app(), method, target, headers, data or b"")

    async def read(self, path: str, status: int = 200, **headers: str) -> str:
        """GET a path without a login."""
        answer = await exchange(self._app(), "GET", path, headers)
        assert answer.status == status
        return answer.body.decode()

    def _app(self) -> web.Application:
        """The application of `node`, which a test may replace."""
        if self._built is None or self._built[0] is not self.node:
            self._built = self.node, build(self.node.status, self.node)
        return self._built[1]

    def restart_server(self) -> None:
        """The next request meets a new application, with new budgets."""
        self._built = None

    def use_real_status(self) -> None:
        """Replace the fake status source with the node's own."""

        async def identify(user: str, _password: str, _address: str) -> Identity:
            return Identity(user)

        status = CoreStatus(
            load(None, {"name": "n1", "data": "nowhere"}),
            self.view,
            identify,
            self.node.stats,
            siblings=Siblings(None),
            cluster_id=self.node.backups.cluster_id,
            local_alarms=[],
            log_bytes=lambda _group: 0,
            flushes_ms=Histogram(LATENCY_BUCKETS_MS),
        )
        self.node = replace(self.node, status=status)

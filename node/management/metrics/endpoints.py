"""The Prometheus endpoints: `/metrics`, `/metrics/per-object`, `/metrics/detailed` and `/metrics/queues`.

The first three are RabbitMQ's. All are served on the HTTP port and on the metrics port (the setting `metrics`).
"""

from collections.abc import AsyncIterator, Collection, Iterable
from contextvars import ContextVar
from typing import Final

from aiohttp import web

from node.management.api.request import ManagedNode
from node.management.metrics import queues
from node.management.metrics.exposition import node_families, render
from node.management.metrics.rabbitmq import PREFIX, identity
from node.management.metrics.rabbitmq import node_families as rabbitmq_families
from node.management.ports import StatusSource
from node.system.cooperative import yield_if_due, yield_to_loop

METRICS_TYPE: Final = "text/plain; version=0.0.4; charset=utf-8"
QUEUE_PATHS: Final = frozenset({"/metrics/per-object", "/metrics/detailed", "/metrics/queues"})
"""Those that name queues."""
PATHS: Final = QUEUE_PATHS | {"/metrics"}
VISIBLE_VHOSTS: Final = ContextVar[frozenset[str] | None]("visible_vhosts", default=None)
"""The vhosts whose queues the caller may see; None: all. Each request runs in a task of its own, and so has its own."""

Parts = AsyncIterator[bytes]
Vhosts = frozenset[str] | None
"""The vhosts whose queues are exported; None: all."""


class Scrapes:
    """Serves scrapes. `managed` is None during bootstrap, when only the status metrics exist."""

    def __init__(self, source: StatusSource, managed: ManagedNode | None) -> None:
        self._source = source
        self._managed = managed

    def add_to(self, app: web.Application) -> None:
        app.router.add_get("/metrics", self._node)
        app.router.add_get("/metrics/per-object", self._per_object)
        app.router.add_get("/metrics/detailed", self._detailed)
        app.router.add_get("/metrics/queues", self._queues)

    async def _node(self, request: web.Request) -> web.StreamResponse:
        """All metrics, with queues aggregated."""
        return await _stream(request, self._of_node(None, is_aggregated=True))

    async def _per_object(self, request: web.Request) -> web.StreamResponse:
        """All metrics, with one series per queue."""
        return await _stream(request, self._of_node(_vhosts(), is_aggregated=False))

    async def _detailed(self, request: web.Request) -> web.StreamResponse:
        """Only the families of metrics that the query names, of all vhosts or of those that it names."""
        families = request.query.getall("family", [])
        columns = [column for family in families for column in queues.DETAILED.get(family, ())]
        return await _stream(request, self._of_queues(columns, _vhosts(request.query.getall("vhost", []))))

    async def _queues(self, request: web.Request) -> web.StreamResponse:
        """Warren's own metrics of each queue."""
        return await _stream(request, self._lines("warren_", queues.WARREN, _vhosts()))

    async def _of_node(self, vhosts: Vhosts, *, is_aggregated: bool) -> Parts:
        yield await render(node_families(self._source))
        managed = self._managed
        if managed is None:
            return
        yield await render(identity(managed, "aggregated" if is_aggregated else "per-object"))
        totals = await queues.totals(managed.core)
        await yield_if_due()  # the next step reads /proc, which takes a while
        yield await render(rabbitmq_families(managed, totals, is_aggregated=is_aggregated))
        if not is_aggregated:
            async for part in self._lines(PREFIX, queues.RABBITMQ, vhosts):
                yield part

    async def _of_queues(self, columns: Iterable[queues.Column], vhosts: Vhosts) -> Parts:
        if self._managed is None:
            return
        yield await render(identity(self._managed, "detailed"))
        # Families may overlap, and a metric must appear only once.
        unique = list({column.name: column for column in columns}.values())
        async for part in self._lines(f"{PREFIX}detailed_", unique, vhosts):
            yield part

    async def _lines(self, prefix: str, columns: Collection[queues.Column], vhosts: Vhosts) -> Parts:
        if self._managed is not None:
            async for part in queues.lines(self._managed.core, prefix, columns, vhosts):
                yield part


def _vhosts(requested: Collection[str] = ()) -> Vhosts:
    visible = VISIBLE_VHOSTS.get()
    if not requested:
        return visible
    return frozenset(requested) if visible is None else visible.intersection(requested)


async def _stream(request: web.Request, parts: Parts) -> web.StreamResponse:
    response = web.StreamResponse(headers={"Content-Type": METRICS_TYPE})
    response.force_close()
    await response.prepare(request)
    await yield_to_loop()
    async for part in parts:
        await response.write(part)
    await response.write_eof()
    return response

"""`.../route` and `.../topology`: routing diagnostics, for finding out why a message did not arrive.

A vhost may have 100,000 bindings, so responses are truncated, and say so.
"""

from collections.abc import Iterator
from functools import partial
from itertools import islice
from typing import Any

from pydantic import Field

from node.broker.metadata.records import BindingRecord, ExchangeRecord
from node.management.api import errors
from node.management.api.parsing.models import Count, Model, Properties, takes
from node.management.api.request import ApiRequest
from node.management.api.resource import Resource
from node.management.api.resources.topology.bindings import list_bindings, show_binding
from node.management.api.resources.topology.exchanges import find_exchange
from node.management.api.resources.topology.route import BINDINGS_MAX, Route
from node.management.api.responses.pagination import Listing
from node.message.properties import BasicProperties
from node.system.cooperative import filter_cooperatively, map_cooperatively, yield_if_due

SCAN_BATCH = 100
"""Bindings examined between two checks of the time slice."""


class RouteBody(Model):
    routing_key: str = ""
    properties: Properties = Field(default_factory=BasicProperties)


class BindingSearch(Model):
    text: str = ""
    exchange: str | None = None
    queue: str | None = None


class TopologyParams(BindingSearch):
    count: Count = BINDINGS_MAX


class ExchangeRoute(Resource, path="exchanges/{vhost}/{exchange}/route", serves_retired=True):
    """A routing dry run. Nothing is published."""

    @takes(RouteBody)
    async def post(self, request: ApiRequest) -> dict[str, Any]:
        """Report which queues a message would reach, and through which bindings.

        `subscribers` are those of the queues that it reaches by an MQTT filter, and `mqtt_nodes` the nodes whose clean
        sessions would get it. `random` is true if the next message may be routed differently. 400 for an internal
        exchange.
        """
        await request.node.changes.read_barrier()
        find_exchange(request)
        body = request.body(RouteBody)
        try:
            route = Route(request, body.routing_key, body.properties)
        except ValueError as error:
            raise errors.bad_request(str(error)) from None
        trace = route.trace()
        return {
            "queues": [queue.name for queue in route.queues[:BINDINGS_MAX]],
            "queue_count": len(route.queues),
            "subscribers": [queue.name for queue in route.subscribers[:BINDINGS_MAX]],
            "mqtt_nodes": route.mqtt_nodes,
            "bindings": map(partial(show_binding, request), trace.bindings),
            "alternates": [{"source": source, "destination": target} for source, target in trace.alternates],
            "random": route.is_random,
        }


class VhostTopology(Resource, path="vhosts/{vhost}/topology"):
    """The binding graph of a virtual host."""

    @takes(query=TopologyParams)
    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Get the first bindings, optionally of one `exchange` or `queue`, whose names or key contain `text`.

        `exchanges` has those that the bindings name, and those that the search finds with an alternate exchange.
        With `exchange`, `sources` names the first exchanges that pass messages on to it.
        `truncated` is true if there are more than `count` of either.
        """
        vhost, metadata = request.vhost, request.metadata
        params = request.params(TopologyParams)
        count = min(params.count, BINDINGS_MAX)
        matches = await _first_bindings(_matching_bindings(request, count + 1), count + 1)
        with_alternate = await filter_cooperatively(
            partial(_has_matching_alternate, params), list(metadata.topology.exchanges(vhost))
        )
        shown = matches[:count]
        names = [each.source for each in shown] + [each.destination for each in shown if each.to_exchange]
        names += [each.name for each in with_alternate[:count]]
        if params.exchange is not None:
            names.append(params.exchange)
        exchanges = filter(None, [metadata.topology.exchange(vhost, name) for name in dict.fromkeys(names)])
        answer: dict[str, Any] = {
            "bindings": map(partial(show_binding, request), shown),
            "exchanges": [
                {"name": record.name, "type": record.type, "alternate": record.alternate}
                for record in exchanges
            ],
            "truncated": max(len(matches), len(with_alternate)) > count,
        }
        if params.exchange is not None:
            answer["sources"] = _sources_of(request, params.exchange, with_alternate, count)
        return answer


class TopologyBindings(Resource, path="vhosts/{vhost}/topology/bindings"):
    """The binding graph of a virtual host, as a list."""

    @takes(query=BindingSearch)
    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List all bindings that `/api/vhosts/{vhost}/topology` finds for the same search."""
        matches = await map_cooperatively(lambda each: each, _matching_bindings(request))
        return list_bindings(request, (each for each in matches if each is not None))


def _has_matching_alternate(search: BindingSearch, exchange: ExchangeRecord) -> bool:
    """The way to an alternate exchange is searched like a binding without a key."""
    if exchange.alternate is None or search.queue is not None:
        return False
    ends = (exchange.name, exchange.alternate)
    if search.exchange not in (None, *ends):
        return False
    return search.text.lower() in "\n".join([name for name in ends if name != search.exchange]).lower()


def _sources_of(
    request: ApiRequest, name: str, with_alternate: list[ExchangeRecord], count: int
) -> list[str]:
    bindings = request.metadata.topology.bindings_at(request.vhost, name, count, is_exchange=True)
    sources = {each.source for each in bindings}
    sources.update([each.name for each in with_alternate])
    return sorted(sources - {name})[:count]


def _matching_bindings(request: ApiRequest, limit: int | None = None) -> Iterator[BindingRecord | None]:
    """The matching bindings, with None for each that does not match. `limit` is a hint that so many suffice."""
    vhost, metadata = request.vhost, request.metadata
    search = request.params(BindingSearch)
    text = search.text.lower()
    name, is_exchange = (search.exchange, True) if search.queue is None else (search.queue, False)
    if text:
        return metadata.topology.search_bindings(vhost, text, name, is_exchange=is_exchange)
    if name is None:
        return metadata.topology.explicit_bindings(vhost, limit)
    return metadata.topology.bindings_at(vhost, name, limit, is_exchange=is_exchange)


async def _first_bindings(bindings: Iterator[BindingRecord | None], count: int) -> list[BindingRecord]:
    """The first `count` bindings that are not None."""
    matches: list[BindingRecord] = []
    while len(matches) < count and (batch := list(islice(bindings, SCAN_BATCH))):
        matches += [each for each in batch if each is not None]
        await yield_if_due()
    return matches[:count]

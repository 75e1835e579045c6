"""`.../route` and `.../topology`: routing diagnostics, for finding out why a message did not arrive.

A vhost may have 100,000 bindings, so responses are truncated, and say so.
"""

from collections.abc import Iterator
from functools import partial
from itertools import islice
from typing import Any

from pydantic import Field

from node.broker.exchanges.routable import DecodedMessage
from node.broker.metadata.records import BindingRecord, RouteTrace
from node.management.api import errors
from node.management.api.parsing.models import Count, Model, Properties, check_unicode, takes
from node.management.api.request import ApiRequest
from node.management.api.resource import Resource
from node.management.api.resources.topology.bindings import list_bindings, show_binding
from node.management.api.resources.topology.exchanges import exchange_name, find_exchange
from node.management.api.responses.pagination import Listing
from node.message.field_types import TABLE_DEPTH_MAX, encode_shortstr
from node.message.nesting import is_deeper
from node.message.properties import BasicProperties, decode_header, encode_header
from node.session.publishing.directives import cc_routing_keys
from node.system.cooperative import map_cooperatively, yield_if_due

BINDINGS_MAX = 500
"""Bindings and queues in one response."""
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

        `random` (deprecated alias: `by_chance`) is true if the next message may be routed differently.
        """
        find_exchange(request)
        body = request.body(RouteBody)
        try:
            trace, is_random = trace_route(request, body.routing_key, body.properties)
        except ValueError as error:
            raise errors.bad_request(str(error)) from None
        assert trace is not None, "the exchange was there a moment ago"
        return {
            "queues": [queue.name for queue in trace.queues[:BINDINGS_MAX]],
            "queue_count": len(trace.queues),
            "bindings": map(partial(show_binding, request), trace.bindings),
            "alternates": [{"source": source, "destination": target} for source, target in trace.alternates],
            "random": is_random,
            "by_chance": is_random,
        }


class VhostTopology(Resource, path="vhosts/{vhost}/topology"):
    """The binding graph of a virtual host."""

    @takes(query=TopologyParams)
    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Get the first bindings, optionally of one `exchange` or `queue`, whose names or key contain `text`.

        `truncated` (deprecated alias: `is_cut`) is true if there are more than `count`.
        """
        vhost, metadata = request.vhost, request.metadata
        count = min(request.params(TopologyParams).count, BINDINGS_MAX)
        matches = await _first_bindings(_matching_bindings(request, count + 1), count + 1)
        shown = matches[:count]
        names = {each.source: None for each in shown} | {
            each.destination: None for each in shown if each.to_exchange
        }
        exchanges = [
            record for name in names if (record := metadata.topology.exchange(vhost, name)) is not None
        ]
        return {
            "bindings": map(partial(show_binding, request), shown),
            "exchanges": [
                {"name": record.name, "type": record.type, "alternate": record.alternate}
                for record in exchanges
            ],
            "truncated": len(matches) > count,
            "is_cut": len(matches) > count,
        }


class TopologyBindings(Resource, path="vhosts/{vhost}/topology/bindings"):
    """The binding graph of a virtual host, as a list."""

    @takes(query=BindingSearch)
    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List all bindings that `/api/vhosts/{vhost}/topology` finds for the same search."""
        matches = await map_cooperatively(lambda each: each, _matching_bindings(request))
        return list_bindings(request, (each for each in matches if each is not None))


def trace_route(
    request: ApiRequest, routing_key: str, properties: BasicProperties
) -> tuple[RouteTrace | None, bool]:
    """The route of a message from the exchange of the path, and whether a random choice was part of it.

    The route is None if there is no such exchange.

    Raises:
        ValueError: a property does not fit its field.
        PreconditionFailed: 406, a header has a value that it must not have.
    """
    # Round-trip through the wire format, which for example gives each number its AMQP type.
    check_unicode("routing_key", routing_key)
    encode_shortstr(routing_key)
    if is_deeper(properties.headers, TABLE_DEPTH_MAX):
        raise ValueError(f"headers are nested deeper than {TABLE_DEPTH_MAX}")
    _, decoded = decode_header(encode_header(0, properties))
    keys = (routing_key, *cc_routing_keys(decoded.headers or {}))
    message = DecodedMessage(decoded, request.view.random_bytes)
    trace = request.metadata.topology.trace(
        request.vhost, exchange_name(request), keys, message, bindings_max=BINDINGS_MAX
    )
    return trace, message.is_route_random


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

"""`.../route` and `.../topology`: which way messages go, for people who look for one that did not arrive.

The topology may have 100,000 bindings. So an answer has a limited part of it, and says so.
"""

from collections.abc import Iterator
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
from node.message.properties import BasicProperties, decode_header, encode_header
from node.message.table_size import is_deeper
from node.session.publishing.directives import cc_routing_keys
from node.system.cooperative import map_cooperatively, yield_if_due

BINDINGS_MAX = 500
"""Bindings and queues that one answer names."""
LOOKED_AT_ONCE = 100
"""Bindings that are looked at before somebody looks at the clock."""


class RouteBody(Model):
    routing_key: str = ""
    properties: Properties = Field(default_factory=BasicProperties)


class BindingSearch(Model):
    text: str = ""
    exchange: str | None = None
    queue: str | None = None


class TopologyParams(BindingSearch):
    count: Count = BINDINGS_MAX


class ExchangeRoute(Resource, path="exchanges/{vhost}/{exchange}/route"):
    """The way that a message would take. Nothing is published."""

    @takes(RouteBody)
    async def post(self, call: ApiRequest) -> dict[str, Any]:
        """Say which queues would get a message, and by which bindings.

        `random` (deprecated alias: `by_chance`) is true if the next message may be routed differently.
        """
        find_exchange(call)
        body = call.body(RouteBody)
        try:
            way, is_by_chance = trace_route(call, body.routing_key, body.properties)
        except ValueError as error:
            raise errors.bad_request(str(error)) from None
        assert way is not None, "the exchange was there a moment ago"
        return {
            "queues": [queue.name for queue in way.queues[:BINDINGS_MAX]],
            "queue_count": len(way.queues),
            "bindings": map(show_binding, way.bindings),
            "alternates": [{"source": source, "destination": target} for source, target in way.alternates],
            "random": is_by_chance,
            "by_chance": is_by_chance,
        }


class VhostTopology(Resource, path="vhosts/{vhost}/topology"):
    """What is bound to what."""

    @takes(query=TopologyParams)
    async def get(self, call: ApiRequest) -> dict[str, Any]:
        """The first bindings, of all or of one `exchange` or `queue`, whose names or routing key contain a `text`.

        `truncated` (deprecated alias: `is_cut`) is true if there are more than `count`.
        """
        vhost, metadata = call.vhost, call.node.core.metadata
        count = min(call.params(TopologyParams).count, BINDINGS_MAX)
        found = await _first(_search(call, count + 1), count + 1)
        shown = found[:count]
        names = {one.source: None for one in shown} | {
            one.destination: None for one in shown if one.to_exchange
        }
        exchanges = [
            record for name in names if (record := metadata.topology.exchange(vhost, name)) is not None
        ]
        return {
            "bindings": map(show_binding, shown),
            "exchanges": [
                {"name": record.name, "type": record.type, "alternate": record.alternate}
                for record in exchanges
            ],
            "truncated": len(found) > count,
            "is_cut": len(found) > count,
        }


class TopologyBindings(Resource, path="vhosts/{vhost}/topology/bindings"):
    """What is bound to what, as a list."""

    @takes(query=BindingSearch)
    async def get(self, call: ApiRequest) -> Listing[Any]:
        """All bindings that `/api/vhosts/{vhost}/topology` finds with the same search, however many there are."""
        found = await map_cooperatively(lambda one: one, _search(call))
        return list_bindings(one for one in found if one is not None)


def trace_route(
    call: ApiRequest, routing_key: str, properties: BasicProperties
) -> tuple[RouteTrace | None, bool]:
    """The way of a message from the exchange of the path, and whether the next one may go elsewhere by chance.

    None: there is no such exchange.

    Raises:
        ValueError: a property does not fit its field.
        PreconditionFailed: 406, a header has a value that it must not have.
    """
    # As the message would come: for example, each number has a type then.
    check_unicode("routing_key", routing_key)
    encode_shortstr(routing_key)
    if is_deeper(properties.headers, TABLE_DEPTH_MAX):
        raise ValueError(f"headers are nested deeper than {TABLE_DEPTH_MAX}")
    _, came = decode_header(encode_header(0, properties))
    keys = (routing_key, *cc_routing_keys(came.headers or {}))
    message = DecodedMessage(came, call.node.core.random_bytes)
    metadata = call.node.core.metadata
    way = metadata.topology.trace(call.vhost, exchange_name(call), keys, message, bindings_max=BINDINGS_MAX)
    return way, message.is_drawn


def _search(call: ApiRequest, most: int | None = None) -> Iterator[BindingRecord | None]:
    """The bindings that the query asks for, and None for each that does not match. Args: most: so many are enough."""
    vhost, metadata = call.vhost, call.node.core.metadata
    search = call.params(BindingSearch)
    text = search.text.lower()
    name, is_exchange = (search.exchange, True) if search.queue is None else (search.queue, False)
    if text:
        return metadata.topology.search_bindings(vhost, text, name, is_exchange=is_exchange)
    if name is None:
        return metadata.topology.explicit_bindings(vhost, most)
    return metadata.topology.bindings_at(vhost, name, most, is_exchange=is_exchange)


async def _first(bindings: Iterator[BindingRecord | None], count: int) -> list[BindingRecord]:
    """The first bindings that are there. None stands for one that was looked at, and is not wanted."""
    found: list[BindingRecord] = []
    while len(found) < count and (some := list(islice(bindings, LOOKED_AT_ONCE))):
        found += [one for one in some if one is not None]
        await yield_if_due()
    return found[:count]

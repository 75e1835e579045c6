"""`/api/bindings`: from exchanges to queues and to other exchanges."""

from collections.abc import Iterable
from functools import partial
from itertools import chain, islice
from operator import attrgetter
from typing import Any
from urllib.parse import quote, quote_plus

from pydantic import Field

from node.broker.events import is_event_exchange
from node.broker.metadata.records import BindingRecord
from node.errors import AccessRefused
from node.management.api import errors
from node.management.api.binding_keys import find_binding, properties_key
from node.management.api.parsing.models import Arguments, Model, takes
from node.management.api.request import ApiRequest
from node.management.api.resource import Created, Resource
from node.management.api.resources.topology.exchanges import exchange_name, find_exchange
from node.management.api.resources.topology.queues import find_queue
from node.management.api.responses.pagination import Listing, rows_needed, search_text
from node.management.api.warnings import warn
from node.management.effects.routing import warn_of_binding
from node.session.topology import declare
from node.system.cooperative import filter_cooperatively


class BindingBody(Model):
    routing_key: str = ""
    arguments: Arguments = Field({})


class AllBindings(Resource, path="bindings"):
    """Bindings."""

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List those of all virtual hosts that the caller can access."""
        return _list_vhost_bindings(request, request.accessible_vhosts())


class BindingsOfVhost(Resource, path="bindings/{vhost}"):
    """The bindings of a virtual host."""

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List them."""
        return _list_vhost_bindings(request, [request.vhost])


class BindingsOfQueue(Resource, path="queues/{vhost}/{queue}/bindings"):
    """The bindings of a queue."""

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List them, including the implicit one from the default exchange."""
        vhost, name = request.vhost, find_queue(request).name
        explicit = request.metadata.topology.bindings_at(vhost, name, is_exchange=False)
        return list_bindings(request, chain([_implicit_binding(vhost, name)], explicit))


class BindingsFromExchange(Resource, path="exchanges/{vhost}/{exchange}/bindings/source"):
    """The bindings whose source is an exchange."""

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List them."""
        vhost, name, metadata = request.vhost, find_exchange(request).name, request.metadata
        if not name:
            return list_bindings(
                request, (_implicit_binding(vhost, queue.name) for queue in metadata.topology.queues(vhost))
            )
        candidates = metadata.topology.bindings_at(vhost, name, is_exchange=True)
        return list_bindings(
            request, await filter_cooperatively(lambda each: each.source == name, candidates)
        )


class BindingsToExchange(Resource, path="exchanges/{vhost}/{exchange}/bindings/destination"):
    """The bindings whose destination is an exchange."""

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List them."""
        name = find_exchange(request).name
        candidates = request.metadata.topology.bindings_at(request.vhost, name, is_exchange=True)
        return list_bindings(
            request,
            await filter_cooperatively(
                lambda each: each.to_exchange and each.destination == name, candidates
            ),
        )


class BindingsBetween(Resource, path="bindings/{vhost}/e/{exchange}/{kind}/{destination}"):
    """The bindings from an exchange to a queue (kind `q`) or to an exchange (kind `e`)."""

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List them."""
        return list_bindings(request, await _bindings_between(request))

    @takes(BindingBody)
    async def post(self, request: ApiRequest) -> Created:
        """Create a binding; idempotent. The header Location has its `properties_key`."""
        to_exchange = _is_to_exchange(request)
        body = request.body(BindingBody)
        routing_key, arguments = body.routing_key, body.arguments
        source, target = exchange_name(request), request["destination"]
        binding = BindingRecord(request.vhost, source, target, to_exchange, routing_key, arguments)
        try:
            async with request.client() as client:
                await client.change_binding(declare.bind, binding)
        except AccessRefused as error:
            # The user may have all permissions and still be refused here, so the cause is needed.
            if is_event_exchange(request.vhost, source) or is_event_exchange(request.vhost, target):
                raise errors.not_allowed(error.text) from None
            raise
        if (exchange := request.metadata.topology.exchange(request.vhost, source)) is not None:
            warn(request, warn_of_binding(exchange.type, routing_key, arguments))
        key = properties_key(routing_key, arguments, request.node.key_style)
        return Created(f"{quote_plus(target)}/{quote(key, safe='~')}")


class OneBinding(Resource, path="bindings/{vhost}/e/{exchange}/{kind}/{destination}/{properties_key}"):
    """One binding."""

    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Get its routing key and arguments."""
        return show_binding(request, await self._find(request))

    async def delete(self, request: ApiRequest) -> None:
        """Delete it."""
        binding = await self._find(request)
        async with request.client() as client:
            await client.change_binding(declare.unbind, binding)

    async def _find(self, request: ApiRequest) -> BindingRecord:
        return errors.found_or_404(
            await find_binding(await _bindings_between(request), request["properties_key"])
        )


def _is_to_exchange(request: ApiRequest) -> bool:
    if request["kind"] not in ("e", "q"):
        raise errors.not_found()
    return request["kind"] == "e"


async def _bindings_between(request: ApiRequest) -> list[BindingRecord]:
    vhost, metadata, to_exchange = request.vhost, request.metadata, _is_to_exchange(request)
    source, target = exchange_name(request), request["destination"]
    if not source:
        exists = not to_exchange and metadata.topology.queue(vhost, target) is not None
        return [_implicit_binding(vhost, target)] if exists else []
    candidates = metadata.topology.bindings_at(vhost, target, is_exchange=to_exchange)
    return await filter_cooperatively(
        lambda each: (each.source, each.destination) == (source, target), candidates
    )


def _implicit_binding(vhost: str, queue: str) -> BindingRecord:
    """The binding that every queue has to the default exchange."""
    return BindingRecord(vhost, "", queue, False, queue, {})


def _list_vhost_bindings(request: ApiRequest, vhosts: Iterable[str]) -> Listing[BindingRecord]:
    """In the default order, a page needs only the first vhosts, and in each the implicit bindings come first."""
    topology, query = request.metadata.topology, request.query
    needed = None if query.get("name") or search_text(query) else rows_needed(query)
    if needed is None:
        return list_bindings(request, chain.from_iterable(map(topology.bindings, vhosts)))
    parts, omitted = [], 0
    for vhost in sorted(vhosts):
        implicit = len(topology.queue_names(vhost))
        count = implicit + sum(
            [len(topology.bindings_from(vhost, each.name)) for each in topology.exchanges(vhost)]
        )
        if taken := max(needed, 0) if needed <= implicit else count:
            parts.append(islice(topology.bindings(vhost), taken))
        needed, omitted = needed - taken, omitted + count - taken
    return list_bindings(request, chain.from_iterable(parts), omitted)


def list_bindings(
    request: ApiRequest, bindings: Iterable[BindingRecord], omitted: int = 0
) -> Listing[BindingRecord]:
    return Listing(
        bindings, partial(show_binding, request), attrgetter("vhost", "source"), omitted=(omitted, 0)
    )


def show_binding(request: ApiRequest, binding: BindingRecord) -> dict[str, Any]:
    return {
        "source": binding.source,
        "vhost": binding.vhost,
        "destination": binding.destination,
        "destination_type": "exchange" if binding.to_exchange else "queue",
        "routing_key": binding.routing_key,
        "arguments": dict(binding.arguments),
        "properties_key": properties_key(binding.routing_key, binding.arguments, request.node.key_style),
    }

"""`/api/bindings`: bindings. Each has a `properties_key`, by which a path names it among those of the same two ends."""

from base64 import urlsafe_b64encode
from collections.abc import Iterable
from itertools import chain
from typing import Any
from urllib.parse import quote, quote_plus
from zlib import crc32

from pydantic import Field

from node.broker.argument_tables import encode_table
from node.broker.events import EVENT_EXCHANGE
from node.broker.metadata.records import BindingRecord
from node.errors import AccessRefused
from node.management.api import errors
from node.management.api.parsing.models import Arguments, Model, takes
from node.management.api.request import ApiRequest
from node.management.api.resource import Created, Resource
from node.management.api.resources.topology.exchanges import exchange_name, find_exchange
from node.management.api.resources.topology.queues import find_queue
from node.management.api.responses.pagination import Listing
from node.protocols.amqp091.wire.methods import ExchangeBind, ExchangeUnbind, QueueBind, QueueUnbind
from node.system.cooperative import filter_cooperatively


class BindingBody(Model):
    routing_key: str = ""
    arguments: Arguments = Field({})


class AllBindings(Resource, path="bindings"):
    """The bindings of all virtual hosts that the caller may enter."""

    async def get(self, call: ApiRequest) -> Listing[Any]:
        """A list."""
        metadata = call.node.core.metadata
        return list_bindings(chain.from_iterable(map(metadata.topology.bindings, call.open_vhosts())))


class BindingsOfVhost(Resource, path="bindings/{vhost}"):
    """The bindings of a virtual host."""

    async def get(self, call: ApiRequest) -> Listing[Any]:
        """A list."""
        return list_bindings(call.node.core.metadata.topology.bindings(call.vhost))


class BindingsOfQueue(Resource, path="queues/{vhost}/{queue}/bindings"):
    """The bindings that lead to a queue."""

    async def get(self, call: ApiRequest) -> Listing[Any]:
        """A list."""
        vhost, name = call.vhost, find_queue(call).name
        made = call.node.core.metadata.topology.bindings_at(vhost, name, is_exchange=False)
        return list_bindings(chain([_implied(vhost, name)], made))


class BindingsFromExchange(Resource, path="exchanges/{vhost}/{exchange}/bindings/source"):
    """The bindings that begin at an exchange."""

    async def get(self, call: ApiRequest) -> Listing[Any]:
        """A list."""
        vhost, name, metadata = call.vhost, find_exchange(call).name, call.node.core.metadata
        if not name:
            return list_bindings(_implied(vhost, queue.name) for queue in metadata.topology.queues(vhost))
        found = metadata.topology.bindings_at(vhost, name, is_exchange=True)
        return list_bindings(await filter_cooperatively(lambda one: one.source == name, found))


class BindingsToExchange(Resource, path="exchanges/{vhost}/{exchange}/bindings/destination"):
    """The bindings that lead to an exchange."""

    async def get(self, call: ApiRequest) -> Listing[Any]:
        """A list."""
        name = find_exchange(call).name
        found = call.node.core.metadata.topology.bindings_at(call.vhost, name, is_exchange=True)
        return list_bindings(
            await filter_cooperatively(lambda one: one.to_exchange and one.destination == name, found)
        )


class BindingsBetween(Resource, path="bindings/{vhost}/e/{exchange}/{kind}/{destination}"):
    """The bindings from an exchange to a queue (kind `q`) or to an exchange (kind `e`)."""

    async def get(self, call: ApiRequest) -> Listing[Any]:
        """A list."""
        return list_bindings(await _between(call))

    @takes(BindingBody)
    async def post(self, call: ApiRequest) -> Created:
        """Bind. Who binds the same again is told the same."""
        to_exchange = _leads_to_exchange(call)
        body = call.body(BindingBody)
        routing_key, arguments = body.routing_key, body.arguments
        source, target = exchange_name(call), call["destination"]
        bind = (
            ExchangeBind(destination=target, source=source, routing_key=routing_key, arguments=arguments)
            if to_exchange
            else QueueBind(queue=target, exchange=source, routing_key=routing_key, arguments=arguments)
        )
        try:
            async with call.amqp(call.vhost) as client:
                await client.request(bind)
        except AccessRefused as error:
            # The user may have all permissions and still be refused here, so the cause is needed.
            if EVENT_EXCHANGE in (source, target):
                raise errors.not_allowed(error.text) from None
            raise
        key = properties_key(routing_key, arguments)
        return Created(f"{quote_plus(target)}/{quote(key, safe='~')}")


class OneBinding(Resource, path="bindings/{vhost}/e/{exchange}/{kind}/{destination}/{properties_key}"):
    """One binding."""

    async def get(self, call: ApiRequest) -> dict[str, Any]:
        """The same as in the lists."""
        return show_binding(await self._find(call))

    async def delete(self, call: ApiRequest) -> None:
        """Unbind."""
        found = await self._find(call)
        source, target = found.source, found.destination
        key, arguments = found.routing_key, dict(found.arguments)
        unbind = (
            ExchangeUnbind(destination=target, source=source, routing_key=key, arguments=arguments)
            if found.to_exchange
            else QueueUnbind(queue=target, exchange=source, routing_key=key, arguments=arguments)
        )
        async with call.amqp(call.vhost) as client:
            await client.request(unbind)

    async def _find(self, call: ApiRequest) -> BindingRecord:
        for binding in await _between(call):
            if properties_key(binding.routing_key, binding.arguments) == call["properties_key"]:
                return binding
        raise errors.not_found()


def _leads_to_exchange(call: ApiRequest) -> bool:
    if call["kind"] not in ("e", "q"):
        raise errors.not_found()
    return call["kind"] == "e"


async def _between(call: ApiRequest) -> list[BindingRecord]:
    vhost, metadata, to_exchange = call.vhost, call.node.core.metadata, _leads_to_exchange(call)
    source, target = exchange_name(call), call["destination"]
    if not source:
        is_there = not to_exchange and metadata.topology.queue(vhost, target) is not None
        return [_implied(vhost, target)] if is_there else []
    found = metadata.topology.bindings_at(vhost, target, is_exchange=to_exchange)
    return await filter_cooperatively(lambda one: (one.source, one.destination) == (source, target), found)


def _implied(vhost: str, queue: str) -> BindingRecord:
    """The binding that every queue has to the default exchange."""
    return BindingRecord(vhost, "", queue, False, queue, {})


def list_bindings(bindings: Iterable[BindingRecord]) -> Listing[BindingRecord]:
    """These bindings, by vhost and source."""
    return Listing(bindings, show_binding, lambda one: (one.vhost, one.source))


def properties_key(routing_key: str, arguments: Any) -> str:
    """What tells a binding from others with the same two ends: the encoded routing key, and a hash of arguments."""
    key = quote_plus(routing_key, errors="surrogateescape").replace("~", "%7E")
    if not arguments:
        return key or "~"
    digest = crc32(encode_table(arguments)).to_bytes(4, "big")
    return f"{key}~{urlsafe_b64encode(digest).decode().rstrip('=')}"


def show_binding(binding: BindingRecord) -> dict[str, Any]:
    """A binding in JSON."""
    return {
        "source": binding.source,
        "vhost": binding.vhost,
        "destination": binding.destination,
        "destination_type": "exchange" if binding.to_exchange else "queue",
        "routing_key": binding.routing_key,
        "arguments": dict(binding.arguments),
        "properties_key": properties_key(binding.routing_key, binding.arguments),
    }

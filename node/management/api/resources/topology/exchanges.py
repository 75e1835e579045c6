"""`/api/exchanges`: exchanges. In a path the default exchange is called `amq.default`, in JSON its name is empty."""

from collections.abc import Iterable, Sequence
from itertools import chain
from typing import Any

from pydantic import Field

from node.broker.metadata.records import ExchangeRecord
from node.management.api import errors
from node.management.api.parsing.models import Arguments, Flag, Model, takes
from node.management.api.rate_details import SampleRange
from node.management.api.request import ApiRequest
from node.management.api.resource import Created, Resource
from node.management.api.resources.config.policies import governing_exchange
from node.management.api.responses.pagination import Listing
from node.management.stats.cluster import ClusterTraffic
from node.management.stats.message_stats import exchange_stats
from node.management.stats.time_series import Key
from node.protocols.amqp091.wire.methods import ExchangeDeclare, ExchangeDelete


class ExchangeBody(Model):
    type: str = "direct"
    durable: Flag = False
    auto_delete: Flag = False
    internal: Flag = False
    arguments: Arguments = Field({})


class DeleteParams(Model):
    if_unused: Flag = Field(default=False, alias="if-unused")


class AllExchanges(Resource, path="exchanges"):
    """The exchanges of all virtual hosts that the caller may enter."""

    @takes(ranges=("msg_rates",))
    async def get(self, call: ApiRequest) -> Listing[Any]:
        """A list."""
        metadata = call.node.core.metadata
        return await _list(
            call, chain.from_iterable([metadata.topology.exchanges(vhost) for vhost in call.open_vhosts()])
        )


class ExchangesOfVhost(Resource, path="exchanges/{vhost}"):
    """The exchanges of a virtual host."""

    @takes(ranges=("msg_rates",))
    async def get(self, call: ApiRequest) -> Listing[Any]:
        """A list."""
        return await _list(call, call.node.core.metadata.topology.exchanges(call.vhost))


class OneExchange(Resource, path="exchanges/{vhost}/{exchange}"):
    """One exchange."""

    @takes(ranges=("msg_rates",))
    async def get(self, call: ApiRequest) -> dict[str, Any]:
        """The same as in the lists."""
        record = find_exchange(call)
        shown = show_exchange(record, await call.node.stats.traffic([]))
        await SampleRange(call, "msg_rates").fill(shown["message_stats"], [_key(record)])
        return shown

    @takes(ExchangeBody)
    async def put(self, call: ApiRequest) -> Created | None:
        """Declare the exchange. Without a type it is a direct one."""
        body = call.body(ExchangeBody)
        is_new = call.node.core.metadata.topology.exchange(call.vhost, exchange_name(call)) is None
        declare = ExchangeDeclare(exchange=exchange_name(call), **dict(body))
        async with call.amqp(call.vhost) as client:
            await client.request(declare)
        return Created() if is_new else None

    @takes(query=DeleteParams)
    async def delete(self, call: ApiRequest) -> None:
        """Delete the exchange, or only `if-unused`."""
        find_exchange(call)
        delete = ExchangeDelete(exchange=exchange_name(call), if_unused=call.params(DeleteParams).if_unused)
        async with call.amqp(call.vhost) as client:
            await client.request(delete)


def exchange_name(call: ApiRequest) -> str:
    """The exchange of the path, as AMQP calls it."""
    return "" if call["exchange"] == "amq.default" else call["exchange"]


def find_exchange(call: ApiRequest) -> ExchangeRecord:
    """The exchange of the path. Raises 404 if there is none."""
    record = call.node.core.metadata.topology.exchange(call.vhost, exchange_name(call))
    if record is None:
        raise errors.not_found()
    return record


async def _list(call: ApiRequest, records: Iterable[ExchangeRecord]) -> Listing[ExchangeRecord]:
    traffic = await call.node.stats.traffic([])
    counters = SampleRange(call, "msg_rates")

    async def prepare(rows: Sequence[ExchangeRecord]) -> None:
        await counters.load(map(_key, rows), rows=len(rows))

    def show(record: ExchangeRecord) -> dict[str, Any]:
        shown = show_exchange(record, traffic)
        counters.add_to(shown["message_stats"], [_key(record)])
        return shown

    return Listing(records, show, lambda record: (record.vhost, record.name), prepare=prepare)


def _key(record: ExchangeRecord) -> Key:
    return "exchange", (record.vhost, record.name)


def show_exchange(record: ExchangeRecord, traffic: ClusterTraffic) -> dict[str, Any]:
    """An exchange in JSON."""
    return {
        "name": record.name,
        "vhost": record.vhost,
        "type": record.type,
        "durable": record.durable,
        "auto_delete": record.auto_delete,
        "internal": record.internal,
        "arguments": dict(record.arguments),
        "message_stats": exchange_stats(traffic.exchange(record.vhost, record.name)),
        **governing_exchange(record),
    }

"""`/api/exchanges`: exchanges. In a path the default exchange is called `amq.default`, in JSON its name is empty."""

from collections.abc import Sequence
from itertools import chain
from typing import Any

from pydantic import Field

from node.broker.metadata.changes import strip_name
from node.broker.metadata.conditions import Kind, Subject
from node.broker.metadata.records import ExchangeRecord
from node.management.api import errors
from node.management.api.parsing.models import Arguments, Flag, Model, takes
from node.management.api.rate_details import SampleRange
from node.management.api.request import ApiRequest
from node.management.api.resource import Created, Resource
from node.management.api.resources.config.policies import exchange_policy_fields
from node.management.api.responses.pagination import Listing
from node.management.api.warnings import add_warnings
from node.management.definitions.unsupported import ignored_exchange_arguments
from node.management.effects.missing_exchanges import missing_in_arguments
from node.management.effects.outcome import Outcome
from node.management.effects.overrides import Override
from node.management.effects.routing import warn_of_misspelt_alternate
from node.management.finding import Finding
from node.management.stats.cluster import ClusterTraffic
from node.management.stats.message_stats import exchange_stats
from node.management.stats.time_series import Key
from node.session.topology import declare

DEFAULT_EXCHANGE_ALIASES = ("amq.default", "(default exchange)")
"""By which a search finds the exchange without a name."""


class ExchangeBody(Model):
    type: str = "direct"
    durable: Flag = False
    auto_delete: Flag = False
    internal: Flag = False
    arguments: Arguments = Field({})


class DeleteParams(Model):
    if_unused: Flag = Field(default=False, alias="if-unused")


class AllExchanges(Resource, path="exchanges"):
    """Exchanges."""

    @takes(ranges=("msg_rates",))
    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List those of all virtual hosts that the caller can access."""
        return await _list(request)


class ExchangesOfVhost(Resource, path="exchanges/{vhost}"):
    """The exchanges of a virtual host."""

    @takes(ranges=("msg_rates",))
    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List them."""
        return await _list(request)


class OneExchange(Resource, path="exchanges/{vhost}/{exchange}"):
    """One exchange."""

    def subject(self, request: ApiRequest) -> Subject:
        return _subject(request)

    @takes(ranges=("msg_rates",))
    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Get its type, arguments and message rates."""
        record = find_exchange(request)
        shown = show_exchange(record, await request.node.stats.traffic([]))
        await SampleRange(request, "msg_rates").fill(shown["message_stats"], [_series_key(record)])
        return shown

    @takes(ExchangeBody)
    async def put(self, request: ApiRequest) -> Created | None:
        """Declare it. The default type is `direct`."""
        body = request.body(ExchangeBody)
        name, flags = exchange_name(request), body.model_dump(exclude={"type", "arguments"})
        is_new = request.metadata.topology.exchange(request.vhost, name) is None
        async with request.client() as client:
            await client.run(
                declare.declare_exchange,
                "exchange",
                name,
                body.type,
                body.arguments,
                **flags,
                condition=request.condition,
            )
        add_warnings(request, _outcome_of_declaration(request, body))
        return Created() if is_new else None

    @takes(query=DeleteParams)
    async def delete(self, request: ApiRequest) -> None:
        """Delete it; with `if-unused=true`, only if it is the source of no binding."""
        find_exchange(request)
        flags = dict(request.params(DeleteParams))
        async with request.client() as client:
            await client.run(
                declare.delete_exchange,
                "exchange",
                exchange_name(request),
                **flags,
                condition=request.condition,
            )


class ExchangeDryRun(Resource, path="dry-run/exchanges/{vhost}/{exchange}", serves_retired=True):
    """The effects of an exchange's arguments, as for a policy. Nothing is changed."""

    def subject(self, request: ApiRequest) -> Subject:
        return _subject(request)

    @takes(ExchangeBody)
    async def put(self, request: ApiRequest) -> dict[str, Any]:
        """Preview the arguments of a new exchange."""
        await request.require_access("configure", "exchange", exchange_name(request))
        await request.node.changes.read_barrier()
        return _outcome_of_declaration(request, request.body(ExchangeBody)).show()


def _outcome_of_declaration(request: ApiRequest, body: ExchangeBody) -> Outcome:
    vhost, name = request.vhost, exchange_name(request)
    reasons = [
        *ignored_exchange_arguments(body.type, body.arguments),
        *warn_of_misspelt_alternate(body.arguments),
    ]
    ignored = [Override("exchange", vhost, Finding(reason), names=[name]) for reason in reasons]
    missing = missing_in_arguments(request.metadata, "exchange", vhost, name, body.arguments)
    return Outcome(1, overridden=ignored, warnings=list(missing))


def _subject(request: ApiRequest) -> Subject:
    return Subject(Kind.EXCHANGE, request.vhost, strip_name(exchange_name(request)))


def exchange_name(request: ApiRequest) -> str:
    """The exchange of the path, as AMQP calls it."""
    return "" if request["exchange"] == "amq.default" else request["exchange"]


def find_exchange(request: ApiRequest) -> ExchangeRecord:
    """The exchange of the path. Raises 404 if there is none."""
    return errors.found_or_404(request.metadata.topology.exchange(request.vhost, exchange_name(request)))


async def _list(request: ApiRequest) -> Listing[ExchangeRecord]:
    by_vhost = [request.metadata.topology.exchanges(vhost) for vhost in request.selected_vhosts()]
    traffic = await request.node.stats.traffic([])
    counters = SampleRange(request, "msg_rates")

    async def prepare(rows: Sequence[ExchangeRecord]) -> None:
        await counters.load(map(_series_key, rows), rows=len(rows))

    def show(record: ExchangeRecord) -> dict[str, Any]:
        shown = show_exchange(record, traffic)
        counters.add_to(shown["message_stats"], [_series_key(record)])
        return shown

    return Listing(
        chain.from_iterable(by_vhost),
        show,
        lambda record: (record.vhost, record.name),
        prepare=prepare,
        names=lambda record: () if record.name else DEFAULT_EXCHANGE_ALIASES,
    )


def _series_key(record: ExchangeRecord) -> Key:
    return "exchange", (record.vhost, record.name)


def show_exchange(record: ExchangeRecord, traffic: ClusterTraffic) -> dict[str, Any]:
    return {
        "name": record.name,
        "vhost": record.vhost,
        "type": record.type,
        "durable": record.durable,
        "auto_delete": record.auto_delete,
        "internal": record.internal,
        "arguments": dict(record.arguments),
        "message_stats": exchange_stats(traffic.exchange(record.vhost, record.name)),
        **exchange_policy_fields(record),
    }

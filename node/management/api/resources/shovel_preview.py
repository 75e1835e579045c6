"""`/api/dry-run/parameters/shovel`: finds the likely mistakes in a shovel, which would run and move nothing."""

from collections.abc import Iterator
from typing import Any, Final

from node.links.quantities import normalize_parameter
from node.links.shovel.kind import SHOVEL
from node.links.shovel.settings import ShovelEnd, parse_shovel
from node.management.api import errors
from node.management.api.parsing.models import takes
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Resource
from node.management.api.resources.config.parameters import ParameterBody
from node.management.links import LinkChanges

KEYED_TYPES: Final = ("topic", "direct")
"""Of exchanges at which a binding without a key takes next to nothing."""
NO_KEY_TEXT: Final = "the shovel gets only messages whose routing key is empty: give a binding key"


class ShovelDryRun(
    Resource, path="dry-run/parameters/shovel/{vhost}/{name}", write_tag=Tag.POLICYMAKER, serves_retired=True
):
    """The likely mistakes in a shovel. Nothing is changed, and no other broker is asked."""

    @takes(ParameterBody)
    async def put(self, request: ApiRequest) -> dict[str, Any]:
        """Validate its `value`, and list `warnings` about missing queues, exchanges and binding keys."""
        vhost, value = request.vhost, normalize_parameter(SHOVEL.component, request.body(ParameterBody).value)
        await request.node.changes.read_barrier()
        try:
            LinkChanges(request.view, request.caller).check((vhost, SHOVEL.component, request["name"]), value)
        except ValueError as error:
            key, _, problem = str(error).partition(": ")
            fields = {key: problem} if isinstance(value, dict) and key in value else None
            raise errors.bad_request(errors.invalid(error).reason, fields) from None
        shovel = parse_shovel(vhost, value)
        warnings = [
            *_warnings(request, shovel.source, is_source=True),
            *_warnings(request, shovel.destination, is_source=False),
        ]
        return {"warnings": warnings}


def _warnings(request: ApiRequest, end: ShovelEnd, *, is_source: bool) -> Iterator[dict[str, str]]:
    uri, topology = end.uris[0], request.metadata.topology
    vhost = uri.vhost or "/"
    lacks_key = is_source and not end.exchange_key

    def warning(kind: str, name: str, reason: str) -> dict[str, str]:
        return {"kind": kind, "vhost": vhost, "name": name, "reason": reason}

    if not (uri.is_local and request.may_enter(vhost)):
        if end.exchange and lacks_key:
            yield warning("exchange", end.exchange, f"if it is a topic or direct exchange, {NO_KEY_TEXT}")
    elif end.queue is not None:
        if topology.queue(vhost, end.queue) is None:
            yield warning("queue", end.queue, _missing_queue_text(end, is_source=is_source))
    elif end.exchange is not None:
        exchange = topology.exchange(vhost, end.exchange)
        if exchange is None:
            yield warning("exchange", end.exchange, "it does not exist, so the shovel would move nothing")
        elif lacks_key and exchange.type in KEYED_TYPES:
            yield warning("exchange", end.exchange, f"it is a {exchange.type} exchange, so {NO_KEY_TEXT}")


def _missing_queue_text(end: ShovelEnd, *, is_source: bool) -> str:
    if end.is_predeclared:
        return "it does not exist, so the shovel would move nothing"
    outcome = "find it empty" if is_source else "move the messages there"
    return f"it does not exist, so the shovel would create it, and {outcome}"

"""`/api/matches`: which queues and exchanges a pattern finds, for whoever writes a policy or a permission."""

import asyncio
from collections.abc import Callable, Iterable
from typing import Annotated, Any

from pydantic import Field

from node.broker.metadata.accounts.permissions import allows, expand_variables, read_pattern
from node.broker.metadata.policies.policy import APPLY_TO
from node.broker.regex.automaton import Automaton
from node.management.api.parsing.models import Model, one_of, takes
from node.management.api.request import ApiRequest
from node.management.api.resource import Resource
from node.management.api.responses.sorting import sorted_cooperatively
from node.system.cooperative import filter_cooperatively, map_cooperatively

NAMED_MAX = 10
"""So many names are shown of each kind."""

Named = tuple[str, str]
"""What a name belongs to, such as a kind in `APPLY_TO`, and the name."""


class PatternParams(Model):
    pattern: str = ""
    apply_to: Annotated[str | None, one_of(APPLY_TO)] = Field(None, alias="apply-to")


class TopicPatternParams(Model):
    pattern: str = ""
    user: str = ""


class Matches(Resource, path="matches/{vhost}"):
    """What a pattern finds in a virtual host."""

    @takes(query=PatternParams)
    async def get(self, call: ApiRequest) -> dict[str, Any]:
        """How many queues and exchanges, and the first names. Without `apply-to`, the pattern is a permission's."""
        vhost, params = call.vhost, call.params(PatternParams)
        pattern, apply_to = params.pattern, params.apply_to
        table = await _read(pattern)
        metadata = call.node.core.metadata
        queues = ((record.type, record.name) for record in metadata.topology.queues(vhost))
        records = (
            each for each in metadata.topology.exchanges(vhost) if apply_to is None or each.policy_lookup
        )
        exchanges = (("exchange", record.name) for record in records)
        if apply_to is None:
            # Permissions know the default exchange by a name, and policies do not know it.
            exchanges = ((kind, name or "amq.default") for kind, name in exchanges)
            finds: Callable[[Named], bool] = lambda each: allows(pattern, each[1])  # noqa: E731
        else:
            kinds = APPLY_TO[apply_to]
            finds = lambda each: each[0] in kinds and table.matches(each[1])  # noqa: E731
        return {"queues": await _found(queues, finds), "exchanges": await _found(exchanges, finds)}


class MatchingKeys(Resource, path="matches/{vhost}/{exchange}"):
    """What a topic permission finds at an exchange."""

    @takes(query=TopicPatternParams)
    async def get(self, call: ApiRequest) -> dict[str, Any]:
        """How many routing keys of the bindings, and the first ones. `user` stands for `{username}`."""
        vhost, exchange, params = call.vhost, call["exchange"], call.params(TopicPatternParams)
        pattern = expand_variables(params.pattern, params.user, vhost)
        await _read(pattern)
        bindings = call.node.core.metadata.topology.bindings_at(vhost, exchange, is_exchange=True)
        keys = ((each.source, each.routing_key) for each in bindings)
        found = await _found(keys, lambda each: each[0] == exchange and allows(pattern, each[1]))
        return {"routing_keys": found}


async def _read(pattern: str) -> Automaton:
    """Raises 406 for what is no pattern. In a thread: to read a complex one takes up to 0.1 s."""
    return await asyncio.to_thread(read_pattern, pattern)


async def _found(things: Iterable[Named], finds: Callable[[Named], bool]) -> dict[str, Any]:
    names: dict[str, None] = {}
    await map_cooperatively(
        lambda found: names.setdefault(found[1]), await filter_cooperatively(finds, things)
    )
    return {"count": len(names), "names": await sorted_cooperatively(list(names), str, slice(NAMED_MAX))}

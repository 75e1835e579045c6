"""`/api/matches`: a preview of what a policy or permission pattern matches."""

import asyncio
from collections.abc import Callable, Iterable
from functools import partial
from typing import Annotated, Any

from pydantic import Field

from node.broker.metadata.accounts.permissions import allows, automaton_of, expand_variables
from node.broker.metadata.policies.policy import APPLY_TO
from node.broker.regex.automaton import Automaton
from node.broker.topics.filter_lists import FilterListRule, check_list, is_filter_list
from node.management.api.parsing.models import Flag, Model, one_of, takes
from node.management.api.request import ApiRequest
from node.management.api.resource import Resource
from node.management.api.responses.sorting import sorted_cooperatively
from node.management.effects.proposal import ProposedChanges, find_touched, noun_of, winner_of
from node.system.cooperative import filter_cooperatively, map_cooperatively

LISTED_NAMES_MAX = 10
"""Names returned per kind."""

QualifiedName = tuple[str, str]
"""A kind (such as one of `APPLY_TO`) or a source exchange, and a name."""


class PatternParams(Model):
    pattern: str = ""
    apply_to: Annotated[str | None, one_of(APPLY_TO)] = Field(None, alias="apply-to")
    priority: Annotated[int | None, Field(strict=False)] = Field(
        None, description="Of a policy. What stays with other policies is then listed apart, as `kept`."
    )
    policy: str = Field("", description="Its name, if it exists.")
    operator: Flag = False


class TopicPatternParams(Model):
    pattern: str = ""
    user: str = ""


class Matches(Resource, path="matches/{vhost}"):
    """The queues and exchanges that a pattern matches."""

    @takes(query=PatternParams)
    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Get the counts and the first names. With `apply-to` the pattern is a policy's, otherwise a permission's."""
        vhost, params = request.vhost, request.params(PatternParams)
        pattern, apply_to = params.pattern, params.apply_to
        automaton = await _compile(pattern)
        if apply_to is not None and params.priority is not None:
            proposal = ProposedChanges().set_policy(
                vhost, params.policy, pattern=pattern, definition={}, apply_to=apply_to, priority=params.priority,
                is_operator=params.operator,
            )  # fmt: skip
            return await _ranked_matches(request, proposal)
        queues = ((record.type, record.name) for record in request.metadata.topology.queues(vhost))
        records = request.metadata.topology.exchanges(vhost)
        exchanges = (("exchange", each.name) for each in records if apply_to is None or each.policy_lookup)
        if apply_to is None:
            # Permissions call the default exchange amq.default; policies never apply to it.
            exchanges = ((kind, name or "amq.default") for kind, name in exchanges)
            matches: Callable[[QualifiedName], bool] = lambda each: allows(pattern, each[1])  # noqa: E731
        else:
            kinds = APPLY_TO[apply_to]
            matches = lambda each: each[0] in kinds and automaton.matches(each[1])  # noqa: E731
        return {
            "queues": await _summarize(queues, matches),
            "exchanges": await _summarize(exchanges, matches),
        }


class MatchingKeys(Resource, path="matches/{vhost}/{exchange}"):
    """The binding keys of an exchange that a topic permission pattern matches."""

    @takes(query=TopicPatternParams)
    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Get the count and the first keys. `user` is substituted for `{username}`."""
        vhost, exchange, params = request.vhost, request["exchange"], request.params(TopicPatternParams)
        allows_key: Callable[[str], bool]
        if is_filter_list(params.pattern):
            check_list(params.pattern)
            allows_key = partial(FilterListRule(params.pattern, params.user, vhost, None).allows_key, "read")
        else:
            pattern = expand_variables(params.pattern, params.user, vhost)
            await _compile(pattern)
            allows_key = partial(allows, pattern)
        bindings = request.metadata.topology.bindings_at(vhost, exchange, is_exchange=True)
        keys = ((each.source, each.routing_key) for each in bindings)
        matched = await _summarize(keys, lambda each: each[0] == exchange and allows_key(each[1]))
        return {"routing_keys": matched}


async def _ranked_matches(request: ApiRequest, proposal: ProposedChanges) -> dict[str, Any]:
    won: dict[str, list[QualifiedName]] = {"queue": [], "exchange": []}
    kept: dict[str, list[QualifiedName]] = {}
    async for _, record, matching in find_touched(request.metadata, proposal):
        for policy in matching:
            winner, noun = winner_of(record, policy), noun_of(record)
            (won[noun] if winner is policy else kept.setdefault(winner.name, [])).append((noun, record.name))
    return {
        **{f"{noun}s": await _summarize(names, bool) for noun, names in won.items()},
        "kept": [{"policy": name, **await _summarize(kept[name], bool)} for name in sorted(kept)],
    }


async def _compile(pattern: str) -> Automaton:
    """Raises 406 for an invalid pattern. Runs in a thread: compiling a complex one takes up to 0.1 s."""
    return await asyncio.to_thread(automaton_of, pattern)


async def _summarize(
    candidates: Iterable[QualifiedName], matches: Callable[[QualifiedName], bool]
) -> dict[str, Any]:
    names: dict[str, None] = {}
    await map_cooperatively(
        lambda matched: names.setdefault(matched[1]), await filter_cooperatively(matches, candidates)
    )
    return {
        "count": len(names),
        "names": await sorted_cooperatively(list(names), str, slice(LISTED_NAMES_MAX)),
    }

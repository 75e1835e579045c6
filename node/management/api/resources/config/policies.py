"""`/api/policies` and `/api/operator-policies`: settings for the queues and exchanges whose names match a pattern.

A policy supplies what a queue or exchange does not declare itself; an operator policy caps queues whatever they
declare. A change has taken effect on all queues by the time of the response, whose headers name what it has
dropped or switched off, and where it is not in force. The same request below `/api/dry-run` only tells its effects.
"""

import asyncio
import json
from contextlib import suppress
from functools import partial
from operator import attrgetter
from typing import Annotated, Any

from pydantic import AfterValidator, Field

from node.broker.argument_tables import EMPTY, check_fits_frame
from node.broker.metadata import changes
from node.broker.metadata.accounts.permissions import check_pattern
from node.broker.metadata.conditions import Kind, Subject
from node.broker.metadata.policies.definition import (
    FEDERATION_KEYS,
    effective_definition,
    is_known_key,
    validation_error,
    version_of_definition,
)
from node.broker.metadata.policies.policy import Policy
from node.broker.metadata.records import CONFINED_POLICY, POLICY_COMPONENT, ExchangeRecord, QueueRecord
from node.broker.quantities import normalize_definition
from node.broker.queue_arguments import QUEUE_ARGUMENTS, argument_of_policy_key
from node.errors import PreconditionFailed
from node.links.federation.upstreams import policy_errors
from node.management.api import errors
from node.management.api.parsing.models import Model, Object, falsy_as, takes
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Created, Resource
from node.management.api.responses.pagination import Listing
from node.management.api.warnings import EffectsParams, preview, report_effects
from node.management.effects.names import nearest_policy_key
from node.management.effects.proposal import ProposedChanges
from node.management.interfaces import Command
from node.management.links import LinkChanges
from node.session.access.forwarding import ROUTE_KEYS, Target, forwarding_error, targets_of_policy
from node.session.access.waiting_routes import confinement_note
from node.system.cooperative import filter_cooperatively, yield_if_due


class PolicyBody(Model):
    pattern: str
    definition: Annotated[Object, AfterValidator(normalize_definition)]
    apply_to: Annotated[str, falsy_as("all")] = Field("all", alias="apply-to")
    priority: Annotated[int, falsy_as(0)] = 0


class Policies(Resource, path="policies"):
    """Policies."""

    is_operator = False

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List those of all virtual hosts that the caller can access."""
        by_vhost = [
            request.metadata.policies.in_vhost(vhost, is_operator=self.is_operator)
            for vhost in request.selected_vhosts()
        ]
        return Listing(
            [policy for policies in by_vhost for policy in policies],
            show_policy,
            lambda policy: (policy.vhost, policy.name),
            names=lambda policy: (policy.pattern, *policy.definition),
        )


class PoliciesOfVhost(Policies, path="policies/{vhost}"):
    """The policies of a virtual host."""

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List them."""
        return await super().get(request)


class OnePolicy(
    Resource, path="policies/{vhost}/{policy}", read_tag=Tag.POLICYMAKER, write_tag=Tag.POLICYMAKER
):
    """One policy."""

    is_operator = False

    def subject(self, request: ApiRequest) -> Subject:
        return _subject(request, is_operator=self.is_operator)

    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Get its pattern, definition and priority."""
        return show_policy(_find(request, is_operator=self.is_operator))

    @takes(PolicyBody, query=EffectsParams)
    async def put(self, request: ApiRequest) -> dict[str, Any] | Created | None:
        """Create or replace it. Omitted fields get their defaults."""
        vhost, name = request.vhost, request["policy"]
        body, proposal = await _validated_proposal(request, is_operator=self.is_operator)
        command: Command = partial(
            changes.set_policy, vhost=vhost, name=name, **dict(body), is_operator=self.is_operator
        )
        if not ROUTE_KEYS.isdisjoint(body.definition):
            links = LinkChanges(request.view, request.caller)
            command = links.with_author((vhost, POLICY_COMPONENT, name), command)
            if policy := proposal.policies[vhost][self.is_operator, name]:
                command = await _with_confinement(request, policy, command)
        async with report_effects(request, proposal) as effects:
            reply = await request.change(
                f"{self._kind_label} {name!r} in vhost {vhost!r}: {dict(body)}", command
            )
        return effects or (Created() if reply.created else None)

    @takes(query=EffectsParams)
    async def delete(self, request: ApiRequest) -> dict[str, Any] | None:
        """Delete the policy."""
        vhost, name = request.vhost, request["policy"]
        proposal = _deletion_proposal(request, is_operator=self.is_operator)
        async with report_effects(request, proposal) as effects:
            await request.change(
                f"{self._kind_label} {name!r} in vhost {vhost!r}: deleted",
                lambda request_id: changes.clear_policy(
                    request_id, vhost, name, is_operator=self.is_operator
                ),
            )
        return effects

    @property
    def _kind_label(self) -> str:
        return "operator policy" if self.is_operator else "policy"


class PolicyDryRun(
    Resource, path="dry-run/policies/{vhost}/{policy}", write_tag=Tag.POLICYMAKER, serves_retired=True
):
    """The effects of a change to a policy: what is `changed` and `overridden`, and `warnings`. Nothing is changed."""

    is_operator = False

    def subject(self, request: ApiRequest) -> Subject:
        return _subject(request, is_operator=self.is_operator)

    @takes(PolicyBody)
    async def put(self, request: ApiRequest) -> dict[str, Any]:
        """Preview its creation or replacement."""
        _, proposal = await _validated_proposal(request, is_operator=self.is_operator)
        return await preview(request, proposal)

    async def delete(self, request: ApiRequest) -> dict[str, Any]:
        """Preview its deletion."""
        return await preview(request, _deletion_proposal(request, is_operator=self.is_operator))


class OperatorPolicies(Policies, path="operator-policies"):
    """Operator policies."""

    is_operator = True


class OperatorPoliciesOfVhost(PoliciesOfVhost, path="operator-policies/{vhost}"):
    """The operator policies of a virtual host."""

    is_operator = True


class OneOperatorPolicy(OnePolicy, path="operator-policies/{vhost}/{policy}", write_tag=Tag.ADMINISTRATOR):
    """One operator policy."""

    is_operator = True


class OperatorPolicyDryRun(
    PolicyDryRun,
    path="dry-run/operator-policies/{vhost}/{policy}",
    write_tag=Tag.ADMINISTRATOR,
    serves_retired=True,
):
    """The effects of a change to an operator policy. Nothing is changed."""

    is_operator = True


def _subject(request: ApiRequest, *, is_operator: bool) -> Subject:
    return Subject(Kind.OPERATOR_POLICY if is_operator else Kind.POLICY, request.vhost, request["policy"])


def _find(request: ApiRequest, *, is_operator: bool) -> Policy:
    return errors.found_or_404(
        request.metadata.policies.get(request.vhost, request["policy"], is_operator=is_operator)
    )


async def _validated_proposal(
    request: ApiRequest, *, is_operator: bool
) -> tuple[PolicyBody, ProposedChanges]:
    """Validate the policy of a request. Raises 400."""
    vhost, name = request.vhost, request["policy"]
    body = request.body(PolicyBody)
    await request.require(version_of_definition(body.definition))
    check_fits_frame(body.definition)
    with suppress(PreconditionFailed):  # the command raises it again
        await asyncio.to_thread(check_pattern, body.pattern)  # caches the automaton for the command
    await _check_federation(request, body.definition)
    try:
        changes.set_policy(0, vhost, name, **dict(body), is_operator=is_operator)
    except PreconditionFailed as error:
        raise errors.bad_request(error.text, _field_errors(body, is_operator=is_operator)) from None
    except UnicodeEncodeError:
        raise errors.bad_request("a name or a text is not valid Unicode") from None
    proposal = ProposedChanges().set_policy(vhost, name, **dict(body), is_operator=is_operator)
    if not request.has_tag(Tag.ADMINISTRATOR) and (policy := proposal.policies[vhost][is_operator, name]):
        await _check_topic_permissions(request, policy)
    return body, proposal


async def _check_topic_permissions(request: ApiRequest, policy: Policy) -> None:
    """Raises 401 if the policy would pass the caller's topic permissions. Anybody may set again what exists."""
    old = request.metadata.policies.get(policy.vhost, policy.name, is_operator=policy.is_operator)
    content_of = attrgetter("pattern", "apply_to", "priority", "definition")
    if old is not None and content_of(old) == content_of(policy):
        return
    maker = request.principal_in(policy.vhost)
    for target in await _targets(request, policy):
        if error := await request.decided(partial(forwarding_error, maker, target)):
            raise errors.not_allowed(error.text)
        await yield_if_due()


async def _with_confinement(request: ApiRequest, policy: Policy, command: Command) -> Command:
    """The command that sets the policy, followed by the `confinement_note` of its routes."""
    maker = request.principal_in(policy.vhost)
    if maker.grant is None or request.has_tag(Tag.ADMINISTRATOR):
        return command
    for target in await _targets(request, policy):
        if note := await request.decided(
            partial(confinement_note, maker, CONFINED_POLICY, policy.name, target)
        ):
            break
        await yield_if_due()
    else:
        return command
    return lambda request_id: command(request_id) + note


async def _targets(request: ApiRequest, policy: Policy) -> list[Target]:
    exchanges = [each.name for each in request.metadata.topology.exchanges(policy.vhost)]
    targets = targets_of_policy(request.metadata, policy, exchanges)
    return list(filter(None, dict.fromkeys(await filter_cooperatively(bool, targets))))


def _deletion_proposal(request: ApiRequest, *, is_operator: bool) -> ProposedChanges:
    policy = _find(request, is_operator=is_operator)
    return ProposedChanges({policy.vhost: {(is_operator, policy.name): None}})


def _field_errors(body: PolicyBody, *, is_operator: bool) -> dict[str, str]:
    """Validation errors by field: the pattern, and each key of the definition."""
    invalid = {
        key: f"{json.dumps(value)} {problem}{_advice(key, problem, is_operator=is_operator)}"
        for key, value in body.definition.items()
        if (problem := validation_error(key, value, is_operator=is_operator))
    }
    try:
        check_pattern(body.pattern)
    except PreconditionFailed as error:
        invalid["pattern"] = error.text
    return invalid


def _advice(key: str, problem: str, *, is_operator: bool) -> str:
    """What to write instead. Only the problems of RabbitMQ's own keys lack that."""
    row = QUEUE_ARGUMENTS.get(argument_of_policy_key(key))
    if row is not None and is_known_key(key, is_operator=is_operator):
        return "" if "expected" in problem else f": expected {row.values.in_words}"
    meant = None if is_known_key(key, is_operator=False) else nearest_policy_key(key)
    return f": did you mean {meant}?" if meant and is_known_key(meant, is_operator=is_operator) else ""


def show_policy(policy: Policy) -> dict[str, Any]:
    return {
        "vhost": policy.vhost,
        "name": policy.name,
        "pattern": policy.pattern,
        "apply-to": policy.apply_to,
        "definition": dict(policy.definition),
        "priority": policy.priority,
    }


def queue_policy_fields(record: QueueRecord) -> dict[str, Any]:
    """The fields of a queue's JSON that name its policies and their combined definition."""
    policy, operator = record.policy, record.operator_policy
    tables = [each.table if each is not None else EMPTY for each in (policy, operator)]
    return {
        "policy": policy.name if policy is not None else None,
        "operator_policy": operator.name if operator is not None else None,
        "effective_policy_definition": dict(effective_definition(*tables)),
    }


def exchange_policy_fields(record: ExchangeRecord) -> dict[str, Any]:
    """The `policy` field of an exchange's JSON; absent if no policy applies."""
    return {"policy": record.policy.name} if record.policy is not None else {}


async def _check_federation(request: ApiRequest, definition: dict[str, Any]) -> None:
    if definition.keys().isdisjoint(FEDERATION_KEYS):
        return
    if invalid := await asyncio.to_thread(policy_errors, definition):  # it may compile a pattern
        raise errors.bad_request(f"Validation failed: {next(iter(invalid.values()))}", invalid)
    await request.node.changes.catch_up()
    try:
        LinkChanges(request.view, request.caller).check_policy(request.vhost, definition)
    except ValueError as error:
        raise errors.invalid(error) from None

"""`/api/policies` and `/api/operator-policies`: settings for all queues and exchanges whose names match a pattern.

Both kinds are alike here. A policy sets what a queue or an exchange does not say itself; an operator policy bounds
queues, whatever their owners say. A change is in force for all queues when it is answered.
"""

import asyncio
import json
from contextlib import suppress
from typing import Annotated, Any

from pydantic import Field

from node.broker.argument_tables import EMPTY, check_unframed
from node.broker.metadata import changes
from node.broker.metadata.accounts.permissions import check_pattern
from node.broker.metadata.policies.definition import effective_definition, explain, validation_error
from node.broker.metadata.policies.policy import Policy
from node.broker.metadata.records import ExchangeRecord, QueueRecord
from node.broker.version import Behaviour
from node.errors import PreconditionFailed
from node.management.api import errors
from node.management.api.parsing.models import Model, Object, falsy_as, takes
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Created, Resource
from node.management.api.responses.pagination import Listing


class PolicyBody(Model):
    pattern: str
    definition: Object
    apply_to: Annotated[str, falsy_as("all")] = Field("all", alias="apply-to")
    priority: Annotated[int, falsy_as(0)] = 0


class Policies(Resource, path="policies"):
    """The policies of all virtual hosts that the caller may enter."""

    is_operator = False

    async def get(self, call: ApiRequest) -> Listing[Any]:
        """A list."""
        return self._list(call, call.open_vhosts())

    def _list(self, call: ApiRequest, vhosts: list[str]) -> Listing[Any]:
        metadata = call.node.core.metadata
        found = [metadata.policies.in_vhost(vhost, is_operator=self.is_operator) for vhost in vhosts]
        return Listing(
            [policy for some in found for policy in some],
            show_policy,
            lambda policy: (policy.vhost, policy.name),
        )


class PoliciesOfVhost(Policies, path="policies/{vhost}"):
    """The policies of a virtual host."""

    async def get(self, call: ApiRequest) -> Listing[Any]:
        """A list."""
        return self._list(call, [call.vhost])


class OnePolicy(Resource, path="policies/{vhost}/{policy}", sees=Tag.POLICYMAKER, changes=Tag.POLICYMAKER):
    """One policy."""

    is_operator = False

    async def get(self, call: ApiRequest) -> dict[str, Any]:
        """The same as in the lists."""
        return show_policy(self._find(call))

    @takes(PolicyBody)
    async def put(self, call: ApiRequest) -> Created | None:
        """Set the policy; what the body leaves out is as usual, not as before."""
        await call.require(Behaviour.RELEASE_0_3)
        vhost, name = call.vhost, call["policy"]
        body = call.body(PolicyBody)
        check_unframed(body.definition)
        with suppress(PreconditionFailed):  # the command raises it again
            await asyncio.to_thread(check_pattern, body.pattern)  # the table is kept for the command
        try:
            reply = await call.change(
                f"{self._title} {name!r} in vhost {vhost!r}: {dict(body)}",
                lambda request_id: changes.set_policy(
                    request_id, vhost, name, **dict(body), is_operator=self.is_operator
                ),
            )
        except PreconditionFailed as error:
            raise errors.bad_request(error.text, self._wrong(body.pattern, body.definition)) from None
        return Created() if reply.created else None

    async def delete(self, call: ApiRequest) -> None:
        """Delete the policy."""
        await call.require(Behaviour.RELEASE_0_3)
        vhost, name = call.vhost, self._find(call).name
        await call.change(
            f"{self._title} {name!r} in vhost {vhost!r}: deleted",
            lambda request_id: changes.clear_policy(request_id, vhost, name, is_operator=self.is_operator),
        )

    def _wrong(self, pattern: str, definition: dict[str, Any]) -> dict[str, str]:
        """What is wrong with the pattern and with each setting."""
        flaws = {
            key: validation_error(key, value, is_operator=self.is_operator)
            for key, value in definition.items()
        }
        wrong = {key: f"{json.dumps(definition[key])} {flaw}" for key, flaw in flaws.items() if flaw}
        try:
            check_pattern(pattern)
        except PreconditionFailed as error:
            wrong["pattern"] = error.text
        return wrong

    @property
    def _title(self) -> str:
        return "operator policy" if self.is_operator else "policy"

    def _find(self, call: ApiRequest) -> Policy:
        metadata = call.node.core.metadata
        policy = metadata.policies.get(call.vhost, call["policy"], is_operator=self.is_operator)
        if policy is None:
            raise errors.not_found()
        return policy


class OperatorPolicies(Policies, path="operator-policies"):
    """The operator policies of all virtual hosts that the caller may enter."""

    is_operator = True


class OperatorPoliciesOfVhost(PoliciesOfVhost, path="operator-policies/{vhost}"):
    """The operator policies of a virtual host."""

    is_operator = True


class OneOperatorPolicy(
    OnePolicy, path="operator-policies/{vhost}/{policy}", sees=Tag.POLICYMAKER, changes=Tag.ADMINISTRATOR
):
    """One operator policy."""

    is_operator = True


def show_policy(policy: Policy) -> dict[str, Any]:
    """A policy, or an operator policy, in JSON."""
    return {
        "vhost": policy.vhost,
        "name": policy.name,
        "pattern": policy.pattern,
        "apply-to": policy.apply_to,
        "definition": dict(policy.definition),
        "priority": policy.priority,
    }


def governing(record: QueueRecord) -> dict[str, Any]:
    """The part of a queue's JSON that says which policies count for it, and what they set together."""
    policy, operator = record.policy, record.operator_policy
    tables = [each.table if each is not None else EMPTY for each in (policy, operator)]
    return {
        "policy": policy.name if policy is not None else None,
        "operator_policy": operator.name if operator is not None else None,
        "effective_policy_definition": dict(effective_definition(*tables)),
    }


def explained(record: QueueRecord) -> dict[str, Any]:
    """Each setting that counts for a queue, and where it comes from."""
    policies = {"operator_policy": record.operator_policy, "policy": record.policy}
    tables = [each.table if each is not None else EMPTY for each in policies.values()]
    names = {source: each.name for source, each in policies.items() if each is not None}
    return {
        key: {"value": value, "source": source, "policy": names.get(source)}
        for key, (value, source) in explain(record.table, record.online, *tables).items()
    }


def governing_exchange(record: ExchangeRecord) -> dict[str, Any]:
    """The same of an exchange. It has no such part if no policy is for it."""
    return {"policy": record.policy.name} if record.policy is not None else {}

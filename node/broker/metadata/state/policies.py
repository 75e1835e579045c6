"""`metadata.policies`: the policies and operator policies of all vhosts.

A policy change touches no queue, because there may be very many; records resolve their policy lazily (`PolicyLookup`).
The shards get the new arguments from the node that requested the change (`node.management.administration`), or
failing that from the reconciler of their leader. Only a vhost that colocates by policies has an index to update.
"""

# ruff: noqa: PLR0917, ARG002 - every handler takes `meta` and the fields of its command, in order

from collections.abc import Callable
from typing import Any

from cluster.replication.state_machine import ApplyContext
from cluster.replication.steps import Steps
from node.broker.metadata.changes import PRIORITY_BIAS, ChangeKind
from node.broker.metadata.effects import PolicyChanged
from node.broker.metadata.policies.lookup import PolicyChange
from node.broker.metadata.policies.parameter import ParameterKey
from node.broker.metadata.policies.policy import Policy
from node.broker.metadata.records import POLICY_COMPONENT
from node.broker.metadata.rows import RowKind
from node.broker.metadata.state.colocation import Colocation
from node.broker.metadata.state.context import Handlers, MetadataContext, MetadataPart, check_name_size
from node.broker.regex.automaton import decode_automaton
from node.errors import NotFound, PreconditionFailed

POLICIES_MAX = 1000
"""Per vhost, and as many operator policies. Every new queue is matched against all of them."""


class Policies(MetadataPart):
    ROW_KINDS = (RowKind.POLICY,)

    def __init__(self, context: MetadataContext, colocation: Colocation) -> None:
        self._colocation = colocation
        self._context = context
        self._policies: dict[str, dict[tuple[bool, str], Policy]] = {}  # by vhost, (is_operator, name)
        self.on_replaced: list[Callable[[ParameterKey], None]] = []  # told when a policy is set or deleted

    def in_vhost(self, vhost: str, *, is_operator: bool) -> list[Policy]:
        """The policies, or the operator policies, of a vhost in order of creation."""
        policies = self._policies.get(vhost, {}).values()
        return [policy for policy in policies if policy.is_operator == is_operator]

    def get(self, vhost: str, name: str, *, is_operator: bool) -> Policy | None:
        return self._policies.get(vhost, {}).get((is_operator, name))

    # -- for the machine

    def handlers(self) -> Handlers:
        return {ChangeKind.SET_POLICY: self.apply_set, ChangeKind.CLEAR_POLICY: self.apply_clear}

    def apply_set(
        self,
        meta: ApplyContext,
        is_operator: bool,
        vhost: str,
        name: str,
        pattern: str,
        automaton: bytes,
        apply_to: str,
        priority: int,
        table: bytes,
    ) -> Steps[PolicyChanged]:
        self._context.require_vhost(vhost)
        ranking = self._context.vhosts[vhost].vhost_policies.ranked[is_operator]
        check_name_size("policy", name)
        decode_automaton(automaton)  # a corrupt table raises 406 now, and not in some later lookup
        current = self.get(vhost, name, is_operator=is_operator)
        if current is None and len(ranking) >= POLICIES_MAX:
            raise PreconditionFailed(f"vhost '{vhost}' has {POLICIES_MAX} policies, and no more are possible")
        revision = self._context.new_uid(meta)
        uid = current.uid if current is not None else revision
        policy = Policy(
            uid, is_operator, vhost, name, pattern, automaton, apply_to, priority - PRIORITY_BIAS, table
        )
        self._put(policy)
        self._report_replaced(policy)
        changed = (policy,) if current is None else (current, policy)
        yield from self._colocation.on_policies_changed(changed)
        return PolicyChanged(current is None, changed)

    def apply_clear(
        self, meta: ApplyContext, is_operator: bool, vhost: str, name: str
    ) -> Steps[PolicyChanged]:
        self._context.require_vhost(vhost)
        policy = self.get(vhost, name, is_operator=is_operator)
        if policy is None:
            raise NotFound(f"no policy '{name}' in vhost '{vhost}'")
        self._context.new_uid(meta)  # raises the revision
        self._drop(policy)
        yield from self._colocation.on_policies_changed((policy,))
        return PolicyChanged(created=False, policies=(policy,))

    def drop_all_in(self, vhost: str) -> None:
        for policy in list(self._policies.get(vhost, {}).values()):
            self._drop(policy)

    def restore_row(self, kind: RowKind, uid: int, fields: list[Any]) -> None:
        fields[6] -= PRIORITY_BIAS
        self._put(Policy(uid, *fields))

    def _put(self, policy: Policy) -> None:
        old = self.get(policy.vhost, policy.name, is_operator=policy.is_operator)
        self._policies.setdefault(policy.vhost, {})[policy.is_operator, policy.name] = policy
        self._update_vhost(policy.vhost, PolicyChange(policy.is_operator, old, policy))
        self._context.rows.put(RowKind.POLICY, policy.uid, policy)

    def _drop(self, policy: Policy) -> None:
        policies = self._policies[policy.vhost]
        del policies[policy.is_operator, policy.name]
        self._update_vhost(policy.vhost, PolicyChange(policy.is_operator, policy, None))
        if not policies:
            del self._policies[policy.vhost]
        self._context.rows.drop(RowKind.POLICY, policy.uid)
        self._report_replaced(policy)

    def _report_replaced(self, policy: Policy) -> None:
        for on_replaced in () if policy.is_operator else self.on_replaced:
            on_replaced((policy.vhost, POLICY_COMPONENT, policy.name))

    def _update_vhost(self, vhost: str, change: PolicyChange) -> None:
        host = self._context.vhosts[vhost]
        host.vhost_policies.change(change)
        host.invalidate_routes()

"""What the commands about policies and parameters do; see `node/broker/metadata/machine.py`.

A change of a policy touches no queue, because there may be very many (lookup.py). The groups of the queues hear of it
from the node that asked for the change (`node.management.administration`), or else from their leaders (`node.core`).
"""

# ruff: noqa: PLR0917, ARG002 - handlers are called alike, with the fields of their command in its order

from cluster.replication.state_machine import Meta
from node.broker.metadata.accounts.machine import AccountsMachine
from node.broker.metadata.changes import PRIORITY_BIAS
from node.broker.metadata.effects import PolicyChanged
from node.broker.metadata.policies.parameter import Parameter
from node.broker.metadata.policies.policy import Policy
from node.broker.regex.automaton import decode_automaton
from node.errors import NotFound, PreconditionFailed

NAME_SIZE_MAX = 255
POLICIES_MAX = 1000
"""In a vhost, of each kind. Each declaration looks at all of them."""
PARAMETERS_MAX = 10_000


class PoliciesMachine(AccountsMachine):
    """The handlers. Each checks first and changes then."""

    def _set_policy(
        self,
        meta: Meta,
        is_operator: bool,
        vhost: str,
        name: str,
        pattern: str,
        automaton: bytes,
        apply_to: str,
        priority: int,
        table: bytes,
    ) -> PolicyChanged:
        self._vhost(vhost)
        _check_size("policy", name)
        decode_automaton(automaton)  # raises 406 if it is none: later, it would be found when somebody asks
        current = self.policy(vhost, name, is_operator=is_operator)
        if current is None and len(self.policies(vhost, is_operator=is_operator)) >= POLICIES_MAX:
            raise PreconditionFailed(f"vhost '{vhost}' has {POLICIES_MAX} policies, and no more are possible")
        revision = self._new_uid(meta)
        uid = current.uid if current is not None else revision
        values = (pattern, automaton, apply_to, priority - PRIORITY_BIAS, table)
        policy = Policy(uid, is_operator, vhost, name, *values)
        self._put_policy(policy)
        return PolicyChanged(current is None, (policy,) if current is None else (current, policy))

    def _clear_policy(self, meta: Meta, is_operator: bool, vhost: str, name: str) -> PolicyChanged:
        self._vhost(vhost)
        policy = self.policy(vhost, name, is_operator=is_operator)
        if policy is None:
            raise NotFound(f"no policy '{name}' in vhost '{vhost}'")
        self._new_uid(meta)  # the revision rises
        self._drop_policy(policy)
        return PolicyChanged(created=False, policies=(policy,))

    def _set_parameter(self, meta: Meta, vhost: str, component: str, name: str, text: str) -> bool:
        if vhost:
            self._vhost(vhost)
        _check_size("parameter", name)
        current = self.parameter(vhost, component, name)
        if current is None and len(self._parameters) >= PARAMETERS_MAX:
            raise PreconditionFailed(f"there are {PARAMETERS_MAX} parameters, and no more are possible")
        uid = current.uid if current is not None else self._new_uid(meta)
        self._put_parameter(Parameter(uid, vhost, component, name, text))
        return current is None

    def _clear_parameter(self, meta: Meta, vhost: str, component: str, name: str) -> None:
        parameter = self.parameter(vhost, component, name)
        if parameter is None:
            raise NotFound(f"no parameter '{name}' of component '{component}' in vhost '{vhost}'")
        self._drop_parameter(parameter)


def _check_size(kind: str, name: str) -> None:
    if not 0 < len(name) <= NAME_SIZE_MAX:
        raise PreconditionFailed(f"{kind} name must have 1 to {NAME_SIZE_MAX} characters")

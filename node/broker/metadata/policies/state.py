"""The state of policies and parameters, and its elementary changes; see `node/broker/metadata/state.py`."""

from typing import Any

from node.broker.metadata.accounts.state import AccountsState
from node.broker.metadata.changes import PRIORITY_BIAS
from node.broker.metadata.policies.parameter import Parameter
from node.broker.metadata.policies.policy import Policy
from node.broker.metadata.rows import RowKind
from node.broker.metadata.vhost import Vhost


class PoliciesState(AccountsState):
    """Every `_put` and `_drop` keeps all indexes and the saved rows in step."""

    def _restore_setting(self, table: RowKind, uid: int, fields: list[Any]) -> None:
        if table is RowKind.PARAMETER:
            self._put_parameter(Parameter(uid, *fields))
        else:
            fields[6] -= PRIORITY_BIAS
            self._put_policy(Policy(uid, *fields))

    def _drop_vhost(self, host: Vhost) -> None:
        for policy in list(self._policies.get(host.name, {}).values()):
            self._drop_policy(policy)
        for parameter in self.parameters(host.name):
            self._drop_parameter(parameter)
        super()._drop_vhost(host)

    def _put_policy(self, policy: Policy) -> None:
        self._policies.setdefault(policy.vhost, {})[policy.is_operator, policy.name] = policy
        self._follow_policies(policy.vhost)
        self._rows.put(RowKind.POLICY, policy.uid, policy)

    def _drop_policy(self, policy: Policy) -> None:
        policies = self._policies[policy.vhost]
        del policies[policy.is_operator, policy.name]
        self._follow_policies(policy.vhost)
        if not policies:
            del self._policies[policy.vhost]
        self._rows.drop(RowKind.POLICY, policy.uid)

    def _follow_policies(self, vhost: str) -> None:
        host = self._vhosts[vhost]
        host.rules.use(self._policies[vhost].values())
        host.changed()

    def _put_parameter(self, parameter: Parameter) -> None:
        self._parameters[parameter[1:4]] = parameter
        self._rows.put(RowKind.PARAMETER, parameter.uid, parameter)

    def _drop_parameter(self, parameter: Parameter) -> None:
        del self._parameters[parameter[1:4]]
        self._rows.drop(RowKind.PARAMETER, parameter.uid)

"""What the topology says of policies and parameters, for administration."""

from node.broker.metadata.accounts.view import AccountsView
from node.broker.metadata.policies.parameter import Parameter
from node.broker.metadata.policies.policy import Policy


class PoliciesView(AccountsView):
    """Which there are. The record of a queue or an exchange says which of them count for it."""

    def __init__(self) -> None:
        super().__init__()
        self._policies: dict[str, dict[tuple[bool, str], Policy]] = {}  # vhost, (is operator policy, name)
        self._parameters: dict[tuple[str, str, str], Parameter] = {}  # vhost, component, name

    def policies(self, vhost: str, *, is_operator: bool) -> list[Policy]:
        """All policies of a vhost, or all its operator policies, in order of creation."""
        found = self._policies.get(vhost, {}).values()
        return [policy for policy in found if policy.is_operator == is_operator]

    def policy(self, vhost: str, name: str, *, is_operator: bool) -> Policy | None:
        """The policy, or operator policy, of this name."""
        return self._policies.get(vhost, {}).get((is_operator, name))

    def parameters(self, vhost: str) -> list[Parameter]:
        """All parameters of a vhost; those of '' are the global ones."""
        return [parameter for parameter in self._parameters.values() if parameter.vhost == vhost]

    def parameter(self, vhost: str, component: str, name: str) -> Parameter | None:
        """The parameter of this name."""
        return self._parameters.get((vhost, component, name))

"""Which policies count for a thing. This is worked out when somebody asks, and not when a policy changes.

There may be very many queues. If a change of a policy touched each of them, the clients of every node would wait.
"""

from collections.abc import Collection

from node.broker.metadata.policies.definition import ALTERNATE
from node.broker.metadata.policies.policy import Policy, first_for, in_order

Pair = tuple[Policy | None, Policy | None]
"""The policy and the operator policy that count for a thing."""

_NONE: Pair = (None, None)


class VhostPolicies:
    """What a vhost sets for all of its queues and exchanges.

    Attributes:
        ranked: its policies and its operator policies, each in order. The object is another one after each change.
        has_alternates: an exchange may have an alternate exchange by a policy.
        has_storage_quota: the vhost has a limit of stored bytes, so its queues must count them.
    """

    __slots__ = ("has_alternates", "has_storage_quota", "ranked")

    def __init__(self) -> None:
        self.ranked: tuple[tuple[Policy, ...], tuple[Policy, ...]] = ((), ())
        self.has_alternates = False
        self.has_storage_quota = False

    def use(self, policies: Collection[Policy]) -> None:
        """Follow these policies from now on."""
        own = in_order([policy for policy in policies if not policy.is_operator])
        self.ranked = own, in_order([policy for policy in policies if policy.is_operator])
        self.has_alternates = any(ALTERNATE in policy.definition for policy in own)


class PolicyLookup:
    """One queue or exchange under the rules of its vhost. It keeps the answer until the policies change.

    Args:
        kind: classic, quorum or exchange.
        name: of the thing.
    """

    __slots__ = ("_found", "_kind", "_name", "_seen", "rules")

    def __init__(self, rules: VhostPolicies, kind: str, name: str) -> None:
        self.rules = rules
        self._kind = kind
        self._name = name
        self._seen: object = None  # the policies for which `_found` is right
        self._found = _NONE

    @property
    def policies(self) -> Pair:
        """Those that count."""
        ranked = self.rules.ranked
        if ranked is not self._seen:
            own, operator = [first_for(policies, self._kind, self._name) for policies in ranked]
            self._seen, self._found = ranked, (own, operator)
        return self._found

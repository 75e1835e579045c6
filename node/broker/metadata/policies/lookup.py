"""Resolves the policies of a queue or exchange lazily, on first use after a change.

There may be very many queues. If a policy change touched each of them, it would stall the clients of every node.
"""

from bisect import insort
from collections.abc import Collection

from node.broker.metadata.policies.definition import ALTERNATE
from node.broker.metadata.policies.policy import Policy, by_rank, first_matching

PolicyPair = tuple[Policy | None, Policy | None]
"""The policy and the operator policy that apply to a queue or exchange."""

_NO_POLICY_PAIR: PolicyPair = (None, None)
_NO_POLICIES = ((), ())


class VhostPolicies:
    """What a vhost sets for all of its queues and exchanges.

    Attributes:
        ranked: its policies and its operator policies, each by rank. Every change replaces the tuple, which
            invalidates the lookups.
        has_alternates: an exchange may have an alternate exchange by a policy.
        has_colocation: a queue may belong to a colocation group by a policy.
        has_storage_quota: the vhost has a limit of stored bytes, so its queues must count them.
    """

    __slots__ = ("has_alternates", "has_colocation", "has_storage_quota", "ranked")

    def __init__(self) -> None:
        self.ranked: tuple[tuple[Policy, ...], tuple[Policy, ...]] = _NO_POLICIES
        self.has_alternates = self.has_colocation = False
        self.has_storage_quota = False

    def update(self, policies: Collection[Policy]) -> None:
        own = by_rank([policy for policy in policies if not policy.is_operator])
        self.ranked = own, by_rank([policy for policy in policies if policy.is_operator])
        self.has_alternates = any(ALTERNATE in policy.definition for policy in own)
        self.has_colocation = any(policy.colocates for policy in own)

    def add(self, policy: Policy) -> None:
        """Like `update` with one more policy, without ranking all anew."""
        ranked = [list(each) for each in self.ranked]
        insort(ranked[policy.is_operator], policy, key=lambda each: each.rank)
        self.ranked = tuple(ranked[0]), tuple(ranked[1])
        self.has_alternates |= not policy.is_operator and ALTERNATE in policy.definition
        self.has_colocation |= not policy.is_operator and policy.colocates


class PolicyLookup:
    """Caches the policies of one queue or exchange until those of its vhost change. `kind` is as in `APPLY_TO`."""

    __slots__ = ("_cached", "_cached_for", "_kind", "_name", "vhost_policies")

    def __init__(self, vhost_policies: VhostPolicies, kind: str, name: str) -> None:
        self.vhost_policies = vhost_policies
        self._kind = kind
        self._name = name
        self._cached_for: object = _NO_POLICIES  # the value of `ranked` that `_cached` was computed from
        self._cached = _NO_POLICY_PAIR

    @property
    def policies(self) -> PolicyPair:
        ranked = self.vhost_policies.ranked
        if ranked is not self._cached_for:
            own, operator = ranked
            pair = (
                first_matching(own, self._kind, self._name),
                first_matching(operator, self._kind, self._name),
            )
            self._cached_for, self._cached = ranked, _NO_POLICY_PAIR if pair == _NO_POLICY_PAIR else pair
        return self._cached

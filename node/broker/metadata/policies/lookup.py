"""Resolves the policies of a queue or exchange lazily, on first use after a change.

There may be very many queues. If a policy change touched each of them, it would stall the clients of every node. And
there may be many policies, so a lookup compares its last result with the changes since, and not with all policies.
"""

from collections.abc import Iterable
from typing import Final, NamedTuple

from node.broker.metadata.policies.definition import ALTERNATE
from node.broker.metadata.policies.policy import Policy, Ranking

PolicyPair = tuple[Policy | None, Policy | None]
"""The policy and the operator policy that apply to a queue or exchange."""

RECENT_CHANGES_MAX: Final = 8
"""A lookup that has missed more changes searches all policies."""
_NO_POLICY_PAIR: PolicyPair = (None, None)


class PolicyChange(NamedTuple):
    """`old` is None for a new policy, and `new` for a deleted one."""

    is_operator: bool
    old: Policy | None
    new: Policy | None


class VhostPolicies:
    """What a vhost sets for all of its queues and exchanges.

    Attributes:
        ranked: its policies and its operator policies.
        change_count: of these, since this object was made.
        recent_changes: the last of these changes, oldest first.
        has_alternates: an exchange may have an alternate exchange by a policy.
        has_colocation: a queue may belong to a colocation group by a policy.
        has_storage_quota: the vhost has a limit of stored bytes, so its queues must count them.
    """

    __slots__ = (
        "_alternate_count",
        "_colocation_count",
        "change_count",
        "has_alternates",
        "has_colocation",
        "has_storage_quota",
        "ranked",
        "recent_changes",
    )

    def __init__(self, policies: Iterable[Policy] = ()) -> None:
        self.ranked = Ranking(), Ranking()
        self.change_count = self._alternate_count = self._colocation_count = 0
        self.recent_changes: tuple[PolicyChange, ...] = ()
        self.has_alternates = self.has_colocation = False
        self.has_storage_quota = False
        for policy in policies:
            self.change(PolicyChange(policy.is_operator, None, policy))

    def change(self, change: PolicyChange) -> None:
        is_operator, old, new = change
        if old is not None:
            self.ranked[is_operator].remove(old)
            self._count(old, -1)
        if new is not None:
            self.ranked[is_operator].add(new)
            self._count(new, 1)
        self.change_count += 1
        self.recent_changes = (*self.recent_changes, change)[-RECENT_CHANGES_MAX:]

    def _count(self, policy: Policy, step: int) -> None:
        if not policy.is_operator:
            self._alternate_count += step * (ALTERNATE in policy.definition)
            self._colocation_count += step * policy.colocates
            self.has_alternates, self.has_colocation = self._alternate_count > 0, self._colocation_count > 0


class PolicyLookup:
    """Caches the policies of one queue or exchange until those of its vhost change. `kind` is as in `APPLY_TO`."""

    __slots__ = ("_cached", "_cached_for", "_kind", "_name", "vhost_policies")

    def __init__(self, vhost_policies: VhostPolicies, kind: str, name: str) -> None:
        self.vhost_policies = vhost_policies
        self._kind = kind
        self._name = name
        self._cached_for = 0  # the `change_count` for which `_cached` is right
        self._cached = _NO_POLICY_PAIR

    @property
    def policies(self) -> PolicyPair:
        if self._cached_for != self.vhost_policies.change_count:
            self._catch_up()
        return self._cached

    def _catch_up(self) -> None:
        vhost = self.vhost_policies
        missed = vhost.change_count - self._cached_for
        pair = self._after(vhost.recent_changes[-missed:]) if missed <= RECENT_CHANGES_MAX else None
        if pair is None:
            own, operator = vhost.ranked
            pair = own.first_applying(self._kind, self._name), operator.first_applying(self._kind, self._name)
        self._cached_for, self._cached = vhost.change_count, pair if any(pair) else _NO_POLICY_PAIR

    def _after(self, changes: Iterable[PolicyChange]) -> PolicyPair | None:
        """None: a winner has gone or fallen back, so any other policy may be the next."""
        winners = list(self._cached)
        for is_operator, old, new in changes:
            winner = winners[is_operator]
            if new and (not winner or new.rank <= winner.rank) and new.applies_to(self._kind, self._name):
                winners[is_operator] = new
            elif winner and winner is old:
                return None
        return winners[0], winners[1]

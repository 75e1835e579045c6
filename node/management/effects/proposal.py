"""Changes of policies and of live arguments that are not made yet, and the records as they would be after them.

The records resolve their settings under the proposed policies, so the rules of precedence are the real ones.
"""

from collections.abc import AsyncIterator, Iterable, Mapping
from dataclasses import dataclass, field, replace
from itertools import chain
from typing import Final, NamedTuple

from node.broker.argument_tables import Arguments, encode_table
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.policies.lookup import PolicyLookup, VhostPolicies
from node.broker.metadata.policies.policy import Policy, Ranking
from node.broker.metadata.records import ExchangeRecord, QueueRecord
from node.broker.regex.compiler import compile_pattern
from node.system.cooperative import yield_if_due

Record = QueueRecord | ExchangeRecord
PolicyChanges = Mapping[tuple[bool, str], Policy | None]
"""By whether it is an operator policy, and its name. None: it is deleted."""

_NEW_POLICY_UID: Final = 1 << 64
"""Above that of every stored policy: among equals, a new one ranks last."""


@dataclass(slots=True)
class ProposedChanges:
    """Changes that are valid, and not made yet.

    Args:
        policies: by vhost.
        online: by queue, all its live arguments.
        updates: those of them that the request names.
        new_queues: by vhost, those that an import adds.
        may_add_routes: an import adds exchanges, queues or bindings.
    """

    policies: dict[str, dict[tuple[bool, str], Policy | None]] = field(default_factory=dict)
    online: dict[QueueRecord, Arguments] = field(default_factory=dict)
    updates: Arguments = field(default_factory=dict)
    new_queues: dict[str, list[QueueRecord]] = field(default_factory=dict)
    may_add_routes: bool = False

    def set_policy(
        self,
        vhost: str,
        name: str,
        *,
        pattern: str,
        definition: Arguments,
        apply_to: str,
        priority: int,
        is_operator: bool,
    ) -> ProposedChanges:
        policies = self.policies.setdefault(vhost, {})
        uid, automaton, table = (
            _NEW_POLICY_UID + len(policies),
            compile_pattern(pattern),
            encode_table(definition),
        )
        policies[is_operator, name] = Policy(
            uid, is_operator, vhost, name, pattern, automaton, apply_to, priority, table
        )
        return self


class Touched(NamedTuple):
    """A queue or exchange as it is, and as it would be.

    Args:
        before: None if it does not exist yet.
        matching: the proposed policies whose pattern and `apply-to` fit it, whether or not they would apply.
    """

    before: Record | None
    after: Record
    matching: tuple[Policy, ...] = ()


async def find_touched(metadata: MetadataMachine, proposal: ProposedChanges) -> AsyncIterator[Touched]:
    """Each changed queue, and each queue and exchange that a changed policy matches or has applied to."""
    for queue, online in proposal.online.items():
        yield Touched(queue, replace(queue, online=encode_table(online)))
    for vhost, changes in proposal.policies.items():
        proposed = proposed_policies(metadata, vhost, changes)
        wanted = [
            Ranking([each for each in ranked if (each.is_operator, each.name) in changes])
            for ranked in proposed.ranked
        ]
        # A copy, because the metadata changes while this yields.
        records: list[Record] = []
        if metadata.topology.exchange(vhost, "") is not None:  # else an import has yet to add the vhost
            records = [*metadata.topology.exchanges(vhost), *metadata.topology.queues(vhost)]
        for record in records:
            if (lookup := record.policy_lookup) is not None:
                matching = _matching(wanted, record)
                if matching or any(
                    each and (each.is_operator, each.name) in changes for each in lookup.policies
                ):
                    proposed.has_storage_quota = lookup.vhost_policies.has_storage_quota
                    yield Touched(record, under_policies(record, proposed), matching)
            await yield_if_due()
        for queue in proposal.new_queues.get(vhost, ()):
            if matching := _matching(wanted, queue):
                yield Touched(None, under_policies(queue, proposed), matching)
            await yield_if_due()


def _matching(rankings: Iterable[Ranking], record: Record) -> tuple[Policy, ...]:
    kind, name = kind_of(record), record.name
    return tuple(
        [each for ranked in rankings for each in ranked.candidates(name) if each.matches(kind, name)]
    )


def proposed_policies(metadata: MetadataMachine, vhost: str, changes: PolicyChanges) -> VhostPolicies:
    stored = chain(*[metadata.policies.in_vhost(vhost, is_operator=each) for each in (False, True)])
    policies = {(policy.is_operator, policy.name): policy for policy in stored}
    for key, policy in changes.items():
        former = policies.pop(key, None)
        if policy is not None:
            policies[key] = policy if former is None else replace(policy, uid=former.uid)
    return VhostPolicies(policies.values())


def under_policies(record: Record, policies: VhostPolicies) -> Record:
    return replace(record, policy_lookup=PolicyLookup(policies, kind_of(record), record.name))


def winner_of(record: Record, policy: Policy) -> Policy:
    """The one that applies to a record, of `policy` and its rivals. `policy` must be able to apply."""
    assert record.policy_lookup is not None
    winner = record.policy_lookup.policies[policy.is_operator]
    assert winner is not None
    return winner


def kind_of(record: Record) -> str:
    """As in `APPLY_TO`."""
    return record.type if isinstance(record, QueueRecord) else "exchange"


def noun_of(record: Record) -> str:
    return "queue" if isinstance(record, QueueRecord) else "exchange"

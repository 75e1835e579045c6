"""All that a change would do: which settings change where, what overrides the rest, and what is lost."""

from collections.abc import Hashable, Iterator
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.records import QueueRecord
from node.broker.queue_arguments import QUEUE_ARGUMENTS, Settings
from node.control.settings_admission import growth_bytes
from node.management.consequences import Consequence, find_consequences, show_consequences
from node.management.effects.missing_exchanges import missing_in_arguments, missing_in_proposal
from node.management.effects.overrides import Override, OverrideFinder
from node.management.effects.prerequisites import find_incomplete_keys
from node.management.effects.proposal import ProposedChanges, Record, Touched, find_touched, noun_of
from node.management.effects.settings import is_same_value, profile_of, settings_in_force
from node.management.stats.cluster import ClusterStats
from node.management.view.node import NodeView
from node.system.cooperative import clear_cooperatively, yield_if_due

_DEFAULTS: Final = Settings()


class Difference(NamedTuple):
    """Of one setting in force. None: it is not set."""

    key: str
    before: Any
    after: Any


class Change(NamedTuple):
    """The queues, or the exchanges, whose settings change in the same way."""

    kind: str
    vhost: str
    settings: list[Difference]
    names: list[str]


@dataclass(slots=True)
class Outcome:
    """Args:
    matched: how many queues and exchanges the change concerns, also those on which it has no effect.
    growth_bytes: the memory that its queues need for their new settings.
    """

    matched: int = 0
    changed: list[Change] = field(default_factory=list)
    overridden: list[Override] = field(default_factory=list)
    warnings: list[Consequence] = field(default_factory=list)
    growth_bytes: int = 0

    def show(self) -> dict[str, Any]:
        """In JSON. The lists are iterators."""
        return {
            "warnings": show_consequences(self.warnings),
            "matched": self.matched,
            "changed": map(_show_change, self.changed),
            "overridden": map(_show_override, self.overridden),
        }


async def find_outcome(view: NodeView, stats: ClusterStats | None, proposal: ProposedChanges) -> Outcome:
    """Queues with the same arguments and policies are compared once."""
    outcome, finder = Outcome(), OverrideFinder(proposal.policies)
    pairs: list[tuple[Record, Record]] = []
    groups: dict[Hashable, Change] = {}
    by_profiles: dict[Hashable, Change | None] = {}
    used: set[tuple[str, bool, str]] = set()
    async for touched in find_touched(view.metadata, proposal):
        before, after, matching = touched
        if isinstance(after, QueueRecord):
            used.update((each.vhost, each.is_operator, each.name) for each in matching)
        outcome.matched += 1
        finder.add(touched, proposal.updates)
        if before is None:
            continue
        if (profiles := (profile_of(before), profile_of(after))) not in by_profiles:
            differences = list(_differences(before, after))
            change = Change(noun_of(after), after.vhost, differences, [])
            by_profiles[profiles] = groups.setdefault(repr(change), change) if differences else None
        if (group := by_profiles[profiles]) is not None:
            group.names.append(after.name)
        if profiles[0] != profiles[1]:
            pairs.append((before, after))
            if isinstance(before, QueueRecord) and isinstance(after, QueueRecord):
                outcome.growth_bytes += growth_bytes(before.settings, after.settings)
    outcome.changed = sorted(groups.values(), key=lambda each: -len(each.names))
    for override in finder.finish():
        outcome.overridden.append(override)
        await yield_if_due()
    outcome.warnings = await find_consequences(view, stats, pairs, may_add_routes=proposal.may_add_routes)
    outcome.warnings += missing_in_proposal(view.metadata, proposal)
    for policies in proposal.policies.values():
        for policy in policies.values():
            if policy is not None and (policy.vhost, policy.is_operator, policy.name) not in used:
                outcome.warnings += find_incomplete_keys(policy)
            await yield_if_due()
    await clear_cooperatively(pairs)
    return outcome


def outcome_of_declaration(metadata: MetadataMachine, record: Record) -> Outcome:
    """Which of the declared arguments are not in force, or name an exchange that is missing."""
    finder = OverrideFinder({})
    finder.add(Touched(None, record), record.arguments)
    missing = missing_in_arguments(metadata, noun_of(record), record.vhost, record.name, record.arguments)
    return Outcome(1, overridden=list(finder.finish()), warnings=list(missing))


def _differences(before: Record, after: Record) -> Iterator[Difference]:
    old, new = _values_in_force(before), _values_in_force(after)
    for key in sorted(old.keys() | new.keys()):
        default = getattr(_DEFAULTS, row.setting) if (row := QUEUE_ARGUMENTS.get(f"x-{key}")) else None
        if not is_same_value(key, old.get(key, default), new.get(key, default)):
            yield Difference(key, old.get(key), new.get(key))


def _values_in_force(record: Record) -> dict[str, Any]:
    return {key: each.value for key, each in settings_in_force(record).in_force.items()}


def _show_change(change: Change) -> dict[str, Any]:
    return change._asdict() | {"settings": [each._asdict() for each in change.settings]}


def _show_override(override: Override) -> dict[str, Any]:
    shown = {name: getattr(override, name) for name in ("kind", "vhost", "names", "key")}
    by = override.by and dict(zip(("source", "policy"), override.by, strict=True))
    policy = override.policy and {
        "priority": override.policy.priority,
        "apply-to": override.policy.apply_to,
        "definition": dict(override.policy.definition),
    }
    return shown | override.finding.show("reason") | {"by": by, "instead": policy}

"""Where a policy or an argument would not be in force, what overrides it there, and what would work instead."""

import json
from collections.abc import Hashable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from node.broker.argument_conflicts import find_conflicts
from node.broker.argument_tables import Arguments, decode_table
from node.broker.metadata.policies.definition import ALTERNATE, FEDERATION_KEYS, RETAIN_ACKED_ARGUMENT
from node.broker.metadata.policies.policy import Policy
from node.broker.metadata.records import QueueRecord
from node.broker.quantities import spell_milliseconds
from node.broker.queue_arguments import LIMIT_SORT_KEYS
from node.errors import AmqpError
from node.management.effects.proposal import Record, Touched, kind_of, noun_of, winner_of
from node.management.effects.remedies import commands_to_set, listable, outranking, policy_command, policy_for
from node.management.effects.settings import Setting, is_same_value, profile_of, settings_in_force
from node.management.finding import Finding

VALUE_CHARS_MAX: Final = 80
"""In a sentence."""
REMEDIES_MAX: Final = 100
"""For overridden values. Each is tried out, and every queue may have a value of its own."""
_EXCHANGE_KEYS: Final = frozenset({ALTERNATE, *FEDERATION_KEYS})
_SOURCE_TEXTS: Final = {
    "argument": "its own argument",
    "change": "a change of its argument",
    "policy": "the policy {!r}",
    "operator_policy": "the operator policy {!r}",
}


@dataclass(slots=True)
class Override:
    """The queues, or the exchanges, for which something is not in force for the same reason.

    Args:
        finding: its remedy is a sentence that introduces its commands, or says what else to do.
        key: the setting. None: a whole policy.
        by: the source and the policy that override it, as in a queue's settings. None: it cannot have an effect.
        policy: what the commands would make of a hidden policy.
    """

    kind: str
    vhost: str
    finding: Finding
    key: str | None = None
    by: tuple[str, str | None] | None = None
    names: list[str] = field(default_factory=list)
    policy: Policy | None = None

    def advise(self, remedy: str, commands: Sequence[str] = ()) -> None:
        self.finding = self.finding._replace(remedy=remedy, commands=commands)


class _Hidden(NamedTuple):
    policy: Policy
    winner: Policy
    override: Override
    example: Record


@dataclass(slots=True)
class _Reach:
    """Of a proposed policy.

    Args:
        winners: the policies that would apply to what it is meant for, by name. It may be among them.
        has_bystanders: it matches exchanges and has no key for them, or likewise queues.
    """

    winners: set[str] = field(default_factory=set)
    has_bystanders: bool = False


class OverrideFinder:
    """Queues with the same arguments and policies are examined once."""

    def __init__(self, proposed: Mapping[str, Mapping[tuple[bool, str], object]]) -> None:
        self._proposed = proposed
        self._groups: dict[Hashable, Override] = {}
        self._by_profile: dict[Hashable, list[Override]] = {}
        self._examples: list[tuple[Override, Record, Any]] = []
        self._hidden: list[_Hidden] = []
        self._reaches: dict[Policy, _Reach] = {}

    def add(self, touched: Touched, arguments: Arguments) -> None:
        """`arguments`: those of the queue that the request sets."""
        before, after, matching = touched
        profile = (before and profile_of(before), profile_of(after), *[each.uid for each in matching])
        if (found := self._by_profile.get(profile)) is None:
            found = self._by_profile[profile] = list(self._examine(touched, arguments))
        for override in found:
            override.names.append(after.name)

    def finish(self) -> Iterator[Override]:
        """With their remedies, which may take a while each."""
        for number, hidden in enumerate(self._hidden):
            if number < REMEDIES_MAX:
                _advise_on_hidden(hidden, self._reaches[hidden.policy])
            yield hidden.override
        # A queue's next remedy starts from its last one, which it would otherwise undo.
        advised: dict[Hashable, Record] = {}
        for number, (override, record, value) in enumerate(self._examples):
            if number < REMEDIES_MAX:
                identity = (override.kind, record.vhost, record.name)
                advised[identity] = _advise_setting(override, advised.get(identity, record), value)
            yield override
        yield from (each for each in self._groups.values() if each.by is None)

    def _examine(self, touched: Touched, arguments: Arguments) -> Iterator[Override]:
        record = touched.after
        yield from self._examine_values(touched, arguments, None)
        for policy in touched.matching:
            reach = self._reaches.setdefault(policy, _Reach())
            keys = [
                key for key in policy.definition if _is_meant_for(key, record) or policy.apply_to != "all"
            ]
            if not keys:
                reach.has_bystanders = True
            elif kind_of(record) == "stream" and (refused := policy.keys_refused_by_streams):
                yield self._group(
                    record, f"{_title(policy)} does not apply: a stream has no {', '.join(refused)}"
                )
            else:
                winner = winner_of(record, policy)
                reach.winners.add(winner.name)
                if winner is policy or _repeats(winner, policy):
                    yield from self._examine_values(
                        touched, {key: policy.definition[key] for key in keys}, policy
                    )
                elif not self._is_hidden_on_purpose(policy, winner):
                    yield self._hide(record, policy, winner)

    def _is_hidden_on_purpose(self, policy: Policy, winner: Policy) -> bool:
        """One file has both, and has ranked them."""
        is_proposed = (winner.is_operator, winner.name) in self._proposed[policy.vhost]
        return is_proposed and winner.priority > policy.priority

    def _hide(self, record: Record, policy: Policy, winner: Policy) -> Override:
        why = (
            "has a higher priority"
            if winner.priority > policy.priority
            else "is older, with the same priority"
        )
        reason = (
            f"{_title(policy)} does not apply: only one does, and {winner.name!r} {why} ({winner.priority})"
        )
        override = self._group(record, reason)
        if override.by is None:
            override.by = ("operator_policy" if winner.is_operator else "policy", winner.name)
            self._hidden.append(_Hidden(policy, winner, override, record))
        return override

    def _examine_values(
        self, touched: Touched, values: Arguments, policy: Policy | None
    ) -> Iterator[Override]:
        record, origin = touched.after, "" if policy is None else f" of {_title(policy)}"
        for name, value, winner in _unmet(touched, values, policy):
            key = name.removeprefix("x-")
            if winner.no_effect:
                yield self._group(record, f"{name}{origin} has no effect: {winner.no_effect}", key)
                continue
            source = _SOURCE_TEXTS[winner.source].format(winner.policy)
            limit = "the stricter " if f"x-{key}" in LIMIT_SORT_KEYS and kind_of(record) != "stream" else ""
            given, in_force = _shown(key, value), _shown(key, winner.value)
            reason = f"{name} {given}{origin} is overridden: {source} sets {limit}{in_force}"
            override = self._group(record, reason, key)
            if override.by is None:
                override.by = (winner.source, winner.policy)
                self._examples.append((override, record, value))
            yield override

    def _group(self, record: Record, reason: str, key: str | None = None) -> Override:
        identity = (noun_of(record), record.vhost, reason)
        return self._groups.setdefault(
            identity, Override(noun_of(record), record.vhost, Finding(reason), key)
        )


def _unmet(touched: Touched, values: Arguments, policy: Policy | None) -> Iterator[tuple[str, Any, Setting]]:
    """Each value that is not in force, with the setting that stands in its place."""
    if not values:
        return
    found = settings_in_force(touched.after)
    ignored = {each.name: each for each in found.ignored}
    for name, value in values.items():
        key = name.removeprefix("x-")
        if value is None or (key not in found.in_force and _is_new_loser(touched, f"x-{key}")):
            continue
        winner = (ignored.get(name) if policy is None else None) or found.in_force.get(key)
        winner = winner or ignored.get(f"x-{key}") or ignored.get(key)
        if winner is None and policy is not None and policy.is_operator:
            reason = "an operator policy only shortens it"
            if f"x-{key}" != RETAIN_ACKED_ARGUMENT:
                reason = "only queues have it"
            winner = Setting(name, value, "operator_policy", policy.name, reason)
        if winner is not None and (winner.no_effect or not is_same_value(key, winner.value, value)):
            yield name, value, winner


def _is_new_loser(touched: Touched, name: str) -> bool:
    """Of a conflict between arguments. That is among the warnings."""
    if not (isinstance(touched.before, QueueRecord) and isinstance(touched.after, QueueRecord)):
        return False
    was, now = [
        any(each.loser == name for each in find_conflicts(decode_table(record.effective_arguments)))
        for record in (touched.before, touched.after)
    ]
    return now and not was


def _repeats(winner: Policy, hidden: Policy) -> bool:
    """It has been made to carry the keys of `hidden`, as a recommended policy does."""
    return winner.priority > hidden.priority and hidden.definition.items() <= winner.definition.items()


def _is_meant_for(key: str, record: Record) -> bool:
    return key != ALTERNATE if isinstance(record, QueueRecord) else key in _EXCHANGE_KEYS


def _advise_on_hidden(hidden: _Hidden, reach: _Reach) -> None:
    """A policy inherits only from the one that all its queues have now. Any other queue would get foreign settings."""
    policy, winner, override, example = hidden
    try:
        if reach.winners == {winner.name}:
            apply_to = f"{override.kind}s" if reach.has_bystanders else policy.apply_to
            better = override.policy = outranking(policy, winner, apply_to=apply_to)
            remedy = (
                f"To take the place of {winner.name!r}, and keep what that sets, give it a higher priority"
            )
        else:
            listed = override.names[: listable(override.names)]
            better = policy_for(example, listed, policy.definition, is_operator=policy.is_operator)
            which = "them" if listed == override.names else f"the first {len(listed)}"
            remedy = f"To add its keys to those of {winner.name!r}, give {which} a policy of their own"
    except AmqpError:
        override.advise(f"It cannot be joined with {winner.name!r}, so change one of the two")
    else:
        override.advise(remedy, list(filter(None, [policy_command(better)])))


def _advise_setting(override: Override, record: Record, value: Any) -> Record:
    """Returns the record as it would be after the advice."""
    assert override.key is not None
    commands: list[str] = []
    if isinstance(record, QueueRecord):
        commands, record = commands_to_set(record, override.key, value)
    if commands:
        which = f" for {record.name!r}, and likewise for the others" if len(override.names) > 1 else ""
        override.advise(f"To put it in force{which}, change what overrides it", commands)
    elif override.by == ("argument", None):
        override.advise(f"To put it in force, declare the {override.kind} anew without that argument")
    return record


def _title(policy: Policy) -> str:
    return _SOURCE_TEXTS["operator_policy" if policy.is_operator else "policy"].format(policy.name)


def _shown(key: str, value: Any) -> str:
    if words := spell_milliseconds(key, value):
        return words
    text = value if isinstance(value, str) and value else json.dumps(value, default=repr)
    return text if len(text) <= VALUE_CHARS_MAX else f"{text[:VALUE_CHARS_MAX]}..."

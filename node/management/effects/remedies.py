"""The commands of `warren` that would put an overridden value in force. Each is tried as the cluster would check it."""

import json
import shlex
from dataclasses import replace
from typing import Any, Final

from node.broker.argument_tables import Arguments, encode_table
from node.broker.metadata import changes
from node.broker.metadata.declare_checks import merge_online_arguments
from node.broker.metadata.policies.lookup import PolicyLookup, VhostPolicies
from node.broker.metadata.policies.policy import Policy
from node.broker.metadata.records import QueueRecord
from node.broker.queue_arguments import argument_of_policy_key
from node.broker.version import NEWEST
from node.errors import AmqpError
from node.management.effects.settings import is_same_value, settings_in_force

SOURCES: Final = 3
"""A queue's own value, its policy and its operator policy."""


def outranking(policy: Policy, winner: Policy, *, inherits: bool, apply_to: str) -> Policy | None:
    """`policy`, changed so that it takes the place of `winner`. With `inherits`, it keeps that one's other keys.

    None: there can be no such policy.
    """
    own = {argument_of_policy_key(key) for key in policy.definition}
    kept = {key: value for key, value in winner.definition.items() if argument_of_policy_key(key) not in own}
    changed = replace(policy, priority=winner.priority + 1, apply_to=apply_to)
    try:
        return _with_definition(changed, {**kept, **policy.definition} if inherits else policy.definition)
    except AmqpError:
        return None


def commands_to_set(record: QueueRecord, key: str, value: Any) -> list[str]:
    """They give `value` to each source that overrides it. Empty: no command can."""
    commands, name = list[str](), f"x-{key}"
    for _ in range(SOURCES + 1):
        winner = settings_in_force(record).in_force.get(key)
        if winner is None:
            break
        if is_same_value(key, winner.value, value):
            return commands if all(commands) else []
        try:
            if winner.policy is None and record.exclusive:
                break
            if winner.policy is None:
                record = replace(
                    record, online=encode_table(merge_online_arguments(record, {name: value}, NEWEST))
                )
                commands.append(_command("queues change", record.vhost, [record.name], {name: value}))
            else:
                record, policy = _with_policy_value(record, winner.source, name, value)
                commands.append(policy_command(policy))
        except AmqpError:
            break
    return []


def _with_policy_value(record: QueueRecord, source: str, name: str, value: Any) -> tuple[QueueRecord, Policy]:
    by_source = {"policy": record.policy, "operator_policy": record.operator_policy}
    policies = {each: policy for each, policy in by_source.items() if policy is not None}
    definition = {
        key: value if argument_of_policy_key(key) == name else old
        for key, old in policies[source].definition.items()
    }
    policies[source] = _with_definition(policies[source], definition)
    ranked = VhostPolicies()
    ranked.update(policies.values())
    return replace(record, policy_lookup=PolicyLookup(ranked, record.type, record.name)), policies[source]


def _with_definition(policy: Policy, definition: Arguments) -> Policy:
    """Raises 406 as the change would."""
    changes.set_policy(
        0, policy.vhost, policy.name, pattern=policy.pattern, definition=definition, apply_to=policy.apply_to,
        priority=policy.priority, is_operator=policy.is_operator,
    )  # fmt: skip
    return replace(policy, table=encode_table(definition))


def policy_command(policy: Policy) -> str:
    """Empty if it cannot be typed."""
    options = [
        *(["--priority", str(policy.priority)] if policy.priority else []),
        *(["--apply-to", policy.apply_to] if policy.apply_to != "all" else []),
        *(["--operator"] if policy.is_operator else []),
    ]
    return _command("policies set", policy.vhost, [policy.name, policy.pattern], policy.definition, *options)


def _command(verb: str, vhost: str, names: list[str], values: Arguments, *options: str) -> str:
    """Empty if it cannot be typed: a terminal shows control characters only escaped, and JSON lacks some types."""
    try:
        words = [*names, *[f"{key}={_typed(value)}" for key, value in values.items()]]
    except (TypeError, ValueError):
        return ""
    options = (*options, f"--vhost={vhost}") if vhost != "/" else options
    is_like_option = any(each.startswith("-") for each in words)
    line = shlex.join([*options, "--", *words] if is_like_option else [*words, *options])
    return f"warren {verb} {line}" if line.isprintable() else ""


def _typed(value: Any) -> str:
    """The command line reads a value as JSON if it can, and else as a text."""
    if isinstance(value, str):
        try:
            json.loads(value)
        except (ValueError, RecursionError):
            return value
    return json.dumps(value, allow_nan=False, ensure_ascii=False)

"""The policies and changes that Warren recommends. Each is tried as the cluster would check it.

Only one policy applies to a queue, and a pattern fits queues that nobody has thought of. So a recommended policy lists
its queues by name, and repeats what their present policy sets.
"""

import zlib
from collections.abc import Iterable, Sequence
from dataclasses import replace
from itertools import chain, count
from typing import Any, Final

from node.broker.argument_tables import Arguments, encode_table
from node.broker.metadata import changes
from node.broker.metadata.declare_checks import merge_online_arguments
from node.broker.metadata.policies.lookup import VhostPolicies
from node.broker.metadata.policies.policy import Policy
from node.broker.metadata.records import QueueRecord
from node.broker.queue_arguments import argument_of_policy_key
from node.broker.regex.compiler import compile_pattern
from node.broker.version import NEWEST
from node.command_line import warren_command
from node.errors import AmqpError
from node.management.effects.proposal import Record, noun_of, under_policies
from node.management.effects.settings import is_same_value, settings_in_force

SOURCES: Final = 3
"""A queue's own value, its policy and its operator policy."""
PATTERN_CHARS_MAX: Final = 500
"""Of the names that one policy lists, unless it has only one."""
NAME_CHARS_MAX: Final = 100
"""Of a queue's name, in that of its policy."""
LOW_PRIORITY: Final = -1
"""For queues without a policy, so that any which their owner sets later comes first."""

_ESCAPES: Final = str.maketrans({each: f"\\{each}" for each in "\\^$.|?*+()[]{}"})


def policy_for(
    example: Record,
    names: Sequence[str],
    values: Arguments,
    *,
    is_operator: bool = False,
    inherits: bool = True,
) -> Policy:
    """The policy that gives `values` to the queues or exchanges with these names, and to no others.

    They must have the policy of `example` now, and be no more than `listable` returns. Unless it `inherits`, they lose
    what that one sets. Raises 406 as the change would.
    """
    assert example.policy_lookup is not None
    present = example.policy_lookup.policies[is_operator]
    pattern, apply_to = _pattern_of(names), f"{noun_of(example)}s"
    definition = _overlay(present, values) if inherits else values
    if inherits and present is not None and (present.pattern, present.apply_to) == (pattern, apply_to):
        return _with_definition(present, definition)
    name = _free_name(names[0], example.policy_lookup.vhost_policies.ranked[is_operator])
    priority = LOW_PRIORITY if present is None else present.priority + 1
    policy = Policy(0, is_operator, example.vhost, name, pattern, b"", apply_to, priority, b"")
    return _with_definition(policy, definition)


def listable(names: Iterable[str]) -> int:
    """How many of the first names one policy lists."""
    chars = listed = 0
    for name in names:
        chars += len(_escape(name)) + 1
        if listed and chars > PATTERN_CHARS_MAX:
            break
        listed += 1
    return listed


def outranking(policy: Policy, winner: Policy, *, apply_to: str) -> Policy:
    """`policy`, changed so that it takes the place of `winner`, and keeps that one's other keys. Raises 406."""
    changed = replace(policy, priority=winner.priority + 1, apply_to=apply_to)
    return _with_definition(changed, _overlay(winner, policy.definition))


def commands_to_set(record: QueueRecord, key: str, value: Any) -> tuple[list[str], QueueRecord]:
    """They put `value` in force for this queue alone. Empty: no command can. Also returns the queue after them."""
    commands, name, changed = list[str](), f"x-{key}", record
    for _ in range(SOURCES + 1):
        winner = settings_in_force(changed).in_force.get(key)
        if winner is None or not all(commands):
            break
        if is_same_value(key, winner.value, value):
            return commands, changed
        if winner.policy is None and record.exclusive:
            break
        try:
            if winner.policy is None:
                online = merge_online_arguments(changed, {name: value}, NEWEST)
                changed = replace(changed, online=encode_table(online))
                commands.append(
                    warren_command("queues change", record.name, vhost=record.vhost, values={name: value})
                )
            else:
                is_operator = winner.source == "operator_policy"
                policy = policy_for(changed, [record.name], {key: value}, is_operator=is_operator)
                changed = _under_policy(changed, policy)
                commands.append(policy_command(policy))
        except AmqpError:
            break
    return [], record


def policy_command(policy: Policy, *, is_preview: bool = False) -> str:
    """Empty if it cannot be typed."""
    options = [
        *(["--priority", str(policy.priority)] if policy.priority else []),
        *(["--apply-to", policy.apply_to] if policy.apply_to != "all" else []),
        *(["--operator"] if policy.is_operator else []),
        *(["--dry-run"] if is_preview else []),
    ]
    names = policy.name, policy.pattern or ".*"  # the command refuses an empty pattern
    return warren_command(
        "policies set", *names, vhost=policy.vhost, values=policy.definition, options=options
    )


def _under_policy(record: QueueRecord, policy: Policy) -> QueueRecord:
    assert record.policy_lookup is not None
    present = chain(*record.policy_lookup.vhost_policies.ranked)
    others = [each for each in present if (each.is_operator, each.name) != (policy.is_operator, policy.name)]
    policies = VhostPolicies([*others, replace(policy, automaton=compile_pattern(policy.pattern))])
    changed = under_policies(record, policies)
    assert isinstance(changed, QueueRecord)
    return changed


def _overlay(policy: Policy | None, values: Arguments) -> Arguments:
    """Some settings have two spellings."""
    given = {argument_of_policy_key(key) for key in values}
    present = {} if policy is None else policy.definition
    kept = {key: value for key, value in present.items() if argument_of_policy_key(key) not in given}
    return {**kept, **values}


def _with_definition(policy: Policy, definition: Arguments) -> Policy:
    """Raises 406 as the change would. The pattern is valid, and compiling a list of names would hold up the node."""
    changes.set_policy(
        0, policy.vhost, policy.name, pattern="", definition=definition, apply_to=policy.apply_to,
        priority=policy.priority, is_operator=policy.is_operator,
    )  # fmt: skip
    return replace(policy, table=encode_table(definition))


def _free_name(first: str, policies: Iterable[Policy]) -> str:
    """It comes from the first name in the pattern, so the policies of different findings never replace each other."""
    if not first.isprintable() or len(first) > NAME_CHARS_MAX:
        first = f"{zlib.crc32(first.encode(errors='surrogatepass')):08x}"
    taken = {each.name for each in policies}
    names = chain([f"for-{first}"], (f"for-{first}@{number}" for number in count(2)))
    return next(name for name in names if name not in taken)


def _pattern_of(names: Sequence[str]) -> str:
    listed = "|".join(map(_escape, names))
    return f"^{listed}$" if len(names) == 1 else f"^({listed})$"


def _escape(name: str) -> str:
    escaped = name.translate(_ESCAPES)
    if escaped.isprintable():
        return escaped
    return "".join([each if each.isprintable() else rf"\x{{{ord(each):x}}}" for each in escaped])

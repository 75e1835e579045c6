"""The settings in force for a queue: each value with its source, and the reason for each one that does nothing.

It starts from `QueueRecord.effective_arguments`, which is what the queue's shard gets.
"""

from collections.abc import Hashable, Iterator
from typing import Any, Final, NamedTuple

from node.broker.argument_conflicts import find_conflicts
from node.broker.argument_tables import EMPTY, Arguments, decode_table
from node.broker.metadata.policies.definition import ALTERNATE, FEDERATION_KEYS, settings_with_sources
from node.broker.metadata.records import ExchangeRecord, QueueRecord
from node.broker.queue_arguments import (
    LIMIT_SORT_KEYS,
    QUEUE_ARGUMENTS,
    STREAM_SETTINGS,
    Settings,
    parse_boolean,
)
from node.management.effects.names import is_known_from_rabbitmq, nearest_argument, unsupported_reason
from node.management.effects.prerequisites import find_missing_prerequisite

DORMANT_ARGUMENT_TEXT: Final = (
    "dormant, as it was declared before release 1.1: switch it on with `warren queues change` or a policy"
)
SUGGESTIONS_MAX: Final = 16
"""For one queue. A client may declare thousands of arguments."""


class Setting(NamedTuple):
    """One value that a queue was given.

    Args:
        name: as its source spells it, so an argument has its `x-`.
        source: argument, change, policy or operator_policy.
        policy: the name of that policy.
        no_effect: why it does nothing. Empty: it is in force.
        suggestion: the argument that may have been meant.
        overrides: the other values that the queue was given for it.
    """

    name: str
    value: Any
    source: str
    policy: str | None = None
    no_effect: str = ""
    suggestion: str | None = None
    overrides: tuple[Setting, ...] = ()


class EntitySettings(NamedTuple):
    """`in_force` has the keys of policies. `ignored` are the values that do nothing, though none overrides them."""

    in_force: dict[str, Setting]
    ignored: list[Setting]


def settings_in_force(record: QueueRecord | ExchangeRecord) -> EntitySettings:
    return _settings_of_queue(record) if isinstance(record, QueueRecord) else _settings_of_exchange(record)


def profile_of(record: QueueRecord | ExchangeRecord) -> Hashable:
    """Records with the same profile have the same settings, from the same policies."""
    pair = record.policy_lookup.policies if record.policy_lookup is not None else ()
    policies = [each and (each.name, each.priority, each.table) for each in pair]
    if isinstance(record, ExchangeRecord):
        return record.vhost, repr(record.arguments.get(ALTERNATE)), *policies
    return record.vhost, record.table, record.online, record.declared_in, record.exclusive, *policies


def is_same_value(key: str, one: Any, other: Any) -> bool:
    """Whether two values of a setting mean the same, as 60/m and 1/s do."""
    row = QUEUE_ARGUMENTS.get(f"x-{key}")
    if row is None or one == other:
        return bool(one == other)
    if row.values.kind == "boolean":
        return parse_boolean(one) == parse_boolean(other)
    rank = row.values.rank
    return rank(one) == rank(other) and (rank(one) is not None or row.name in LIMIT_SORT_KEYS)


def _settings_of_exchange(record: ExchangeRecord) -> EntitySettings:
    found, policy = EntitySettings({}, []), record.policy
    for key, value in policy.definition.items() if policy is not None else ():
        setting = Setting(key, value, "policy", policy.name if policy is not None else None)
        if key in (ALTERNATE, *FEDERATION_KEYS):
            found.in_force[key] = setting
        else:
            found.ignored.append(setting._replace(no_effect="only queues have it"))
    if record.arguments.get(ALTERNATE) is not None:
        found.in_force[ALTERNATE] = Setting(ALTERNATE, record.alternate, "argument")
    return found


def _settings_of_queue(record: QueueRecord) -> EntitySettings:
    policies = {"operator_policy": record.operator_policy, "policy": record.policy}
    tables = [each.table if each is not None else EMPTY for each in policies.values()]
    names = {source: each.name for source, each in policies.items() if each is not None}
    given = settings_with_sources(record.table_without_dormant, record.online, *tables)
    effective, settings = decode_table(record.effective_arguments), record.settings
    conflicts = {conflict.loser: conflict.advice for conflict in find_conflicts(effective)}
    found = EntitySettings({}, [])
    for name, values in given.items():
        key = name.removeprefix("x-")
        setting, *others = [
            Setting(key if source in names else name, value, source, names.get(source))
            for value, source in values
        ]
        if setting.policy is not None and key in FEDERATION_KEYS:
            found.in_force[key] = setting
        elif name not in QUEUE_ARGUMENTS:
            found.ignored.append(_unknown(setting, may_suggest=len(found.ignored) < SUGGESTIONS_MAX))
        elif reason := conflicts.get(name) or next(_reasons(name, record, effective, settings), ""):
            found.ignored.append(setting._replace(no_effect=reason))
        else:
            lost = [each for each in others if not is_same_value(key, each.value, setting.value)]
            found.in_force[key] = setting._replace(overrides=tuple(lost))
    if settings.has_unlimited_returns and "unlimited-returns" not in found.in_force:
        _, source = given["x-delayed-retry-type"][0]
        found.in_force["unlimited-returns"] = Setting("unlimited-returns", True, source, names.get(source))
    found.ignored.extend(
        Setting(name, value, "argument", no_effect=DORMANT_ARGUMENT_TEXT)
        for name, value in record.arguments.items()
        if name not in given
    )
    return found


def _unknown(setting: Setting, *, may_suggest: bool) -> Setting:
    name = setting.name
    if name == ALTERNATE:
        return setting._replace(no_effect="only exchanges have it")
    if setting.policy is not None or is_known_from_rabbitmq(name):
        return setting._replace(no_effect=accepted_only_reason(name))
    meant = nearest_argument(name) if may_suggest else None
    reason = "Warren does not know this argument" + (f": did you mean {meant}?" if meant else "")
    return setting._replace(no_effect=reason, suggestion=meant)


def accepted_only_reason(name: str) -> str:
    return unsupported_reason(name.removeprefix("x-")) or "Warren accepts it only because RabbitMQ has it"


def _reasons(name: str, record: QueueRecord, effective: Arguments, settings: Settings) -> Iterator[str]:
    """Why a known argument does nothing, the most basic reason first."""
    row = QUEUE_ARGUMENTS[name]
    if not row.setting:
        yield accepted_only_reason(name)
    if settings.is_stream and name not in STREAM_SETTINGS:
        yield "a stream does not have it"
    if row.is_streams_only and not settings.is_stream:
        yield "only streams have it"
    if name not in effective:
        yield "the queue was declared before release 1.1: declare it anew"
    if name == "x-dead-letter-routing-key" and not settings.dead_letters:  # its check would call it invalid
        yield find_missing_prerequisite(name, settings)
    if row.values.check(effective[name], effective) is not None:
        yield "its value is not valid"
    if name in ("x-retain-acked", "x-retain-acked-bytes") and record.exclusive:
        yield "an exclusive queue retains nothing"
    if reason := find_missing_prerequisite(name, settings):
        yield reason
    if name == "x-max-priority" and effective[name] and not settings.priority_max:
        yield "quorum-priorities takes its place"
    if name == "x-quorum-priorities" and effective[name] and not settings.has_quorum_priorities:
        yield "a queue with order-by or fair-by has no priorities"


def show_settings(record: QueueRecord) -> dict[str, Any]:
    """The fields `settings` and `ignored_arguments` of a queue's JSON."""
    found = settings_in_force(record)
    shown = {key: _show(each) for key, each in found.in_force.items()}
    for each in found.ignored:
        shown.setdefault(each.name.removeprefix("x-"), _show(each))
    ignored = [
        {"name": each.name, "value": each.value, "reason": each.no_effect, "suggestion": each.suggestion}
        for each in found.ignored
        if each.policy is None
    ]
    return {"settings": shown, "ignored_arguments": ignored}


def _show(setting: Setting) -> dict[str, Any]:
    shown = {"value": setting.value, "source": setting.source, "policy": setting.policy}
    if setting.overrides:
        shown["overrides"] = [_show(each) for each in setting.overrides]
    return shown | {"no_effect": setting.no_effect} if setting.no_effect else shown


def show_hidden_policies(record: QueueRecord) -> list[dict[str, str]]:
    """Those that could apply to a queue, but rank below the one that does."""
    return [
        {"source": "operator_policy" if policy.is_operator else "policy", "policy": policy.name}
        for ranked in (record.policy_lookup.vhost_policies.ranked if record.policy_lookup is not None else ())
        for policy in [
            each for each in ranked.candidates(record.name) if each.applies_to(record.type, record.name)
        ][1:]
    ]


def has_misspelled_argument(record: QueueRecord) -> bool:
    """Quick for a queue whose arguments are all known."""
    if record.table == EMPTY or record.arguments.keys() <= QUEUE_ARGUMENTS.keys():
        return False
    return any(each.suggestion for each in settings_in_force(record).ignored)

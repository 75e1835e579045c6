"""Validates policy definitions, and merges arguments, policy and operator policy into a queue's effective arguments.

A policy key is the name of an argument without `x-`. `QUEUE_ARGUMENTS` says which ones a policy may set.
"""

from functools import lru_cache
from typing import Any

from node.broker.argument_conflicts import find_conflicts
from node.broker.argument_tables import (
    CACHED_TABLES_MAX,
    EMPTY,
    Arguments,
    decode_table,
    encode_table,
    erlang_term,
)
from node.broker.queue_arguments import (
    LIMIT_SORT_KEYS,
    QUEUE_ARGUMENTS,
    ByPolicy,
    QueueArgument,
    age_ms,
    argument_of_policy_key,
    declares_stream,
    version_needed_for,
)
from node.broker.version import Behaviour
from node.errors import PreconditionFailed

RETAIN_ACKED_ARGUMENT = "x-retain-acked"
"""An operator policy can shorten it, but does not switch it on."""

OPERATOR_POLICY_KEYS = frozenset(
    [name.removeprefix("x-") for name, row in QUEUE_ARGUMENTS.items() if row.by_policy >= ByPolicy.OPERATOR]
) | {"queue-master-locator", "target-group-size"}  # these two are among `IGNORED_KEYS`

IGNORED_KEYS = frozenset(
    {
        "ha-mode",
        "ha-params",
        "ha-promote-on-failure",
        "ha-promote-on-shutdown",
        "ha-sync-batch-size",
        "ha-sync-mode",
        "initial-cluster-size",
        "queue-master-locator",
        "routing-key",
        "shards-per-node",
        "stream-filter-size-bytes",
        "target-group-size",
    }
)
"""Accepted and stored, so that RabbitMQ's definitions can be imported."""

ALTERNATE = "alternate-exchange"
FEDERATION_KEYS = ("federation-upstream", "federation-upstream-set", "federation-upstream-pattern")
"""node/links/federation/ checks and reads their values."""

KEY_DISPLAY_NAMES = {
    ALTERNATE: "alternate exchange name",
    "dead-letter-exchange": "dead letter exchange name",
    "delivery-limit": "delivery limit",
    "expires": "queue expiry",
    "max-length": "maximum length",
    "message-ttl": "message TTL",
    "overflow": "overflow value",
    "queue-mode": "queue-mode value",
}
"""What RabbitMQ calls some settings when their value is wrong."""


def check_definition(definition: Arguments, *, is_operator: bool) -> None:
    """Raise 406 for what a policy cannot set, in RabbitMQ's words."""
    if not definition:
        raise PreconditionFailed("Validation failed\n\nno policy provided\n")
    unknown = [key for key in definition if not is_known_key(key, is_operator=is_operator)]
    if unknown:
        shown = ",".join(f"{{{erlang_term(key)},{erlang_term(definition[key])}}}" for key in unknown)
        raise PreconditionFailed(f"Validation failed\n\n[{shown}] are not recognised policy settings\n")
    for key, value in definition.items():
        error = validation_error(key, value, is_operator=is_operator)
        if error:
            raise PreconditionFailed(f"Validation failed\n\n{erlang_term(value)} {error}\n")
    for conflict in find_conflicts({argument_of_policy_key(key): value for key, value in definition.items()}):
        if conflict.winner:
            raise PreconditionFailed(f"Validation failed\n\n{conflict.advice}\n")


def version_of_definition(definition: Arguments) -> Behaviour:
    """The version that all nodes need before a policy with this definition is set."""
    return version_needed_for({argument_of_policy_key(key): value for key, value in definition.items()})


def validation_error(key: str, value: Any, *, is_operator: bool) -> str:
    """Why a setting is invalid, worded to follow its value in a sentence. Empty if it is valid."""
    if not is_known_key(key, is_operator=is_operator):
        return "cannot be set: such a policy has no setting with this name"
    if _is_valid(key, value):
        return ""
    error, name = f"is not a valid {KEY_DISPLAY_NAMES.get(key, key)}", argument_of_policy_key(key)
    is_own = name in QUEUE_ARGUMENTS and QUEUE_ARGUMENTS[name].since >= Behaviour.RELEASE_1_1
    values = QUEUE_ARGUMENTS[name].values if name in QUEUE_ARGUMENTS else None
    advice = values and (values.check(value, {}) if is_own else values.advice_on_unit(value))
    return f"{error}: " + advice.strip('"') if advice else error


def is_known_key(key: str, *, is_operator: bool) -> bool:
    if is_operator:
        return key in OPERATOR_POLICY_KEYS
    return key in (ALTERNATE, *FEDERATION_KEYS) or key in IGNORED_KEYS or _policy_argument(key) is not None


def _policy_argument(key: str) -> QueueArgument | None:
    row = QUEUE_ARGUMENTS.get(argument_of_policy_key(key))
    return row if row is not None and row.by_policy else None


def _is_valid(key: str, value: Any) -> bool:
    row = _policy_argument(key)
    if row is None:
        return key != ALTERNATE or isinstance(value, str)
    if key == "queue-version" and value == 1:
        return True  # old policies have it, and it has no effect here
    # A policy may name the routing key alone: the exchange can be among the arguments of the queue.
    return row.values.check(value, {"x-dead-letter-exchange": ""}) is None


@lru_cache(CACHED_TABLES_MAX)
def effective_table(table: bytes, policy: bytes, operator_policy: bytes) -> bytes:
    """The effective arguments of a queue, encoded, from its own `table` and two definitions (EMPTY for none)."""
    arguments = decode_table(table)
    is_stream = declares_stream(arguments)
    by_operator, by_policy = [
        _arguments_with_effect(each, is_stream=is_stream) for each in (operator_policy, policy)
    ]
    return encode_table(_combine(arguments, by_operator=by_operator, by_policy=by_policy))


def effective_definition(policy: bytes, operator_policy: bytes) -> Arguments:
    """The policy merged with the operator policy, by RabbitMQ's keys."""
    by_operator, by_policy = _as_arguments(operator_policy), _as_arguments(policy)
    both = _combine({}, by_operator=by_operator, by_policy=by_policy)
    return {name.removeprefix("x-"): value for name, value in both.items()}


def settings_with_sources(
    declared: bytes, online: bytes, operator_policy: bytes, policy: bytes
) -> dict[str, list[tuple[Any, str]]]:
    """Each setting of a queue by the name of its argument: each value with its source, the effective one first.

    `online` has the arguments that were changed while the queue ran. A missing policy is EMPTY.
    """
    changed = decode_table(online)
    sides = {
        "change": changed,
        "argument": {name: value for name, value in decode_table(declared).items() if name not in changed},
        "operator_policy": _as_arguments(operator_policy),
        "policy": _as_arguments(policy),
    }
    own = {**sides["argument"], **changed}
    effective = _combine(own, by_operator=sides["operator_policy"], by_policy=sides["policy"])

    def values(name: str) -> list[tuple[Any, str]]:
        given = [(table[name], side) for side, table in sides.items() if name in table]
        return sorted(given, key=lambda each: each[0] is not effective[name])  # NaN is not equal to itself

    return {name: values(name) for name in effective}


def _as_arguments(definition: bytes) -> dict[str, Any]:
    return {argument_of_policy_key(key): value for key, value in decode_table(definition or EMPTY).items()}


def _arguments_with_effect(definition: bytes, *, is_stream: bool) -> dict[str, Any]:
    """The keys of a definition that have an effect, as arguments."""
    return {
        name: value
        for name, value in _as_arguments(definition).items()
        if _has_effect(name, is_stream=is_stream)
    }


def _has_effect(name: str, *, is_stream: bool) -> bool:
    row = QUEUE_ARGUMENTS.get(name)
    return bool(row and row.by_policy and row.setting and (is_stream or not row.is_streams_only))


def _combine(own: Arguments, *, by_operator: Arguments, by_policy: Arguments) -> dict[str, Any]:
    """As in RabbitMQ, a policy overrides the arguments of a stream. So it can extend the retention, too."""
    if declares_stream(own):
        return _merge(by_operator, {**own, **by_policy})
    uncapped = {name: value for name, value in by_operator.items() if name != RETAIN_ACKED_ARGUMENT}
    return _with_retention_cap(_merge(own, _merge(uncapped, by_policy)), by_operator)


def _with_retention_cap(arguments: dict[str, Any], by_operator: Arguments) -> dict[str, Any]:
    age, cap = arguments.get(RETAIN_ACKED_ARGUMENT), by_operator.get(RETAIN_ACKED_ARGUMENT)
    is_capped = isinstance(age, str) and isinstance(cap, str) and age_ms(cap) < age_ms(age)
    return arguments | {RETAIN_ACKED_ARGUMENT: cap} if is_capped else arguments


def _merge(stronger: Arguments, weaker: Arguments) -> dict[str, Any]:
    """Of a limit the lower value, of everything else the value of the stronger side."""
    merged = {**weaker, **stronger}
    for name in LIMIT_SORT_KEYS.keys() & stronger.keys() & weaker.keys():
        values = [side[name] for side in (stronger, weaker)]
        limits = {
            rank: value for value in reversed(values) if (rank := LIMIT_SORT_KEYS[name](value)) is not None
        }
        merged[name] = limits[min(limits)] if limits else values[0]
    return merged

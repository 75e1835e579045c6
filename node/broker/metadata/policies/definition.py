"""What a policy may set, and what is in force for a queue that also has arguments and an operator policy.

A key is the name of an argument without `x-`. The table of arguments says whether a policy may set one.
"""

from functools import lru_cache
from typing import Any

from node.broker.argument_tables import EMPTY, KEPT_MAX, Arguments, decode_table, encode_table, term
from node.broker.queue_arguments import QUEUE_ARGUMENTS, QueueArgument
from node.errors import PreconditionFailed

LIMITS = frozenset({"x-expires", "x-message-ttl", "x-max-length", "x-max-length-bytes", "x-delivery-limit"})
"""Of several values the lowest counts; a negative one is no limit."""

FOR_OPERATORS = frozenset(
    {
        *(name.removeprefix("x-") for name in LIMITS),
        "max-in-memory-length",
        "max-in-memory-bytes",
        "overflow",
        "queue-master-locator",
        "queue-version",
        "target-group-size",
    }
)

WITHOUT_EFFECT = frozenset(
    {
        "federation-upstream",
        "federation-upstream-pattern",
        "federation-upstream-set",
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
"""Taken so that definitions of RabbitMQ can be imported, and kept as they are."""

ALTERNATE = "alternate-exchange"

TITLES = {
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
    unknown = [key for key in definition if not _is_known(key, is_operator=is_operator)]
    if unknown:
        shown = ",".join(f"{{{term(key)},{term(definition[key])}}}" for key in unknown)
        raise PreconditionFailed(f"Validation failed\n\n[{shown}] are not recognised policy settings\n")
    for key, value in definition.items():
        flaw = validation_error(key, value, is_operator=is_operator)
        if flaw:
            raise PreconditionFailed(f"Validation failed\n\n{term(value)} {flaw}\n")


def validation_error(key: str, value: Any, *, is_operator: bool) -> str:
    """What is wrong with one setting, in words that follow its value. Empty: nothing is."""
    if not _is_known(key, is_operator=is_operator):
        return "cannot be set: such a policy has no setting with this name"
    return "" if _is_valid(key, value) else f"is not a valid {TITLES.get(key, key)}"


def _is_known(key: str, *, is_operator: bool) -> bool:
    if is_operator:
        return key in FOR_OPERATORS
    return key == ALTERNATE or key in WITHOUT_EFFECT or _row(key) is not None


def _row(key: str) -> QueueArgument | None:
    row = QUEUE_ARGUMENTS.get(f"x-{key}")
    return row if row is not None and row.by_policy else None


def _is_valid(key: str, value: Any) -> bool:
    row = _row(key)
    if row is None:
        return key != ALTERNATE or isinstance(value, str)
    if key == "queue-version" and value == 1:
        return True  # old policies say so, and it has no effect here
    # A policy may name the routing key alone: the exchange can stand in the arguments of the queue.
    return row.check(value, {"x-dead-letter-exchange": ""}) is None


@lru_cache(KEPT_MAX)
def effective_table(table: bytes, policy: bytes, operator_policy: bytes) -> bytes:
    """The arguments that a queue follows, encoded.

    Args:
        table: its own arguments.
        policy, operator_policy: the definitions; EMPTY for none.
    """
    arguments = decode_table(table)
    by_policy = _combine(_settings(operator_policy), _settings(policy))
    return encode_table(_combine(arguments, by_policy))


def effective_definition(policy: bytes, operator_policy: bytes) -> Arguments:
    """What both policies of a thing say together, by RabbitMQ's keys."""
    both = _combine(_renamed(operator_policy), _renamed(policy))
    return {name.removeprefix("x-"): value for name, value in both.items()}


def explain(
    declared: bytes, online: bytes, operator_policy: bytes, policy: bytes
) -> dict[str, tuple[Any, str]]:
    """Each setting of a queue by RabbitMQ's key: the value that counts, and where it comes from.

    Args:
        declared, online: the queue's own arguments, and those that were changed while it ran.
        operator_policy, policy: the definitions; EMPTY for none.
    """
    changed = decode_table(online)
    sides = {
        "change": changed,
        "argument": {name: value for name, value in decode_table(declared).items() if name not in changed},
        "operator_policy": _renamed(operator_policy),
        "policy": _renamed(policy),
    }
    own = {**sides["argument"], **changed}
    counts = _combine(own, _combine(sides["operator_policy"], sides["policy"]))

    def source(name: str) -> str:
        # By identity: NaN is not equal to itself.
        return next(side for side, table in sides.items() if name in table and table[name] is counts[name])

    return {name.removeprefix("x-"): (value, source(name)) for name, value in counts.items()}


def _renamed(definition: bytes) -> dict[str, Any]:
    return {f"x-{key}": value for key, value in decode_table(definition or EMPTY).items()}


def _settings(definition: bytes) -> dict[str, Any]:
    """What changes the queue's behaviour."""
    return {name: value for name, value in _renamed(definition).items() if _sets(name)}


def _sets(name: str) -> bool:
    row = QUEUE_ARGUMENTS.get(name)
    return row is not None and row.by_policy and bool(row.setting)


def _combine(stronger: Arguments, weaker: Arguments) -> dict[str, Any]:
    """Of a limit the lower value, of everything else the value of the stronger side."""
    found = {**weaker, **stronger}
    for name in LIMITS & stronger.keys() & weaker.keys():
        values = [side[name] for side in (stronger, weaker)]
        limits = [value for value in values if isinstance(value, int) and value >= 0]
        found[name] = min(limits, default=values[0])
    return found

"""Which arguments, policy keys and parameters of RabbitMQ Warren accepts, but does not act on."""

from collections.abc import Iterator

from node.broker.exchanges.exchange_type import ExchangeType
from node.broker.metadata.policies.definition import ALTERNATE
from node.broker.queue_arguments import QUEUE_ARGUMENTS
from node.limits import NAME_BYTES_MAX
from node.management.definitions.section import Entity

_FEATURES = {
    "shovel": "Warren has no shovels, so no message is moved",
    "federation": "Warren has no federation, so no message comes from an upstream",
    "ha-": "every durable queue is replicated without it",
    "mqtt_": "Warren has no MQTT",
}
"""Why something does nothing, by the start of its name."""


def feature_of(name: str) -> str | None:
    """Why a parameter, a component or a policy key does nothing, if it belongs to a known feature of RabbitMQ."""
    return next((reason for start, reason in _FEATURES.items() if name.startswith(start)), None)


def is_followed(argument: str) -> bool:
    """Whether a queue acts on an argument."""
    row = QUEUE_ARGUMENTS.get(argument)
    return row is not None and bool(row.setting)


def idle_queue_arguments(arguments: Entity) -> Iterator[str]:
    """A line about each argument that seems meant for the broker, and does nothing. Others are people's own labels."""
    for key in arguments:
        if is_followed(f"x-{key}"):
            yield f"the argument {key!r} has no effect: write 'x-{key}'"
        elif key.startswith("x-") and not is_followed(key):
            yield _idle("argument", key)


def idle_exchange_arguments(kind: str, arguments: Entity) -> Iterator[str]:
    """The same for an exchange of a type."""
    found = ExchangeType.by_name.get(kind)
    followed = found.fixed_arguments if found is not None else ()
    return (_idle("argument", key) for key in arguments if key.startswith("x-") and key not in followed)


def idle_policy_keys(apply_to: str, definition: Entity) -> Iterator[str]:
    """A line about each key of a policy that does nothing, or one about all of it."""
    if apply_to == "streams":
        yield "it applies to streams, and Warren has none"
        return
    for key in definition:
        if key != ALTERNATE and not is_followed(f"x-{key}"):
            yield _idle("key", key)


def _idle(kind: str, key: str) -> str:
    line, reason = f"the {kind} {key[:NAME_BYTES_MAX]!r} has no effect", feature_of(key.removeprefix("x-"))
    return f"{line}: {reason}" if reason else line
